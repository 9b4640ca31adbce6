//! A client that stops reading has its watch closed with `SLOW_CONSUMER`, and can resume where it
//! left off.

use std::collections::BTreeSet;
use std::time::Duration;

use tenure_client::proto::lease_event::Subject;
use tenure_client::proto::lease_service_client::LeaseServiceClient;
use tenure_client::proto::{LeaseEvent, LeaseRenewal, WatchRequest};
use tonic::{Request, Status};
use tonic_types::StatusExt;

use super::grant_lease;
use crate::support::raw_grpc;
use crate::{TestResult, run, single_node};

const LEASES: usize = 200;
/// Produces far more events than the buffers between the node and the client can hold.
const ROUNDS: usize = 200;

fn watch_request(token: &str, start: Option<u64>) -> TestResult<Request<WatchRequest>> {
    let mut request = Request::new(WatchRequest {
        prefix: "slow".into(),
        start_revision: start,
        ..WatchRequest::default()
    });
    let value = format!("Bearer {token}").parse()?;
    request.metadata_mut().insert("authorization", value);
    Ok(request)
}

/// Reads until the stream closes or `seen` has `count` events.
async fn read_events(
    stream: &mut tonic::Streaming<tenure_client::proto::WatchResponse>,
    seen: &mut Vec<LeaseEvent>,
    last_revision: &mut u64,
    count: usize,
) -> Result<(), Status> {
    while seen.len() < count {
        match stream.message().await? {
            Some(message) => {
                *last_revision = message.revision;
                seen.extend(message.events);
            }
            None => return Err(Status::unknown("the stream ended without an error")),
        }
    }
    Ok(())
}

#[test]
#[ignore = "system: heavy load"]
fn slow_consumer_is_disconnected_and_can_resume() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let root = cluster.client()?;
        let mut ids = Vec::new();
        for number in 0..LEASES {
            ids.push(grant_lease(&root, &format!("slow/{number}"), 3600).await?);
        }
        let token = root_token(&cluster);
        let mut service = LeaseServiceClient::new(raw_grpc::channel(&cluster, 0)?);
        let mut unread_stream = service.watch(watch_request(&token, None)?).await?.into_inner();
        let mut keep_alive = root.keep_alive();
        let renewal = |id: &String| LeaseRenewal { lease_id: id.clone(), increment: None };
        for _ in 0..ROUNDS {
            keep_alive.renew(ids.iter().map(renewal).collect()).await?;
        }
        // Longer than the node waits for buffer space.
        tokio::time::sleep(Duration::from_secs(13)).await;
        let (mut seen, mut last_revision, total_events) = (Vec::new(), 0, LEASES * ROUNDS);
        let result =
            read_events(&mut unread_stream, &mut seen, &mut last_revision, total_events + 1).await;
        let status = result.err().ok_or("all events were buffered")?;
        let details = status.get_error_details();
        let reason = details.error_info().map(|info| info.reason.clone());
        ensure!(reason.as_deref() == Some("SLOW_CONSUMER"), "{status:?}");
        scenario.log(format!("closed after {} of {total_events} events", seen.len()));
        // Resume on a new connection.
        let mut service = LeaseServiceClient::new(raw_grpc::channel(&cluster, 0)?);
        let resumed = service.watch(watch_request(&token, Some(last_revision + 1))?).await;
        let mut resumed = resumed?.into_inner();
        read_events(&mut resumed, &mut seen, &mut last_revision, total_events).await?;
        let distinct: BTreeSet<(u64, String)> = seen
            .iter()
            .map(|event| match &event.subject {
                Some(Subject::LeaseId(id)) => (event.revision, id.clone()),
                _ => (0, String::new()),
            })
            .collect();
        ensure!(
            distinct.len() == total_events && seen.len() == total_events,
            "{} events, {} distinct",
            seen.len(),
            distinct.len()
        );
        Ok(())
    });
}

fn root_token(cluster: &tenure_tests::server_cluster::ServerCluster) -> String {
    cluster.root().expose().to_owned()
}
