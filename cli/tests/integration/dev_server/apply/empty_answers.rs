//! The cases in which "No access changes." or "Found no access." would be false.

use super::{
    assert_contains,
    order::policy,
    review::{answer, company},
};
use crate::dev_server::DevServer;

/// Checks the exit code and the output of `plan -no-new-access`. `prefix` precedes the command.
#[track_caller]
fn assert_plan(server: &DevServer, prefix: &str, config: &str, code: u8, expected: &str) {
    server.write("config/main.hcl", config);
    let output = server.run(&format!(
        "{prefix} tenure plan -no-new-access config || echo exit=$?"
    ));
    assert_contains(&output, &[expected, &format!("exit={code}")]);
}

#[test]
fn a_plan_compares_existing_tokens_or_assumes_the_worst() {
    let server = DevServer::start_empty();
    let config = |rules| policy("job", rules) + &policy("other", "kv/b/*=update");
    server.apply("", &config("kv/a=read kv/b/c=read"));
    let wider = config("kv/a=read kv/b/c=read kv/z=read");
    assert_plan(&server, "", &wider, 2, "existing batch tokens");

    let reviewer = server.token_with_policy(
        &["sys", "auth", "identity"]
            .map(|mount| format!(r#"path "{mount}/*" {{ capabilities = ["read", "list"] }}"#))
            .join("\n"),
    );
    let reviewer = format!("TENURE_TOKEN={reviewer}");
    assert_plan(
        &server,
        &reviewer,
        &wider,
        1,
        "any existing token that has the policy \"job\"",
    );
    assert_plan(
        &server,
        &reviewer,
        &config("kv/a=read"),
        1,
        "gains update on kv/b/c",
    );
    assert_plan(
        &server,
        &reviewer,
        &config("kv/b/c=read"),
        2,
        "existing tokens cannot be listed",
    );

    let accessor = server.run("tenure token create -policy=job -field=token_accessor");
    assert_plan(
        &server,
        "",
        &wider,
        1,
        "1 existing token (policies default, job; until 2",
    );
    assert_plan(&server, "", &config("kv/a=read"), 2, "loses read on kv/b/c");
    assert_contains(
        &server.run(&format!("tenure access what -accessor={accessor}")),
        &["kv/b/c", "built-in default"],
    );
}

#[test]
fn a_plan_says_what_a_users_tokens_keep_until_their_path_is_revoked_in_any_case() {
    let server = DevServer::start_empty();
    server.apply("", &company());
    server.run("tenure login -no-store -method=userpass username=bob password=@secrets/password");

    let narrower = company().replace("all,limits", "limits");
    assert_plan(
        &server,
        "",
        &narrower,
        2,
        "the policy \"all\" stays on 1 existing token until",
    );

    let operator = server.token_with_policy(
        r#"path "sys/leases/*" { capabilities = ["update", "sudo"] }
           path "sys/leases/revoke-prefix/auth/userpass/login/bob" { capabilities = ["deny"] }"#,
    );
    let revoke = "tenure token revoke -mode=path auth/userpass/login/BOB";
    server.assert_fails(&format!("TENURE_TOKEN={operator} {revoke}"), 2, "denied");

    server.run(&format!(
        "tenure list sys/leases/lookup/auth/userpass/login/Bob; {revoke}"
    ));
    assert!(!server.plan("", &narrower).contains("stays on"));
}

#[test]
fn a_change_to_a_secrets_engine_is_reported_unless_it_is_harmless() {
    let server = DevServer::start_empty();
    let config = r#"secrets "ssh" { description = "first" }
        resource "ssh/roles/dev" { key_type = "ca"  allow_user_certificates = true  allowed_users = "deploy"  ttl = "2h" }"#;
    server.apply("", config);

    for (old, new, code, expected) in [
        ("first", "second", 2, "No access changes."),
        ("2h", "1h", 2, "No access changes."),
        ("2h", "3h", 1, "because of ttl"),
        ("deploy", "deploy,root", 1, "because of allowed_users"),
        ("roles/dev", "roles/ops", 1, "because of its creation"),
    ] {
        assert_plan(&server, "", &config.replace(old, new), code, expected);
    }
}

#[test]
fn a_plan_tries_wildcards_as_values_and_warns_of_outranked_denials() {
    let server = DevServer::start_empty();
    server.apply("", &company());

    let wildcards = company().replace(
        "policy \"home\" {",
        "policy \"home\" { allow_wildcards_in_identity_templates = true\n",
    );
    assert_plan(
        &server,
        "",
        &wildcards,
        1,
        "if <identity.entity.name> is \"*\"",
    );

    let outranked = company().replace("kv/data/pay/*", "kv/data/+/pay/*");
    assert_plan(
        &server,
        "",
        &outranked,
        1,
        "the denial of \"kv/data/+/pay/*\" does not apply",
    );
}

#[test]
fn who_answers_for_directories_patterns_and_other_routes() {
    let server = DevServer::start_empty();
    let rules = "kv/data/hr/2026/plan=read sys/policies/acl/web=read sys/auth/jwt/tune=update";
    server.apply("", &(company() + &policy("hr", rules)));
    server.run("tenure write identity/group name=/org/hr policies=hr");

    for (path, is_named) in [
        ("kv/hr/", true),
        ("kv", true),
        ("'kv/h*'", true),
        ("kv/+/2026/+", true),
        ("kv/+/2027/+", false),
        ("kv/it/", false),
        ("sys/policy/web", true),
        // It needs sudo.
        ("sys/mounts/auth/jwt/tune", false),
    ] {
        let rows = answer(&server, &format!("who {path}")).join("\n");
        assert_eq!(rows.contains("group /org/hr"), is_named, "{path}: {rows}");
    }

    assert!(
        !answer(&server, "who kv/pay/")
            .concat()
            .contains("users/bob")
    );
    assert_contains(
        &server.run("tenure access who kv/hr"),
        &["end it with a slash"],
    );
    server.assert_fails("tenure access who 'kv/*/a'", 1, "* must be last");

    let filtered = server.token_with_policy(
        r#"path "*" { capabilities = ["read", "list"] }
           path "auth/jwt/role/" { capabilities = ["list"]  list_scan_response_keys_filter_path = "{{ .path }}{{ .key }}" }"#,
    );
    let output = server.run(&format!(
        "TENURE_TOKEN={filtered} tenure access who kv/a || echo exit=$?"
    ));
    assert_contains(&output, &["filter the list of auth/jwt/role", "exit=2"]);
}

#[test]
fn one_of_many_people_is_found_by_an_alias_or_by_a_value_that_a_rule_names() {
    let server = DevServer::start_empty();
    let people = (0..120).map(|n| format!(r#"entity "e{n}" {{ metadata = {{ team = "t{n}x" }}  alias "jwt" {{ name = "u{n}@example.com" }} }}
"#));
    let config = company()
        + &people.collect::<String>()
        + r#"resource "auth/jwt/role/one" { role_type = "jwt"  user_claim = "sub"  bound_subject = "u7@example.com"  token_policies = "team,wide" }
        "#
        + &policy("team", "t/{{identity.entity.metadata.team}}/a=read")
        + &policy("wide", "t/t7x/*=update");
    server.apply("", &config);

    assert_contains(
        &server.run("tenure access who t/t7x/a"),
        &["role/one with entity \"e7\" [u7@example.com at auth/jwt]"],
    );
    assert!(
        !answer(&server, "what u8@example.com")
            .concat()
            .contains("role/one")
    );

    let plan = server.plan("", &config.replace("team,wide", "wide"));
    assert_contains(
        &plan,
        &["role/one with entity \"e7\"\n      gains update on t/t7x/a"],
    );
}
