//! Formats a policy that allows a request.

use serde_json::Value;
use tenure_core::policy::{authorized_path, is_sudo_path};

use super::request::{HttpRequest, Operation};
use crate::{failure::Failure, namespace::split_built_in};

/// Returns the policy in HCL. Fails if the path would grant access to other paths too.
pub(super) fn render(request: &HttpRequest) -> Result<String, Failure> {
    let mut rules = vec![own_rule(request)?];

    for (path, capabilities) in &request.other_rules {
        require_literal(path)?;

        let capabilities = capabilities.join(r#"", ""#);
        rules.push(format!(
            "path {} {{\n  capabilities = [\"{capabilities}\"]\n}}",
            Value::from(path.as_str())
        ));
    }

    Ok(rules.join("\n"))
}

/// Returns the rule for the request's own path.
fn own_rule(request: &HttpRequest) -> Result<String, Failure> {
    let literal = rule("", request)?;

    // Only the server knows whether the prefix is a mount, so the other rule is only suggested.
    let (prefix, local) = split_built_in(&request.path);
    let local = HttpRequest::new(request.operation, local).with_sudo(request.requires_sudo);
    let in_namespace = rule(prefix, &local)?;
    if in_namespace == literal {
        return Ok(literal);
    }

    let comment = in_namespace.replace('\n', "\n# ");
    Ok(format!(
        "{literal}\n# If {prefix} is a namespace, use this rule instead:\n# {comment}"
    ))
}

/// Returns the rule for a request in the descendant namespace `prefix`, which may be empty.
fn rule(prefix: &str, request: &HttpRequest) -> Result<String, Failure> {
    let path = authorized_path(&request.path);
    require_literal(&path)?;

    let capabilities = match request.operation {
        Operation::Read => r#""read""#,
        Operation::List => r#""list""#,
        Operation::Scan => r#""scan""#,
        Operation::Write => r#""create", "update""#,
        Operation::Patch => r#""patch""#,
        Operation::Delete => r#""delete""#,
    };
    let sudo = if requires_sudo(request) {
        r#", "sudo""#
    } else {
        ""
    };
    let note = match path.as_str() {
        "sys/leases/lookup" | "sys/leases/renew" | "sys/leases/revoke" => {
            "# Add \"sudo\" to act on the leases of other tokens.\n"
        }
        _ => "",
    };

    // A JSON string is also a valid HCL string.
    let path = Value::from(format!("{prefix}{path}"));
    Ok(format!(
        "{note}path {path} {{\n  capabilities = [{capabilities}{sudo}]\n}}"
    ))
}

/// Fails if a rule for `path` would match other paths too.
fn require_literal(path: &str) -> Result<(), Failure> {
    if path.contains('*') || path.contains("{{") || path.split('/').any(|segment| segment == "+") {
        return Err(Failure::local(format!(
            "Error: no policy can match only {path:?}: *, + and {{{{ have a special meaning in \
             policy paths"
        )));
    }

    Ok(())
}

fn requires_sudo(request: &HttpRequest) -> bool {
    let path = &*authorized_path(&request.path);
    request.requires_sudo
        || is_sudo_path(path)
        || (request.operation, path) == (Operation::Write, "sys/rotate/config")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_with_wildcards_are_rejected() {
        for path in ["secret/a*", "secret/+/a", "secret/{{identity.entity.id}}"] {
            assert!(render(&HttpRequest::read(path)).is_err(), "{path}");
        }
        assert!(render(&HttpRequest::read("secret/a+b")).is_ok());
    }

    #[test]
    fn the_rule_for_a_namespace_in_the_path_is_only_suggested() {
        let policy = render(&HttpRequest::read("shop/sys/policy/app")).unwrap();

        assert!(policy.starts_with(r#"path "shop/sys/policy/app""#));
        assert!(policy.contains(r##"# path "shop/sys/policies/acl/app""##));
    }

    #[test]
    fn sudo_is_added_only_for_protected_paths() {
        for (path, expected) in [
            ("sys/auth", false),
            ("sys/auth/userpass/tune", true),
            ("sys/audit", true),
            ("sys/audit-hash/file", false),
            ("sys/seal-status", false),
            ("sys/rotate/config", false),
        ] {
            assert_eq!(requires_sudo(&HttpRequest::read(path)), expected, "{path}");
        }
        assert_eq!(
            render(&HttpRequest::new(Operation::Write, "sys/rotate/config")).unwrap(),
            "path \"sys/rotate/config\" {\n  capabilities = [\"create\", \"update\", \"sudo\"]\n}"
        );
    }
}
