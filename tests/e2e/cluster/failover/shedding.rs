//! A node that cannot serve closes its clients' connections, except those that only check its
//! status or unseal it.

use std::time::{Duration, Instant};

use tenure_client::Code;
use tenure_client::proto::WatchRequest;
use tenure_client::proto::lease_service_client::LeaseServiceClient;
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};
use tonic::Streaming;
use tonic::transport::Channel;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::service::Service;
use crate::http_client::Http;
use crate::support::raw_grpc;
use crate::{TestResult, other_nodes_of, run, single_node, three_nodes};

const LOOKUP: &str = "auth/token/lookup-self";

async fn wait_all_closed(service: &Service) -> TestResult {
    wait_until("the connections are closed", WAIT_TIMEOUT, async || {
        let (accepted, closed) = service.connections();
        ensure!(accepted == closed, "{closed} of {accepted}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn watch_ready(channel: &Channel) -> Result<Streaming<HealthCheckResponse>, tonic::Status> {
    let service = "tenure.ready".to_owned();
    let mut client = HealthClient::new(channel.clone());
    let response = client.watch(HealthCheckRequest { service }).await?;
    Ok(response.into_inner())
}

async fn expect(watch: &mut Streaming<HealthCheckResponse>, status: ServingStatus) -> TestResult {
    let next = tokio::time::timeout(WAIT_TIMEOUT, watch.message()).await;
    let next = next??;
    ensure!(next.is_some_and(|next| next.status() == status), "expected {status:?}: {next:?}");
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn sealed_node_keeps_only_status_connections() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.root();
        let clients = Service::start(&cluster, &[0]).await?;
        let mut idle_http = Http::connect_to(&cluster, clients.address, root.expose()).await?;
        let response = idle_http.request("GET", LOOKUP, "").await?.must_be(200)?;
        ensure!(!response.head.contains("connection: close"), "{}", response.head);
        let idle_grpc = clients.client(&cluster)?;
        idle_grpc.lookup_self().await?;
        let operators = Service::start(&cluster, &[0]).await?;
        let operator = operators.client(&cluster)?;
        let mut probe = Http::connect_to(&cluster, operators.address, "").await?;
        probe.request("GET", "sys/health", "").await?.must_be(200)?;

        operator.seal().await?;
        let mut late = Http::connect_to(&cluster, clients.address, root.expose()).await?;
        let response = late.request("GET", LOOKUP, "").await?.must_be(503)?;
        ensure!(response.head.contains("connection: close"), "{}", response.head);
        wait_all_closed(&clients).await?;
        // The node sends an HTTP/2 GOAWAY during each call, but the call still fails with `SEALED`
        // rather than with a transport error.
        for _ in 0..10 {
            let result = idle_grpc.with_retry_window(Duration::ZERO).lookup_self().await;
            let error = result.err().ok_or("a sealed node served a call")?;
            ensure!(error.reason() == Some("SEALED"), "{error}");
        }
        wait_all_closed(&clients).await?;

        probe.request("GET", "sys/health", "").await?.must_be(503)?;
        for share in cluster.keys()?.quorum() {
            operator.seal_status().await?;
            operator.unseal(share).await?;
        }
        let connections = operators.connections();
        ensure!(connections == (2, 0), "{connections:?}");
        idle_grpc.lookup_self().await?;
        Ok(())
    });
}

/// Each connection may open a few health watches. Further ones count toward a limit per client
/// address, so new connections can still watch after that limit is reached. A watch over the limit
/// is rejected, and all others keep reporting.
#[test]
#[ignore = "system: real time"]
fn every_connection_can_watch_health() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let crowded = raw_grpc::channel(&cluster, 0)?;
        let mut watches = Vec::new();
        let rejected = loop {
            match watch_ready(&crowded).await {
                Ok(watch) if watches.len() < 100 => watches.push(watch),
                Ok(_) => bail!("one connection's watches are not limited"),
                Err(status) => break status,
            }
        };
        ensure!(rejected.code() == Code::ResourceExhausted, "{rejected}");
        for _ in 0..70 {
            let channel = raw_grpc::channel(&cluster, 0)?;
            watches.push(watch_ready(&channel).await?);
        }
        for watch in &mut watches {
            expect(watch, ServingStatus::Serving).await?;
        }
        cluster.root_at(0)?.seal().await?;
        for watch in &mut watches {
            expect(watch, ServingStatus::NotServing).await?;
        }
        cluster.unseal(0).await?;
        for watch in &mut watches {
            expect(watch, ServingStatus::Serving).await?;
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn lost_quorum_sheds_clients_but_an_election_does_not() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let [survivor, other] = other_nodes_of(active);
        let service = Service::start(&cluster, &[survivor]).await?;
        let client = service.client(&cluster)?.with_deadline(WAIT_TIMEOUT);
        let timed_read = async || {
            let started = Instant::now();
            client.lookup_self().await?;
            TestResult::Ok(started.elapsed())
        };
        let mut longest = timed_read().await?;
        cluster.node_mut(active)?.kill();
        let killed = Instant::now();
        while killed.elapsed() < Duration::from_secs(4) {
            longest = longest.max(timed_read().await?);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        scenario.log(format!("the longest read took {longest:?}"));
        // On a busy machine, the election can take long enough to count as an outage.
        let (connections, was_outage) = (service.connections(), longest > Duration::from_secs(2));
        ensure!(was_outage || connections == (1, 0), "{connections:?}");

        client.lookup_self().await?;
        let mut request = tonic::Request::new(WatchRequest::default());
        let token = cluster.root().expose().parse()?;
        request.metadata_mut().insert("x-vault-token", token);
        let mut leases = LeaseServiceClient::new(raw_grpc::channel(&cluster, survivor)?);
        let mut watch = leases.watch(request).await?.into_inner();
        cluster.node_mut(other)?.kill();
        let end = loop {
            match watch.message().await {
                Ok(Some(_)) => {}
                end => break end,
            }
        };
        let code = end.as_ref().err().map(tonic::Status::code);
        ensure!(code == Some(Code::Unavailable), "{end:?}");
        wait_all_closed(&service).await
    });
}
