//! Tests the suggested rules. `tests/migrate/rules.py` tries such rules on real servers.

use super::*;

/// Expands rules that are written as `path=capability,capability`.
fn hcl(short: &str) -> String {
    let rules: Vec<_> = short
        .split_whitespace()
        .map(|rule| rule.split_once('=').unwrap())
        .map(|(path, names)| {
            format!(
                "path {path:?} {{ capabilities = {} }}",
                rules::list(names.split(','))
            )
        })
        .collect();

    rules.join(" ")
}

fn remedies(name: &str, text: &str) -> String {
    let mounts = MountPaths {
        auth: vec!["approle/", "eu/k8s/"],
        aws: vec!["aws/"],
        versioned_kv: vec!["kv/"],
    };
    let losses = find(name, text, &mounts).unwrap();
    let remedies: Vec<_> = losses.into_iter().map(|loss| loss.remedy).collect();

    remedies.join(" ").replace(rules::ADVICE, "")
}

#[test]
fn the_suggested_rules_restore_exactly_the_lost_access() {
    for (policy, expected) in [
        ("secret/*=read sys/mounts=read sys/rotate/config=read", ""),
        ("sys/storage/raft/snapshot=read,sudo", ""),
        ("sys/storage/*=read sys/storage/raft/snapshot=deny", ""),
        ("sys/revoke-prefix/*=update", ""),
        ("sys/policy/*=read sys/policies/*=read", ""),
        (
            "+/storage/+/snap*=read",
            "sys/storage/raft/snapshot=read,sudo",
        ),
        (
            "sys/rotate/c*=read,update",
            "sys/rotate/config=read,sudo,update",
        ),
        ("sys/policy=read", "sys/policies/acl/=list"),
        (
            "sys/policy/a*=read sys/policy/admin=deny",
            "sys/policies/acl/a*=read sys/policies/acl/admin=deny",
        ),
        (
            "sys/policy/a=update sys/policies/acl/*=read",
            "sys/policies/acl/a=read,update",
        ),
        (
            "sys/policy/{{identity.entity.name}}=read",
            "sys/policies/acl/{{identity.entity.name}}=read",
        ),
        (
            "sys/mounts/*=read,update,delete",
            "sys/auth/*=read,sudo sys/auth/+/tune=read,sudo,update sys/auth/eu/k8s/tune=read,sudo,update",
        ),
        (
            "sys/leases/lookup=update",
            "sys/leases/lookup=sudo,update sys/leases/lookup/=list",
        ),
        (
            "*=create,read,update,delete,list,sudo",
            "sys/leases/lookup=create,delete,list,read,sudo,update sys/leases/renew=create,delete,list,read,sudo,update",
        ),
        ("aws/*=read,update", "aws/roles/*=create,read,update"),
        (
            "sys/leases/revoke/*=update",
            "sys/leases/revoke=sudo,update",
        ),
        ("+/detailed-metadata/a/*=list", "kv/metadata/a/*=list"),
    ] {
        let suggested = remedies("app", &hcl(policy));
        let start = suggested.find("path \"").unwrap_or_default();
        assert_eq!(suggested[start..], hcl(expected), "{policy}");

        let corrected = hcl(&format!("{policy} {expected}"));
        assert_eq!(remedies("app", &corrected), "", "{corrected}");
    }
}

#[test]
fn an_inexact_suggestion_has_a_caveat() {
    for (policy, caveat) in [
        (
            "sys/mounts/auth/*=read sys/auth/*=delete",
            "also allows delete",
        ),
        ("sys/mounts/auth/team-*=update", "does not restore"),
        (
            "sys/policy/*=read sys/policies/*=deny",
            "denies sys/policies/*",
        ),
        ("sys/revoke/+/creds/*=update", "more leases"),
        (
            "sys/revoke/db/*=update sys/revoke/db/a/*=deny",
            "more leases",
        ),
        ("aws/config/*=create", "replacing"),
        ("sys/renew/db/*=update", "own leases"),
    ] {
        let remedies = remedies("app", &hcl(policy));

        assert!(remedies.contains(caveat), "{policy}: {remedies}");
    }
}

#[test]
fn a_restriction_on_a_path_that_is_never_authorized_is_reported() {
    for (policy, expected) in [
        ("sys/policy/admin=deny", "for sys/policies/acl/admin "),
        ("sys/mounts/auth/+/tune=deny", "for sys/auth/+/tune "),
        ("sys/leases/revoke/prod/*=deny", "lease_id"),
    ] {
        assert!(remedies("app", &hcl(policy)).contains(expected), "{policy}");
    }

    assert_eq!(remedies("app", &hcl("sys/*=deny")), "");
}

#[test]
fn constraints_are_not_dropped_silently() {
    let policy =
        r#"path "sys/storage/*" { capabilities = ["update"], required_parameters = ["a"] }"#;

    assert!(remedies("app", policy).contains("Copy the constraints of the rule for sys/storage/*"));
}

#[test]
fn only_additions_to_the_default_policy_are_reported() {
    let text = [
        policy::DEFAULT_POLICY_TEXT,
        &hcl("sys/renew=update auth/token/tidy=update"),
    ]
    .concat();

    assert_eq!(
        remedies("default", &text),
        hcl("auth/token/tidy=sudo,update")
    );
}

fn code_list(capabilities: &[Capability], has_sudo: bool) -> String {
    let names: Vec<_> = capabilities
        .iter()
        .map(|one| format!("`{}`", one.as_str()))
        .collect();
    let sudo = if has_sudo { " with `sudo`" } else { "" };

    format!("{}{sudo}", names.join(", "))
}

#[test]
fn the_compatibility_page_lists_every_stricter_route() {
    let mut table = "|---|---|---|---|\n".to_owned();

    for (task, routes) in STRICTER_ROUTES {
        for (index, route) in routes.iter().enumerate() {
            let task = if index == 0 { task } else { "" };
            let source = code_list(route.capabilities, route.has_sudo_in_vault);

            let needed = route
                .authorized_capability
                .map_or(route.capabilities.to_vec(), |one| vec![one]);
            let mut tenure = code_list(&needed, needs_sudo(route.authorized_path, needed[0]));
            if route.authorized_path != route.path {
                tenure += &format!(" on `{}`", route.authorized_path);
            }

            table += &format!("| {task} | `{}` | {source} | {tenure} |\n", route.path);
        }
    }

    let page = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../docs/reference/compatibility.md"
    );
    let page = std::fs::read_to_string(page).unwrap();
    assert!(
        page.contains(&format!("{table}\n")),
        "the table must be:\n{table}"
    );
}
