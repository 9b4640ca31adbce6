//! gzip over gRPC. Lists are compressed on request, responses with secrets are not, and the
//! decompressed size of a request is limited.

use tenure_client::proto::{
    ListPoliciesRequest, ReadPolicyRequest, WritePolicyRequest,
    policy_service_client::PolicyServiceClient,
};
use tenure_tests::server_cluster::ServerOptions;
use tonic::codec::CompressionEncoding::Gzip;
use tonic::{Code, Request};

use crate::support::raw_grpc;
use crate::{TestResult, run, start};

#[test]
#[ignore = "system: other programs"]
fn gzip_is_supported_within_size_limits() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let bearer = format!("Bearer {}", cluster.root().expose());
        let mut client = PolicyServiceClient::new(raw_grpc::channel(&cluster, 0)?)
            .send_compressed(Gzip)
            .accept_compressed(Gzip);
        fn authorized<T>(bearer: &str, message: T) -> TestResult<Request<T>> {
            let mut request = Request::new(message);
            let value = bearer.parse()?;
            request.metadata_mut().insert("authorization", value);
            Ok(request)
        }

        let rule = "path \"a\" { capabilities = [\"read\"] }\n";
        let written = WritePolicyRequest {
            name: "squeezed".to_owned(),
            policy: rule.repeat(100),
            allow_slashes_in_identity_templates: false,
            allow_wildcards_in_identity_templates: false,
        };
        client.write_policy(authorized(&bearer, written)?).await?;
        let read = ReadPolicyRequest { name: "squeezed".to_owned() };
        let read = client.read_policy(authorized(&bearer, read)?).await?;
        ensure!(read.get_ref().policy == rule.repeat(100), "the policy read back differs");
        let list = ListPoliciesRequest::default();
        let list = client.list_policies(authorized(&bearer, list)?).await?;
        let names = &list.get_ref().names;
        ensure!(names.contains(&"squeezed".to_owned()), "{names:?}");
        let encoding = list.metadata().get("grpc-encoding");
        ensure!(
            encoding.is_some_and(|encoding| encoding == "gzip"),
            "the list's encoding is {encoding:?}"
        );

        // 64 KiB on the wire, 64 MiB in memory.
        let bomb = WritePolicyRequest {
            name: "bomb".to_owned(),
            policy: " ".repeat(64 << 20),
            allow_slashes_in_identity_templates: false,
            allow_wildcards_in_identity_templates: false,
        };
        let rejected = client.write_policy(authorized(&bearer, bomb)?).await;
        let status = rejected.err().ok_or("a decompression bomb was accepted")?;
        ensure!(status.code() == Code::ResourceExhausted, "{status:?}");
        raw_grpc::details(&status).map(drop)
    });
}
