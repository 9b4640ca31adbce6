//! No gRPC method ignores a namespace.

use tonic::metadata::{MetadataMap, MetadataValue};

use crate::support::raw_grpc;
use crate::{run, single_node};

#[test]
fn every_method_rejects_a_namespace() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let channel = raw_grpc::channel(&cluster, 0)?;
        let root = cluster.root();
        let call = async |method: &str, namespace: &'static str| {
            let mut metadata = MetadataMap::new();
            metadata.insert("x-vault-namespace", MetadataValue::from_static(namespace));
            raw_grpc::call_with(&channel, method, Vec::new(), Some(root.expose()), metadata).await
        };

        for method in raw_grpc::methods() {
            let status =
                call(&method, "staging").await.err().ok_or(format!("{method} succeeded"))?;
            let (reason, applied) = raw_grpc::details(&status)?;
            ensure!(reason == "NO_NAMESPACE" && applied == "no", "{method}: {status:?}");
        }

        call("/tenure.v1.TokenService/LookupSelf", "root/").await?;
        Ok(())
    });
}
