//! Clients send requests in a namespace only from cluster version 8, when no node can ignore it.

use super::fixture::Fixture;
use crate::run;
use crate::support::raw_grpc;

const CHECK: &str = "/tenure.v1.NamespaceService/CheckNamespaceSupport";

#[test]
fn the_support_check_succeeds_only_after_the_raise() {
    run(async |scenario| {
        let cluster = Fixture::load("251fe6f3-shamir").open_data_directory(scenario).await?;
        let channel = raw_grpc::channel(&cluster, 0)?;

        let early = raw_grpc::call(&channel, CHECK, Vec::new(), None).await;
        let (reason, _) = raw_grpc::details(&early.err().ok_or("accepted")?)?;
        ensure!(reason == "CLUSTER_VERSION_TOO_LOW", "{reason}");

        cluster.client()?.raise_cluster_version().await?;
        raw_grpc::call(&channel, CHECK, Vec::new(), None).await?;
        Ok(())
    });
}
