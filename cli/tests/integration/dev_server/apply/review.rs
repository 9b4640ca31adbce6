//! `tenure access` and `plan -no-new-access`.

use serde_json::Value;

use super::{assert_contains, order::policy};
use crate::dev_server::DevServer;

pub(super) fn company() -> String {
    let people = r#"
        secrets "kv" { type = "kv-v2" }
        auth "jwt" {}
        auth "userpass" {}
        resource "auth/jwt/role/staff" {
          role_type = "jwt"  bound_audiences = ["a", "b"]  user_claim = "sub"  groups_claim = "groups"  token_policies = "all,home"
        }
        resource "auth/userpass/users/ann" { password = { file = "password" } }
        resource "auth/userpass/users/bob" { password = { file = "password" }  token_policies = "all,limits" }
        entity "ann" { alias "userpass" { name = "ann" }  alias "jwt" { name = "ann" } }
        group "ops" { member_entities = ["ann"]  policies = "all" }
        group "temps" { type = "external"  policies = "limits"  alias "jwt" { name = "temps" } }
    "#;
    [
        people,
        &policy("all", "kv/data/*=read auth/userpass/users/Bob=read"),
        &policy("limits", "kv/data/pay/*=deny"),
        &policy("home", "home/{{identity.entity.name}}=update"),
    ]
    .concat()
}

/// Returns the entries of an answer, without those of the default policy.
pub(super) fn answer(server: &DevServer, question: &str) -> Vec<String> {
    let answer: Value =
        serde_json::from_str(&server.run(&format!("tenure access {question} -format=json")))
            .unwrap();
    let entries = answer["access"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|entry| entry["policies"][0] != "default");
    let keys = [
        "principal",
        "capabilities",
        "rule",
        "policies",
        "through",
        "conditions",
    ];
    entries
        .map(|entry| {
            keys.map(|key| entry[key].to_string())
                .join(" ")
                .replace(['"', '\\'], "")
        })
        .collect()
}

#[test]
fn who_and_what_explain_each_grant() {
    let server = DevServer::start_empty();
    server.apply("", &company());
    let expected = [
        "auth/jwt/role/staff [read] kv/data/* [all] [auth/jwt/role/staff] [less or none with group temps]",
        "auth/userpass/users/ann [read] kv/data/* [all] [group ops] [less or none with group temps]",
        "entity ann (in ops) [read] kv/data/* [all] [group ops] [less or none with group temps]",
        "group ops [read] kv/data/* [all] [group ops] []",
    ];
    for path in ["kv/pay/2026", "-mount=kv pay/2026"] {
        assert_eq!(answer(&server, &format!("who {path}")), expected);
    }
    assert_eq!(answer(&server, "who auth/userpass/users/BOB").len(), 5);
    assert_eq!(
        answer(&server, "who home/ann"),
        [
            "auth/jwt/role/staff [update] home/<identity.entity.name> [home] [auth/jwt/role/staff] [if the rule's variables match the path]",
            "auth/jwt/role/staff with entity ann (in ops) [update] home/ann [home] [auth/jwt/role/staff] [if its login satisfies bound_audiences]",
        ]
    );
    assert_eq!(
        answer(&server, "what group/temps"),
        ["group temps [deny] kv/data/pay/* [limits] [group temps] []"]
    );
    assert_contains(
        &answer(&server, "what entity/ann").join("\n"),
        &[
            "auth/userpass/users/ann [read] kv/data/*",
            "[update] home/ann",
        ],
    );
    assert_contains(
        &server.run("tenure access who nowhere"),
        &[
            "1 existing token (policies root",
            "Found no access for new logins.",
            "found no mount",
            "batch tokens that were issued earlier",
        ],
    );
    server.assert_fails("tenure access what nobody", 1, "found no user");
    server.assert_fails("tenure access who a/../b", 1, "invalid path");
}

#[test]
fn a_denied_read_makes_the_answer_incomplete() {
    let server = DevServer::start_empty();
    server.apply("", &company());
    server.write("new.hcl", &policy("unused", "a=deny"));
    for (hidden, plan_code) in [
        ("identity/group/name/ops", "1"),
        ("sys/auth", "1"),
        ("auth/token/lookup-self", "1"),
        ("sys/quotas/*", "2"),
    ] {
        let token = server.token_with_policy(&format!(
            "path \"*\" {{ capabilities = [\"read\", \"list\", \"sudo\"] }}\npath \"{hidden}\" {{ capabilities = [\"deny\"] }}"
        ));
        let output = server.run(&format!(
            "export TENURE_TOKEN={token}; tenure access who kv/a || echo who=$?; tenure plan -no-new-access new.hcl || echo plan=$?"
        ));
        assert_contains(&output, &[&format!("plan={plan_code}")]);
        for part in ["who=2", "This answer is incomplete"] {
            assert_eq!(output.contains(part), plan_code == "1", "{output}");
        }
        assert_eq!(
            output.contains("No access changes."),
            plan_code == "2",
            "{output}"
        );
    }
}

#[test]
fn an_answer_without_the_existing_tokens_is_incomplete() {
    let server = DevServer::start_empty();
    server.apply("", &company());
    let token = server.token_with_policy(r#"path "*" { capabilities = ["read", "list"] }"#);

    for question in ["who kv/a", "what group/ops"] {
        let output = server.run(&format!(
            "TENURE_TOKEN={token} tenure access {question} || echo exit=$?"
        ));
        assert_contains(&output, &["sudo on auth/token/accessors", "exit=2"]);
    }
}

#[test]
fn no_new_access_accepts_only_known_losses() {
    let server = DevServer::start_empty();
    server.apply("", &company());
    let lapsing = r#"[\"deny\"] expiration = \"2999-01-01T00:00:00Z\""#;
    for (old, new, code, expected) in [
        (
            "groups_claim",
            "token_ttl = 1  groups_claim",
            2,
            "No access changes.",
        ),
        (
            r#"["a", "b"]"#,
            r#"["a"]"#,
            2,
            "admits fewer clients, because of bound_audiences",
        ),
        (
            r#"["a", "b"]"#,
            r#"["a", "b", "c"]"#,
            1,
            "admits more clients, because of bound_audiences",
        ),
        (
            r#""sub""#,
            r#""email""#,
            1,
            "because of user_claim (not modelled)",
        ),
        (
            r#"["ann"]"#,
            "[]",
            2,
            "loses read on kv/data/* (such as kv/data/x)",
        ),
        (
            r#"policies = "limits""#,
            "",
            1,
            "auth/jwt/role/staff with group \"temps\"\n",
        ),
        (
            r#"name = "temps""#,
            r#"name = "other""#,
            1,
            "is no longer denied on kv/data/pay/*",
        ),
        (r#"[\"deny\"]"#, lapsing, 1, "once a rule expires"),
        (
            "users/ann",
            "users/new",
            1,
            "auth/userpass/users/new\n      can now log in",
        ),
        ("users/Bob", "users/BOB", 2, "No access changes."),
    ] {
        server.write("config/main.hcl", &company().replacen(old, new, 1));
        let output = server.shell("tenure plan -no-new-access config");
        assert_contains(&String::from_utf8_lossy(&output.stdout), &[expected]);
        assert_eq!(output.status.code(), Some(code), "{new}");
    }
}

#[test]
fn too_many_overlaps_make_the_report_incomplete() {
    let server = DevServer::start_empty();
    let rules =
        (0..24).map(|depth| format!("{}a/{}z=read", "+/".repeat(depth), "+/".repeat(24 - depth)));
    let config = policy("p", &Vec::from_iter(rules).join(" ")) + "group \"g\" { policies = \"p\" }";
    assert_contains(
        &server.plan("", &config),
        &["may be incomplete: the rules of group \"g\" overlap"],
    );
}

#[test]
fn an_entity_fills_a_roles_template_with_a_name_that_a_group_grants() {
    let server = DevServer::start_empty();
    let config = company().replace("policies = \"limits\"", "policies = \"one\"")
        + &policy("one", "home/an*=read");
    server.apply("", &config);
    let plan = server.plan("", &config.replace("all,home", "all"));
    assert_contains(
        &plan,
        &["staff with entity \"ann\" (in ops) with group \"temps\"\n      gains read on home/ann"],
    );
}

#[test]
fn a_token_roles_token_has_its_creators_entity_or_only_the_default_policy() {
    let server = DevServer::start_empty();
    let config = r#"auth "userpass" {}
        entity "ann" { metadata = { team = "a" }  alias "userpass" { name = "ann" } }
        resource "auth/token/roles/t" { allowed_policies = "team" }
        "#
    .to_owned()
        + &policy(
            "team",
            "kv/{{identity.entity.metadata.team}}=read shared=deny",
        )
        + &policy("default", "shared=read");
    server.apply("", &config);
    assert_contains(
        &server.plan("", &config.replace("\"a\"", "\"b\"")),
        &[
            "auth/token/roles/t with entity \"ann\"\n      loses read on kv/a\n      gains read on kv/b",
        ],
    );
    assert_contains(
        &server.run("tenure access who shared"),
        &["auth/token/roles/t"],
    );
}

#[test]
fn removing_a_rule_that_overrides_a_template_may_be_a_gain() {
    let server = DevServer::start_empty();
    for rule in ["home/admin=deny", "home/admin=read"] {
        let config = company() + &policy("guard", rule);
        server.apply("", &config.replace("all,home", "all,home,guard"));
        server.write("config/main.hcl", &config);
        let output = server.shell("tenure plan -no-new-access config");
        assert_contains(
            &String::from_utf8_lossy(&output.stdout),
            &["may gain access on home/admin"],
        );
        assert_eq!(output.status.code(), Some(1));
    }
}

#[test]
fn metadata_that_each_login_replaces_is_a_placeholder() {
    let server = DevServer::start_empty();
    let [region, role] = ["region", "role_name"].map(|key| {
        [
            "{{identity.entity.aliases.accessor(approle).metadata.",
            key,
            "}}",
        ]
        .concat()
    });
    let rules = format!("keys/{region}=read peers/*=read peers/{region}=deny roles/{role}=read");
    let config = r#"auth "approle" {}
        resource "auth/approle/role/fleet" { token_policies = "fleet" }
    "#;
    server.apply("", &(config.to_owned() + &policy("fleet", &rules)));
    server.run(
        r#"role=auth/approle/role/fleet
        secret=$(tenure write -field=secret_id $role/secret-id metadata='{"region":"us"}')
        tenure write auth/approle/login role_id=$(tenure read -field=role_id $role/role-id) secret_id=$secret"#,
    );

    assert_contains(
        &answer(&server, "what fleet").join("\n"),
        &[
            "[read] keys/<identity.",
            "[read] keys/us [fleet] [auth/approle/role/fleet] [with the metadata of the last login]",
        ],
    );
    for path in ["peers/us", "keys/eu"] {
        assert_contains(
            &server.run(&format!("tenure access who {path}")),
            &[
                "auth/approle/role/fleet",
                "1 existing token of entity",
                "after a login with other metadata",
            ],
        );
    }
    assert_eq!(answer(&server, "who roles/other"), [""; 0]);
}
