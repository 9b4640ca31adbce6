//! Data below the minimum cluster version is raised to it, and no further, however it is first
//! unsealed. `stored_data.rs` covers the ordinary unseal.

use std::fs::{self, File};

use tenure_core::cluster_version::ClusterVersion;
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};

use super::fixture::Fixture;
use super::stored_data::check;
use crate::cluster::fence;
use crate::operations::backup::restore_exact;
use crate::operations::backup::seals::static_seal;
use crate::seal::migration::{expect_seal, expect_unseals_with, migrate, restart_with};
use crate::seal::recovery_unseal;
use crate::{TestResult, run};

const MINIMUM: u32 = ClusterVersion::MINIMUM.get();

#[test]
fn the_first_start_can_migrate_to_auto_unseal() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let mut cluster = fixture.copy_data_directory(scenario).await?;

        let seal = static_seal(1, None);
        migrate(&mut cluster, "", &seal).await?;
        let found = cluster.members().await?.cluster_version;
        ensure!(found == MINIMUM, "the cluster version is {found}");

        // The fixture's checks read the backup of its unseal keys, which are now recovery keys.
        migrate(&mut cluster, &seal, "").await?;
        check(&fixture, &cluster, MINIMUM).await
    });
}

#[test]
fn the_first_start_can_migrate_to_key_shares() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-static");
        let mut cluster = fixture.copy_data_directory(scenario).await?;

        migrate(&mut cluster, fixture.seal(), "").await?;

        check(&fixture, &cluster, MINIMUM).await
    });
}

#[test]
fn the_first_unseal_can_be_a_recovery_unseal() {
    run(async |scenario| {
        let fixture = Fixture::load("58861560-static");
        let mut cluster = fixture.copy_data_directory(scenario).await?;
        let new_seal = static_seal(1, None);

        // A killed node knows of recovery unseal only once it has applied its log again.
        restart_with(&mut cluster, 0, &new_seal).await?;
        wait_until("the node is unsealed", WAIT_TIMEOUT, async || {
            let status = recovery_unseal::recover(&cluster, 0).await?;
            ensure!(!status.sealed, "{status:?}");
            Ok(())
        })
        .await?;
        expect_seal(&cluster, 0, "static").await?;
        expect_unseals_with(&mut cluster, 0, &new_seal).await?;

        check(&fixture, &cluster, MINIMUM).await
    });
}

#[test]
fn the_first_start_can_follow_an_offline_recovery() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let mut cluster = fixture.copy_data_directory(scenario).await?;

        // The only member of a cluster is recovered only if its log is damaged.
        tear_last_log_entry(&cluster)?;
        fence::recover(&mut cluster, 0, "Success").await?;

        check(&fixture, &cluster, MINIMUM).await
    });
}

#[test]
fn restoring_an_older_snapshot_leaves_the_cluster_at_the_minimum() {
    run(async |scenario| {
        let fixture = Fixture::load("e46b3b3-shamir");
        let mut cluster = fixture.open_data_directory(scenario).await?;

        // Credentials have changed since the snapshot, so version 9 needs an exact restore.
        restore_exact(&cluster.client()?, &fixture.snapshot(), false).await?;
        expect_unseals_with(&mut cluster, 0, "").await?;

        check(&fixture, &cluster, MINIMUM).await
    });
}

/// Removes the last byte of the write-ahead file of the node's Raft log.
fn tear_last_log_entry(cluster: &ServerCluster) -> TestResult {
    for entry in fs::read_dir(cluster.node(0)?.data.join("log"))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log") {
            let file = File::options().write(true).open(path)?;
            file.set_len(file.metadata()?.len() - 1)?;
        }
    }

    Ok(())
}
