//! The order of writes, and what a failure in between leaves behind.

use super::{APPLY, assert_contains};
use crate::{closed_port::ClosedPort, dev_server::DevServer};

/// A write that fails, because its database is down.
const FAILING: &str = r#"
secrets "database" {}
resource "database/config/down" {
  plugin_name = "postgresql-database-plugin"  username = "u"  password = { file = "password" }
  connection_url = "postgresql://{{username}}:{{password}}@ADDRESS/a"
}"#;

pub(super) fn policy(name: &str, rules: &str) -> String {
    let rules = rules.split(' ').map(|rule| {
        let (path, capabilities) = rule.split_once('=').unwrap();
        format!(
            "path \"{path}\" {{ capabilities = {:?} }}\n",
            Vec::from_iter(capabilities.split(','))
        )
    });
    format!(
        "policy \"{name}\" {{ policy = {:?} }}\n",
        rules.collect::<String>()
    )
}

fn writes(output: &str) -> Vec<&str> {
    let lines = output.lines().filter_map(|line| line.split_once("ed "));
    lines
        .filter(|(verb, _)| ["creat", "updat", "delet"].contains(verb))
        .map(|(_, object)| object)
        .collect()
}

#[test]
fn losses_are_written_before_gains() {
    let server = DevServer::start_empty();
    let group = |members: &str, policies: &str| {
        format!(
            "entity \"e\" {{}}\ngroup \"g\" {{ member_entities = [{members}]  policies = \"{policies}\" }}\n"
        )
    };
    let (member, deny) = ("\"e\"", policy("q", "b/x=deny"));
    for (old, new, expected) in [
        (
            group(member, "p") + &policy("p", "a=read"),
            group("", "p") + &policy("p", "b=read"),
            ["group \"g\"", "policy \"p\""],
        ),
        // Removing a denial is a gain.
        (
            group(member, "p,q") + &policy("p", "a=read b/*=read") + &deny,
            group(member, "p") + &policy("p", "a=read") + &deny,
            ["policy \"p\"", "group \"g\""],
        ),
        // Both look like losses, but the first rule hides the second.
        (
            group(member, "p,q")
                + &policy("p", "a=read b/x=read")
                + &policy("q", "c=read b/*=update"),
            group(member, "p,q") + &policy("p", "a=read") + &policy("q", "c=read"),
            ["policy \"q\"", "policy \"p\""],
        ),
    ] {
        server.apply("", &old);
        assert_eq!(writes(&server.apply("", &new)), expected, "{new}");
    }
}

#[test]
fn a_failure_reports_the_access_that_no_order_avoids() {
    let server = DevServer::start_empty();
    let user = r#"auth "userpass" {}
        resource "auth/userpass/users/temp" { password = { file = "password" }  token_policies = "p" }"#;
    server.apply("", &(policy("p", "dev=read") + user));
    let database = ClosedPort::reserve();
    let failing = FAILING.replace("ADDRESS", &database.address().to_string());

    // Mounts are deleted last.
    let flags = "-prune -delete=auth/userpass";
    assert_contains(
        &server.plan(flags, &(policy("p", "prod=read") + &failing)),
        &["neither the old nor the new"],
    );
    server.assert_fails(
        &format!("{APPLY} {flags} config"),
        1,
        "grants:\n  auth/userpass/users/temp\n      gains read on prod",
    );
}

#[test]
fn the_callers_own_loss_is_written_last() {
    let server = DevServer::start_empty();
    server.apply("", &policy("admin", "*=read,list,create,update"));
    server.write(
        "config/main.hcl",
        &(policy("admin", "*=read,list") + "entity \"e\" {}"),
    );
    let output = server
        .run("TENURE_TOKEN=$(tenure token create -policy=admin -field=token) tenure apply config");
    assert_eq!(writes(&output), ["entity \"e\"", "policy \"admin\""]);
}

#[test]
fn the_callers_mixed_change_moves_up_only_if_a_write_needs_it() {
    let server = DevServer::start_empty();
    let admin = |rule| {
        policy(
            "admin",
            &format!("*=read,list sys/*=read,list,create,update {rule}"),
        )
    };
    let (entities, other) = ("identity/*=read,list,create,update", "other=update");
    let apply =
        "TENURE_TOKEN=$(tenure token create -policy=admin -field=token) tenure apply config";
    server.apply("", &admin(other));
    for (rule, name, expected) in [
        (entities, "a", ["policy \"admin\"", "entity \"a\""]),
        (other, "b", ["entity \"b\"", "policy \"admin\""]),
    ] {
        server.write(
            "config/main.hcl",
            &format!("{}entity \"{name}\" {{}}", admin(rule)),
        );
        assert_eq!(writes(&server.run(apply)), expected);
    }
}

#[test]
fn the_caller_leaves_its_group_after_another_member_is_deleted() {
    let server = DevServer::start_empty();
    let config = |members: &str| {
        policy("admin", "*=read,list,create,update,delete,sudo")
            + r#"auth "userpass" {}
              resource "auth/userpass/users/ci" { password = { file = "password" } }
              entity "ci" { alias "userpass" { name = "ci" } }
              entity "next" {}
              "#
            + &format!("group \"adm\" {{ policies = \"admin\"  member_entities = {members} }}\n")
    };
    server.apply(
        "",
        &(config(r#"["ci", "leaver"]"#) + "entity \"leaver\" {}"),
    );
    server.write("config/main.hcl", &config(r#"["next"]"#));
    let output = server.run(
        "TENURE_TOKEN= tenure apply -prune -login-method=userpass -login=username=ci \
         -login=password=@secrets/password config",
    );
    assert_eq!(writes(&output), ["entity \"leaver\"", "group \"adm\""]);
}

#[test]
fn a_literal_role_id_does_not_spare_its_role_and_an_export_needs_no_role_id() {
    let server = DevServer::start_empty();
    server.run(
        "tenure auth enable approle
         tenure write auth/approle/role/web role_id=canary bind_secret_id=false token_bound_cidrs=127.0.0.1",
    );
    let config = "auth \"approle\" {}\nentity \"w\" { alias \"approle\" { name = \"canary\" } }";
    server.apply("", config);
    assert_contains(
        &server.plan("-prune", config),
        &["delete resource \"auth/approle/role/web\""],
    );
    let token = server.token_with_policy(
        r#"path "*" { capabilities = ["read", "list", "sudo"] }
           path "auth/approle/role/+/role-id" { capabilities = ["deny"] }"#,
    );
    let export = format!("TENURE_TOKEN={token} tenure export out");
    server.assert_fails(&export, 1, "role-id");
    server.run("tenure write auth/approle/login role_id=canary");
    assert_contains(
        &server.run(&format!("{export}; cat out/*.hcl")),
        &["role_id(web)"],
    );
}

#[test]
fn unique_names_and_paths_are_released_first_or_rejected() {
    let server = DevServer::start_empty();
    let config = |quota: &str, path: &str, [a, b]: [&str; 2]| {
        format!(
            r#"auth "userpass" {{}}
            resource "sys/quotas/rate-limit/{quota}" {{ path = "{path}"  rate = 100 }}
            entity "a" {{ alias "userpass" {{ name = "{a}" }} }}
            entity "b" {{ alias "userpass" {{ name = "{b}" }} }}"#
        )
    };
    server.apply("", &config("old", "auth/userpass", ["1", "2"]));
    for (config, expected) in [
        (
            config("new", "auth/userpass/", ["1", "2"]),
            "path: is also that of",
        ),
        (config("old", "/auth/userpass", ["1", "2"]), "path: "),
        (config("old", "auth/userpass", ["2", "1"]), "cannot swap"),
    ] {
        server.write("config/main.hcl", &config);
        server.assert_fails("tenure plan config", 1, expected);
    }
    server.apply("-prune", &config("new", "auth/userpass", ["2", "3"]));
}

#[test]
fn a_shortened_ca_is_rejected_and_the_servers_warnings_are_printed() {
    let server = DevServer::start_empty();
    let root = |mount: &str, ttl: &str| {
        format!(
            r#"secrets "pki" {{ {mount} }}
            resource "pki/issuer/root" {{ generate = {{ common_name = "a", key_type = "ec", ttl = "{ttl}" }} }}"#
        )
    };
    for (mount, max) in [("", "768h"), ("max_lease_ttl = \"1000h\"", "1000h")] {
        server.write("config/main.hcl", &root(mount, "87600h"));
        server.assert_fails(
            "tenure apply config",
            1,
            &format!("ttl exceeds the maximum of \"{max}\""),
        );
    }
    // This caller cannot read the server's limit.
    let token = server.token_with_policy(
        r#"path "*" { capabilities = ["read", "list", "create", "update"] }
           path "sys/mounts/cubbyhole/tune" { capabilities = ["deny"] }"#,
    );
    server.write("config/main.hcl", &root("", "87600h"));
    assert_contains(
        &server.run(&format!("TENURE_TOKEN={token} tenure apply config")),
        &["warning: resource \"pki/issuer/root\": ttl exceeds"],
    );
}

#[test]
fn a_new_entity_may_precede_the_group_that_restricts_it() {
    let server = DevServer::start_empty();
    let identity = "entity \"e\" { policies = \"p\" }\ngroup \"g\" { member_entities = \"e\"  policies = \"q\" }";
    let plan = server.plan(
        "",
        &(policy("p", "a/*=read") + &policy("q", "a/b=deny") + identity),
    );
    assert!(!plan.contains("Warnings"), "{plan}");
}
