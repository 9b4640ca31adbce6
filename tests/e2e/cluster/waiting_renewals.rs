//! The renewals of open `KeepAlive` streams wait through an election, but not on a node that sheds
//! its clients.

use std::time::{Duration, Instant};

use futures_util::future::{join_all, try_join_all};
use tenure_client::Secret;
use tenure_client::proto::lease_service_client::LeaseServiceClient;
use tenure_client::proto::{KeepAliveRequest, KeepAliveResponse, LeaseRenewal};
use tenure_tests::server_cluster::ServerCluster;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming, transport::Channel};

use crate::streams::grant_lease;
use crate::support::raw_grpc;
use crate::{
    TestResult, create_token, ensure_in_time, other_nodes_of, run, three_nodes, token_request,
};

/// Together more than the 512 requests that may wait.
const TOKENS: usize = 10;
const STREAMS_PER_TOKEN: usize = 60;

/// A stream that is not reopened when it fails.
struct Stream {
    lease_id: String,
    requests: mpsc::Sender<KeepAliveRequest>,
    responses: Streaming<KeepAliveResponse>,
}

impl Stream {
    async fn open(channel: Channel, token: &Secret, lease_id: String) -> TestResult<Self> {
        let (requests, queue) = mpsc::channel(1);
        let mut request = Request::new(ReceiverStream::new(queue));
        let authorization = format!("Bearer {}", token.expose()).parse()?;
        request.metadata_mut().insert("authorization", authorization);

        let responses = LeaseServiceClient::new(channel).keep_alive(request).await?.into_inner();
        Ok(Self { lease_id, requests, responses })
    }

    async fn renew(&mut self) -> Result<(), Status> {
        let renewals = vec![LeaseRenewal { lease_id: self.lease_id.clone(), increment: None }];
        // If the stream has closed, reading the response reports why.
        let _ = self.requests.send(KeepAliveRequest { renewals, tokens: Vec::new() }).await;

        match self.responses.message().await? {
            Some(response) if response.results[0].reason.is_empty() => Ok(()),
            other => Err(Status::unknown(format!("{other:?}"))),
        }
    }
}

/// Opens streams with a new token on a new connection, each with its own lease.
async fn open_streams(
    cluster: &ServerCluster,
    node: usize,
    count: usize,
) -> TestResult<Vec<Stream>> {
    let (token, _) = create_token(&cluster.client()?, token_request("service")).await?;
    let owner = cluster.client()?.with_token(token.clone())?;
    let leases = try_join_all((0..count).map(|_| grant_lease(&owner, "fleet/a", 3600))).await?;

    let channel = raw_grpc::channel(cluster, node)?;
    try_join_all(leases.into_iter().map(|id| Stream::open(channel.clone(), &token, id))).await
}

#[test]
#[ignore = "system: elections"]
fn more_renewals_than_requests_wait_for_an_election() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let active = cluster.wait_active().await?;
        let standby = cluster.standby().await?;
        let mut streams = Vec::new();
        for _ in 0..TOKENS {
            streams.extend(open_streams(&cluster, standby, STREAMS_PER_TOKEN).await?);
        }

        cluster.node_mut(active)?.kill();
        // This call gives the standby time to notice that its connection was closed.
        cluster.node(standby)?.status().await?;
        let results = join_all(streams.iter_mut().map(Stream::renew)).await;

        let errors: Vec<Status> = results.into_iter().filter_map(Result::err).collect();
        let log = std::fs::read_to_string(cluster.node_mut(standby)?.process()?.stderr())?;
        let has_shed = log.contains("is closing client connections");
        precondition!(!has_shed, "the election took so long that the standby shed its clients");
        ensure!(errors.is_empty(), "{} streams closed: {}", errors.len(), errors[0]);
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn a_waiting_renewal_does_not_delay_shedding() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let standby = cluster.standby().await?;
        let mut stream = open_streams(&cluster, standby, 1).await?.remove(0);

        for node in other_nodes_of(standby) {
            cluster.node_mut(node)?.kill();
        }
        cluster.node(standby)?.status().await?;

        let started = Instant::now();
        let error = stream.renew().await.err().ok_or("a renewal succeeded without a quorum")?;
        ensure!(raw_grpc::details(&error)?.0 == "NO_ACTIVE_NODE", "{error}");
        ensure_in_time("closing the stream", started.elapsed(), Duration::from_secs(8))?;
        Ok(())
    });
}
