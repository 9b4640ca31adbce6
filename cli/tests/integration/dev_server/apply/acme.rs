//! ACME settings in configuration files, and issuance without a token in access reports.

use serde_json::Value;
use tenure_apply::{Method, Request};

use super::{assert_contains, faults::send, review::answer};
use crate::dev_server::DevServer;

const MOUNT: &str = r#"
    secrets "pki" { max_lease_ttl = "8760h" }
    resource "pki/issuer/root" { generate = { common_name = "Corp", key_type = "ec" } }
    resource "pki/roles/web" { allowed_domains = ["web.test"]  key_type = "any" }
    resource "pki/roles/db" { allowed_domains = ["db.test"]  key_type = "any" }
"#;
const CLUSTER: &str = r#"resource "pki/config/cluster" { path = "https://ca.test/v1/pki" }"#;
const WEB: &str = r#"enabled = true  default_directory_policy = "role:web"  max_ttl = "24h""#;
const CLIENTS: &str = "any ACME client (no token)";

/// Returns the files with these ACME settings.
fn files(settings: &str) -> String {
    format!("{MOUNT}{CLUSTER}\nresource \"pki/config/acme\" {{ {settings} }}")
}

fn serves(server: &DevServer, role: &str) -> bool {
    let path = format!("pki/roles/{role}/acme/directory");
    send(server, &Request::new(Method::Get, &path, String::new())).status == 200
}

/// Returns the lines that a plan has for ACME clients.
fn client_lines(plan: &str) -> Vec<&str> {
    let block = plan.lines().skip_while(|line| line.trim() != CLIENTS);
    let lines = block.skip(1).take_while(|line| !line.is_empty());
    lines.map(str::trim).collect()
}

/// Returns a token that can read everything but the ACME settings.
fn token_without_settings(server: &DevServer) -> String {
    server.token_with_policy(
        r#"path "*" { capabilities = ["read", "list", "sudo"] }
           path "pki/config/acme" { capabilities = ["deny"] }"#,
    )
}

#[test]
fn settings_are_applied_exported_and_pruned() {
    let server = DevServer::start_empty();
    let output = server.apply("", &files(WEB));
    assert!(!output.contains("does not exist yet"), "{output}");
    assert!(serves(&server, "web") && !serves(&server, "db"));

    let exported = server.export();
    assert_contains(&exported, &["pki/config/acme", "role:web", "\"24h\""]);
    assert_eq!(server.run("tenure plan -prune out"), "No changes.\n");

    let without = format!("{MOUNT}{CLUSTER}");
    assert_contains(&server.apply("", &without), &["delete or reset: 1."]);
    assert!(serves(&server, "web"));

    let plan = server.plan("-prune -no-new-access", &without);
    assert_eq!(
        client_lines(&plan),
        ["can no longer get certificates from pki/roles/web"]
    );
    server.apply("-prune", &without);
    assert!(!serves(&server, "web"));
    assert_eq!(server.run("tenure plan -prune config"), "No changes.\n");
    assert!(!server.export().contains("acme"));
}

#[test]
fn a_plan_rejects_settings_that_the_server_would() {
    let server = DevServer::start_empty();
    for (config, problem) in [
        (files("enabled = true"), "ACME needs a role"),
        (
            files(r#"base_url = "https://a/?b""#),
            "must not have a query",
        ),
        (
            files(WEB).replace(CLUSTER, ""),
            "base_url: resource \"pki/config/cluster\" is not declared",
        ),
    ] {
        server.write("config/main.hcl", &config);
        server.assert_fails("tenure plan config", 1, problem);
    }

    let own_url = files(&format!(r#"{WEB}  base_url = "https://a.test/v1/pki""#));
    server.apply("", &own_url.replace(CLUSTER, ""));
    assert!(serves(&server, "web"));
}

#[test]
fn a_plan_reports_the_roles_and_bindings_that_change() {
    let server = DevServer::start_empty();
    let with = |roles: &str, binding: &str| {
        files(&format!(
            r#"{WEB}  allowed_roles = "{roles}"  eab_policy = "{binding}-required""#
        ))
    };
    assert_eq!(
        client_lines(&server.plan("", &files(WEB))),
        ["can now get certificates from pki/roles/web with a binding"]
    );
    let current = with("web,db", "new-account");
    server.apply("", &current);

    let either = "with a binding or an existing account";
    let widened = current.replace("db.test", "other.test");
    for (config, expected, is_gain) in [
        (
            with("web", "not"),
            "can now get certificates from pki/roles/web without a binding\n\
             can no longer get certificates from pki/roles/db"
                .to_owned(),
            true,
        ),
        (
            with("web", "always"),
            "can no longer get certificates from pki/roles/db\n\
             can now only get certificates from pki/roles/web with a binding"
                .to_owned(),
            false,
        ),
        (
            with("*", "new-account"),
            format!("can now get certificates from pki/roles/* {either}"),
            true,
        ),
        (
            widened.clone(),
            format!("may get more certificates from pki/roles/db {either}"),
            true,
        ),
        (
            current.replace("max_ttl", "dns_resolver = \"127.0.0.1:53\"  max_ttl"),
            String::new(),
            true,
        ),
    ] {
        assert_eq!(client_lines(&server.plan("", &config)).join("\n"), expected);
        let check = server.shell("tenure plan -no-new-access config");
        assert_eq!(check.status.code() == Some(1), is_gain, "{config}");
    }

    server.write(
        "role.hcl",
        r#"resource "pki/roles/db" { allow_any_name = true }"#,
    );
    let token = token_without_settings(&server);
    let plan = server.run(&format!(
        "TENURE_TOKEN={token} tenure plan role.hcl || true"
    ));
    assert_eq!(
        client_lines(&plan),
        ["may get certificates from pki/roles/db (unknown without read on pki/config/acme)"]
    );
}

#[test]
fn a_role_changes_while_clients_cannot_use_it() {
    let server = DevServer::start_empty();
    server.apply("", &files(WEB));
    let order = |flags: &str, config: &str| {
        let output = server.apply(flags, config);
        let writes = output.lines().filter_map(|line| {
            let (_, path) = line.split_once("ed resource \"pki/")?;
            path.trim_end_matches('"').rsplit('/').next()
        });
        writes.collect::<Vec<_>>().join(",")
    };
    let allowing = |roles: &str| files(&format!(r#"enabled = true  allowed_roles = "{roles}""#));

    let both = allowing("web,db").replace("db.test", "a.db.test");
    assert_eq!(order("", &both), "db,acme");
    assert_eq!(order("", &allowing("web")), "acme,db");

    let swapped = allowing("db").replace(r#".test"]"#, r#".example"]"#);
    assert_eq!(order("", &swapped), "db,acme,web");

    let all = allowing("*").replace(r#".test"]"#, r#".example"]"#);
    let without_web = all.lines().filter(|line| !line.contains("roles/web"));
    let without_web = without_web.collect::<Vec<_>>().join("\n");
    assert_eq!(order("-prune", &without_web), "web,acme");
}

#[test]
fn who_lists_the_clients_for_the_paths_that_issue_from_their_roles() {
    let server = DevServer::start_empty();
    let roles = |path: &str| {
        let output = server.run(&format!("tenure access who -format=json '{path}'"));
        let report: Value = serde_json::from_str(&output).unwrap();
        let rows = report["access"].as_array().unwrap().iter();
        let paths = rows.map(|row| row["path"].as_str().unwrap().split('/').nth(2).unwrap());
        paths.collect::<Vec<_>>().join(",")
    };
    server.apply("", &files(&WEB.replace("true", "false")));
    assert_eq!(roles("pki/"), "");

    server.apply("", &files(WEB));
    assert_eq!(
        answer(&server, "who pki/issue/web"),
        [format!(
            "{CLIENTS} [update]  [] [pki/config/acme] [for names that it proves, with a binding]"
        )]
    );
    for path in [
        "*",
        "pki",
        "+/sign/w*",
        "pki/issuer/root/issue/web",
        "pki/acme/new-order",
        "pki/roles/+/acme/directory",
    ] {
        assert_eq!(roles(path), "web", "{path}");
    }
    for path in ["pki/issue/db", "pki/roles/web", "pki/acme/new-eab", "sys/"] {
        assert_eq!(roles(path), "", "{path}");
    }

    server.run("tenure write pki/config/acme allowed_roles='*'");
    assert_eq!(roles("pki/issue/db"), "*");

    let token = token_without_settings(&server);
    let who = |path: &str| format!("TENURE_TOKEN={token} tenure access who {path}");
    server.run(&who("pki/roles/web"));
    assert_contains(
        &server.run(&format!("{} || echo exit=$?", who("pki/issue/web"))),
        &["cannot tell whether ACME clients", "exit=2"],
    );
}

#[test]
fn who_reads_the_settings_of_a_descendant_namespace() {
    let server = DevServer::start_empty();
    server.write("config/main.hcl", &files(WEB));
    server.run("tenure namespace create shop; tenure apply -namespace=shop config");

    for question in [
        "shop/pki/issue/web",
        "-namespace=shop pki/sign/web",
        "'+/pki/*'",
    ] {
        assert_contains(
            &server.run(&format!("tenure access who {question}")),
            &[CLIENTS, "shop/pki/roles/web/acme/new-order"],
        );
    }
}
