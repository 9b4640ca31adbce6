//! A static role with two alternating users. Rotations and failovers never fail a service's login.

use std::sync::Arc;

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{AuthMethod, DatabaseCredential, Handle};
use tokio::sync::watch;
use tokio::task::{JoinSet, spawn_blocking};

use super::{interrupted::wait_for_slow_statement, *};
use crate::{create_token, token_request};

const ROLE_PATH: &str = "db/static-roles/report";
const ROTATE_PATH: &str = "db/rotate-role/report";
const ROTATIONS: usize = 20;
/// The rotation that is interrupted while its statement runs.
const SLOW_ROTATION_NUMBER: usize = 10;
/// The number of logins that the service makes with each credential before the next rotation.
const LOGINS_MIN: usize = 2;
/// The pause between logins during a failover, which saves CPU time. There is none otherwise.
const FAILOVER_PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn no_login_fails_across_rotations_and_leader_kills<D: TestDatabase>(
    scenario: &Scenario,
) -> TestResult {
    let (mut cluster, database, mut http) = with_server::<D>(scenario, ("1h", "1h")).await?;
    let database = Arc::new(database);
    let plain = database.prepare_rotations()?;
    http.request("POST", "db/config/pg", &plain.to_string()).await?.must_be(204)?;
    let role = json!({
        "db_name": "pg",
        "username": "report",
        "alternate_username": "report_b",
        "rotation_period": "24h",
    });
    http.request("POST", ROLE_PATH, &role.to_string()).await?.must_be(204)?;

    let service = Service::start(&mut cluster, Arc::clone(&database)).await?;
    let mut credential = service.wait_for_next_credential(None).await?;

    for rotation in 1..=ROTATIONS {
        let killed = match rotation {
            // The service may have to resume its watch after the rotation.
            5 => {
                let killed = kill_leader(&mut cluster, &service).await?;
                rotate(&mut cluster, &service).await?;
                Some(killed)
            }
            SLOW_ROTATION_NUMBER => {
                Some(interrupt_rotation(&mut cluster, &service, &*database).await?)
            }
            // The rotation's event may be lost with the leader.
            15 => {
                let leader = rotate(&mut cluster, &service).await?;
                service.pause.send_replace(FAILOVER_PAUSE);
                cluster.node_mut(leader)?.kill();
                Some(leader)
            }
            _ => rotate(&mut cluster, &service).await.map(|_| None)?,
        };

        let next = service.wait_for_next_credential(Some(&credential)).await?;
        ensure!(next.username != credential.username, "rotation {rotation} kept the user");
        credential = next;

        if rotation == SLOW_ROTATION_NUMBER {
            let is_same = database.last_rotated_password()? == credential.password.expose();
            ensure!(is_same, "the service did not get the password of the slow rotation");
            set_statements(&mut cluster, &[]).await?;
        }

        if let Some(node) = killed {
            scenario.log(format!("rotation {rotation} arrived, although node {node} was killed"));
            service.pause.send_replace(FAILOVER_PAUSE);
            cluster.restart(node).await?;
            cluster.unseal(node).await?;
        }
    }

    let logins = service.logins.borrow().clone();
    let by_credential = logins.chunk_by(|one, next| one.credential == next.credential);
    let counts: Vec<_> = by_credential.map(<[Login]>::len).collect();
    let failed = logins.iter().filter(|login| !login.has_succeeded).count();
    let report = format!("{failed} of {} logins failed; by credential: {counts:?}", logins.len());
    scenario.log(&report);

    ensure!(failed == 0, "{report}");
    ensure!(counts.len() == ROTATIONS + 1, "{report}");
    Ok(())
}

/// Returns the active node, and a root connection to it.
async fn connect_to_leader(cluster: &mut ServerCluster) -> TestResult<(usize, Http)> {
    let leader = cluster.wait_active().await?;
    Ok((leader, Http::connect(cluster, leader, cluster.root().expose()).await?))
}

async fn set_statements(cluster: &mut ServerCluster, statements: &[&str]) -> TestResult {
    let (_, mut http) = connect_to_leader(cluster).await?;
    let fields = json!({"rotation_statements": statements}).to_string();
    http.request("POST", ROLE_PATH, &fields).await?.must_be(204).map(drop)
}

/// Rotates the role while the service logs in continuously. Returns the active node.
async fn rotate(cluster: &mut ServerCluster, service: &Service) -> TestResult<usize> {
    let (leader, mut http) = connect_to_leader(cluster).await?;

    service.pause.send_replace(Duration::ZERO);
    http.request("POST", ROTATE_PATH, "").await?.must_be(200)?;
    Ok(leader)
}

/// Kills the active node, and returns it.
async fn kill_leader(cluster: &mut ServerCluster, service: &Service) -> TestResult<usize> {
    service.pause.send_replace(FAILOVER_PAUSE);

    let leader = cluster.wait_active().await?;
    cluster.node_mut(leader)?.kill();
    Ok(leader)
}

/// Kills the active node while the database runs a rotation's statement, and returns that node. The
/// database completes the statement, and the next active node finishes the rotation.
async fn interrupt_rotation<D: TestDatabase>(
    cluster: &mut ServerCluster,
    service: &Service,
    database: &D,
) -> TestResult<usize> {
    service.pause.send_replace(FAILOVER_PAUSE);
    set_statements(cluster, &[D::SLOW_ROTATION]).await?;
    let (leader, mut http) = connect_to_leader(cluster).await?;

    let call = tokio::spawn(async move { http.request("POST", ROTATE_PATH, "").await });
    wait_for_slow_statement(database).await?;
    cluster.node_mut(leader)?.kill();

    let response = call.await?;
    precondition!(response.is_err(), "the rotation finished before the kill: {response:?}");
    Ok(leader)
}

#[derive(Clone)]
struct Login {
    credential: Arc<DatabaseCredential>,
    has_succeeded: bool,
}

/// A service that opens a connection for every query, one at a time and without retries.
struct Service {
    logins: watch::Receiver<Vec<Login>>,
    /// The time between two queries.
    pause: watch::Sender<Duration>,
    _task: JoinSet<()>,
}

impl Service {
    async fn start(
        cluster: &mut ServerCluster,
        database: Arc<impl TestDatabase>,
    ) -> TestResult<Self> {
        let root = cluster.client()?;
        let policy = r#"path "db/static-creds/report" { capabilities = ["read"] }"#;
        root.write_policy("report", policy).await?;
        let policies = vec!["report".to_owned()];
        let request = CreateTokenRequest { policies, ..token_request("report") };
        let (token, _) = create_token(&root, request).await?;

        // The service starts at the active node, so that it has to fail over.
        let leader = cluster.wait_active().await?;
        let client = cluster.client_for_nodes(&[leader, (leader + 1) % 3, (leader + 2) % 3])?;
        let session = client.session(AuthMethod::token(token)).await?;
        let handle = session.track_static_credential("db", "report").await?;

        let (log, logins) = watch::channel(Vec::new());
        let (pause, pauses) = watch::channel(Duration::ZERO);
        let mut task = JoinSet::new();
        task.spawn(keep_querying(handle, database, log, pauses));
        Ok(Self { logins, pause, _task: task })
    }

    /// Waits until the service has logged in with another credential than `previous`, and returns
    /// that credential. No login with `previous` is in flight then.
    async fn wait_for_next_credential(
        &self,
        previous: Option<&DatabaseCredential>,
    ) -> TestResult<Arc<DatabaseCredential>> {
        Ok(wait_until("the service uses the next credential", DB_TIMEOUT, async || {
            self.logins.has_changed().map_err(|_| "the service has stopped")?;

            let logins = self.logins.borrow();
            let latest = logins.iter().rev().map(|login| &login.credential);
            let mut new = latest.take_while(|credential| Some(&***credential) != previous);
            new.nth(LOGINS_MIN - 1).cloned().ok_or("too few logins have used it")
        })
        .await?)
    }
}

async fn keep_querying(
    handle: Handle<DatabaseCredential>,
    database: Arc<impl TestDatabase>,
    log: watch::Sender<Vec<Login>>,
    mut pauses: watch::Receiver<Duration>,
) {
    loop {
        let (credential, database) = (handle.current().unwrap(), Arc::clone(&database));
        let query = spawn_blocking(move || Login {
            has_succeeded: database.can_log_in(&credential.username, credential.password.expose()),
            credential,
        });
        let Ok(login) = query.await else { return };
        log.send_modify(|logins| logins.push(login));

        let pause = *pauses.borrow_and_update();
        let _ = tokio::time::timeout(pause, pauses.changed()).await;
    }
}
