//! Tests that the current shares unseal a node that joins after a rekey. The node replays the Raft
//! log from the start, so it first sees the keyring from before the rekey.

use std::time::Duration;

use tenure_client::proto::{RekeyTarget, StartRekeyRequest};
use tenure_tests::server_cluster::{ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::operations::backup::write_large_secrets;
use crate::{run, start};

#[test]
#[ignore = "system: elections"]
fn the_current_shares_unseal_a_joining_node_at_the_first_attempt() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(1)?).await?;
        let root = cluster.client()?;
        // Write enough data that the old and the new keyring are replicated in separate batches.
        write_large_secrets(&root, 32).await?;
        let plan = StartRekeyRequest { shares: 2, threshold: 2, ..StartRekeyRequest::default() };
        let nonce = root.start_rekey(plan).await?.nonce;
        let mut shares = Vec::new();
        for share in cluster.keys()?.quorum() {
            let update = root.update_rekey(RekeyTarget::Root, &nonce, share).await;
            shares = update?.shares;
        }
        let new = cluster.add_node().await?;
        let node = cluster.node(new)?;
        wait_until("the new node finds the cluster", WAIT_TIMEOUT, async || {
            let status = node.status().await?;
            ensure!(status.threshold == 2, "{status:?}");
            Ok(())
        })
        .await?;
        let client = node.client().with_retry_window(Duration::ZERO);
        let mut sealed = true;
        for share in &shares {
            sealed = client.unseal(share).await?.sealed;
        }
        ensure!(!sealed, "the node is still sealed");
        Ok(())
    });
}
