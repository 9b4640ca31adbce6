//! The last result of a state check is stored.

use super::fixture::Fixture;
use crate::run;

#[test]
fn the_stored_result_is_readable() {
    run(async |scenario| {
        let cluster = Fixture::load("01862f73-static").open_data_directory(scenario).await?;

        let last = cluster.client()?.state_check().await?.last.ok_or("no result")?;

        ensure!(last.verdict == "passed", "{last:?}");
        Ok(())
    });
}
