//! Tests the effect of flags that scripts for Vault's CLI use.

use super::DevServer;

/// Defines `start FLAG…`, which starts another dev server and applies the exports in its banner.
const START: &str = r#"
start() {
  : >banner
  TMPDIR=$PWD tenure server -dev-listen-address=127.0.0.1:0 "$@" >banner 2>log &
  wait_for grep 'Root token' banner
  eval "$(grep export banner)"
}
"#;

#[test]
fn kv_patch_removes_fields() {
    let server = DevServer::start();

    let data = server.run(
        "tenure kv put secret/a a=1 b=2 c=3 d=4 >&2
         tenure kv patch -remove-data=a secret/a >&2
         tenure kv patch -method=rw -remove-data b secret/a e=5 >&2
         tenure kv patch -remove-data=c -output-curl-string secret/a | sh >&2
         tenure read -field=data secret/data/a",
    );
    assert_eq!(data, "map[d:4 e:5]");

    server.assert_fails("tenure kv patch secret/a", 1, "required");
}

#[test]
fn contradictory_arguments_are_rejected() {
    let server = DevServer::start();

    for (command, message) in [
        ("kv patch -remove-data=d secret/a d=1", "also in"),
        (
            "kv metadata patch -custom-metadata=a=1 -remove-custom-metadata=a secret/a",
            "also in",
        ),
        (
            "kv metadata put -custom-metadata=a=1 -custom-metadata=a=2 secret/a",
            "two values",
        ),
        (
            "secrets enable -options=version=1 -version=2 kv",
            "two values",
        ),
        (
            "run -method=approle -login a=1 -login a=2 -env=A=secret/a#k -- true",
            "two values",
        ),
        ("audit enable file file_path=a file_path=b", "two values"),
        ("lease revoke -f -prefix=false a", "--prefix"),
        ("operator generate-root -decode=- -otp=-", "only one"),
        (
            "operator unseal -non-interactive=true",
            "-non-interactive is set",
        ),
        ("server -dev-cluster -dev-root-token-id=dev", "4 to 256"),
    ] {
        server.assert_fails(&format!("tenure {command}"), 1, message);
    }
}

#[test]
fn lockout_flags_change_only_their_setting() {
    let settings = DevServer::start().run(
        "tenure auth enable userpass >&2
         tenure auth tune -user-lockout-threshold=9 -user-lockout-disable userpass >&2
         tenure auth tune -user-lockout-duration=1m -output-curl-string userpass | sh >&2
         tenure auth tune -user-lockout-counter-reset-duration=2m userpass >&2
         for name in threshold disable duration counter_reset_duration; do
           tenure read -field=user_lockout_$name sys/auth/userpass/tune; echo
         done",
    );

    assert_eq!(settings, "9\ntrue\n60\n120\n");
}

#[test]
fn a_capped_renewal_fails_on_request() {
    let server = DevServer::start();
    server.run("tenure token create -ttl=1h -explicit-max-ttl=3h -field=token >token");

    server.run("tenure token renew -i 4h -fail-if-not-fulfilled=false @token");
    server.run("tenure token renew -i 2h -fail-if-not-fulfilled @token");
    server.assert_fails(
        "tenure token renew -i 4h -fail-if-not-fulfilled @token",
        1,
        "renewed for only 2h",
    );
}

#[test]
fn capabilities_take_an_accessor_in_every_form() {
    let capabilities = DevServer::start().run(
        "id=$(tenure token create -policy=default -field=token_accessor)
         tenure token capabilities -accessor -format=table $id a/b
         tenure token capabilities -accessor=true $id a/b
         tenure token capabilities a/b -accessor $id
         tenure token capabilities -accessor=false a/b",
    );

    assert_eq!(capabilities, "deny\ndeny\ndeny\nroot\n");
}

#[test]
fn operator_commands_work_in_pipelines() {
    let server = DevServer::start();

    let status = server.run("tenure operator init -status -format=json | tr -d ' \n'");
    assert_eq!(status, r#"{"Initialized":true}"#);

    let token = server.run("echo ICAg | tenure operator generate-root -decode=- -otp=ABC");
    assert_eq!(token, "abc\n");
}

#[test]
fn a_tls_dev_server_is_trusted_through_a_file_or_a_directory() {
    let script = r#"
        mkdir -p certs/nested empty
        start -dev-tls -dev-tls-cert-dir=certs/nested -dev-tls-san=extra.test
        tenure status -tls-server-name=extra.test
        tenure status -output-curl-string | sh
        test "$(stat -c %a certs/nested/vault-key.pem)" = 600

        unset TENURE_CACERT
        tenure status -ca-path=certs -address=http://127.0.0.1:1 -agent-address=$TENURE_ADDR
        TENURE_TOKEN= VAULT_CAPATH=certs tenure export exported
        tenure status -ca-path=empty 2>&1 | grep 'is empty'

        unset TENURE_TOKEN
        tenure kv put -ca-path=certs/nested secret/a k=v
        tenure run -ca-path=certs/nested -env=A=secret/a#k -- true
        tenure run -ca-path=empty -env=A=secret/a#k -- true 2>&1 | grep 'is empty'

        VAULT_SKIP_VERIFY=1 tenure status -ca-path=certs -tls-server-name=other.test 2>&1 |
          grep 'always verified'
    "#;

    DevServer::start().run_with_jobs(&format!("{START}{script}"));
}

#[test]
fn a_dev_server_follows_its_flags_and_the_log_variables() {
    let script = r#"
        export VAULT_LOG_FORMAT=json VAULT_LOG_LEVEL=error VAULT_API_ADDR=unused TENURE_TOKEN=dev
        start -dev -dev-kv-v1 -log-level=info -dev-root-token-id=dev
        wait_for grep '^{.*server started' log

        tenure write secret/a k=v
        tenure token create -id=abc 2>&1 | grep '4 to 256'
    "#;

    DevServer::start().run_with_jobs(&format!("{START}{script}"));
}
