//! Checks that the `NetworkPolicy` opens each port only to its intended sources.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::checks::Findings;
use super::files::{Manifests, array_at, string_at};
use crate::TestResult;

/// Checks that there is one ingress policy, which allows exactly the expected traffic.
pub fn check(manifests: &Manifests, findings: &mut Findings) -> TestResult {
    let policies: Vec<&Value> = manifests.resources_of_kind("NetworkPolicy").collect();
    let [policy] = policies[..] else {
        bail!("expected exactly one NetworkPolicy");
    };
    let spec = &policy["spec"];
    findings.expect_equal("policyTypes", &spec["policyTypes"], &json!(["Ingress"]));
    let pod_labels = &manifests.stateful_set["spec"]["selector"]["matchLabels"];
    let pod_selector = json!({ "matchLabels": pod_labels });
    findings.expect_equal("NetworkPolicy: selector", &spec["podSelector"], &pod_selector);
    let mut allowed = BTreeSet::new();
    for rule in array_at(policy, "/spec/ingress") {
        let from = match rule.get("from") {
            // A missing or empty `from` list allows every source.
            None => vec!["anybody".to_owned()],
            Some(from) if from.as_array().is_some_and(Vec::is_empty) => vec!["anybody".to_owned()],
            Some(_) => array_at(rule, "/from").iter().map(Value::to_string).collect(),
        };
        // A rule without ports applies to all ports.
        if array_at(rule, "/ports").is_empty() {
            allowed.extend(from.iter().map(|from| ("every port".to_owned(), from.clone())));
        }
        for port in array_at(rule, "/ports") {
            findings.expect(port.get("endPort").is_none(), || format!("endPort: {port}"));
            let name = string_at(port, "/port")?.to_owned();
            allowed.extend(from.iter().map(|from| (name.clone(), from.clone())));
        }
    }
    let monitoring = json!({ "namespaceSelector":
        { "matchLabels": { "kubernetes.io/metadata.name": "monitoring" } } });
    let expected = [
        ("grpc", "anybody".to_owned()),
        ("peers", json!({ "podSelector": pod_selector }).to_string()),
        ("metrics", monitoring.to_string()),
    ];
    let expected = expected.map(|(port, from)| (port.to_owned(), from));
    findings.expect_equal("NetworkPolicy: ports and sources", &allowed, &BTreeSet::from(expected));
    Ok(())
}
