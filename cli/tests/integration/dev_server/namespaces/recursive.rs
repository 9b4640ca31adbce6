//! Lists, counts and bulk revocations, with and without the descendant namespaces.

use serde_json::{Value, json};

use super::{document, server_with_namespaces};
use crate::dev_server::DevServer;

const OMITTED: &str = "descendant namespaces are not included";

const COMMANDS: [&str; 5] = [
    "token count",
    "token list",
    "lease count",
    "lease list",
    "lease revoke -prefix app",
];

/// Returns a server with one more token and one lease in each of three levels.
fn populated_server() -> DevServer {
    let server = server_with_namespaces();
    server.run(
        "for namespace in root shop shop/eu; do
           tenure token create -ns=$namespace -policy=default
           tenure lease grant -ns=$namespace app/job
         done",
    );
    server
}

/// Returns a policy that allows the commands in the namespaces with these paths.
fn responder_policy(prefixes: &[&str]) -> String {
    let mut policy = String::new();
    for prefix in prefixes {
        for path in ["auth/token/accessors", "sys/leases/*"] {
            policy += &format!(
                "path \"{prefix}{path}\" {{ capabilities = [\"list\", \"update\", \"sudo\"] }}\n"
            );
        }
    }
    policy
}

fn namespace_paths(rows: &Value) -> Vec<&str> {
    let rows = rows.as_array().unwrap().iter();
    rows.map(|row| row["namespace_path"].as_str().unwrap_or_default())
        .collect()
}

/// Runs a recursive command that must exit with 2, and returns its standard output and error.
fn run_partly(server: &DevServer, token: &str, command: &str) -> (String, String) {
    let output = server.shell(&format!("TENURE_TOKEN={token} tenure {command} -recursive"));
    let [stdout, stderr] =
        [output.stdout, output.stderr].map(|text| String::from_utf8(text).unwrap());

    assert_eq!(output.status.code(), Some(2), "{command}: {stderr}");
    (stdout, stderr)
}

#[test]
fn a_recursive_revocation_warns_only_if_no_namespace_has_a_lease() {
    let server = populated_server();
    server.run("tenure lease grant -ns=shop/eu rare/job");

    for (prefix, expected) in [("rare", 0), ("none", 1)] {
        let output = server.run(&format!(
            "tenure lease revoke -prefix -recursive {prefix} 2>&1"
        ));

        let warnings = output.matches(tenure_proto::PREFIX_NOT_MATCHED).count();
        assert_eq!(warnings, expected, "{output}");
    }
}

#[test]
fn only_a_namespace_with_children_reports_that_they_are_omitted() {
    let server = populated_server();
    let others = [
        "token tree",
        "lease list",
        "lease revoke -force -prefix app",
        "list auth/token/accessors",
        "list sys/leases/lookup/empty",
        "read auth/token/count",
        "read sys/leases type=irrevocable",
        "read sys/leases/count type=irrevocable",
        "read sys/locked-users",
        "token revoke -mode=path auth/token/create",
    ];

    for command in COMMANDS.into_iter().chain(others) {
        for (namespace, has_children) in [("shop", true), ("shop/eu", false)] {
            let output = server.run(&format!(
                "TENURE_NAMESPACE={namespace} tenure {command} 2>&1 || true"
            ));
            assert_eq!(
                output.contains(OMITTED),
                has_children,
                "{command} in {namespace}: {output}"
            );
        }
    }
}

#[test]
fn recursive_results_have_each_namespace() {
    let server = populated_server();
    let all = ["", "shop/", "shop/eu/"];

    for command in [
        "token count -by=namespace",
        "token count -recursive -by=role",
        "lease count -recursive -by=path",
    ] {
        let result = document(&server, command);
        assert_eq!(namespace_paths(&result["data"]["groups"]), all, "{command}");
        assert_eq!(result["warnings"], json!(null), "{command}");
        assert_eq!(result["data"]["complete"], true, "{command}");
    }

    assert_eq!(
        namespace_paths(&document(&server, "lease list -recursive")),
        all
    );
    assert_eq!(
        namespace_paths(&document(&server, "token list -recursive -ns=shop")),
        all[1..]
    );
    assert_eq!(
        server.run("tenure token count -recursive -ns=shop -field=token_count"),
        "2"
    );
}

#[test]
fn a_denied_namespace_is_named_and_its_descendants_are_covered() {
    let server = populated_server();
    let token = server.token_with_policy(&responder_policy(&["", "shop/eu/"]));

    for command in COMMANDS {
        let (_, stderr) = run_partly(&server, &token, command);
        assert!(
            stderr.ends_with(":\n  * shop/: permission denied\n"),
            "{command}: {stderr}"
        );
    }

    assert_eq!(
        namespace_paths(&document(&server, "lease list -recursive")),
        ["shop/"]
    );

    let (counts, _) = run_partly(&server, &token, "token count -by=namespace -format=json");
    let counts: Value = serde_json::from_str(&counts).unwrap();
    assert_eq!(namespace_paths(&counts["data"]["groups"]), ["", "shop/eu/"]);
}

#[test]
fn descendants_are_counted_if_the_callers_namespace_is_denied() {
    let server = populated_server();
    let token = server.token_with_policy(&responder_policy(&["shop/", "shop/eu/"]));

    let (count, stderr) = run_partly(&server, &token, "token count -field=token_count");

    assert_eq!(count, "2");
    assert!(stderr.contains("root: permission denied"), "{stderr}");
}

#[test]
fn a_partial_count_says_so_on_standard_output() {
    let server = populated_server();
    let token = server.token_with_policy(&responder_policy(&[""]));

    for command in ["token count", "lease count"] {
        let (stdout, _) = run_partly(&server, &token, &format!("{command} -field=complete"));
        assert_eq!(stdout.trim(), "false", "{command}");
    }
}

#[test]
fn a_hidden_namespace_is_reported_without_its_name() {
    let server = populated_server();
    let policy = responder_policy(&[""]);
    let token = server.token_with_policy(&policy);

    for command in COMMANDS {
        let (stdout, stderr) = run_partly(&server, &token, command);
        assert!(stderr.contains("do not let you see"), "{command}: {stderr}");
        assert!(!(stdout + &stderr).contains("shop"), "{command}");
    }

    server.token_with_policy(&(policy + r#"path "sys/namespaces" { capabilities = ["scan"] }"#));
    let (_, stderr) = run_partly(&server, &token, "token count");
    assert!(
        stderr.contains("shop/, shop/eu/: permission denied"),
        "{stderr}"
    );
}

#[test]
fn a_descendants_list_constraint_is_not_bypassed() {
    let server = populated_server();
    let limited = r#"path "shop/auth/token/accessors" { capabilities = ["list", "sudo"], pagination_limit = 1 }"#;
    let token = server.token_with_policy(&(responder_policy(&["", "shop/eu/"]) + limited));

    let (_, stderr) = run_partly(&server, &token, "token count");

    assert!(stderr.contains("shop/: permission denied"), "{stderr}");
}

#[test]
fn an_auth_methods_name_does_not_cover_a_descendant() {
    let server = populated_server();
    server.run("tenure auth enable -ns=shop -path=people userpass");
    let token = server.token_with_policy(&responder_policy(&["", "shop/", "shop/eu/"]));

    let (stdout, stderr) = run_partly(&server, &token, "lease revoke -prefix people");

    assert!(stderr.contains("revoke `auth/people`"), "{stderr}");
    assert!(!stdout.contains("Success"), "{stdout}");
}

#[test]
fn a_namespace_without_sudo_is_not_covered() {
    let server = populated_server();
    let own_only = r#"path "shop/eu/sys/leases/*" { capabilities = ["list", "update"] }"#;
    let token = server.token_with_policy(&(responder_policy(&["", "shop/"]) + own_only));

    for command in &COMMANDS[2..] {
        let (stdout, stderr) = run_partly(&server, &token, command);
        let gap = if command.contains("revoke") {
            "shop/eu/: permission denied"
        } else {
            "shop/eu/: only your own leases"
        };
        assert!(stderr.contains(gap), "{command}: {stderr}");
        assert!(!stdout.contains("Success"), "{command}: {stdout}");
    }
}

#[test]
fn a_revocation_that_ends_the_callers_token_covers_every_descendant() {
    let server = populated_server();
    let token = server.token_with_policy(&responder_policy(&["", "+/", "+/+/"]));

    server.run(&format!(
        "TENURE_TOKEN={token} tenure lease revoke -prefix -recursive auth"
    ));

    assert_eq!(
        server.run("tenure token count -recursive -field=token_count"),
        "1"
    );
}

#[test]
fn a_prefix_can_start_like_a_nested_namespace_but_not_like_a_child() {
    let server = populated_server();

    for command in ["lease count", "lease revoke -prefix"] {
        server.run(&format!("tenure {command} -recursive eu/creds"));

        let (_, stderr) = run_partly(&server, "$TENURE_TOKEN", &format!("{command} shop/app"));
        assert!(stderr.contains("shop/sys/leases/"), "{stderr}");
    }
}

#[test]
fn an_empty_list_has_only_errors_over_http() {
    let server = server_with_namespaces();

    let body = server.run(
        r#"curl -s -X LIST -H "X-Vault-Token: $TENURE_TOKEN" $TENURE_ADDR/v1/sys/leases/lookup/empty"#,
    );

    assert_eq!(
        serde_json::from_str::<Value>(&body).unwrap(),
        json!({ "errors": [tenure_proto::DESCENDANTS_OMITTED] })
    );
}

#[test]
fn a_truncated_list_names_the_remaining_namespaces() {
    populated_server().assert_fails(
        "tenure lease list -recursive -limit=1",
        2,
        "shop/, shop/eu/: the output reached -limit",
    );
}

#[test]
fn invalid_flags_change_nothing() {
    let server = populated_server();

    for (command, message) in [
        ("revoke -recursive app", "requires -prefix"),
        (
            "revoke -recursive -prefix -force app",
            "cannot be combined with -force",
        ),
        (
            "revoke -recursive -prefix -output-curl-string app",
            "-recursive",
        ),
        ("list -recursive -wrap-ttl=1m", "cannot be wrapped"),
    ] {
        server.assert_fails(&format!("tenure lease {command}"), 1, message);
    }

    assert_eq!(
        server.run("tenure lease count -recursive -field=lease_count"),
        "3"
    );
}
