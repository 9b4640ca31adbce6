//! The service config in `examples/` retries only calls that are safe to repeat.

use prost_reflect::DescriptorPool;
use prost_types::method_options::IdempotencyLevel;

use super::*;

#[test]
fn retried_methods_are_idempotent_or_take_a_request_id() {
    let config: Value = include_str!("../../../../examples/service_config.json").parse().unwrap();
    let pool = DescriptorPool::decode(v1::FILE_DESCRIPTOR_SET).unwrap();
    for entry in config["methodConfig"].as_array().unwrap() {
        for name in entry["name"].as_array().unwrap() {
            let service = pool.get_service_by_name(name["service"].as_str().unwrap()).unwrap();
            let methods = service.methods();
            let methods = methods
                .filter(|method| name["method"].as_str().is_none_or(|only| only == method.name()));
            let methods: Vec<_> = methods.collect();
            assert!(!methods.is_empty(), "{name} matches no method");
            for method in methods {
                let options = method.method_descriptor_proto().options.clone().unwrap_or_default();
                let is_safe = options.idempotency_level() != IdempotencyLevel::IdempotencyUnknown
                    || method.input().get_field_by_name("request_id").is_some();
                assert!(is_safe || entry["retryPolicy"].is_null(), "{}", method.full_name());
            }
        }
    }
}
