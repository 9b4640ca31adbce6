//! Health checks and watches on both listeners, across seal, unseal and failover.

use tenure_client::Health;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};
use tenure_tests::time_limit;
use tonic::transport::{Channel, Endpoint};
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;

use crate::support::raw_grpc;
use crate::{TestResult, run};

const SERVICES: [&str; 3] = ["", "tenure.ready", "tenure.active"];

/// Both listeners report the same three statuses at every stage of a node's lifecycle.
#[test]
#[ignore = "system: elections"]
fn health_follows_the_node_lifecycle() {
    run(async |scenario| {
        let mut cluster = ServerCluster::spawn(
            scenario.dir(),
            &scenario.logs(),
            ServerOptions::new(3)?.with_elections(),
        )
        .await?;
        let mut watches = Vec::new();
        for index in 0..3 {
            watches.push(watch(&cluster, index, "tenure.active").await?);
        }
        expect_health(&cluster, 0, [true, false, false]).await?;
        cluster.init(5, 3).await?;
        expect_health(&cluster, 0, [true, false, false]).await?;
        cluster.unseal(0).await?;
        expect_health(&cluster, 0, [true, true, true]).await?;
        cluster.unseal_all().await?;
        cluster.wait_converged().await?;
        let active = cluster.wait_active().await?;
        for index in 0..3 {
            expect_health(&cluster, index, [true, true, index == active]).await?;
        }
        cluster.root_at(active)?.seal().await?;
        expect_health(&cluster, active, [true, false, false]).await?;
        let next = cluster.wait_active().await?;
        cluster.unseal(active).await?;
        expect_health(&cluster, active, [true, true, false]).await?;
        cluster.node_mut(next)?.kill();
        let last = cluster.wait_active().await?;
        expect_health(&cluster, last, [true, true, true]).await?;
        // The watch on the node that was sealed saw NOT_SERVING (2), SERVING (1), then NOT_SERVING.
        for expected in [2, 1, 2] {
            let status = next_status(&mut watches[active]).await?;
            ensure!(status == expected, "watch: {status}, not {expected}");
        }
        // The last node has lost its quorum, and reports that it is not ready.
        let survivor = (0..3).find(|index| *index != next && *index != last).unwrap();
        cluster.node_mut(last)?.kill();
        expect_health(&cluster, survivor, [true, false, false]).await
    });
}

/// Waits until both listeners report the `expected` status for each of `SERVICES`.
async fn expect_health(cluster: &ServerCluster, index: usize, expected: [bool; 3]) -> TestResult {
    let node = cluster.node(index)?;
    for (service, expected) in SERVICES.into_iter().zip(expected) {
        let expected = if expected { Health::Serving } else { Health::NotServing };
        node.wait_health(service, expected).await?;
        let label = format!("{}: {service:?} over TLS", node.name);
        wait_until(&label, WAIT_TIMEOUT, async || match node.client().health(service).await {
            Ok(health) if health == expected => Ok(()),
            Ok(health) => Err(failure!("{health:?}")),
            Err(error) => Ok(Err(error.to_string())?),
        })
        .await?;
    }
    ensure!(
        node.health("no.such.service").await? == Health::Unknown,
        "an unknown service has a known health status"
    );
    Ok(())
}

async fn watch(
    cluster: &ServerCluster,
    index: usize,
    service: &str,
) -> TestResult<tonic::Streaming<HealthCheckResponse>> {
    let mut client = HealthClient::new(raw_grpc::channel(cluster, index)?);
    let request = HealthCheckRequest { service: service.to_owned() };
    Ok(client.watch(request).await?.into_inner())
}

async fn next_status(watch: &mut tonic::Streaming<HealthCheckResponse>) -> TestResult<i32> {
    let next = tokio::time::timeout(time_limit(WAIT_TIMEOUT), watch.message()).await;
    let next = next.map_err(|_| "the watch sent no update")??;
    Ok(next.ok_or("the watch ended")?.status)
}

/// The plaintext listener serves only the health service.
#[test]
fn plaintext_listener_serves_only_health() {
    run(async |scenario| {
        let mut cluster =
            ServerCluster::spawn(scenario.dir(), &scenario.logs(), ServerOptions::new(1)?).await?;
        cluster.init(1, 1).await?;
        cluster.unseal(0).await?;
        let address = cluster.node(0)?.health;
        let plain: Channel = Endpoint::from_shared(format!("http://{address}"))?.connect_lazy();
        let root = cluster.root();
        for path in raw_grpc::methods() {
            let result = raw_grpc::call(&plain, &path, Vec::new(), Some(root.expose())).await;
            let code = result.err().map(|status| status.code());
            ensure!(code == Some(tonic::Code::Unimplemented), "{path}: {code:?}");
        }
        let reflection = ServerReflectionClient::new(plain)
            .server_reflection_info(tokio_stream::once(Default::default()))
            .await;
        ensure!(reflection.is_err(), "the plaintext listener serves reflection");
        // The TLS client port does not accept plaintext.
        let api = cluster.node(0)?.api;
        let plain = Endpoint::from_shared(format!("http://{api}"))?.connect_lazy();
        let status = "/tenure.v1.SealService/GetSealStatus";
        let result = raw_grpc::call(&plain, status, Vec::new(), None).await;
        ensure!(result.is_err(), "the client port accepts plaintext");
        Ok(())
    });
}
