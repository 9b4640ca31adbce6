//! Measures lease renewals over `KeepAlive` streams.

use tenure_proto::v1::{KeepAliveRequest, LeaseRenewal, lease_service_client::LeaseServiceClient};
use tenure_tests::server_cluster::Outcome;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{Tenure, bearer, describe_status, lease_request, with_token};
use crate::{
    closed_loop::{Repeat, Window, measure},
    limits::{HOUR, KEEP_ALIVE_LEASES, KEEP_ALIVE_STREAMS},
    operation::TargetNode,
    sample::Sample,
};

impl Tenure {
    /// Measures renewals on the active node. Each message renews all leases of its stream.
    ///
    /// # Errors
    /// Fails if the leases or streams cannot be created.
    pub async fn measure_keep_alive(&mut self, window: Window) -> Outcome<Sample> {
        let active = self.node_index(TargetNode::Active).await?;
        let root = bearer(self.keys.root.expose())?;

        let mut workers = Vec::new();
        for channel in self.channels(active, KEEP_ALIVE_STREAMS).await? {
            let mut client = LeaseServiceClient::new(channel);
            let mut message = KeepAliveRequest::default();
            for _ in 0..KEEP_ALIVE_LEASES {
                let granted = client
                    .grant_lease(with_token(lease_request(HOUR), &root))
                    .await;
                message.renewals.push(LeaseRenewal {
                    lease_id: granted.map_err(describe_status)?.into_inner().lease_id,
                    increment: None,
                });
            }

            let (sender, requests) = mpsc::channel(1);
            let requests = with_token(ReceiverStream::new(requests), &root);
            let mut responses = client
                .keep_alive(requests)
                .await
                .map_err(describe_status)?
                .into_inner();

            workers.push(Repeat(async move || {
                sender
                    .send(message.clone())
                    .await
                    .map_err(|error| error.to_string())?;
                let results = responses
                    .message()
                    .await
                    .map_err(describe_status)?
                    .ok_or("the stream was closed")?
                    .results;
                let renewed = results.iter().filter(|result| result.reason.is_empty());
                match renewed.count() {
                    KEEP_ALIVE_LEASES => Ok(()),
                    count => Err(format!(
                        "{count} of {KEEP_ALIVE_LEASES} leases were renewed"
                    )),
                }
            }));
        }

        Ok(measure(workers, window).await?.times(KEEP_ALIVE_LEASES))
    }
}
