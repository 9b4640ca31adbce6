//! State checks need cluster version 9, and their last result is stored.

use super::fixture::Fixture;
use crate::run;

#[test]
fn a_check_starts_only_after_the_raise() {
    run(async |scenario| {
        let cluster = Fixture::load("afe92f1f-shamir").open_data_directory(scenario).await?;
        let client = cluster.client()?;

        let error = client.start_state_check().await.err().ok_or("accepted")?;
        ensure!(error.reason() == Some("CLUSTER_VERSION_TOO_LOW"), "{error}");

        client.raise_cluster_version().await?;
        client.start_state_check().await?;
        Ok(())
    });
}

#[test]
fn the_stored_result_is_readable() {
    run(async |scenario| {
        let cluster = Fixture::load("01862f73-static").open_data_directory(scenario).await?;

        let last = cluster.client()?.state_check().await?.last.ok_or("no result")?;

        ensure!(last.verdict == "passed", "{last:?}");
        Ok(())
    });
}
