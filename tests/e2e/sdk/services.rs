//! A Rust service and a Python service query PostgreSQL without a failure while leaders are killed
//! and their tokens and credentials reach their max TTLs. `tests/sdk/installed/run` runs it.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use tenure_client::{DatabaseCredential, Session};
use tenure_tests::Process;
use tenure_tests::server_cluster::wait_until;
use tokio::time::{sleep, sleep_until};

use super::*;
use crate::{TestResult, run};

/// The TTL and the max TTL, in seconds. A credential reaches its max TTL at its first renewal,
/// after about 13 s, and a token at its second, after about 38 s.
const CREDENTIAL_TTLS: (u64, u64) = (21, 28);
const TOKEN_TTLS: (u64, u64) = (30, 54);
/// The active node is killed just before those two renewals.
const KILLS_AT: [Duration; 2] = [Duration::from_secs(12), Duration::from_secs(36)];
const DURATION: Duration = Duration::from_secs(70);
const QUERY_INTERVAL: Duration = Duration::from_millis(50);

/// The user of each query that a service made.
type Queries = Vec<String>;

#[test]
#[ignore = "takes 80 s, and needs the installed Python SDK: run `make suite S=sdks`"]
fn no_query_fails_across_leader_kills_and_max_ttls() {
    run(async |scenario| {
        let python = std::env::var_os("TENURE_TEST_SDK_PYTHON");
        let python =
            python.ok_or("TENURE_TEST_SDK_PYTHON is not set: run tests/sdk/installed/run")?;
        let mut fixture = Fixture::start(scenario, 3).await?;
        let (ttl, max_ttl) = CREDENTIAL_TTLS;
        fixture.write_database_role("orders", ttl, max_ttl).await?;
        for name in ["rust", "python"] {
            fixture.write_approle(name, TOKEN_TTLS.0, TOKEN_TTLS.1).await?;
        }
        // Both services start at the active node, so that they have to fail over.
        let active = fixture.cluster.wait_active().await?;
        let order = [active, (active + 1) % 3, (active + 2) % 3];
        let client = fixture.cluster.client_for_nodes(&order)?;
        let mut command = fixture.python(Path::new(&python), "python");
        command
            .arg(repository().join("tests/sdk/installed/service.py"))
            .env("TENURE_ADDR", client.addresses().collect::<Vec<_>>().join(","));
        let mut service = Process::spawn(command, &scenario.logs(), "service")?;
        wait_until("the Python service queries", CALL_TIMEOUT, async || {
            ensure!(!python_queries(&service)?.is_empty(), "{}", service.log_tail(30));
            Ok(())
        })
        .await?;
        let session = client.session(approle("rust")).await?;

        let (database, is_done) = (fixture.database.address, AtomicBool::new(false));
        let faults = async {
            let start = Instant::now();
            for at in KILLS_AT {
                sleep_until((start + at).into()).await;
                let active = fixture.cluster.wait_active().await?;
                fixture.cluster.node_mut(active)?.kill();
                scenario.log(format!("killed the active node {active}"));
                fixture.cluster.wait_active_except(&[active]).await?;
                fixture.cluster.restart(active).await?;
                fixture.cluster.unseal(active).await?;
            }
            sleep_until((start + DURATION).into()).await;
            is_done.store(true, Ordering::Relaxed);
            Ok(())
        };
        let (rust_queries, ()) =
            tokio::try_join!(rust_service(&session, database, &is_done), faults)?;
        ensure!(service.exited().is_none(), "the Python service failed:\n{}", service.log_tail(30));
        service.kill();

        let remaining = fixture.database.users()?;
        for (name, queries) in [("Rust", rust_queries), ("Python", python_queries(&service)?)] {
            let users: BTreeSet<_> = queries.iter().collect();
            let report = format!("{name}: {} queries as {} users", queries.len(), users.len());
            scenario.log(&report);
            // The last user still exists, so the service was querying until the end.
            let exists = |user: Option<&String>| user.is_some_and(|user| remaining.contains(user));
            let is_current = !exists(queries.first()) && exists(queries.last());
            // Too many users would mean that credentials are replaced instead of renewed.
            ensure!(is_current && (3..=9).contains(&users.len()), "{report}; {remaining:?} remain");
        }
        Ok(())
    });
}

fn python_queries(service: &Process) -> TestResult<Queries> {
    let printed = std::fs::read_to_string(service.stdout())?;
    Ok(printed.lines().map(str::to_owned).collect())
}

/// Queries until `is_done`, without retries. It keeps one connection for each credential, as a pool
/// would, and regularly opens another to prove that the credential can still log in.
async fn rust_service(
    session: &Session,
    database: std::net::SocketAddr,
    is_done: &AtomicBool,
) -> TestResult<Queries> {
    let handle = session.maintain_database_credential("database", "orders").await?;
    let mut credential = handle.current()?;
    let mut connection = connect(database, &credential).await?;
    let mut queries = Queries::new();
    while !is_done.load(Ordering::Relaxed) {
        // The connection is used once more after a replacement, as a request in flight would.
        queries.push(query(&connection).await?);
        let current = handle.current()?;
        if current != credential {
            connection = connect(database, &current).await?;
            credential = current;
        } else if queries.len().is_multiple_of(10) {
            queries.push(query(&connect(database, &current).await?).await?);
        }
        sleep(QUERY_INTERVAL).await;
    }
    Ok(queries)
}

async fn connect(
    database: std::net::SocketAddr,
    credential: &DatabaseCredential,
) -> TestResult<tokio_postgres::Client> {
    let mut config = tokio_postgres::Config::new();
    config
        .hostaddr(database.ip())
        .port(database.port())
        .dbname("postgres")
        .user(&credential.username)
        .password(credential.password.expose());
    let connected = config.connect(tokio_postgres::NoTls).await;
    let (client, connection) = connected.map_err(|error| format!("a login failed: {error:?}"))?;
    tokio::spawn(connection);
    Ok(client)
}

async fn query(connection: &tokio_postgres::Client) -> TestResult<String> {
    let row = connection.query_one("SELECT current_user::text, count(*) FROM orders", &[]);
    let row = row.await.map_err(|error| format!("a query failed: {error:?}"))?;
    Ok(row.get(0))
}
