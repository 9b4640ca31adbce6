//! Checks that no command acts on the root's data while a namespace is selected.

use std::fs;

use serde_json::Value;

use super::server_with_namespaces;
use crate::dev_server::{DevServer, ROOT_TOKEN, dry_run};

/// The commands that call no server.
const LOCAL: [&str; 7] = [
    "agent-inject",
    "completion",
    "man",
    "policy fmt",
    "print",
    "server",
    "version",
];
/// The commands that ignore the variables.
const CLUSTER_WIDE: [&str; 3] = ["operator", "status", "version-history"];
/// The commands that reject the variables.
const ROOT_ONLY: [&str; 3] = ["audit", "quota", "operator raft snapshot restore"];

const SETUP: &str = r#"
    tenure secrets enable -path=secret kv-v2
    tenure kv put secret/app k=v
    tenure kv get -wrap-ttl=1h -field=wrapping_token secret/app >wrapped
    tenure auth enable -path=people userpass
    tenure write auth/people/users/ann password=right
    tenure write identity/mfa/method/totp issuer=Example method_name=phone
    tenure secrets enable transit
    head -c 32 /dev/urandom | base64 >aes
    tenure secrets enable ssh
    tenure write -field=public_key ssh/config/ca key_type=ed25519 | tee key >key.pub
    tenure write ssh/roles/ops key_type=ca allow_user_certificates=true allowed_users=ann
    echo 'auto_auth {
      method "token_file" { config = { token_file_path = "a.token" } }
      sink "file" { config = { path = "sink" } }
    }' >agent.hcl"#;

/// The commands that [`dry_run::COMMANDS`] lacks.
const COMMANDS: &str = "login -no-store -method=userpass -path=people username=ann password=right
auth help people
mfa enroll -entity=ann phone
unwrap @wrapped
path-help secret
kv rollback -version=1 secret/app
kv watch secret/app >secrets & wait_for test -s secrets
lease grant -ttl=1h db/other
lease list
lease count
lease keep-alive $(cat lease) >renewals & wait_for test -s renewals
lease watch >events & wait_for sh -c 'tenure lease grant -ns=shop db/other; test -s events'
token list
token count
token tree $(cat accessor)
token capabilities secret/app
token role write ci
token role read ci
token role list
token role delete ci
ssh -no-exec -role=ops -valid-principals=ann -private-key-path=key -public-key-path=key.pub 127.0.0.1
transit import transit/keys/k @aes
transit import-version transit/keys/k @aes
agent -config=agent.hcl -exit-after-auth
run -env=K=secret/app#k -- true
export exported
plan exported
apply exported
access who secret/app
access what auth/people/users/ann
access used -audit=all.log secret/app
access unused -audit=all.log auth/people/users/ann
migrate -only=secret/copied";

/// Returns whether `line` runs one of these commands or their subcommands.
fn is_one_of(line: &str, commands: &[&str]) -> bool {
    commands
        .iter()
        .any(|name| format!("{line} ").starts_with(&format!("{name} ")))
}

fn runs_in_namespaces(line: &str) -> bool {
    !is_one_of(line, &[&LOCAL[..], &CLUSTER_WIDE, &ROOT_ONLY].concat())
}

fn namespaced_lines() -> impl Iterator<Item = &'static str> {
    COMMANDS
        .lines()
        .chain(dry_run::COMMANDS.lines())
        .filter(|line| runs_in_namespaces(line))
}

/// Returns the commands without subcommands, each with a name such as `kv get`.
fn leaves(group: &clap::Command, prefix: &str) -> Vec<(String, clap::Command)> {
    let mut found = Vec::new();

    for command in group.get_subcommands() {
        let name = format!("{prefix}{}", command.get_name());
        if command.has_subcommands() {
            found.extend(leaves(command, &format!("{name} ")));
        } else {
            found.push((name, command.clone()));
        }
    }

    found
}

/// Returns the audited requests.
fn requests(server: &DevServer) -> Vec<Value> {
    let log = fs::read_to_string(server.home.path().join("all.log")).unwrap();

    log.lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
        .filter(|record| record["type"] == "request")
        .map(|mut record| record["request"].take())
        .collect()
}

/// Returns whether a command has a reason to send this request outside its namespace.
fn may_leave_namespace(line: &str, request: &Value) -> bool {
    let path = request["path"].as_str().unwrap();
    let is_read = matches!(
        request["operation"].as_str(),
        Some("read" | "list" | "scan")
    );

    match path {
        // The root token is looked up, renewed and watched in its own namespace.
        "auth/token/lookup-self" | "auth/token/renew-self" => true,
        "sys/leases/watch" => request["data"]["accessor"] == request["client_token_accessor"],
        // A comparison with the root's mounts detects a dropped header.
        "sys/mounts" if is_one_of(line, &["migrate"]) => is_read,
        // A review includes the rules of ancestors.
        _ => is_read && is_one_of(line, &["access"]),
    }
}

#[test]
fn every_command_is_covered() {
    for (name, command) in leaves(&tenure_cli::definition(), "") {
        let offers_flag = command
            .get_arguments()
            .any(|arg| arg.get_id() == "namespace" && !arg.is_hide_set());
        assert_eq!(offers_flag, runs_in_namespaces(&name), "{name}");

        let is_tested = namespaced_lines().any(|line| is_one_of(line, &[&name]));
        assert_eq!(is_tested, offers_flag, "add `{name}` to COMMANDS");
    }
}

/// Runs every command with `flag` and TENURE_NAMESPACE, which must together select `shop`.
fn assert_commands_run_in_shop(flag: &str, variable: &str) {
    let source = DevServer::start();
    source.run("tenure kv put secret/copied k=v");

    let server = DevServer::start();
    server.run("tenure namespace create shop; tenure audit enable file file_path=$PWD/all.log");
    for script in [dry_run::SETUP, dry_run::GRANT, SETUP] {
        server.run(&format!("export TENURE_NAMESPACE=shop\n{script}"));
    }

    let commands = leaves(&tenure_cli::definition(), "");
    let mut seen = requests(&server).len();
    for line in namespaced_lines() {
        let (name, _) = commands
            .iter()
            .find(|(name, _)| is_one_of(line, &[name]))
            .unwrap();
        let arguments = &line[name.len()..];
        // A token inherits no policies from a parent in another namespace.
        let policy = if name == "token create" {
            "-policy=app"
        } else {
            ""
        };
        server.run_with_jobs(&format!(
            "export TENURE_NAMESPACE={variable} VAULT_ADDR={} VAULT_TOKEN={ROOT_TOKEN}
             tenure {name} {flag} {policy} {arguments}",
            source.address
        ));

        let sent = requests(&server).split_off(seen);
        seen += sent.len();

        let reads_only_files = name == "access used";
        assert!(reads_only_files || !sent.is_empty(), "{line}");

        for request in sent {
            let is_in_shop = request["namespace"]["path"] == "shop/";
            assert!(
                is_in_shop || may_leave_namespace(line, &request),
                "{line}: {request}"
            );
        }
    }
}

#[test]
#[ignore = "system: heavy load"]
fn commands_run_in_the_namespace_of_the_flag() {
    assert_commands_run_in_shop("-ns=shop", "root");
}

#[test]
#[ignore = "system: heavy load"]
fn commands_run_in_the_namespace_of_the_variable() {
    assert_commands_run_in_shop("", "shop");
}

#[test]
fn other_commands_reject_a_namespace() {
    let server = server_with_namespaces();

    for (name, command) in leaves(&tenure_cli::definition(), "") {
        let mut line = format!("tenure {name}");
        for arg in command
            .get_arguments()
            .filter(|arg| arg.is_required_set() || arg.get_id() == "name")
        {
            line += &arg
                .get_long()
                .map_or(format!(" {}", server.address), |flag| format!(" -{flag}=1"));
        }

        if is_one_of(&name, &["audit", "quota", "operator", "server"]) {
            server.assert_fails(&format!("{line} -namespace=shop"), 1, "Error: -namespace");
        }
        if is_one_of(&name, &ROOT_ONLY) {
            server.assert_fails(
                &format!("VAULT_NAMESPACE=shop {line}"),
                1,
                "VAULT_NAMESPACE selects shop/",
            );
        }
    }

    server.run("VAULT_NAMESPACE=shop tenure quota config -namespace=root");
}

#[test]
fn cluster_wide_commands_ignore_the_variables() {
    let server = server_with_namespaces();

    let warning = server.run("tenure version-history -ns=shop 2>&1");
    assert!(warning.contains("-namespace is ignored"), "{warning}");

    let curl = server.run("VAULT_NAMESPACE=shop tenure operator seal -output-curl-string");
    assert!(!curl.contains("shop"), "{curl}");

    server.run(&format!(
        "VAULT_NAMESPACE=../invalid tenure status
         export VAULT_NAMESPACE=shop
         tenure operator raft list-peers
         tenure operator raft snapshot save backup.snap
         tenure operator metrics
         tenure operator seal
         echo {} | tenure operator unseal -
         tenure status",
        server.unseal_key
    ));
}
