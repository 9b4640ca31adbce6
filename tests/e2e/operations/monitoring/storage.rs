//! The metrics of flushes and compactions.

use futures_util::future::try_join_all;

use super::{counts::lease, wait_for_metric};
use crate::{run, single_node};

/// The expiration manager polls the time index, in which each revocation leaves a deleted row.
#[test]
#[ignore = "system: real time"]
fn background_scans_of_deleted_rows_cause_no_flush() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let (node, root) = (cluster.node(0)?, cluster.client()?);

        for _ in 0..25 {
            let grants = (0..50).map(|_| root.grant_lease(lease("jobs", 60)));
            let leases = try_join_all(grants).await?;
            try_join_all(leases.iter().map(|lease| root.revoke_lease(&lease.lease_id))).await?;
        }

        // This expiry proves that the manager has scanned since, and outlasts a metrics update.
        root.grant_lease(lease("jobs", 2)).await?;
        let expired = r#"tenure_expiration_lateness_seconds_count{kind="lease"}"#;
        wait_for_metric(node, expired, Some(1)).await?;

        for name in ["flush_bytes_total", "compaction_bytes_total", "level0_files"] {
            let series = format!(r#"tenure_storage_{name}{{database="state"}}"#);
            wait_for_metric(node, &series, Some(0)).await?;
        }

        Ok(())
    });
}
