//! Plans and reviews of the access that ends with a user, an entity or an alias.

use super::assert_contains;
use crate::dev_server::DevServer;

const USER: &str = r#"resource "auth/userpass/users/ann" { password = { file = "password" }  token_policies = ["app"] }"#;
const ENTITY: &str = r#"entity "ann" { alias "userpass" { name = "ann" } }"#;
const DISABLED: &str = r#"entity "ann" { disabled = true  alias "userpass" { name = "ann" } }"#;
const LOG_IN: &str =
    "tenure login -token-only -method=userpass username=ann password=@secrets/password";

fn config(blocks: &[&str]) -> String {
    let base = r#"
        auth "userpass" {}
        policy "app" { policy = "path \"kv/*\" { capabilities = [\"read\"] }" }
    "#;
    [base, &blocks.join("\n")].concat()
}

#[test]
fn a_plan_reports_the_tokens_that_a_deletion_revokes() {
    for remaining in [USER, ENTITY] {
        let server = DevServer::start_empty();
        server.apply("", &config(&[USER, ENTITY]));
        let token = server.run(LOG_IN);

        let output = server.apply("-prune", &config(&[remaining]));

        assert_contains(&output, &["1 existing token\n      will be revoked"]);
        server.run(&format!(
            "if tenure token lookup {}; then exit 1; fi",
            token.trim()
        ));
    }
}

#[test]
fn pruning_a_disabled_entity_adds_no_access_and_declaring_it_again_does() {
    let server = DevServer::start_empty();
    server.apply("", &config(&[USER, DISABLED]));

    server.plan("-prune -no-new-access", &config(&[USER]));
    let pruned = server.apply("-prune", &config(&[USER]));
    assert_contains(
        &pruned,
        &["the login \"ann\" of auth/userpass\n      is barred"],
    );
    server.run(&format!("if {LOG_IN}; then exit 1; fi"));
    assert!(!server.run("tenure access who kv/app").contains("users/ann"));

    let declared = server.apply("", &config(&[USER, ENTITY]));
    assert_contains(&declared, &["is no longer barred", "gains read on kv/*"]);
    server.run(LOG_IN);
}

#[test]
fn a_token_role_with_policy_lists_gives_no_grant_of_its_callers_entity() {
    let server = DevServer::start_empty();
    let role = r#"resource "auth/token/roles/job" { allowed_policies = ["home"] }"#;
    let home = r#"policy "home" { policy = "path \"home/{{identity.entity.name}}\" { capabilities = [\"read\"] }" }"#;
    let wider = r#"policy "wider" { policy = "path \"home/{{identity.entity.name}}\" { capabilities = [\"delete\"] }" }"#;
    let entity = r#"entity "ann" { policies = ["wider"]  alias "userpass" { name = "ann" } }"#;
    server.apply("", &config(&[USER, role, home, wider, entity]));

    let review = server.run("tenure access who home/ann");

    let mut rows = review
        .lines()
        .filter(|row| row.contains("roles/job with entity"));
    assert!(rows.clone().count() > 0, "{review}");
    assert!(
        rows.all(|row| row.contains("read") && !row.contains("delete")),
        "{review}"
    );
}
