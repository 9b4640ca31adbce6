//! No gRPC method falls back to the root if its namespace does not exist.

use tonic::metadata::{MetadataMap, MetadataValue};

use crate::support::raw_grpc;
use crate::{run, single_node};

/// These methods describe the node and the cluster, and read no namespace's data.
const NEED_NO_NAMESPACE: [&str; 2] =
    ["/tenure.v1.NamespaceService/CheckNamespaceSupport", "/tenure.v1.SealService/GetSealStatus"];

#[test]
fn every_method_rejects_an_unknown_namespace() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let channel = raw_grpc::channel(&cluster, 0)?;
        let root = cluster.root();
        let mut metadata = MetadataMap::new();
        metadata.insert("x-vault-namespace", MetadataValue::from_static("staging"));

        let mut succeeded = Vec::new();
        for method in raw_grpc::methods() {
            let token = Some(root.expose());
            match raw_grpc::call_with(&channel, &method, Vec::new(), token, metadata.clone()).await
            {
                Ok(_) => succeeded.push(method),
                Err(status) => {
                    ensure!(raw_grpc::details(&status)?.1 == "no", "{method}: {status:?}")
                }
            }
        }

        succeeded.sort();
        ensure!(succeeded == NEED_NO_NAMESPACE, "{succeeded:#?}");
        Ok(())
    });
}
