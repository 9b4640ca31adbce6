//! Tests policy parameter constraints over gRPC and HTTP. They apply both to the fields that a
//! client sent and to the parsed call.

use proptest::prelude::*;
use prost::Message;
use prost_reflect::{DescriptorPool, DynamicMessage, Kind, MapKey, Value};
use tenure_core::policy::{self, Acl, Operation, Parameters, RequestParameters as _};

use tenure_proto::Rpc;

use super::*;
use crate::{
    operations::{MethodHandler as Serving, Served},
    pipeline::CallParameters,
};

/// Returns whether a rule allows a request with these parameters.
fn passes(rule: &str, parameters: &Parameters<'_>) -> bool {
    let text = format!(r#"path "x" {{ capabilities = ["update"] {rule} }}"#);
    let policy = policy::parse(&text)
        .unwrap_or_else(|error| panic!("failed to parse the policy rule {rule}: {error}"));
    let acl = Acl::compile(&[&policy], None, tenure_core::types::UnixMillis::new(0));
    let decision = acl.decide("x", Operation::Update, Some(parameters));
    decision.allowed()
}

/// Returns whether a rule allows a body over HTTP, and whether it allows the parsed call alone, as
/// over gRPC.
fn evaluate<C: HttpCall>(rule: &str, body: &str) -> (bool, bool) {
    let pattern = C::ROUTES[0].pattern;
    let call = input(pattern, body).and_then(|mut input| {
        input.captures.retain(|_| pattern.contains('{'));
        C::from_http(&mut input)
    });
    let call = call.unwrap_or_else(|error| panic!("{body}: {}", error.message));
    let raw = RawParameters(body.to_owned().into());
    let over_http = passes(
        rule,
        &CallParameters::new(&call, Some(&raw), declared_fields).parameters(),
    );
    (
        over_http,
        passes(
            rule,
            &CallParameters::new(&call, None, declared_fields).parameters(),
        ),
    )
}

/// Each row has the expected result over HTTP and over gRPC (`+` for allowed), a rule and a body.
/// They differ only for a pattern on the text of a duration, and for a field that the message lacks.
const CREATE: &str = r#"
    ++  allowed_parameters = { ttl = ["8h"] } | {"ttl":"8h"}
    --  denied_parameters = { ttl = ["8h"] } | {"ttl":"8h"}
    ++  allowed_parameters = { ttl = ["8h"] } | {"ttl":"480m"}
    +-  allowed_parameters = { ttl = ["*h"] } | {"ttl":"8h"}
    --  denied_parameters = { ttl = ["8h"] } | {"ttl":"480m"}
    --  denied_parameters = { ttl = ["8h"] } | {"ttl":28800}
    --  denied_parameters = { ttl = [] } | {"lease":"8h"}
    ++  allowed_parameters = { ttl = [28800] } | {"ttl":28800}
    ++  allowed_parameters = { ttl = [28800] } | {"ttl":"8h"}
    --  denied_parameters = { lease = [] } | {"lease":"8h"}
    ++  allowed_parameters = { ttl = ["8h"] } | {"lease":"8h"}
    ++  allowed_parameters = { lease = ["8h"] } | {"lease":"8h"}
    -+  allowed_parameters = { ttl = ["8h"] } | {"ttl":"8h","other":1}
    ++  allowed_parameters = { ttl = ["8h"] "*" = [] } | {"ttl":"8h","other":1}
    --  allowed_parameters = { ttl = ["8h"] "*" = [] } | {"ttl":"9h"}
    --  allowed_parameters = { ttl = ["8h"] "*" = [] } | {"lease":"9h"}
    ++  allowed_parameters = { ttl = ["8h"] "*" = [] } | {"lease":"8h"}
    ++  allowed_parameters = { TTL = ["8h"] } | {"ttl":"8h"}
    ++  allowed_parameters = { ttl = ["8h"] } | {"ttl":null}
    ++  allowed_parameters = { ttl = ["8h"] } | {"ttl":""}
    ++  allowed_parameters = { ttl = ["8h"] } |
    ++  denied_parameters = { "*" = [] } |
    --  denied_parameters = { "*" = [] } | {"ttl":"8h"}
    --  required_parameters = ["ttl"] | {"ttl":null}
    ++  required_parameters = ["ttl"] | {"lease":"8h"}
    ++  required_parameters = ["ttl"] | {"ttl":"8h"}
    --  required_parameters = ["policies"] | {"policies":[]}
    ++  required_parameters = ["policies"] | {"policies":"ops"}
    --  denied_parameters = { display_name = ["admin"] } | {"display_name":"admin*"}
    ++  allowed_parameters = { display_name = ["ci-*"] } | {"display_name":"ci-1"}
    ++  allowed_parameters = { policies = ["ops"] } | {"policies":"ops"}
    ++  allowed_parameters = { policies = ["ops"] } | {"policies":["ops"]}
    ++  allowed_parameters = { policies = [["ops"]] } | {"policies":["ops"]}
    ++  allowed_parameters = { policies = ["ops", "dev"] } | {"policies":["ops","dev"]}
    --  denied_parameters = { policies = ["ops"] } | {"policies":"ops"}
    --  denied_parameters = { policies = ["ops"] } | {"policies":["dev","ops"]}
    --  denied_parameters = { policies = ["ops*"] } | {"policies":["dev"," OPS1"]}
    --  denied_parameters = { policies = [["ops","dev"]] } | {"policies":["dev","ops"]}
    --  denied_parameters = { policies = [["ops"]] } | {"policies":"ops"}
    ++  denied_parameters = { policies = ["ops"] } | {"policies":["dev"]}
    ++  allowed_parameters = { renewable = [true] } | {"renewable":true}
    ++  allowed_parameters = { renewable = ["true"] } | {"renewable":true}
    --  denied_parameters = { renewable = [true] } | {"renewable":"true"}
    ++  allowed_parameters = { num_uses = ["3"] } | {"num_uses":"3"}
    ++  allowed_parameters = { num_uses = ["3"] } | {"num_uses":3}
    --  denied_parameters = { num_uses = ["3"] } | {"num_uses":3}
    ++  allowed_parameters = { meta = [] } | {"meta":{"a":"b"}}
    --  allowed_parameters = { meta = ["b"] } | {"meta":{"a":"b"}}
    --  denied_parameters = { bound_cidrs = ["10.0.0.0/8"] } | {"bound_cidrs":"10.1.2.3/8"}
    --  denied_parameters = { type = ["batch"] } | {"type":"batch"}
    -+  allowed_parameters = { ttl = ["8h"] } | {"ttl":"9h","ttl":"8h"}
"#;

const ROLE: &str = r#"
    --  denied_parameters = { period = [] } | {"period":"1h"}
    --  denied_parameters = { token_period = [] } | {"period":"1h"}
    ++  allowed_parameters = { token_period = ["1h"] } | {"token_period":"1h"}
    ++  allowed_parameters = { token_type = ["default-batch"] } | {"token_type":"default-batch"}
    --  denied_parameters = { allowed_policies = ["ops"] } | {"allowed_policies":"dev,ops"}
    --  denied_parameters = { allowed_policies = [] } | {"allowed_policies":[]}
    --  denied_parameters = { allowed_policies_glob = ["ops"] } | {"allowed_policies_glob":"OPS"}
    --  denied_parameters = { token_bound_cidrs = ["10.0.0.0/8"] } | {"bound_cidrs":"10.1.2.3/8"}
    --  denied_parameters = { token_period = [0] } | {"token_period":""}
"#;

const REMOUNT: &str = r#"
    --  denied_parameters = { from = ["a"] } | {"from":"a/","to":"b"}
    --  denied_parameters = { to = ["b/"] } | {"from":"a","to":"/b"}
    --  denied_parameters = { from = ["a/*"] } | {"from":"a","to":"b"}
    ++  denied_parameters = { from = ["a/*"] } | {"from":"ab","to":"b"}
"#;

const QUOTA: &str = r#"
    --  denied_parameters = { path = ["a"] } | {"path":"a/","rate":1}
    --  denied_parameters = { path = ["a"] } | {"path":"a/*","rate":1}
"#;

const QUOTA_CONFIG: &str = r#"
    --  denied_parameters = { rate_limit_exempt_paths = ["a"] } | {"rate_limit_exempt_paths":["a/"]}
"#;

const CAPABILITIES: &str = r#"
    --  denied_parameters = { paths = ["a"] } | {"path":"b,/a"}
"#;

const MOUNT: &str = r#"
    --  allowed_parameters = { type = ["kv"] } | {"type":"kv","config":{"max_lease_ttl":"1h"}}
    ++  allowed_parameters = { type = ["kv"] config = [] } | {"type":"kv","config":{"max_lease_ttl":"1h"}}
    --  denied_parameters = { max_lease_ttl = ["60m"] } | {"type":"kv","config":{"max_lease_ttl":"1h"}}
    ++  denied_parameters = { config = [] } | {"type":"kv"}
    --  denied_parameters = { config = [] } | {"type":"kv","config":{"listing_visibility":"unauth"}}
    ++  allowed_parameters = { type = [] config = [] } | {"type":"kv","config":{"listing_visibility":"unauth"}}
    --  allowed_parameters = { "*" = [] max_lease_ttl = ["1m"] } | {"type":"kv","config":{"max_lease_ttl":"1h"}}
    --  denied_parameters = { type = ["kv"] } | {"type":"generic"}
    --  denied_parameters = { type = ["kv-v2"] } | {"type":"kv","options":{"version":"2"}}
    ++  denied_parameters = { type = ["kv-v2"] } | {"type":"kv"}
    --  denied_parameters = { options = ["version=1"] } | {"type":"kv-v1"}
    ++  denied_parameters = { options = ["version=1"] } | {"type":"kv-v2"}
    ++  denied_parameters = { options = [] } | {"type":"kv"}
    --  denied_parameters = { type = ["generic"] } | {"type":"kv"}
    ++  denied_parameters = { type = ["generic"] } | {"type":"kv-v2"}
    --  denied_parameters = { max_lease_ttl = ["system"] } | {"type":"kv","config":{"max_lease_ttl":0}}
    --  required_parameters = ["max_lease_ttl"] | {"type":"kv","max_lease_ttl":"1h"}
    ++  required_parameters = ["max_lease_ttl"] | {"type":"kv","config":{"max_lease_ttl":"1h"}}
"#;

const REVOKE_LEASE: &str = r#"
    --  denied_parameters = { sync = [false] } | {"sync":"f"}
    ++  allowed_parameters = { sync = [] } | {"sync":false}
"#;

const PATCH_NAMESPACE: &str = r#"
    --  denied_parameters = { custom_metadata = [] } | {"custom_metadata":{"a":null}}
    --  denied_parameters = { custom_metadata = [] } | {"custom_metadata":null}
"#;

const POLICY: &str = r#"
    --  denied_parameters = { policy = ["*sudo*"] } | {"rules":"IyBzdWRv"}
"#;

#[test]
fn constraints_apply_to_raw_and_parsed_parameters() {
    fn check<C: HttpCall>(table: &str) {
        for row in table.lines().map(str::trim).filter(|row| !row.is_empty()) {
            let (expected, row) = row.split_at(3);
            let (rule, body) = row.split_once('|').unwrap();
            let (http, grpc) = evaluate::<C>(rule, body.trim());
            let sign = |passes| if passes { '+' } else { '-' };
            let found = String::from_iter([sign(http), sign(grpc)]);
            assert_eq!(found, expected[..2], "{row}");
        }
    }
    check::<v1::CreateTokenRequest>(CREATE);
    check::<v1::WriteTokenRoleRequest>(ROLE);
    check::<v1::MountRequest>(MOUNT);
    check::<v1::RemountRequest>(REMOUNT);
    check::<v1::WriteRateLimitRequest>(QUOTA);
    check::<v1::WriteQuotaConfigRequest>(QUOTA_CONFIG);
    check::<v1::GetCapabilitiesRequest>(CAPABILITIES);
    check::<v1::RevokeLeaseRequest>(REVOKE_LEASE);
    check::<v1::WritePolicyRequest>(POLICY);
    check::<v1::PatchNamespaceRequest>(PATCH_NAMESPACE);
}

#[test]
fn a_lease_id_gets_one_decision_in_the_url_the_body_and_a_message() {
    let lease_id = "team/a".to_owned();
    let calls: [&dyn crate::pipeline::AnyCall; 2] = [
        &v1::RenewLeaseRequest {
            lease_id: lease_id.clone(),
            increment: None,
        },
        &v1::RevokeLeaseRequest {
            lease_id,
            no_wait: false,
        },
    ];
    for (rule, expected) in [
        (r#"allowed_parameters = { lease_id = ["team/*"] }"#, true),
        (r#"allowed_parameters = { lease_id = ["other/*"] }"#, false),
        (r#"denied_parameters = { lease_id = ["team/*"] }"#, false),
        (r#"required_parameters = ["lease_id"]"#, true),
    ] {
        for body in [
            None,
            Some(""),
            Some("{}"),
            Some(r#"{"lease_id":" team/a"}"#),
        ] {
            let raw = body.map(|body| RawParameters(body.into()));
            for call in calls {
                let sent = CallParameters::new(call, raw.as_ref(), declared_fields);
                assert_eq!(
                    passes(rule, &sent.parameters()),
                    expected,
                    "{rule}: {body:?}"
                );
            }
        }
    }
}

/// Sends each declared field under each of its names, with a rule on each of its names.
#[test]
fn declared_fields_get_one_decision_over_http_and_grpc() {
    use tenure_backends::fields::FieldKind;

    fn check<C: HttpCall>() {
        let members = C::FIELDS.iter().flat_map(|object| {
            object
                .members
                .iter()
                .map(|member| (Some(object.name), member))
        });
        for (object, field) in members.chain(C::FIELDS.iter().map(|field| (None, field))) {
            let (in_rule, sent) = match field.kind {
                FieldKind::Text => ("7".to_owned(), r#""7""#.to_owned()),
                FieldKind::Number => (r#""7""#.to_owned(), "7.0".to_owned()),
                FieldKind::Bool => ("true".to_owned(), r#""1""#.to_owned()),
                FieldKind::Duration => (r#""1h""#.to_owned(), r#""60m""#.to_owned()),
                FieldKind::Map => (r#""a=b""#.to_owned(), r#"{"a":"b"}"#.to_owned()),
                FieldKind::Choice(texts) => (format!("{:?}", texts[0]), format!("{:?}", texts[0])),
                FieldKind::Object => continue,
                _ => (r#""::1""#.to_owned(), r#"["::1"]"#.to_owned()),
            };
            for (listed, name) in field
                .spellings()
                .flat_map(|one| field.spellings().map(move |other| (one.name, other.name)))
            {
                let body = format!(r#"{{"{name}":{sent}}}"#);
                let body =
                    object.map_or(body.clone(), |object| format!(r#"{{"{object}":{body}}}"#));
                let outer = object.unwrap_or("other");
                for (rule, expected) in [
                    (
                        format!("allowed_parameters = {{ {listed} = [{in_rule}] {outer} = [] }}"),
                        true,
                    ),
                    (
                        format!("allowed_parameters = {{ {listed} = [0] {outer} = [] }}"),
                        false,
                    ),
                    (
                        format!("denied_parameters = {{ {listed} = [{in_rule}] }}"),
                        false,
                    ),
                    (
                        format!("denied_parameters = {{ {outer} = [] }}"),
                        object.is_none(),
                    ),
                ] {
                    // Over gRPC, a mount's description is never inside `config`.
                    let is_moved =
                        name == "description" && rule == "denied_parameters = { config = [] }";
                    assert_eq!(
                        evaluate::<C>(&rule, &body),
                        (expected, expected || is_moved),
                        "{rule}: {body}"
                    );
                }
            }
        }
    }
    check::<v1::MountRequest>();
    check::<v1::TuneMountRequest>();
    check::<v1::CreateTokenRequest>();
    check::<v1::WriteTokenRoleRequest>();
    check::<v1::RenewLeaseRequest>();
}

/// Returns the ways in which a client may write this number of seconds.
fn spellings(seconds: u32) -> Vec<String> {
    let mut variants = vec![
        seconds.to_string(),
        format!("\"{seconds}\""),
        format!("\"{seconds}s\""),
        format!("\"{}m{}s\"", seconds / 60, seconds % 60),
        format!(
            "\"{}h{}m{}s\"",
            seconds / 3600,
            seconds / 60 % 60,
            seconds % 60
        ),
        format!("\"0{seconds}\""),
    ];
    for (unit, size) in [("m", 60), ("h", 3600), ("d", 86_400)] {
        if seconds.is_multiple_of(size) {
            variants.push(format!("\"{}{unit}\"", seconds / size));
        }
    }
    variants
}

proptest! {
    /// A denied duration is rejected, and a different one is allowed, regardless of its spelling
    /// and field name. An allowed spelling is accepted as written.
    #[test]
    fn alternate_formats_cannot_bypass_a_rule(
        seconds in prop_oneof![1..100_000u32, (1..48u32).prop_map(|hours| hours * 3600)],
        rule in any::<prop::sample::Index>(),
        sent in any::<prop::sample::Index>(),
        name in prop::sample::select(vec!["ttl", "lease"]),
    ) {
        let variants = spellings(seconds);
        let (rule, sent) = (rule.get(&variants), sent.get(&variants));
        let body = format!(r#"{{"{name}":{sent}}}"#);
        let denied = format!("denied_parameters = {{ ttl = [{rule}] }}");
        prop_assert_eq!(evaluate::<v1::CreateTokenRequest>(&denied, &body), (false, false));
        let other = format!(r#"{{"{name}":{}}}"#, seconds + 1);
        prop_assert_eq!(evaluate::<v1::CreateTokenRequest>(&denied, &other), (true, true));
        let allowed = format!("allowed_parameters = {{ {name} = [{sent}] }}");
        let (over_http, _) = evaluate::<v1::CreateTokenRequest>(&allowed, &body);
        prop_assert!(over_http, "{} {}", allowed, body);
    }
}

/// The fields that parameter constraints do not see, because they are part of the path or only
/// control how the response is returned. All other fields, including new ones, are checked.
const UNCONSTRAINED_FIELDS: &str = "
    CreateTokenRequest request_id role orphan
    RevokeEntityRequest page_token
    CountTokensRequest page_token
    ListAccessorsRequest page_size page_token
    WriteTokenRoleRequest name
    ReadTokenRoleRequest name
    DeleteTokenRoleRequest name
    ListTokenRolesRequest page_size page_token
    DisableAuditDeviceRequest path
    HashAuditInputRequest path
    ReadAuditedHeadersRequest name
    DeleteAuditedHeaderRequest name
    LoginRequest path
    ListLockedUsersRequest page_size page_token
    UnlockUserRequest mount_accessor alias_identifier
    GrantLeaseRequest path request_id
    RevokePrefixRequest prefix force
    ListLeasesRequest prefix page_size page_token irrevocable
    CountLeasesRequest prefix page_token irrevocable
    WritePolicyRequest name
    ReadPolicyRequest name
    ListPoliciesRequest page_size page_token
    DeletePolicyRequest name
    CheckPolicyRequest name
    ReadRateLimitRequest name
    ListRateLimitsRequest page_size page_token
    DeleteRateLimitRequest name
    ReadLeaseCountRequest name
    ListLeaseCountsRequest page_size page_token
    DeleteLeaseCountRequest name
    ReadRequest path request_id
    WriteRequest path request_id
    PatchRequest path request_id
    ListRequest path page_size page_token
    ScanRequest path page_size page_token
    DeleteRequest path request_id
    MountRequest path request_id
    UnmountRequest path
    TuneMountRequest path
    ListMountsRequest listing
    GetMountRequest path look uuid
    GetPathHelpRequest path
    WriteNamespaceRequest name
    PatchNamespaceRequest name
    ReadNamespaceRequest name
    ListNamespacesRequest page_size page_token listing
    ScanNamespacesRequest page_size page_token
    DeleteNamespaceRequest name
    StartRekeyRequest target
    GetRekeyRequest target
    UpdateRekeyRequest target prepare
    CancelRekeyRequest target
    GetRekeyVerificationRequest target
    VerifyRekeyRequest target
    ResetRekeyVerificationRequest target
    GetRekeyBackupRequest target
    DeleteRekeyBackupRequest target
    GetClusterStatusRequest look
    ListVersionsRequest page_size page_token
";

/// Returns a non-default value of the given type.
fn non_default_value(kind: &Kind) -> Value {
    match kind {
        Kind::Bool => Value::Bool(true),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(1),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(1),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(1),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(1),
        Kind::Float => Value::F32(1.0),
        Kind::Double => Value::F64(1.0),
        Kind::String => Value::String("x".to_owned()),
        Kind::Bytes => Value::Bytes(Bytes::from("x")),
        Kind::Enum(_) => Value::EnumNumber(1),
        Kind::Message(kind) => {
            let mut message = DynamicMessage::new(kind.clone());
            for field in kind.fields().filter(|field| field.name() != "name") {
                message.set_field(&field, non_default_field(&field));
            }
            Value::Message(message)
        }
    }
}

fn non_default_field(field: &prost_reflect::FieldDescriptor) -> Value {
    match (field.is_map(), field.is_list()) {
        (true, _) => Value::Map([(MapKey::String("x".into()), Value::String("x".into()))].into()),
        (_, true) => Value::List(vec![non_default_value(&field.kind())]),
        _ => non_default_value(&field.kind()),
    }
}

/// Returns the fields of a call that a rule denying all parameters does not catch.
fn unconstrained_fields(pool: &DescriptorPool, message: &str, method: Serving) -> Option<String> {
    let Serving::Call(decode) = method else {
        return None;
    };
    let kind = pool.get_message_by_name(message).unwrap();
    let hidden = kind.fields().filter(|field| {
        let mut message = DynamicMessage::new(kind.clone());
        message.set_field(field, non_default_field(field));
        let call = decode(message.encode_to_vec().into()).unwrap();
        let sent = CallParameters::new(call.as_ref(), None, declared_fields);
        passes(r#"denied_parameters = { "*" = [] }"#, &sent.parameters())
    });
    let hidden: Vec<_> = hidden.map(|field| field.name().to_owned()).collect();
    (!hidden.is_empty()).then(|| format!("{} {}", kind.name(), hidden.join(" ")))
}

#[test]
fn constraints_cover_every_field_of_every_call() {
    let pool = DescriptorPool::decode(tenure_proto::v1::FILE_DESCRIPTOR_SET).unwrap();
    macro_rules! method_table {
        ($($request:ty,)*) => {
            [$((<$request as Rpc>::MESSAGE, <$request as Served>::method())),*]
        };
    }
    let methods = tenure_proto::unary_requests!(method_table).into_iter();
    let unconstrained: Vec<String> = methods
        .filter_map(|(message, method)| unconstrained_fields(&pool, message, method))
        .collect();
    let expected: Vec<&str> = UNCONSTRAINED_FIELDS
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .collect();
    assert_eq!(unconstrained, expected);
}
