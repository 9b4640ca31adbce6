//! Tests the binary behind a link named `vault`, and that `tenure` does not follow its conventions.

use super::{DevServer, binary};

/// Defines `start FLAG…`, which starts a server as `vault`, and applies the exports in its banner.
const START: &str = r#"
unset TENURE_ADDR TENURE_TOKEN
start() {
  TMPDIR=$PWD ./vault server -dev-listen-address=127.0.0.1:0 -dev-root-token-id=root "$@" >banner 2>log &
  wait_for grep 'Vault server started!.*Tenure' banner
  eval "$(grep export banner)"
}
"#;

/// Starts a server whose scripts can run `./vault`.
fn server() -> DevServer {
    let server = DevServer::start();
    std::os::unix::fs::symlink(binary(), server.home.path().join("vault")).unwrap();
    server
}

#[test]
fn each_name_writes_its_own_token_file() {
    let script = r#"
        for name in first second; do
          tenure token create -policy=default -display-name=$name -field=token >$name
        done
        unset TENURE_TOKEN

        ./vault login -no-print - <first
        tenure login -no-print - <second

        ./vault read -field=display_name auth/token/lookup-self
        ./vault token lookup -output-curl-string | PATH=$PWD:$PATH sh | grep -q token-first
        tenure read -field=display_name auth/token/lookup-self
    "#;
    let server = server();

    assert_eq!(server.run(script), "token-firsttoken-second");

    server.assert_fails(
        "rm .vault-token; TENURE_TOKEN= ./vault token lookup",
        2,
        "invalid token",
    );
    server.assert_fails("./vault migrate", 1, "as `tenure migrate`");
}

#[test]
fn login_warns_about_a_helper_that_only_openbao_uses() {
    let server = server();
    let login = "echo $TENURE_TOKEN | TENURE_TOKEN= tenure login -no-print - 2>&1";

    let output = server.run(&format!(
        "echo 'token_helper = \"/bin/true\"' >.bao; {login}"
    ));
    assert!(output.contains("set VAULT_CONFIG_PATH="), "{output}");

    assert_eq!(
        server.run(&format!("export VAULT_CONFIG_PATH=$PWD/.bao; {login}")),
        ""
    );
    assert_eq!(server.run(&format!("cp .bao .vault; {login}")), "");
    assert_eq!(server.run(&format!("rm .vault; : >.bao; {login}")), "");
}

#[test]
fn errors_have_vaults_phrases_under_both_names() {
    let server = server();
    server.run("tenure auth enable approle; tenure kv put secret/a k=v");

    for (arguments, code, phrase) in [
        ("kv get secret/new", 2, "No value found at secret/data/new"),
        (
            "kv metadata get secret/new",
            2,
            "No value found at secret/metadata/new",
        ),
        (
            "kv list secret/new",
            2,
            "No value found at secret/metadata/new",
        ),
        (
            "kv get -field=x secret/a",
            1,
            "Field \"x\" not present in secret",
        ),
        (
            "read auth/token/roles/new",
            2,
            "No value found at auth/token/roles/new",
        ),
        ("read sys/mounts/new", 2, "No secret engine mount at new/"),
        ("policy read new", 2, "No policy named: new"),
        (
            "secrets enable -path=secret kv",
            2,
            "path is already in use at secret/",
        ),
        (
            "auth enable approle",
            2,
            "path is already in use at approle/",
        ),
        ("token lookup unknown", 2, "bad token"),
        ("operator init", 2, "Vault is already initialized"),
    ] {
        server.assert_fails(&format!("tenure {arguments}"), code, phrase);
        server.assert_fails(&format!("./vault {arguments}"), code, phrase);
    }

    server.assert_fails(
        "tenure operator seal; tenure secrets list",
        2,
        "Vault is sealed",
    );
}

#[test]
fn a_failed_list_is_not_reported_as_empty() {
    let server = server();

    for variable in ["TENURE_TOKEN=unknown", "VAULT_NAMESPACE=unknown"] {
        let output = server.run(&format!(
            "{variable} ./vault list -format=json secret/metadata 2>&1 || true"
        ));

        assert!(output.starts_with("Error listing"), "{output}");
        assert!(!output.contains("No value found"), "{output}");
    }
}

#[test]
fn exit_codes_change_only_under_the_name_vault() {
    let server = server();
    server.run("tenure kv put secret/a k=v; tenure kv delete secret/a");

    for (arguments, expected) in [
        ("audit list -format=json", "2\n{}\n0\n"),
        ("audit list", "2\nNo audit devices are enabled.\n2\n"),
        ("kv list -format=json secret/new", "2\n{}\n2\n"),
        ("namespace list -format=json", "{}\n2\n{}\n2\n"),
        (
            "write -format=json auth/token/revoke token=none | grep -c Success",
            "1\n0\n1\n0\n",
        ),
        ("kv get secret/a >&2", "2\n0\n"),
        ("read -field=data secret/data/a >&2", "2\n1\n"),
        ("kv get -field=k secret/a", "1\n2\n"),
        ("secrets list -address=unix://$PWD/none", "1\n2\n"),
        ("status -address=unix://$PWD/none", "1\n1\n"),
        ("operator init -status -address=unix://$PWD/none", "1\n1\n"),
        ("status -tls-skip-verify >&2", "0\n0\n"),
    ] {
        let output = server.run(&format!(
            "set +e; for cli in tenure ./vault; do $cli {arguments}; echo $?; done"
        ));

        assert_eq!(output, expected, "{arguments}");
    }
}

#[test]
fn a_dev_server_prints_vaults_banner() {
    let script = r#"
        mkdir config
        start -dev -config=config

        grep -x 'Root Token: root' banner
        grep '^Unseal Key: ' banner
        grep 'Development mode should NOT be used' banner
        test ! -e .tenure-token
        ./vault kv put secret/a k=v

        for path in seal-status init leader; do curl -fsI $VAULT_ADDR/v1/sys/$path; done
    "#;

    server().run_with_jobs(&format!("{START}{script}"));
}

#[test]
fn only_vault_starts_a_dev_server_with_a_regular_servers_configuration() {
    let script = r#"
        echo "storage \"file\" { path = \"data\" } listener \"unix\" { address = \"$PWD/socket\" }" >node.hcl
        start -dev -config=node.hcl

        ./vault kv put -address=unix://$PWD/socket secret/a k=v
    "#;
    let server = server();

    server.run_with_jobs(&format!("{START}{script}"));

    server.assert_fails(
        "tenure server -dev -dev-listen-address=127.0.0.1:0 -config=node.hcl",
        1,
        "cannot be set in dev mode",
    );
}

#[test]
fn a_dev_server_keeps_its_data_in_the_configured_storage() {
    let script = r#"
        stop() { kill $!; wait $!; rm banner; }
        start -dev -config=storage.hcl
        grep 'its data stays in data' banner
        grep 'deleted on exit' banner log && exit 1
        key=$(sed -n 's/^Unseal Key: //p' banner)
        VAULT_TOKEN=root ./vault kv put secret/a k=kept
        stop
        grep -r "$key" data && exit 1

        timeout $LIMIT ./vault server -dev -dev-listen-address=127.0.0.1:0 -config=storage.hcl 2>log && exit 1
        grep 'already initialized: data contains' log

        echo "listener \"unix\" { address = \"$PWD/socket\" }" >listener.hcl
        export VAULT_ADDR=unix://$PWD/socket VAULT_TOKEN=root
        start -config=storage.hcl -config=listener.hcl $regular
        ./vault operator unseal "$key"
        wait_for ./vault kv get secret/a
        test "$(./vault kv get -field=k secret/a)" = kept
    "#;
    let file = r#"echo 'storage "file" { path = "data" }' >storage.hcl"#;
    let raft = r#"
        echo 'storage "raft" {}' >storage.hcl
        export VAULT_RAFT_PATH=data VAULT_RAFT_NODE_ID=one
        export VAULT_API_ADDR=http://127.0.0.1:1 VAULT_CLUSTER_ADDR=127.0.0.1:2
        echo 'listener "tcp" { address = "127.0.0.1:0" tls_disable = true }' >tcp.hcl
        regular=-config=tcp.hcl
    "#;

    for storage in [file, raft] {
        server().run_with_jobs(&format!("{START}{storage}{script}"));
    }
}

#[test]
fn a_reload_rejects_a_directory_that_has_become_empty() {
    let script = r#"
        echo 'storage "inmem" {} disable_clustering = true listener "tcp" { address = "127.0.0.1:0" tls_disable = 1 }' >node.hcl
        mkdir empty audit
        echo 'audit "stdout" {}' >audit/audit.hcl
        start -config=node.hcl -config=empty -config=audit

        kill -HUP $!
        wait_for grep 'reloaded the configuration' log

        rm audit/audit.hcl
        kill -HUP $!
        wait_for grep 'failed to reload.*no longer contains' log
    "#;

    server().run_with_jobs(&format!("{START}{script}"));
}

#[test]
fn only_vault_ignores_the_dev_flags_of_a_regular_server() {
    let script = r#"
        echo 'storage "file" { path = "data" } listener "tcp" { address = "127.0.0.1:0" tls_disable = 1 }' >node.hcl
        start -config=node.hcl
        grep 'dev-root-token-id is ignored' log
    "#;
    let server = server();

    server.run_with_jobs(&format!("{START}{script}"));

    server.assert_fails(
        "tenure server -config=none -dev-root-token-id=root",
        1,
        "requires -dev",
    );
}

#[test]
fn only_vault_skips_verification() {
    let script = r#"
        start -dev-tls
        unset VAULT_CACERT

        ./vault status 2>&1 | grep 'certificate'
        ./vault status -tls-skip-verify 2>warning
        grep 'does not verify' warning
        tenure status -tls-skip-verify 2>&1 | grep 'is not supported'

        export VAULT_SKIP_VERIFY=true
        ./vault kv put secret/a k=v
        ./vault status -address=https://0.0.0.0:${VAULT_ADDR##*:}
        ./vault export exported

        ./vault status -tls-skip-verify=false 2>&1 | grep '^Error.*certificate'
        ./vault run -env=A=secret/a#k -- true 2>&1 | grep 'cannot be disabled'
        tenure status 2>&1 | grep '^Error.*certificate'
        VAULT_SKIP_VERIFY=maybe ./vault status 2>&1 | grep '^Error.*VAULT_SKIP_VERIFY'

        # The resolver maps this spelling to loopback, but it is not a loopback literal.
        export VAULT_ADDR=https://127.1:${VAULT_ADDR##*:} VAULT_TLS_SERVER_NAME=localhost
        for command in status 'export other'; do
          ./vault $command 2>error || true
          grep 'only for loopback' error
          grep 'invalid peer certificate\|no CA certificates' error
        done
    "#;

    server().run_with_jobs(&format!("set -x\n{START}{script}"));
}
