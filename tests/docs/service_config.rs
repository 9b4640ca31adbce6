//! Generates `examples/service_config.json` from the proto files.

use std::{env, fs, path::Path};

use prost_reflect::{DescriptorPool, MethodDescriptor};
use prost_types::method_options::IdempotencyLevel;
use tenure_client::proto::FILE_DESCRIPTOR_SET;

use super::WRITE_DOCS_ENV;

/// The methods that act on the node that receives them. A retry would reach another one.
const NODE_METHODS: [&str; 9] = [
    "Init",
    "GetSealStatus",
    "Unseal",
    "Seal",
    "Join",
    "GetMetrics",
    "ListAuditDevices",
    "EnableAuditDevice",
    "DisableAuditDevice",
];

/// A library uses the first policy that it knows.
///
/// Without health checks, a sealed node stays in the rotation. Its GOAWAY makes grpcio restart the
/// rotation at a random node, so all attempts of a call could reach it. Outlier detection skips a
/// node whose calls all fail. Any error counts, so it applies only to three or more nodes.
const LOAD_BALANCING: &str = r#"[
    {
      "outlier_detection_experimental": {
        "interval": "2s",
        "baseEjectionTime": "10s",
        "maxEjectionTime": "10s",
        "failurePercentageEjection": { "threshold": 99, "minimumHosts": 3, "requestVolume": 1 },
        "childPolicy": [{ "round_robin": {} }]
      }
    },
    { "round_robin": {} }
  ]"#;

#[derive(Clone, Copy, PartialEq)]
enum Retry {
    Always,
    WithRequestId,
    Never,
}

/// Returns `None` for a method that gets no settings, not even a timeout.
fn classify(method: &MethodDescriptor) -> Option<Retry> {
    let options = method
        .method_descriptor_proto()
        .options
        .clone()
        .unwrap_or_default();

    if method.is_client_streaming()
        || method.is_server_streaming()
        || NODE_METHODS.contains(&method.name())
    {
        None
    } else if options.idempotency_level() != IdempotencyLevel::IdempotencyUnknown {
        Some(Retry::Always)
    } else if method.input().get_field_by_name("request_id").is_some() {
        Some(Retry::WithRequestId)
    } else {
        Some(Retry::Never)
    }
}

fn methods(retry: Retry) -> Vec<MethodDescriptor> {
    let pool = DescriptorPool::decode(FILE_DESCRIPTOR_SET).unwrap();

    pool.services()
        .flat_map(|service| service.methods().collect::<Vec<_>>())
        .filter(|method| classify(method) == Some(retry))
        .collect()
}

fn name(method: &MethodDescriptor) -> String {
    let service = method.parent_service().full_name();
    format!(
        r#"        {{ "service": "{service}", "method": "{}" }}"#,
        method.name()
    )
}

fn retry_policy(codes: &[&str]) -> String {
    format!(
        r#",
      "retryPolicy": {{
        "maxAttempts": 5,
        "initialBackoff": "0.5s",
        "maxBackoff": "4s",
        "backoffMultiplier": 2,
        "retryableStatusCodes": {codes:?}
      }}"#
    )
}

fn method_config(retry: Retry) -> String {
    let names = methods(retry)
        .iter()
        .map(name)
        .collect::<Vec<_>>()
        .join(",\n");
    let policy = match retry {
        Retry::Always => retry_policy(&["UNAVAILABLE"]),
        Retry::WithRequestId => retry_policy(&["UNAVAILABLE", "ABORTED"]),
        Retry::Never => String::new(),
    };

    format!(
        r#"    {{
      "name": [
{names}
      ],
      "timeout": "30s",
      "waitForReady": true{policy}
    }}"#
    )
}

#[test]
fn the_service_config_is_current() {
    let entries = [Retry::Always, Retry::WithRequestId, Retry::Never]
        .map(method_config)
        .join(",\n");
    let expected = format!(
        r#"{{
  "loadBalancingConfig": {LOAD_BALANCING},
  "healthCheckConfig": {{ "serviceName": "tenure.ready" }},
  "methodConfig": [
{entries}
  ]
}}
"#
    );
    serde_json::from_str::<serde_json::Value>(&expected).unwrap();

    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../examples/service_config.json");
    if env::var_os(WRITE_DOCS_ENV).is_some() {
        fs::write(&path, &expected).unwrap();
    }

    assert!(
        fs::read_to_string(&path).unwrap() == expected,
        "run `make docs`"
    );
}

#[test]
fn the_guide_names_the_methods_that_need_a_request_id_or_one_node() {
    let guide = include_str!("../../docs/clients/grpc.md");
    let (_, section) = guide.split_once("## Service config").unwrap();
    let (section, _) = section.split_once("\n#").unwrap();

    let retried = methods(Retry::WithRequestId);
    for name in retried
        .iter()
        .map(MethodDescriptor::name)
        .chain(NODE_METHODS)
    {
        assert!(section.contains(&format!("`{name}`")), "{name}");
    }
}
