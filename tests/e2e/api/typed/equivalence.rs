//! Each typed call is treated exactly like the generic call on its endpoint.

use std::collections::BTreeSet;

use prost::bytes::Bytes;
use prost_reflect::{DescriptorPool, DynamicMessage};
use serde_json::json;
use tonic::Response;
use tonic::metadata::MetadataMap;

use super::cases::{self, Case, ExternalSystems, Verb, reset_secrets};
use super::*;
use crate::operations::audit::{audit_log_path, options_with_file_device};
use crate::{TestResult, run, seconds, start};

/// A method and its encoded request.
type EncodedCall = (&'static str, Vec<u8>);

/// All calls go to the standby, so that writes are forwarded.
#[test]
#[ignore = "system: other programs"]
fn typed_calls_match_generic_calls() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(2)?).await?;
        let standby = cluster.standby().await?;
        let root = Caller::root(&cluster, standby)?;
        let systems = ExternalSystems::start(&cluster, scenario).await?;
        let mut table = cases::kv(&root).await?;
        table.extend(cases::transit(&root).await?);
        table.extend(cases::credentials(&root, &systems).await?);
        table.extend(cases::logins(&root, &cluster, &systems).await?);

        macro_rules! methods {
            ($($request:ty,)*) => { BTreeSet::from([$(<$request as Rpc>::METHOD),*]) };
        }
        let mut covered: BTreeSet<_> = table.iter().map(|case| case.method).collect();
        // This call cannot be repeated. `auth::mfa` sends both of its forms.
        covered.insert(v1::ValidateMfaRequest::METHOD);
        assert_eq!(covered, tenure_proto::typed_requests!(methods));

        // IssueSvid needs an entity.
        root.write("auth/token/roles/app", json!({"allowed_entity_aliases": "app"})).await?;
        let app = root.child(request!(CreateTokenRequest {
            role: "app",
            entity_alias: "app",
            policies: ["app".to_owned()],
            ttl: seconds(1800),
        }));
        let checker = Checker { cluster: &cluster, app: app.await?, root };
        for case in &table {
            let checked = checker.check(case).await;
            checked.map_err(|error| format!("{} on {}: {error}", case.method, case.path))?;
        }

        // The active node checks the mount of a forwarded call too.
        let misdirected = request!(EncryptRequest { mount: "old", key: "k", plaintext: "p" });
        checker.root.expect_error(misdirected, "WRONG_MOUNT_TYPE", "old/ is of type kv").await
    });
}

impl Case {
    fn typed(&self) -> EncodedCall {
        (self.method, self.request.clone())
    }

    fn generic(&self) -> EncodedCall {
        fn encode<R: Rpc>(request: R) -> EncodedCall {
            (R::METHOD, request.encode_to_vec())
        }
        let path = self.path;
        let data = if self.parameters().is_empty() { String::new() } else { self.data.to_string() };
        match self.verb {
            Verb::Read => encode(request!(ReadRequest { path: path, data: data })),
            Verb::Write => encode(request!(WriteRequest { path: path, data: data })),
            Verb::Patch => encode(request!(PatchRequest { path: path, data: data })),
            Verb::List => encode(request!(ListRequest { path: path })),
            Verb::Scan => encode(request!(ScanRequest { path: path })),
            Verb::Delete => encode(request!(DeleteRequest { path: path })),
            Verb::Login => {
                encode(request!(LoginRequest { path: &path["auth/".len()..], data: data }))
            }
        }
    }

    fn parameters(&self) -> Vec<&String> {
        self.data.as_object().unwrap().keys().collect()
    }

    fn capability(&self) -> String {
        match self.verb {
            Verb::Write | Verb::Login => "update".to_owned(),
            verb => format!("{verb:?}").to_lowercase(),
        }
    }

    /// Returns the typed call with this request ID, if its message has the field.
    fn with_request_id(&self, id: &str) -> Option<EncodedCall> {
        static POOL: std::sync::LazyLock<DescriptorPool> =
            std::sync::LazyLock::new(|| DescriptorPool::decode(v1::FILE_DESCRIPTOR_SET).unwrap());
        let kind = POOL.get_message_by_name(self.message).unwrap();
        let mut message = DynamicMessage::decode(kind, self.request.as_slice()).unwrap();
        let id = prost_reflect::Value::String(id.to_owned());
        message.try_set_field_by_name("request_id", id).ok()?;
        Some((self.method, message.encode_to_vec()))
    }
}

struct Checker<'a> {
    cluster: &'a ServerCluster,
    root: Caller,
    /// Has only the policies `default` and `app`.
    app: Caller,
}

impl Checker<'_> {
    async fn check(&self, case: &Case) -> TestResult {
        if case.verb != Verb::Login {
            self.check_policies(case).await?;
        }
        self.check_response_and_audit(case).await?;
        self.check_wrapping(case).await?;
        self.check_request_id(case).await?;
        self.check_rate_limit(case).await
    }

    /// Sends a call as `app`, and returns the reason if it fails.
    async fn send(
        &self,
        (method, body): EncodedCall,
        metadata: MetadataMap,
    ) -> Result<Response<Bytes>, String> {
        let response =
            raw_grpc::call_with(&self.app.channel, method, body, Some(&self.app.token), metadata)
                .await;
        response.map_err(|status| {
            let reason = raw_grpc::details(&status).unwrap_or_default().0;
            format!("{reason}: {}", status.message())
        })
    }

    async fn expect_reason(&self, call: EncodedCall, reason: &str) -> TestResult {
        let error = self.send(call, MetadataMap::new()).await.err();
        ensure!(
            error.as_ref().is_some_and(|error| error.starts_with(reason)),
            "expected {reason}, got {error:?}"
        );
        Ok(())
    }

    async fn reset(&self, case: &Case) -> TestResult {
        if case.method.contains("KvService") { reset_secrets(&self.root).await } else { Ok(()) }
    }

    /// Checks that the same policies deny the typed and the generic call. Then writes a policy that
    /// allows only the case's path, capability and parameters, which the later checks run under.
    async fn check_policies(&self, case: &Case) -> TestResult {
        let write_policy = async |rule: Value| {
            let policy = json!({"path": {case.path: rule}}).to_string();
            self.root.call(request!(WritePolicyRequest { name: "app", policy: policy })).await
        };
        self.reset(case).await?;
        let (capability, names) = (case.capability(), case.parameters());
        let mut others = vec!["create", "read", "update", "patch", "delete", "list", "scan"];
        others.retain(|other| *other != capability);
        let mut denying = vec![json!({"capabilities": others})];
        for name in &names {
            denying.push(json!({"capabilities": [capability], "denied_parameters": {*name: []}}));
        }
        for rule in denying {
            write_policy(rule).await?;
            self.expect_reason(case.typed(), "PERMISSION_DENIED").await?;
            self.expect_reason(case.generic(), "PERMISSION_DENIED").await?;
        }
        let mut rule = json!({"capabilities": [capability]});
        if names.is_empty() {
            rule["denied_parameters"] = json!({"*": []});
        } else {
            rule["required_parameters"] = json!(names);
            rule["allowed_parameters"] = names.iter().map(|name| (*name, json!([]))).collect();
        }
        write_policy(rule).await.map(drop)
    }

    /// The same node must record the same operation, path and hashed data for both calls.
    async fn check_response_and_audit(&self, case: &Case) -> TestResult {
        let (response, typed) = self.audited(case, case.typed()).await?;
        ensure!((case.is_expected)(&response), "unexpected response {response:?}");
        let (_, generic) = self.audited(case, case.generic()).await?;
        ensure!(typed.len() == 2 && typed == generic, "{typed:#?} is not {generic:#?}");
        Ok(())
    }

    /// Sends a call, and returns its response and its audit records.
    async fn audited(&self, case: &Case, call: EncodedCall) -> TestResult<(Bytes, Vec<Value>)> {
        let read_log =
            |node| TestResult::Ok(std::fs::read_to_string(audit_log_path(self.cluster, node)?)?);
        self.reset(case).await?;
        let starts = [read_log(0)?.len(), read_log(1)?.len()];
        let response = self.send(call, MetadataMap::new()).await?.into_inner();
        let mut records = Vec::new();
        for (node, start) in starts.into_iter().enumerate() {
            for line in read_log(node)?[start..].lines() {
                let mut record: Value = line.parse()?;
                record["request"]["id"].take();
                record["request"]["remote_port"].take();
                records.push(json!([node, record["type"], record["request"], record["error"]]));
            }
        }
        Ok((response, records))
    }

    async fn check_wrapping(&self, case: &Case) -> TestResult {
        let mut paths = Vec::new();
        for call in [case.typed(), case.generic()] {
            let mut metadata = MetadataMap::new();
            metadata.insert("x-vault-wrap-ttl", "60".parse().unwrap());
            let response = self.send(call, metadata).await?;
            let info = response.metadata().get_bin("tenure-wrap-info-bin");
            let info = info.map(|info| v1::WrapInfo::decode(info.to_bytes().unwrap()).unwrap());
            // A response is either wrapped or has no content.
            ensure!(response.get_ref().is_empty(), "the response was not wrapped");
            paths.push(info.map(|info| info.creation_path));
        }
        ensure!(paths[0] == paths[1], "wrapped as {paths:?}");
        Ok(())
    }

    async fn check_request_id(&self, case: &Case) -> TestResult {
        let id = format!("{:?}/{}", case.verb, case.path);
        let Some(call) = case.with_request_id(&id) else {
            return Ok(());
        };
        self.reset(case).await?;
        let first = self.send(call.clone(), MetadataMap::new()).await?.into_inner();
        let second = self.send(call, MetadataMap::new()).await?.into_inner();
        ensure!(first == second, "a retry returned another response");
        let other = request!(ReadRequest { path: "other", request_id: id });
        self.app.expect_error(other, "REQUEST_ID_REUSED", "").await
    }

    /// Checks that both calls count toward the same rate limit: after the generic call has used it
    /// up, the typed call is rejected.
    async fn check_rate_limit(&self, case: &Case) -> TestResult {
        // Each limit has its own name, so that it starts with a full allowance.
        let method = case.method.rsplit('/').next().unwrap_or_default();
        let quota = format!("sys/quotas/rate-limit/{method}-{}", case.path.replace('/', "-"))
            .to_lowercase();
        let limit = json!({"path": case.path, "rate": 1, "interval": "1h"});
        self.root.write(&quota, limit).await?;
        // A read returns only once the standby has applied every earlier write.
        let catch_up = async || self.root.call(v1::LookupSelfRequest {}).await.map(drop);
        catch_up().await?;
        self.send(case.generic(), MetadataMap::new()).await?;
        self.expect_reason(case.typed(), "RATE_LIMITED").await?;
        self.root.call(request!(DeleteRequest { path: quota })).await?;
        catch_up().await
    }
}
