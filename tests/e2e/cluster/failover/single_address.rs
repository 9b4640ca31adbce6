//! The SDK and the agent behind one load-balanced address.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use tenure_client::proto::{WatchRequest, WriteRequest};
use tenure_client::{Applied, Client, ErrorKind};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tokio::task::JoinSet;

use super::service::Service;
use crate::agent::{Agent, wait_for_new_content};
use crate::{
    ALL_NODES, TestResult, other_nodes_of, run, stable_cluster, three_nodes, token_request,
};

/// A client's progress, and the signal to stop it.
#[derive(Default)]
struct Writer {
    written: AtomicUsize,
    stop: AtomicBool,
}

impl Writer {
    /// Writes without request IDs, so that the SDK cannot retry a call with an unknown outcome.
    /// Returns the longest call.
    async fn run(self: Arc<Self>, client: Client) -> TestResult<Duration> {
        let mut longest = Duration::ZERO;
        while !self.stop.load(Ordering::SeqCst) {
            let started = Instant::now();
            match client.create_token(token_request("rolling")).await {
                Ok(_) => drop(self.written.fetch_add(1, Ordering::SeqCst)),
                // An unplanned election on a busy machine can leave a write in doubt.
                Err(error)
                    if error.kind() == ErrorKind::Server && error.applied() == Applied::Maybe =>
                {
                    eprintln!("a write is in doubt: {error}");
                }
                Err(error) => bail!("a write failed: {error}"),
            }
            longest = longest.max(started.elapsed());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(longest)
    }
}

/// Restarts every node, the active one last. The load balancer stops routing to a node only after
/// the node has exited.
#[test]
#[ignore = "system: elections"]
fn rolling_restart_fails_no_request() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let service = Service::start(&cluster, &ALL_NODES).await?;
        let writer = Arc::<Writer>::default();
        let mut clients = JoinSet::new();
        for _ in ALL_NODES {
            let client = service.client(&cluster)?.with_deadline(WAIT_TIMEOUT);
            clients.spawn(Arc::clone(&writer).run(client));
        }
        let active = cluster.wait_active().await?;
        for index in other_nodes_of(active).into_iter().chain([active]) {
            let goal = writer.written.load(Ordering::SeqCst) + 20;
            wait_until("the clients write", WAIT_TIMEOUT, async || {
                let written = writer.written.load(Ordering::SeqCst);
                ensure!(written >= goal, "{:?}", clients.try_join_next());
                Ok(())
            })
            .await?;
            let process = cluster.node_mut(index)?.process()?;
            process.terminate();
            process.wait_exit(WAIT_TIMEOUT)?;
            service.route_to(&cluster, &other_nodes_of(index));
            cluster.restart(index).await?;
            cluster.unseal(index).await?;
            service.route_to(&cluster, &ALL_NODES);
        }
        writer.stop.store(true, Ordering::SeqCst);
        let longest: TestResult<Vec<_>> = clients.join_all().await.into_iter().collect();
        scenario.log(format!("each client's longest write: {:?}", longest?));
        ensure!(service.connections().0 > ALL_NODES.len(), "no client had to reconnect");
        Ok(())
    });
}

const AGENT: &str = r#"
auto_auth {
  method "token_file" {
    config = { token_file_path = "root-token" }
  }
}
template_config { static_secret_render_interval = "1s" }
template {
  contents    = "{{ with secret \"cubbyhole/app\" }}{{ .Data.password }}{{ end }}"
  destination = "password"
}
"#;

/// A client, its watch and an agent leave a sealed node. The client then leaves a frozen one, which
/// cannot close its connections.
#[test]
#[ignore = "system: real time"]
fn clients_leave_a_node_that_cannot_serve() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let active = cluster.wait_active().await?;
        let [sealed, frozen] = other_nodes_of(active);
        let service = Service::start(&cluster, &[sealed]).await?;
        let client = service.client(&cluster)?.with_deadline(WAIT_TIMEOUT);
        let set_password = async |password: &str| {
            let data = format!(r#"{{"password": "{password}"}}"#);
            let written = client.write(WriteRequest {
                path: "cubbyhole/app".to_owned(),
                data: data.into(),
                ..WriteRequest::default()
            });
            written.await.map(drop)
        };
        set_password("one").await?;
        let mut watch = client.watch(WatchRequest::default());
        watch.next().await?;
        let dir = scenario.dir();
        std::fs::write(dir.join("root-token"), cluster.root().expose())?;
        let agent = Agent::start_with(scenario, &cluster, "agent", AGENT, |command| {
            command.arg(format!("-address={}", service.url()));
        })?;
        wait_for_new_content(&dir.join("password"), "").await?;
        ensure!(service.connections().0 >= 2, "the agent does not use the service");

        service.route_to(&cluster, &[frozen]);
        cluster.root_at(sealed)?.seal().await?;
        set_password("two").await?;
        wait_for_new_content(&dir.join("password"), "one").await?;
        agent.stop()?;
        let lease = crate::streams::grant_lease(&client, "after", 60).await?;
        while !format!("{:?}", watch.next().await?).contains(&lease) {}

        cluster.unseal(sealed).await?;
        service.route_to(&cluster, &[sealed]);
        cluster.node_mut(frozen)?.process()?.pause();
        // These calls time out sooner than the connection's keep-alive does, so their timeouts
        // alone must make the client reconnect.
        let impatient = client.with_deadline(Duration::from_secs(1));
        let before = service.connections().0;
        for _ in 0..4 {
            let _ = impatient.lookup_self().await;
        }
        ensure!(
            service.connections().0 > before,
            "the client stays on a connection that times out"
        );
        client.lookup_self().await?;
        Ok(())
    });
}
