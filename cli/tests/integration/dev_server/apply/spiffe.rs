//! The spiffe engine in configuration files and access reviews.

use super::assert_contains;
use crate::dev_server::DevServer;

const CONFIG: &str = r#"auth "approle" {}
    resource "auth/approle/role/orders" { token_policies = ["workload"] }
    policy "workload" { policy = "path \"spiffe/role/service/*\" { capabilities = [\"update\"] }" }

    secrets "spiffe" {}
    resource "spiffe/config" { trust_domain = "spiffe://example.org" }
    resource "spiffe/role/service" {
      template = "{\"sub\": \"/{{identity.entity.aliases.accessor(approle).metadata.role_name}}\"}"
    }"#;

#[test]
fn roles_are_planned_and_reviewed_and_denials_are_never_pruned() {
    let server = DevServer::start_empty();
    server.apply("", CONFIG);
    server.run("tenure write -f spiffe/denied/orders");

    assert_contains(&server.run("tenure plan -prune config"), &["No changes"]);
    assert_contains(&server.export(), &["accessor(approle).metadata.role_name"]);
    assert_contains(
        &server.run("tenure access who spiffe/role/service/mintx509"),
        &["auth/approle/role/orders"],
    );

    let renamed = CONFIG.replace(r#"\"/{{"#, r#"\"/service/{{"#);
    assert_contains(&server.plan("", &renamed), &["because of template"]);
}
