//! Invalid input to every RPC must return a clear status with Tenure's error details, change
//! nothing, and cause no panic.

use prost::Message;
use tenure_client::Secret;
use tenure_client::proto::{
    CreateTokenRequest, GrantLeaseRequest, JoinRequest, LookupTokenRequest, RenewTokenRequest,
};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};
use tonic::{Code, Status};

use crate::support::raw_grpc;
use crate::{TestResult, create_token, run, seconds, start, token_request};

const TOKEN_SERVICE: &str = "/tenure.v1.TokenService/";

/// Methods for which an empty message is valid. Some would change or stop the node if called. An
/// unsealed node accepts any `Unseal` request and does nothing.
const ACCEPT_EMPTY_MESSAGE: &[&str] = &[
    "ListAuditDevices",
    "ReadAuditedHeaders",
    "ListLockedUsers",
    "Watch",
    "ListTokenRoles",
    "TuneTokens",
    "GetTokenTuning",
    "CountTokens",
    "TidyTokens",
    "TidyLeases",
    "ListLeases",
    "CountLeases",
    "Unseal",
    "LookupSelf",
    "RenewSelf",
    "RevokeSelf",
    "ListAccessors",
    "ListPolicies",
    "ListRateLimits",
    "ListLeaseCounts",
    "ReadQuotaConfig",
    "WriteQuotaConfig",
    "ListMounts",
    "CheckNamespaceSupport",
    "ListNamespaces",
    "ScanNamespaces",
    "GetOpenApiDocument",
    "GetEffectiveRules",
    "SaveSnapshot",
    "GetSealStatus",
    "Seal",
    "GetClusterStatus",
    "CreateJoinToken",
    "StepDown",
    "RaiseClusterVersion",
    "GetFence",
    "StartStateCheck",
    "GetStateCheck",
    "Rotate",
    "GetKeyStatus",
    "GetRotationConfig",
    "WriteRotationConfig",
    "GetRekeyBackup",
    "DeleteRekeyBackup",
    "GetRekey",
    "CancelRekey",
    "GetRekeyVerification",
    "StartGenerateRoot",
    "GetGenerateRoot",
    "CancelGenerateRoot",
    "GetRecoveryUnseal",
    "CancelRecoveryUnsealSetup",
    "DisableRecoveryUnseal",
    "GetMetrics",
    "GetActiveNodeMetrics",
    "ListVersions",
    "ListSecrets",
];

/// Covers undecodable messages, which must not be reported as INTERNAL, and extreme join token
/// TTLs.
#[test]
#[ignore = "system: other programs"]
fn bad_input_changes_nothing() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(2)?).await?;
        let standby = cluster.standby().await?;
        let active = cluster.wait_active().await?;
        let (valid_token, accessor) =
            create_token(&cluster.client()?, token_request("kept")).await?;
        let before = list_accessors(&cluster).await?;
        let mut failures = Failures::default();
        for index in [active, standby] {
            check_malformed_messages(&cluster, index, &mut failures).await?;
            check_create_token_fields(&cluster, index, &mut failures).await?;
            check_lease_fields(&cluster, index, &mut failures).await?;
            check_invalid_identifiers(&cluster, index, &valid_token, &accessor, &mut failures)
                .await?;
            check_invalid_tokens(&cluster, index, &mut failures).await?;
        }
        failures.ensure_empty()?;
        let after = list_accessors(&cluster).await?;
        ensure!(before == after, "{} tokens became {}", before.len(), after.len());
        for node in &mut cluster.nodes {
            ensure!(node.is_running(), "{} died", node.name);
            node.ensure_accepts(&valid_token).await?;
        }
        Ok(())
    });
}

async fn list_accessors(cluster: &ServerCluster) -> TestResult<Vec<String>> {
    let rows = cluster.client()?.list_accessors(1000, "").await?.tokens;
    let mut all: Vec<String> = rows.into_iter().map(|row| row.accessor).collect();
    all.sort();
    Ok(all)
}

/// Collects failed checks, so that the test reports all of them.
#[derive(Default)]
struct Failures(Vec<String>);

impl Failures {
    fn record<T>(&mut self, outcome: TestResult<T>) {
        self.0.extend(outcome.err().map(|failure| failure.to_string()));
    }

    fn ensure_empty(self) -> TestResult {
        ensure!(self.0.is_empty(), "{} checks failed:\n{}", self.0.len(), self.0.join("\n"));
        Ok(())
    }
}

/// Checks that bad input was rejected with a client error code and Tenure's error details.
fn check_rejected(label: &str, result: Result<impl Sized, Status>) -> TestResult<Code> {
    let status = result.err().ok_or_else(|| format!("{label}: unexpectedly succeeded"))?;
    let (reason, applied) =
        raw_grpc::details(&status).map_err(|error| format!("{label}: {error}"))?;
    let is_expected = matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::Unauthenticated
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::ResourceExhausted
    );
    ensure!(
        is_expected && applied == "no",
        "{label}: {:?} {reason} applied={applied}: {}",
        status.code(),
        status.message()
    );
    ensure!(!status.message().is_empty(), "{label}: no message");
    Ok(status.code())
}

/// Sends undecodable messages, oversized messages and calls to unknown methods.
async fn check_malformed_messages(
    cluster: &ServerCluster,
    index: usize,
    failures: &mut Failures,
) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let root = cluster.root();
    for path in raw_grpc::methods() {
        let name = path.rsplit('/').next().unwrap_or_default();
        for (label, bytes) in [
            ("garbage", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff".to_vec()),
            ("a truncated message", vec![0x0a, 0x7f, b'x']),
            ("a text that isn't UTF-8", vec![0x0a, 2, 0xc3, 0x28]),
            ("a huge message", vec![0x0a; 5 << 20]),
        ] {
            // These bytes put invalid UTF-8 in field 1, which is only certain to be rejected if the
            // request declares that field as a string. An unknown field is skipped.
            if label == "a text that isn't UTF-8" && !STRING_FIRST.contains(&name) {
                continue;
            }
            let result = raw_grpc::call(&channel, &path, bytes, Some(root.expose())).await;
            failures.record(check_rejected(&format!("{path}: {label}"), result));
        }
        if !ACCEPT_EMPTY_MESSAGE.contains(&name)
            && !name.starts_with("Revoke")
            && name != "CreateToken"
        {
            let result = raw_grpc::call(&channel, &path, Vec::new(), Some(root.expose())).await;
            failures.record(check_rejected(&format!("{path}: an empty message"), result));
        }
    }
    for path in ["/tenure.v1.TokenService/Nothing", "/nothing.Service/Nothing", "/x/y"] {
        let result = raw_grpc::call(&channel, path, Vec::new(), Some(root.expose())).await;
        // The gRPC layer returns this status, so it has no Tenure error details.
        let code = result.err().map(|status| status.code());
        if code != Some(Code::Unimplemented) {
            failures.0.push(format!("{path}: {code:?}"));
        }
    }
    Ok(())
}

/// Methods whose first field is a string.
const STRING_FIRST: &[&str] = &[
    "Watch",
    "WriteTokenRole",
    "ReadTokenRole",
    "DeleteTokenRole",
    "GrantLease",
    "LookupLease",
    "RenewLease",
    "RevokeLease",
    "RevokePrefix",
    "ListLeases",
    "CountLeases",
    "CreateToken",
    "LookupToken",
    "LookupAccessor",
    "RenewToken",
    "RenewAccessor",
    "RevokeToken",
    "RevokeOrphan",
    "RevokeEntity",
    "CountTokens",
    "RevokeAccessor",
];

/// Sends extreme values in every field of the lease calls.
async fn check_lease_fields(
    cluster: &ServerCluster,
    index: usize,
    failures: &mut Failures,
) -> TestResult {
    let root = cluster.root_at(index)?;
    let valid =
        || GrantLeaseRequest { path: "bad-input".to_owned(), ..GrantLeaseRequest::default() };
    let long = "x".repeat(100_000);
    let deep = vec!["a"; 33].join("/");
    let paths =
        ["", "/", "a/", "/a", "a//b", ".", "..", "a/../b", "a/./b", "a\0b", "a\n", &long, &deep];
    for path in paths {
        let request = GrantLeaseRequest { path: path.to_owned(), ..valid() };
        let label = format!("a lease under {:.20?}", path);
        failures.record(check_rejected_by_sdk(&label, root.grant_lease(request).await));
        let label = format!("revoking the prefix {:.20?}", path);
        failures.record(check_rejected_by_sdk(&label, root.revoke_prefix(path).await));
        let id = format!("{path}/{}", "a".repeat(24));
        let label = format!("a lease id under {:.20?}", path);
        failures.record(check_rejected_by_sdk(&label, root.lookup_lease(&id).await));
        if !path.is_empty() {
            let label = format!("listing {:.20?}", path);
            failures.record(check_rejected_by_sdk(&label, root.list_leases(path, 0, "").await));
            failures.record(check_rejected_by_sdk(&label, root.count_leases(path).await));
        }
    }
    for ttl in [seconds(-1), seconds(i64::MIN), seconds(i64::MAX)] {
        let request = GrantLeaseRequest { ttl, ..valid() };
        let label = format!("a lease of {ttl:?}");
        failures.record(check_rejected_by_sdk(&label, root.grant_lease(request).await));
    }
    for payload in [(64 << 10) + 1, 3 << 20] {
        let request = GrantLeaseRequest { payload: vec![0; payload], ..valid() };
        let label = format!("a payload of {payload}");
        failures.record(check_rejected_by_sdk(&label, root.grant_lease(request).await));
    }
    for page in ["zz", "00", "ff", &"0".repeat(32), &long] {
        let listed = root.list_leases("bad-input", 5, page).await;
        failures.record(check_rejected_by_sdk("a made-up page", listed));
    }
    let short = "a/".to_owned() + &"a".repeat(23);
    let dotted = "a/".to_owned() + &"a.".repeat(12);
    let unknown = "a/".to_owned() + &"a".repeat(24);
    for id in ["", "a", &short, &dotted, &unknown, &long] {
        let label = format!("the lease {id:.40?}");
        failures.record(check_rejected_by_sdk(&label, root.lookup_lease(id).await));
        failures.record(check_rejected_by_sdk(&label, root.renew_lease(id, None).await));
        failures.record(check_rejected_by_sdk(&label, root.revoke_lease(id).await));
    }
    failures.record(match root.count_leases("").await {
        Ok(0) => Ok(()),
        other => Err(failure!("leases of bad input: {other:?}")),
    });
    Ok(())
}

/// Like [`check_rejected`], for an SDK call.
fn check_rejected_by_sdk(
    label: &str,
    result: Result<impl Sized, tenure_client::Error>,
) -> TestResult {
    let error = result.err().ok_or_else(|| format!("{label}: unexpectedly succeeded"))?;
    let is_expected = matches!(error.code(), Code::InvalidArgument | Code::NotFound);
    ensure!(is_expected && error.reason().is_some(), "{label}: {error}");
    Ok(())
}

/// Sends extreme values in every field of `CreateToken`.
async fn check_create_token_fields(
    cluster: &ServerCluster,
    index: usize,
    failures: &mut Failures,
) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let root = cluster.root();
    let long = "x".repeat(100_000);
    let valid = || token_request("bad-input");
    let nanos = |nanos| Some(prost_types::Duration { seconds: 1, nanos });
    let meta = |key: &str, value: &str| [(key.to_owned(), value.to_owned())].into();
    let many = (0..100).map(|number| (format!("k{number}"), String::new())).collect();
    let bad: Vec<(&str, CreateTokenRequest)> = vec![
        ("a negative ttl", CreateTokenRequest { ttl: seconds(-1), ..valid() }),
        ("the minimum ttl", CreateTokenRequest { ttl: seconds(i64::MIN), ..valid() }),
        ("the maximum ttl", CreateTokenRequest { ttl: seconds(i64::MAX), ..valid() }),
        ("negative nanos", CreateTokenRequest { ttl: nanos(-1), ..valid() }),
        ("too many nanos", CreateTokenRequest { ttl: nanos(i32::MAX), ..valid() }),
        ("a negative max", CreateTokenRequest { explicit_max_ttl: seconds(-5), ..valid() }),
        ("a negative period", CreateTokenRequest { period: seconds(-5), ..valid() }),
        ("zero uses", CreateTokenRequest { num_uses: Some(0), ..valid() }),
        ("too many uses", CreateTokenRequest { num_uses: Some(u32::MAX), ..valid() }),
        ("an unknown type", CreateTokenRequest { r#type: 99, ..valid() }),
        ("a negative type", CreateTokenRequest { r#type: -1, ..valid() }),
        ("an empty policy", CreateTokenRequest { policies: vec![String::new()], ..valid() }),
        ("a policy of spaces", CreateTokenRequest { policies: vec!["  ".into()], ..valid() }),
        ("a Unicode policy", CreateTokenRequest { policies: vec!["ｒｏｏｔ".into()], ..valid() }),
        ("a null in a policy", CreateTokenRequest { policies: vec!["a\0b".into()], ..valid() }),
        ("a huge policy", CreateTokenRequest { policies: vec![long.clone()], ..valid() }),
        ("many policies", CreateTokenRequest { policies: numbered_policies(10_000), ..valid() }),
        ("a huge name", CreateTokenRequest { display_name: long.clone(), ..valid() }),
        ("a huge metadata value", CreateTokenRequest { meta: meta("k", &long), ..valid() }),
        ("a huge key", CreateTokenRequest { meta: meta(&long, "v"), ..valid() }),
        ("an empty key", CreateTokenRequest { meta: meta("", "v"), ..valid() }),
        ("a null in a key", CreateTokenRequest { meta: meta("a\0", "v"), ..valid() }),
        ("many metadata entries", CreateTokenRequest { meta: many, ..valid() }),
        ("an id with a dot", CreateTokenRequest { id: Some("a.bcdef".into()), ..valid() }),
        ("an id with a space", CreateTokenRequest { id: Some("a bcdef".into()), ..valid() }),
        (
            "an id with the service token prefix",
            CreateTokenRequest { id: Some("hvs.abcdefgh".into()), ..valid() },
        ),
        ("a null in an id", CreateTokenRequest { id: Some("abc\0defg".into()), ..valid() }),
        ("an empty id", CreateTokenRequest { id: Some(String::new()), ..valid() }),
        ("a huge id", CreateTokenRequest { id: Some(long.clone()), ..valid() }),
        ("a huge request id", CreateTokenRequest { request_id: long, ..valid() }),
    ];
    for (label, request) in bad {
        let path = format!("{TOKEN_SERVICE}CreateToken");
        let result =
            raw_grpc::call(&channel, &path, request.encode_to_vec(), Some(root.expose())).await;
        let code = check_rejected(&format!("CreateToken: {label}"), result);
        failures.record(code.and_then(|code| {
            ensure!(code == Code::InvalidArgument, "CreateToken: {label}: {code:?}");
            Ok(())
        }));
    }
    Ok(())
}

fn numbered_policies(count: usize) -> Vec<String> {
    (0..count).map(|number| format!("policy-{number}")).collect()
}

/// Sends invalid tokens, accessors, increments, page tokens, addresses and member names.
async fn check_invalid_identifiers(
    cluster: &ServerCluster,
    index: usize,
    valid_token: &Secret,
    accessor: &str,
    failures: &mut Failures,
) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let root = cluster.root();
    let call = async |path: String, bytes: Vec<u8>| {
        raw_grpc::call(&channel, &path, bytes, Some(root.expose())).await
    };
    for (label, token) in invalid_strings() {
        // Each of these requests has a string as field 1.
        let bytes = LookupTokenRequest { token: token.clone() }.encode_to_vec();
        for name in ["LookupToken", "LookupAccessor", "RenewToken", "RenewAccessor", "RevokeOrphan"]
        {
            let result = call(format!("{TOKEN_SERVICE}{name}"), bytes.clone()).await;
            failures.record(check_rejected(&format!("{name}: {label}"), result));
        }
        // Revoking an unknown token succeeds, but a malformed one may be rejected.
        for name in ["RevokeToken", "RevokeAccessor"] {
            if let Err(status) = call(format!("{TOKEN_SERVICE}{name}"), bytes.clone()).await {
                failures.record(check_rejected(&format!("{name}: {label}"), Err::<(), _>(status)));
            }
        }
        let page = tenure_client::proto::ListAccessorsRequest {
            page_size: 10,
            page_token: token.clone(),
            ..Default::default()
        };
        if !token.is_empty() {
            let result = call(format!("{TOKEN_SERVICE}ListAccessors"), page.encode_to_vec()).await;
            failures.record(check_rejected(&format!("ListAccessors: page {label}"), result));
        }
        let join = JoinRequest {
            peer_addresses: vec![token.clone()],
            join_token: token.clone(),
            ..JoinRequest::default()
        };
        let result = call("/tenure.v1.ClusterService/Join".into(), join.encode_to_vec()).await;
        failures.record(check_rejected(&format!("Join: {label}"), result));
        let remove = tenure_client::proto::RemovePeerRequest {
            peer: Some(tenure_client::proto::remove_peer_request::Peer::Name(token)),
        };
        let result =
            call("/tenure.v1.ClusterService/RemovePeer".into(), remove.encode_to_vec()).await;
        failures.record(check_rejected(&format!("RemovePeer: {label}"), result));
    }
    for (label, increment) in [("negative", -1), ("minimum", i64::MIN), ("maximum", i64::MAX)] {
        for (name, text) in [("RenewToken", valid_token.expose()), ("RenewAccessor", accessor)] {
            let message =
                RenewTokenRequest { token: text.to_owned(), increment: seconds(increment) };
            let result = call(format!("{TOKEN_SERVICE}{name}"), message.encode_to_vec()).await;
            failures.record(check_rejected(&format!("{name}: {label} increment"), result));
        }
        let ttl = tenure_client::proto::CreateJoinTokenRequest { ttl: seconds(increment) };
        let path = "/tenure.v1.ClusterService/CreateJoinToken".to_owned();
        let result = call(path, ttl.encode_to_vec()).await;
        failures.record(check_rejected(&format!("CreateJoinToken: {label} ttl"), result));
    }
    Ok(())
}

fn invalid_strings() -> Vec<(&'static str, String)> {
    vec![
        ("an empty string", String::new()),
        ("a space", " ".into()),
        ("made up", "hvs.thisTokenWasNeverMadeByAnyone".into()),
        ("too short", "x".into()),
        ("5000 characters", "y".repeat(5_000)),
        ("100,000 characters", "z".repeat(100_000)),
        ("a null", "hvs.ab\0cd".into()),
        ("a newline", "hvs.ab\ncd".into()),
        ("Unicode", "hvs.\u{202e}\u{1f600}\u{feff}".into()),
        ("a path", "../../etc/passwd".into()),
        ("format specifiers", "%s%n%x{{.}}${x}".into()),
    ]
}

/// Checks that all invalid tokens in the request metadata produce the same error.
async fn check_invalid_tokens(
    cluster: &ServerCluster,
    index: usize,
    failures: &mut Failures,
) -> TestResult {
    let channel = raw_grpc::channel(cluster, index)?;
    let mut first: Option<(Code, String, String)> = None;
    let long = "t".repeat(5_000);
    let root = cluster.root();
    let truncated_token = &root.expose()[..root.expose().len() - 1];
    let upper = root.expose().to_uppercase();
    let spaced = format!("  {}x", root.expose());
    for token in [
        None,
        Some(""),
        Some(" "),
        Some("x"),
        Some(long.as_str()),
        Some("hvs."),
        Some(truncated_token),
        Some(upper.as_str()),
        Some(spaced.as_str()),
        Some("hvb.AAAA"),
    ] {
        for name in ["LookupSelf", "CreateToken", "RevokeSelf"] {
            let result =
                raw_grpc::call(&channel, &format!("{TOKEN_SERVICE}{name}"), Vec::new(), token)
                    .await;
            let status = result.err().ok_or_else(|| format!("{name} with a bad token"))?;
            let reason = match raw_grpc::details(&status) {
                Ok((reason, _)) => reason,
                Err(error) => {
                    failures.record::<()>(Err(failure!("{name} with a bad token: {error}")));
                    continue;
                }
            };
            let observed = (status.code(), reason, status.message().to_owned());
            if observed.0 != Code::Unauthenticated {
                failures.0.push(format!("{name}: {observed:?}"));
            }
            let first = first.get_or_insert_with(|| observed.clone());
            if *first != observed {
                failures.0.push(format!("errors are distinguishable: {first:?}, {observed:?}"));
            }
        }
    }
    Ok(())
}
