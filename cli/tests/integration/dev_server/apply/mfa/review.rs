//! The logins that `tenure access who` marks as needing a code.

use serde_json::{Value, json};
use tenure_apply::{Method, Request};

use super::{STAFF, USERPASS, assert_contains, config};
use crate::dev_server::{
    DevServer,
    apply::{PASSWORD, faults::send, order::policy},
};

const PRINCIPALS: [&str; 5] = [
    "auth/userpass/users/ann",
    "auth/userpass/users/bob",
    "auth/jwt/role/all",
    r#"entity "ann""#,
    r#"group "staff""#,
];

fn files(targets: &str) -> String {
    let others = r#"
        auth "jwt" {}
        resource "auth/jwt/role/all" { role_type = "jwt"  user_claim = "sub"  bound_audiences = "a"  token_policies = "app" }
        resource "auth/userpass/users/bob" { password = { file = "password" }  token_policies = "app" }
        group "sso" { type = "external"  alias "jwt" { name = "sso" } }
    "#;

    config(targets)
        .replace("member_groups", r#"policies = "app"  member_groups"#)
        .replace("{ alias", r#"{ alias "jwt" { name = "ann" }  alias"#)
        + others
        + &policy("app", "app=read")
}

/// Returns the `mfa` field of each of the principals.
fn marks(output: &str) -> [Value; 5] {
    let review: Value = serde_json::from_str(output).unwrap();
    let rows = review["access"].as_array().unwrap();

    PRINCIPALS.map(|name| {
        let row = rows
            .iter()
            .find(|row| row["principal"].as_str().unwrap().starts_with(name));
        row.unwrap()["mfa"].clone()
    })
}

#[test]
fn a_row_needs_a_code_only_if_all_of_its_logins_do() {
    let server = DevServer::start_empty();

    for (targets, expected) in [
        (STAFF, ["yes", "no", "some", "yes", "yes"]),
        (r#"entities = ["ann"]"#, ["yes", "no", "some", "yes", "yes"]),
        (r#"groups = ["sso"]"#, ["no", "no", "some", "some", "some"]),
        (
            r#"auth_method_types = ["jwt"]"#,
            ["no", "no", "yes", "some", "some"],
        ),
        (USERPASS, ["yes", "yes", "no", "some", "some"]),
    ] {
        server.apply("", &files(targets));

        let found = marks(&server.run("tenure access who -format=json app"));
        assert_eq!(
            found.map(|mark| mark["required"].clone()),
            expected,
            "{targets}"
        );

        for (user, mark) in ["ann", "bob"].into_iter().zip(expected) {
            let body = json!({ "password": PASSWORD }).to_string();
            let request = Request::new(Method::Post, &format!("auth/userpass/login/{user}"), body);
            let login: Value = serde_json::from_slice(&send(&server, &request).body).unwrap();

            assert_eq!(
                login["auth"]["mfa_requirement"].is_object(),
                mark == "yes",
                "{targets}"
            );
        }
    }

    assert_contains(
        &server.run("tenure access who app"),
        &["MFA", "yes (e)", "some (e; not all at auth/jwt)"],
    );
}

#[test]
fn unreadable_enforcements_are_unknown() {
    let server = DevServer::start_empty();
    server.apply("", &files(STAFF));
    let token = server.token_with_policy(
        r#"path "*" { capabilities = ["read", "list", "sudo"] }
           path "identity/mfa/*" { capabilities = ["deny"] }"#,
    );

    let output = server.run(&format!(
        "TENURE_TOKEN={token} tenure access who -format=json app && exit 1 || test $? = 2"
    ));

    assert_eq!(
        marks(&output).map(|mark| mark["required"].clone()),
        ["unknown"; 5]
    );
    assert_contains(&output, &["cannot tell which logins need a code"]);
}
