//! The ACL policies. Each group has the policy of the same name.

use super::dataset::{DEPARTMENTS, PROJECTS, TEAMS};

/// Returns the name and text of each policy, given the accessor of the JWT mount.
pub fn all(jwt_accessor: &str) -> Vec<(String, String)> {
    let templated = |prefix: &str, field: &str| {
        let variable = format!("identity.entity.aliases.{jwt_accessor}.{field}");
        kv_access(&format!("{prefix}/{{{{{variable}}}}}"))
    };
    let company = [
        kv_access("large"),
        rule("kv/metadata/services/", &["list"]),
        rule("database/creds/app", &["read"]),
        rule("pki/issue/+", &["update"]),
        rule("pki/sign/+", &["update"]),
        rule("spiffe/role/service/*", &["update"]),
        rule("spiffe/trust/current", &["read"]),
        rule("transit/encrypt/+", &["update"]),
        rule("transit/sign/ecdsa-p256", &["update"]),
        rule("transit/sign/rsa-2048", &["update"]),
    ];
    let mut policies = vec![
        ("service".into(), templated("services", "name")),
        ("namespace".into(), templated("teams", "metadata.namespace")),
        ("company".into(), company.concat()),
    ];

    for team in 0..TEAMS {
        let rules = ["dev", "staging", "prod"].map(|stage| kv_access(&format!("{stage}/t{team}")));
        policies.push((format!("team{team}"), rules.concat()));
    }

    for project in 0..PROJECTS {
        let rules = kv_access(&format!("projects/p{project}"));
        policies.push((format!("project{project}"), rules));
    }

    for department in 0..DEPARTMENTS {
        let rules = kv_access(&format!("departments/d{department}"))
            + &rule(&format!("other{department}/*"), &["read"]);
        policies.push((format!("department{department}"), rules));
    }

    policies
}

fn rule(path: &str, capabilities: &[&str]) -> String {
    format!("path {path:?} {{ capabilities = {capabilities:?} }}\n")
}

/// Returns the rules for reading and writing the kv secrets under a prefix.
fn kv_access(prefix: &str) -> String {
    let capabilities = ["create", "read", "update", "list"];

    ["data", "metadata", "delete", "undelete"]
        .map(|endpoint| rule(&format!("kv/{endpoint}/{prefix}/*"), &capabilities))
        .concat()
}
