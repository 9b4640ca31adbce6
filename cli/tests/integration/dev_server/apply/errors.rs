//! Invalid files are reported with file, line and field, before anything is written.

use super::APPLY;
use crate::dev_server::DevServer;

/// Valid blocks, which take three lines.
const START: &str =
    "policy \"first\" { policy = \"# a\" }\nauth \"approle\" {}\nsecrets \"database\" {}\n";

#[test]
fn an_error_names_its_place_and_changes_nothing() {
    let server = DevServer::start_empty();
    let role = "resource \"auth/approle/role/a\" {\n";
    let connection =
        "resource \"database/config/a\" { plugin_name = \"postgresql-database-plugin\"\n";
    for (header, rest, expected) in [
        (
            role,
            "token_ttl = \"soon\" }",
            "5: resource \"auth/approle/role/a\": token_ttl: ",
        ),
        (
            role,
            "token_tll = 1 }",
            "5: resource \"auth/approle/role/a\": token_tll: unknown field",
        ),
        (
            role,
            "token_ttl = 2\ntoken_max_ttl = 1 }",
            "5: resource \"auth/approle/role/a\": token_ttl: must not exceed",
        ),
        (
            role,
            "ttl = 1\ntoken_ttl = 1 }",
            "6: resource \"auth/approle/role/a\": token_ttl: is already set on line 5",
        ),
        (
            role,
            "token_num_uses = 99999999999999999999 }",
            "token_num_uses: has a number that does not fit",
        ),
        (
            role,
            "token_bound_cidrs = [\"\"] }",
            "5: resource \"auth/approle/role/a\": token_bound_cidrs: has only blank",
        ),
        (
            role,
            "token_strictly_bind_ip = true }",
            "token_strictly_bind_ip: not supported",
        ),
        (role, "token_ttl = }", "main.hcl:5: expected"),
        (
            connection,
            "password = \"canary\" }",
            "5: resource \"database/config/a\": password: is secret",
        ),
        (
            connection,
            "connection_url = \"postgresql://a:canary@db/a\" }",
            "5: resource \"database/config/a\": connection_url: is invalid or contains a password",
        ),
        (
            connection,
            "connection_url = \"postgresql://***@db/a\" }",
            "connection_url: is redacted",
        ),
        (
            connection,
            "username = { file = \"password\" } }",
            "username: cannot be a reference",
        ),
        (
            "resource \"database/roles/a\" { creation_statements = \"x\"\n",
            "db_name = \"b\" }",
            "5: resource \"database/roles/a\": db_name: resource \"database/config/b\" is not declared",
        ),
        (
            "policy \"a\" {\n",
            "policy = \"path \\\"a\\\" { capabilities = [\\\"reed\\\"] }\" }",
            "5: policy \"a\": policy: line 1",
        ),
        (
            "group \"a\" {\n",
            "member_entities = [\"b\"] }",
            "5: group \"a\": member_entities: entity \"b\" is not declared",
        ),
        (
            "group \"a\" { member_groups = [\"b\"] }\n",
            "group \"b\" { member_groups = [\"a\"] }",
            "member_groups: forms a cycle",
        ),
        (
            "",
            "policy \"FIRST\" { policy = \"# b\" }",
            "4: policy \"first\": is already declared at config/main.hcl:1",
        ),
        (
            "",
            "resource \"database/rotate-root/a\" {}",
            "is not configuration",
        ),
        ("", "resource \"sys/seal\" {}", "is not configuration"),
        (
            "",
            "resource \"database/roles/../creds/a\" {}",
            "must not be \".\" or \"..\"",
        ),
        ("", "resource \"nowhere/roles/a\" {}", "no such mount"),
        (
            "",
            "secrets \"database/inner\" { type = \"kv\" }",
            "overlaps",
        ),
        (
            "",
            "secrets \"a\" { type = \"nomad\" }",
            "4: secrets \"a\": type: no such secrets engine",
        ),
        (
            "secrets \"pki\" {}\n",
            "resource \"pki/issuer/a\" {}",
            "needs generate or pem_bundle",
        ),
        (
            "secrets \"pki\" {}\nresource \"pki/issuer/a\" {\n",
            "generate = { common_name = \"a\", key_bits = 1 } }",
            "6: resource \"pki/issuer/a\": generate: key_bits",
        ),
        (
            "secrets \"pki\" {}\nresource \"pki/issuer/a\" {\n",
            "generate = { common_name = \"a\", signed_by = \"b/issuer/c\" } }",
            "signed_by: is not in a pki mount",
        ),
        (
            "secrets \"pki\" {}\nresource \"pki/issuer/a\" {\n",
            "pem_bundle = { file = \"password\" } }",
            "6: resource \"pki/issuer/a\": pem_bundle: has no PEM block",
        ),
        (
            "auth \"cert\" {}\nresource \"auth/cert/certs/a\" {\n",
            "certificate = { file = \"password\" } }",
            "certificate: cannot be a reference",
        ),
        ("", "path \"a\" {}", "4: path: unknown block type"),
    ] {
        server.write("config/main.hcl", &[START, header, rest].concat());
        let output = server.shell(&format!("{APPLY} config"));
        let error = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{rest}");
        assert!(
            error.contains(expected) && error.contains("config/main.hcl:"),
            "{rest}: {error}"
        );
        assert!(!error.contains("canary"), "{error}");
    }
    assert_eq!(server.export(), "");
    server.assert_fails(
        "mkdir none; tenure apply -prune none",
        1,
        "contains no .hcl or .json file",
    );
    server.write(
        "config/main.hcl",
        &[START, role, "bind_secret_id = false }"].concat(),
    );
    server.assert_fails(
        "TENURE_ADDR=none tenure plan -validate config",
        1,
        "main.hcl:5: ",
    );
}

#[test]
fn a_change_that_the_server_would_ignore_is_rejected() {
    let server = DevServer::start_empty();
    let config = "secrets \"transit\" {}\nsecrets \"a\" { type = \"kv-v2\" }\n\
                  resource \"transit/keys/a\" { type = \"ed25519\"  exportable = true }";
    server.apply("", config);
    for (old, new, expected) in [
        (
            "ed25519",
            "ecdsa-p256",
            "type: cannot be changed from \"ed25519\" to \"ecdsa-p256\"",
        ),
        (
            "exportable = true",
            "",
            "exportable: cannot be changed from true to false",
        ),
        ("kv-v2", "kv", "options: cannot be changed"),
        ("kv-v2", "totp", "type: cannot be changed"),
    ] {
        server.write("config/main.hcl", &config.replace(old, new));
        server.assert_fails("tenure plan config", 1, expected);
    }
}

#[test]
fn links_are_followed_only_within_the_directory() {
    let server = DevServer::start_empty();
    // The layout of a mounted ConfigMap.
    server.write("config/..2026/a.hcl", START);
    server.run(
        "ln -s ..2026 config/..data; ln -s ..data/a.hcl config/a.hcl; tenure plan -validate config",
    );
    let script = "ln -s ../secrets/password config/b.hcl; tenure plan -validate config";
    server.assert_fails(script, 1, "config/b.hcl: is a symbolic link that leads out");
}

#[test]
fn conflicts_between_blocks_are_found_without_a_server() {
    let server = DevServer::start_empty();
    for (config, expected) in [
        (
            "secrets \"a\" { type = \"kv\" }\nsecrets \"a/b\" { type = \"kv\" }",
            "the path overlaps that of",
        ),
        (
            "group \"a\" { member_groups = [\"b\"] }\ngroup \"b\" { member_groups = [\"a\"] }",
            "forms a cycle with",
        ),
    ] {
        server.write("a.hcl", config);
        server.assert_fails("TENURE_ADDR=none tenure plan -validate a.hcl", 1, expected);
    }
}

#[test]
fn mistaken_flags_are_reported() {
    let server = DevServer::start_empty();
    server.write("a.hcl", "auth \"userpass\" {}");
    let output = server.run("tenure apply -prune -delete=typo a.hcl");
    assert!(output.contains("-delete=typo names no object"), "{output}");
    // Exit code 2 would mean that the plan has changes.
    let plan = "tenure plan -login-method=userpass -login=username=a -login=password=b a.hcl";
    server.assert_fails(plan, 1, "invalid username or password");
}
