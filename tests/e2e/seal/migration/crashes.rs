//! The node dies at each step of a seal migration: from key shares to an auto seal, between auto
//! seals, and back to key shares.

use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT};

use super::{
    approve, disabled, expect_seal, expect_unseals_with, restart_with, seal_type, submit_shares,
};
use crate::operations::backup::seals::static_seal;
use crate::{TestResult, run, single_node};

/// Starts a migration, which aborts the process at a failpoint.
async fn crash_at(cluster: &mut ServerCluster, failpoint: &str, seals: &str) -> TestResult {
    let action = format!("seal_migration::{failpoint}=return");
    let environment = &mut cluster.node_mut(0)?.environment;
    environment.push(("FAILPOINTS".to_owned(), action));
    restart_with(cluster, 0, seals).await?;
    cluster.node_mut(0)?.environment.pop();
    // The process may die before it responds.
    let submitted = submit_shares(cluster, 0).await;
    let exit = cluster.node_mut(0)?.process()?.wait_exit(WAIT_TIMEOUT);
    let exit = exit.map_err(|error| format!("{failpoint}: {error}: {submitted:?}"))?;
    ensure!(exit.code().is_none(), "{failpoint}: {exit}");
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn the_same_shares_unseal_after_a_crash_at_any_step() {
    run(async |scenario| {
        let mut cluster = single_node(scenario).await?;
        let (first, second) = (static_seal(1, None), static_seal(2, None));
        let (first, second) = (first.as_str(), second.as_str());
        for (old, new) in [("", first), (first, second), (second, "")] {
            scenario.log(format!("{} to {}", seal_type(old), seal_type(new)));
            let both = disabled(old) + new;
            // Each attempt also shows that the migration can be repeated after the last crash.
            crash_at(&mut cluster, "approved", &both).await?;
            crash_at(&mut cluster, "before_commit", &both).await?;
            expect_unseals_with(&mut cluster, 0, old).await?;
            crash_at(&mut cluster, "after_commit", &both).await?;
            restart_with(&mut cluster, 0, &both).await?;
            if new.is_empty() {
                approve(&cluster, 0).await?;
            }
            expect_seal(&cluster, 0, seal_type(new)).await?;
            expect_unseals_with(&mut cluster, 0, new).await?;
        }
        Ok(())
    });
}
