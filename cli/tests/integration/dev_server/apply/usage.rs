//! `tenure access used` and `unused`, on the audit files of a server.

use serde_json::Value;

use super::assert_contains;
use crate::dev_server::DevServer;

const POLICY: &str = r#"
path "secret/data/app/*" { capabilities = ["read", "create", "delete"] }
path "secret/data/{{identity.entity.id}}/own" { capabilities = ["read"] }
path "secret/metadata/app" { capabilities = ["list"] }
path "auth/userpass/users/ANN" { capabilities = ["read"] }
path "auth/token/create*" { capabilities = ["update", "sudo"] }
path "auth/approle/role/web/secret-id" { capabilities = ["update"] }
"#;

const HISTORY: &str = r#"
mkdir logs
tenure audit enable file file_path="$PWD/audit.log"
tenure policy write one policy.hcl
tenure policy write two policy.hcl
tenure auth enable userpass
tenure auth enable approle
tenure write -f auth/approle/role/web
tenure write auth/userpass/users/ann password=x policies=one,two
for name in batch child orphan other; do tenure kv put secret/app/$name a=b; done
tenure kv get secret/app/other
tenure login -token-only -method=userpass username=ann password=x >leaked

TENURE_TOKEN=$(cat leaked)
tenure read -field=entity_id auth/token/lookup-self >entity
tenure read -field=accessor auth/token/lookup-self >accessor
tenure read secret/data/$(cat entity)/own || true
tenure read secret/data/denied || true
tenure read auth/userpass/users/Ann
tenure kv list secret/app
tenure kv put secret/app/new a=b
tenure write -f auth/approle/role/web/secret-id
wrapped() { tenure token create "$1" -wrap-ttl=1h -field=wrapping_token | tenure unwrap -field=token -; }
TENURE_TOKEN=$(tenure token create -field=token) tenure kv get secret/app/child
TENURE_TOKEN=$(wrapped -orphan) tenure kv get secret/app/orphan
TENURE_TOKEN=$(wrapped -type=batch) tenure kv get secret/app/batch
tenure token revoke -self

grep secret/data audit.log | gzip >logs/a.gz
grep -v secret/data audit.log >logs/b
"#;

fn start() -> DevServer {
    let server = DevServer::start();
    server.write("policy.hcl", POLICY);
    server.run(HISTORY);
    server
}

fn report(server: &DevServer, arguments: &str) -> Value {
    serde_json::from_str(&server.run(&format!(
        "tenure access {arguments} -audit=logs -format=json"
    )))
    .unwrap()
}

fn column(rows: &Value, name: &str) -> String {
    Value::from_iter(rows.as_array().unwrap().iter().map(|row| row[name].clone())).to_string()
}

#[test]
fn a_revoked_token_is_followed_to_its_descendants() {
    let server = start();
    let token = server.run("cat leaked");

    for subject in [
        "-token=@leaked",
        "-token=$(tenure audit hash file $(cat leaked))",
        "-accessor=$(cat accessor)",
        "-entity=ann",
        "-entity=$(cat entity)",
    ] {
        let usage = report(&server, &format!("used {subject}"));
        let reads = column(&usage["reads"], "path");

        assert_contains(
            &reads,
            &["app/batch", "app/child", "app/orphan", "web/secret-id"],
        );
        assert!(
            !["other", "new", "denied"]
                .iter()
                .any(|name| reads.contains(name)),
            "{reads}"
        );
        assert_contains(&column(&usage["changes"], "path"), &["app/new"]);
        assert_contains(&column(&usage["failures"], "path"), &["denied"]);
        assert_eq!(column(&usage["tokens"], "orphan"), "[false,true,null]");
        assert!(!usage.to_string().contains(token.trim()));
    }
}

#[test]
fn missing_evidence_is_reported() {
    let server = start();
    server.run("tenure delete identity/entity/id/$(cat entity)");

    for (flags, code, message) in [
        ("-token=unknown", 2, "never appears"),
        ("-entity=ann", 2, "secret/data/app/orphan"),
        ("secret -since=30d", 2, "after -since"),
        ("secret -until=2020-01-01", 2, "no records in the period"),
        ("secret -audit=missing", 1, "failed to read missing"),
        ("-token=hmac-sha256:00", 1, "invalid hash"),
    ] {
        server.assert_fails(
            &format!("tenure access used -audit=logs {flags} >&2"),
            code,
            message,
        );
    }
}

#[test]
fn a_path_or_an_entity_id_needs_no_server() {
    let mut server = start();
    server.process.kill().unwrap();
    server.process.wait().unwrap();

    let output = server.run("tenure access used -audit=logs secret/app/other");
    assert_contains(
        &output,
        &["Read or issued", "Period covered", "every node's files"],
    );

    let usage = report(&server, "used secret/+/child -entity=$(cat entity)");
    assert_eq!(column(&usage["reads"], "count"), "[1]");
}

#[test]
fn only_grants_that_nobody_exercised_are_unused() {
    let server = start();

    for arguments in ["unused", "unused ann"] {
        let grants = &report(&server, arguments)["unused"];

        assert_eq!(column(grants, "policy"), r#"["one","two"]"#);
        assert_eq!(column(grants, "capabilities"), r#"[["delete"],["delete"]]"#);
        assert_contains(&column(grants, "holders"), &["auth/userpass/users/ann"]);
    }
}

#[test]
fn a_login_is_followed_through_a_deleted_entity_a_moved_mount_and_a_moved_alias() {
    let server = DevServer::start();
    server.write("policy.hcl", POLICY);
    server.run(
        r#"mkdir logs
        tenure audit enable file file_path="$PWD/logs/audit.log"
        tenure policy write one policy.hcl
        tenure auth enable approle
        tenure write auth/approle/role/web role_id=id bind_secret_id=false token_bound_cidrs=127.0.0.0/8 policies=one
        use() {
          tenure kv put secret/app/$2 a=b
          token=$(tenure write -field=token auth/$1/login role_id=id)
          TENURE_TOKEN=$token tenure kv get secret/app/$2
        }

        use approle deleted
        tenure delete identity/entity/id/$(TENURE_TOKEN=$token tenure read -field=entity_id auth/token/lookup-self)
        tenure auth move approle apps
        use apps moved
        tenure write identity/entity-alias name=id mount_accessor=$(tenure read -field=accessor sys/auth/apps) \
          canonical_id=$(tenure write -field=id identity/entity name=shop)
        use apps current"#,
    );

    let usage = report(&server, "used -entity=shop");

    assert_contains(
        &column(&usage["reads"], "path"),
        &["app/deleted", "app/moved", "app/current"],
    );
    assert_eq!(usage["entity_ids"].as_array().unwrap().len(), 3);
}
