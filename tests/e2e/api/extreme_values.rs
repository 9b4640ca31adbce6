//! Sends extreme values in every field of every RPC. The cases come from the proto descriptors, so
//! new fields are covered automatically. Each call must succeed or fail with a client error, and a
//! token without policies must learn nothing. `make test-system` sends a sample of the cases.

use prost::Message;
use prost::bytes::Bytes;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value,
};
use tenure_client::proto::CreateTokenRequest;
use tenure_tests::server_cluster::ServerOptions;
use tenure_tests::sweep_step;
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::support::raw_grpc;
use crate::{TestResult, create_token, run, start, token_request};

/// Methods that would change the node or the cluster itself.
const SKIPPED_METHODS: [&str; 4] = ["Seal", "StepDown", "RemovePeer", "TuneTokens"];
/// Methods that need no token, or no policy.
const UNRESTRICTED_METHODS: [&str; 15] = [
    "CheckNamespaceSupport",
    "GetSealStatus",
    "Init",
    "Unseal",
    "Join",
    "Login",
    "LoginAppRole",
    "LoginKubernetes",
    "LoginUserpass",
    "LoginGithub",
    "LoginAws",
    "LoginJwt",
    "LoginCert",
    "ValidateMfa",
    "GetOpenApiDocument",
];

/// Catches bugs such as a panic when slicing a path, or a missing authorization check.
#[test]
#[ignore = "system: other programs"]
fn every_field_of_every_rpc() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(2)?).await?;
        let standby = cluster.standby().await?;
        let active = cluster.wait_active().await?;
        let (valid_token, _) = create_token(&cluster.client()?, token_request("kept")).await?;
        let mut unprivileged = token_request("nobody");
        unprivileged.policies = vec!["sweep-has-none".to_owned()];
        unprivileged.no_default_policy = true;
        unprivileged.no_parent = true;
        let (unprivileged, _) = create_token(&cluster.client()?, unprivileged).await?;
        let mut failures = Vec::new();
        let mut calls = 0;
        for index in [active, standby] {
            let channel = raw_grpc::channel(&cluster, index)?;
            for (path, input) in methods()? {
                // Use a new root token for each method, because one of them revokes its caller.
                let root = CreateTokenRequest {
                    policies: vec!["root".to_owned()],
                    no_parent: true,
                    ..token_request("root")
                };
                let (root, _) = create_token(&cluster.client()?, root).await?;
                for (label, message) in messages(&input).into_iter().step_by(sweep_step()) {
                    calls += 1;
                    let label = format!("{path} {label}");
                    let bytes = message.encode_to_vec();
                    let root = raw_grpc::call(&channel, &path, bytes.clone(), Some(root.expose()));
                    let root = root.await;
                    let unprivileged =
                        raw_grpc::call(&channel, &path, bytes, Some(unprivileged.expose())).await;
                    failures.extend(check_denied(&path, &label, &root, &unprivileged).err());
                    failures.extend(check_no_server_error(&label, &root).err());
                }
            }
            check_responds(&channel).await?;
        }
        ensure!(calls * sweep_step() > 1_000, "only {calls} messages");
        failures.truncate(40);
        ensure!(failures.is_empty(), "{failures:#?}");
        for node in &mut cluster.nodes {
            ensure!(node.is_running(), "{} died", node.name);
            node.ensure_accepts(&valid_token).await?;
        }
        Ok(())
    });
}

/// Checks that the node still responds.
async fn check_responds(channel: &Channel) -> TestResult {
    let path = "/tenure.v1.SealService/GetSealStatus";
    raw_grpc::call(channel, path, Vec::new(), None).await?;
    Ok(())
}

/// Checks that a call succeeded, or failed without effect with a client error and Tenure's error
/// details.
fn check_no_server_error(label: &str, result: &Result<Bytes, Status>) -> TestResult {
    let Err(status) = result else {
        return Ok(());
    };
    let (reason, applied) =
        raw_grpc::details(status).map_err(|error| format!("{label}: {error}"))?;
    let is_expected = matches!(
        status.code(),
        Code::InvalidArgument
            | Code::NotFound
            | Code::AlreadyExists
            | Code::FailedPrecondition
            | Code::PermissionDenied
            | Code::OutOfRange
            | Code::Unimplemented
            | Code::ResourceExhausted
    );
    ensure!(
        is_expected && applied == "no" && !status.message().is_empty(),
        "{label}: {:?} {reason} applied={applied}: {}",
        status.code(),
        status.message()
    );
    Ok(())
}

/// Checks that a token without policies is denied. It may instead get `InvalidArgument` if root
/// gets that too, because an error about a malformed message reveals nothing about the stored
/// state.
fn check_denied(
    path: &str,
    label: &str,
    root: &Result<Bytes, Status>,
    unprivileged: &Result<Bytes, Status>,
) -> TestResult {
    if UNRESTRICTED_METHODS.iter().any(|name| path.ends_with(&format!("/{name}"))) {
        return Ok(());
    }

    // Any token may list the namespaces in which it has a capability, and this one has none.
    if label.contains("/ListNamespaces listing ")
        && unprivileged.as_ref().is_ok_and(Bytes::is_empty)
    {
        return Ok(());
    }

    let code = |result: &Result<Bytes, Status>| result.as_ref().err().map(Status::code);
    let is_invalid_for_both =
        code(root) == Some(Code::InvalidArgument) && code(unprivileged) == code(root);
    ensure!(
        is_invalid_for_both || code(unprivileged) == Some(Code::PermissionDenied),
        "{label}, without a policy: {:?}",
        code(unprivileged)
    );
    Ok(())
}

/// Returns the unary methods and their request types.
fn methods() -> TestResult<Vec<(String, MessageDescriptor)>> {
    let pool = DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET)?;
    let mut methods = Vec::new();
    for service in pool.services() {
        if !service.full_name().starts_with("tenure.v1.") {
            continue;
        }
        for method in service.methods() {
            let streams = method.is_client_streaming() || method.is_server_streaming();
            if !streams && !SKIPPED_METHODS.contains(&method.name()) {
                let path = format!("/{}/{}", service.full_name(), method.name());
                methods.push((path, method.input()));
            }
        }
    }
    Ok(methods)
}

/// Returns messages with one extreme field each. The other fields are empty or plausible.
fn messages(input: &MessageDescriptor) -> Vec<(String, DynamicMessage)> {
    let bare = DynamicMessage::new(input.clone());
    let mut filled = bare.clone();
    for field in input.fields() {
        let plain = !field.is_list() && !field.is_map();
        // Reusing a request ID for a different call would cause an unrelated error.
        if matches!(field.kind(), Kind::String) && plain && field.name() != "request_id" {
            filled.set_field(&field, Value::String("sweep/a".to_owned()));
        }
    }
    let mut all = vec![("empty".to_owned(), bare.clone())];
    for field in input.fields() {
        for (name, value) in extreme_field_values(&field) {
            for (base, message) in [("alone", &bare), ("among others", &filled)] {
                let mut message = message.clone();
                message.set_field(&field, value.clone());
                all.push((format!("{} {base} {name}", field.name()), message));
            }
        }
    }
    all
}

fn extreme_field_values(field: &FieldDescriptor) -> Vec<(String, Value)> {
    if field.is_map() {
        let Kind::Message(entry) = field.kind() else {
            return Vec::new();
        };
        let values = extreme_values(&entry.map_entry_value_field().kind());
        let keys = extreme_values(&entry.map_entry_key_field().kind());
        let pair = |key: Value, value| match key {
            Value::String(key) => Some(Value::Map([(MapKey::String(key), value)].into())),
            _ => None,
        };
        let plain = values.first().map(|(_, value)| value.clone());
        let bad_keys = keys
            .into_iter()
            .filter_map(|(name, key)| Some((format!("key {name}"), pair(key, plain.clone()?)?)));
        let bad_values = values.into_iter().filter_map(|(name, value)| {
            Some((format!("value {name}"), pair(Value::String("k".to_owned()), value)?))
        });
        return bad_keys.chain(bad_values).collect();
    }
    let values = extreme_values(&field.kind());
    if !field.is_list() {
        return values;
    }
    let many = values
        .first()
        .map(|(_, value)| ("10,000 times".to_owned(), Value::List(vec![value.clone(); 10_000])));
    let single =
        (values.into_iter()).map(|(name, value)| (name, Value::List(vec![value.clone(), value])));
    single.chain(many).collect()
}

fn extreme_values(kind: &Kind) -> Vec<(String, Value)> {
    let named = |value: Value| (format!("{value:?}"), value);
    match kind {
        Kind::String => extreme_strings(),
        Kind::Bytes => [0, 1, 1 << 20]
            .map(|size| (format!("{size} bytes"), Value::Bytes(vec![0xff; size].into())))
            .into(),
        Kind::Bool => vec![named(Value::Bool(true))],
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => {
            [0, 1, -1, i32::MIN, i32::MAX].map(|n| named(Value::I32(n))).into()
        }
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => {
            [0, 1, -1, i64::MIN, i64::MAX].map(|n| named(Value::I64(n))).into()
        }
        Kind::Uint32 | Kind::Fixed32 => [0, 1, u32::MAX].map(|n| named(Value::U32(n))).into(),
        Kind::Uint64 | Kind::Fixed64 => [0, 1, u64::MAX].map(|n| named(Value::U64(n))).into(),
        Kind::Float => [f32::NAN, f32::INFINITY, -1.0].map(|n| named(Value::F32(n))).into(),
        Kind::Double => [f64::NAN, f64::INFINITY, -1.0].map(|n| named(Value::F64(n))).into(),
        Kind::Enum(_) => [0, 1, -1, i32::MAX].map(|n| named(Value::EnumNumber(n))).into(),
        Kind::Message(inner) => (messages(inner).into_iter())
            .filter(|(name, _)| !name.contains("among others"))
            .map(|(name, message)| (name, Value::Message(message)))
            .collect(),
    }
}

fn extreme_strings() -> Vec<(String, Value)> {
    let named = |name: &str, text: String| (name.to_owned(), Value::String(text));
    let mut all = vec![
        named("empty", String::new()),
        named("1 MiB", "x".repeat(1 << 20)),
        named("an unknown token", format!("hvs.{}", "x".repeat(28))),
        named("an unknown lease", format!("a/{}", "x".repeat(24))),
    ];
    for text in [
        "\0",
        "\u{1b}[2J",
        "\u{202e}",
        "é",
        "..",
        "a/../b",
        "a//b",
        "/a",
        "a/",
        "%2e%2e/a",
        "sys",
        "sys/mounts",
        "ROOT",
        " RoOt ",
        "-1",
        "null",
    ] {
        all.push(named(&format!("{text:?}"), text.to_owned()));
    }
    all
}
