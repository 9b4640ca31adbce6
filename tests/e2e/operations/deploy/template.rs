//! Checks the pod template for required settings and forbidden privileges.

use serde_json::{Value, json};
use tenure_edge::limits;

use super::checks::Findings;
use super::files::{Manifests, array_at, string_at};
use crate::TestResult;

/// The memory that a pod needs apart from request bodies, for storage, caches and connections.
const BASE_BYTES: u64 = 512 << 20;
/// Each request is held twice: as its body and as the decoded message.
const COPIES_OF_BODIES: u64 = 2;
/// Substrings that mark an environment variable as a secret.
const SECRET_WORDS: [&str; 5] = ["TOKEN", "SECRET", "PASSWORD", "SHARE", "PRIVATE"];

/// Runs all checks of the pod template.
pub fn check(manifests: &Manifests, findings: &mut Findings) -> TestResult {
    check_privileges(manifests, findings);
    check_required_settings(manifests, findings)
}

/// Checks the settings that must not be left at their defaults.
fn check_required_settings(manifests: &Manifests, findings: &mut Findings) -> TestResult {
    let (set, pod) = (&manifests.stateful_set["spec"], &manifests.template()["spec"]);
    let container = manifests.container();
    for (label, value, expected) in [
        ("podManagementPolicy", &set["podManagementPolicy"], "Parallel"),
        ("updateStrategy", &set["updateStrategy"]["type"], "OnDelete"),
        ("seccompProfile", &pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault"),
        ("capabilities", &container["securityContext"]["capabilities"]["drop"][0], "ALL"),
    ] {
        findings.expect_equal(label, value, &Value::from(expected));
    }
    for (label, value, expected) in [
        ("runAsNonRoot", &pod["securityContext"]["runAsNonRoot"], true),
        ("readOnlyRootFilesystem", &container["securityContext"]["readOnlyRootFilesystem"], true),
        (
            "allowPrivilegeEscalation",
            &container["securityContext"]["allowPrivilegeEscalation"],
            false,
        ),
        ("automountServiceAccountToken", &pod["automountServiceAccountToken"], true),
        ("enableServiceLinks", &pod["enableServiceLinks"], false),
    ] {
        findings.expect_equal(label, value, &Value::from(expected));
    }
    findings.expect_equal("replicas", &manifests.replicas()?, &3);
    let account = manifests.resource("ServiceAccount", string_at(pod, "/serviceAccountName")?)?;
    findings.expect_equal(
        "automountServiceAccountToken of the account",
        &account["automountServiceAccountToken"],
        &Value::from(false),
    );
    check_rbac(manifests, string_at(pod, "/serviceAccountName")?, findings);
    let memory = |part: &str| &container["resources"][part]["memory"];
    findings.expect_equal("memory: request, limit", memory("requests"), memory("limits"));
    check_memory_limit(container, findings)?;
    let budgets: Vec<&Value> = manifests.resources_of_kind("PodDisruptionBudget").collect();
    findings.expect(budgets.len() == 1, || "expected exactly one PodDisruptionBudget".into());
    for budget in budgets {
        findings.expect_equal("maxUnavailable", &budget["spec"]["maxUnavailable"], &Value::from(1));
        let eviction_policy = &budget["spec"]["unhealthyPodEvictionPolicy"];
        findings.expect(eviction_policy != "AlwaysAllow", || {
            "unhealthyPodEvictionPolicy: a sealed pod votes, and would be evicted".to_owned()
        });
    }
    let has_one_container = pod["containers"].as_array().is_some_and(|all| all.len() == 1);
    findings.expect(has_one_container, || "a pod must have exactly one container".to_owned());
    Ok(())
}

/// Checks that the service account can only create token reviews.
fn check_rbac(manifests: &Manifests, account: &str, findings: &mut Findings) {
    let bindings: Vec<_> = ["ClusterRoleBinding", "RoleBinding", "ClusterRole", "Role"]
        .into_iter()
        .flat_map(|kind| manifests.resources_of_kind(kind))
        .map(|binding| {
            let (role, subjects) = (&binding["roleRef"], array_at(binding, "/subjects"));
            let subjects = subjects.iter().map(|subject| [&subject["kind"], &subject["name"]]);
            json!([role["kind"], role["name"], subjects.collect::<Vec<_>>()])
        })
        .collect();
    let expected = json!(["ClusterRole", "system:auth-delegator", [["ServiceAccount", account]]]);
    findings.expect_equal("RBAC bindings", &bindings, &vec![expected]);
}

/// Checks that no pod has host privileges and that no secret is written in a manifest.
fn check_privileges(manifests: &Manifests, findings: &mut Findings) {
    let (pod, container) = (&manifests.template()["spec"], manifests.container());
    let security = &container["securityContext"];
    for (label, value) in [
        ("privileged", &security["privileged"]),
        ("hostNetwork", &pod["hostNetwork"]),
        ("hostPID", &pod["hostPID"]),
        ("hostIPC", &pod["hostIPC"]),
    ] {
        findings.expect(value.is_null() || value == false, || format!("{label} is {value}"));
    }
    let added = &security["capabilities"]["add"];
    findings.expect(added.is_null(), || format!("capabilities.add: {added}"));
    for volume in array_at(pod, "/volumes") {
        findings.expect(volume.get("hostPath").is_none(), || format!("hostPath: {volume}"));
    }
    for variable in array_at(container, "/env") {
        let name = variable["name"].as_str().unwrap_or_default();
        let secret = SECRET_WORDS.iter().any(|word| name.contains(word));
        findings.expect(!secret || variable.get("value").is_none(), || {
            format!("{name}: a secret is written in the manifest")
        });
    }
}

/// Parses a Kubernetes quantity of bytes.
fn parse_quantity(size: &str) -> TestResult<u64> {
    let units = [("Gi", 30), ("Mi", 20), ("Ki", 10), ("", 0)];
    let (number, power) = units
        .iter()
        .find_map(|(unit, power)| Some((size.strip_suffix(unit)?, power)))
        .unwrap_or((size, &0));
    let number: u64 = number.parse().map_err(|_| format!("{size} is not a valid size"))?;
    Ok(number << power)
}

/// Checks that the memory limit covers the request bodies that unauthenticated clients can send.
fn check_memory_limit(container: &Value, findings: &mut Findings) -> TestResult {
    let limit = parse_quantity(string_at(container, "/resources/limits/memory")?)?;
    let bodies = COPIES_OF_BODIES * limits::REQUEST_BODIES_BYTES_MAX as u64;
    let calls = limits::INFLIGHT_REQUESTS_MAX + limits::ARRIVING_REQUESTS_MAX;
    let per_request_bytes = calls * limits::REQUEST_BYTES_FREE;
    let needed = BASE_BYTES + bodies + per_request_bytes as u64;
    findings.expect(needed <= limit, || {
        format!(
            "a memory limit of {limit} bytes is less than the {needed} that request bodies \
             can use"
        )
    });
    Ok(())
}
