//! `serde_json` gives a meaning to an object whose first key is its private marker. In users' data,
//! that key must be like any other.

use crate::dev_server::{DevServer, ROOT_TOKEN};

const MARKED: &str = r#"{"$serde_json::private::RawValue":"\"x\""}"#;

/// Returns a secret that has the marker as its first key, and in a nested object.
fn secret() -> String {
    format!(r#"{{"$serde_json::private::RawValue":"no JSON","list":[{MARKED},1.10]}}"#)
}

fn server_with_secret() -> DevServer {
    let server = DevServer::start();
    server.run(&format!(
        "tenure audit enable file file_path=$PWD/audit.log
         printf %s '{}' | tenure kv put secret/app -",
        secret()
    ));
    server
}

fn read_secret(server: &DevServer) -> String {
    server.run("tenure read -format=json -field=data secret/data/app")
}

#[test]
fn the_cli_reads_patches_and_restores_the_secret() {
    let server = server_with_secret();
    assert_eq!(read_secret(&server), secret());

    let printed = server.run("tenure kv get -format=json -field=list secret/app");
    assert_eq!(
        String::from_iter(printed.split_whitespace()),
        format!("[{MARKED},1.10]")
    );

    server.run(
        "tenure kv patch -method=rw secret/app extra=1
         tenure kv patch -remove-data=extra secret/app",
    );
    assert_eq!(read_secret(&server), secret());

    server.run("tenure kv rollback -version=1 secret/app");
    assert_eq!(read_secret(&server), secret());
}

#[test]
fn a_wrapped_response_keeps_the_secret() {
    let server = server_with_secret();

    let printed = server.run(
        "tenure unwrap -format=json $(tenure kv get -wrap-ttl=1m -field=wrapping_token secret/app)",
    );

    assert!(
        String::from_iter(printed.split_whitespace()).contains(MARKED),
        "{printed}"
    );
}

#[test]
fn audit_records_keep_their_caller_and_data() {
    let server = server_with_secret();

    let log = server.run(
        "token=$(tenure token create -field=token -metadata='$serde_json::private::RawValue=x')
         TENURE_TOKEN=$token tenure read secret/data/app >/dev/null
         tail -n 1 audit.log",
    );

    let auth = tenure_json::field(&log, "auth").unwrap();
    assert!(tenure_json::field(auth, "accessor").is_some(), "{log}");
    let response = tenure_json::field(&log, "response").unwrap();
    assert!(tenure_json::field(response, "data").is_some(), "{log}");
}

#[test]
fn the_agent_renders_the_secret() {
    let server = server_with_secret();

    let rendered = server.run(
        r#"printf %s "$TENURE_TOKEN" >token
        echo '{{ with secret "secret/data/app" }}{{ .Data.data | toJSON }}{{ end }}' >app.tmpl
        cat >agent.hcl <<'HCL'
auto_auth {
  method "token_file" { config = { token_file_path = "token" } }
}
template {
  source      = "app.tmpl"
  destination = "app.json"
}
HCL
        tenure agent -config=agent.hcl -exit-after-auth >/dev/null
        cat app.json"#,
    );

    assert_eq!(rendered.trim(), secret());
}

#[test]
fn migrate_copies_the_secret() {
    let (source, target) = (server_with_secret(), DevServer::start());

    target.run(&format!(
        "VAULT_TOKEN={ROOT_TOKEN} VAULT_ADDR={} tenure migrate",
        source.address
    ));

    assert_eq!(read_secret(&target), secret());
}
