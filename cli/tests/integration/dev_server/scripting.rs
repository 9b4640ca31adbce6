//! Flags and defaults that scripts written for Vault rely on.

use crate::dev_server::DevServer;

#[test]
fn flags_after_the_data_are_flags_and_not_fields() {
    let server = DevServer::start();
    server.assert_fails("tenure kv put secret/a k=v -cas=7", 2, "check-and-set");
    server.assert_fails(
        "tenure write cubbyhole/a k=v -misspelled=1",
        1,
        "unexpected argument",
    );
    assert_eq!(
        server.run("tenure kv put secret/a k=-v -field=version"),
        "1"
    );
    assert_eq!(
        server.run("tenure read -field=data secret/data/a"),
        "map[k:-v]"
    );
    server.run("tenure kv put secret/a -- -key=v");
    assert_eq!(
        server.run("tenure read -field=data secret/data/a"),
        "map[-key:v]"
    );
}

#[test]
fn a_stray_secret_that_starts_with_a_dash_is_not_printed() {
    let output = DevServer::start().shell("tenure kv put secret/a password= -Sup3rS3cret");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1));
    assert!(
        error.contains("unexpected argument") && !error.contains("S3cret"),
        "{error}"
    );
}

#[test]
fn wrapping_endpoint_has_a_default_ttl() {
    let server = DevServer::start();
    let wrap = "tenure write -field=wrapping_token_ttl sys/wrapping/wrap k=v";
    assert_eq!(server.run(wrap), "300");
    assert_eq!(server.run(&format!("{wrap} -wrap-ttl=1m")), "60");
    assert_eq!(server.run(&format!("VAULT_WRAP_TTL=2m {wrap}")), "120");
    let unwrap =
        "tenure write -field=wrapping_token sys/wrapping/wrap k=v | tenure unwrap -field=k -";
    assert_eq!(server.run(unwrap), "v");
}

#[test]
fn kv_patch_rw_works_without_the_patch_capability() {
    let server = DevServer::start();
    server
        .run(r#"echo '{"a":"1","b":"1","n":12345678901234567890123}' | tenure kv put secret/s -"#);
    let token =
        server.token_with_policy(r#"path "secret/data/s" { capabilities = ["read", "update"] }"#);
    let patch = format!("TENURE_TOKEN={token} tenure kv patch");
    server.assert_fails(
        &format!("{patch} -method=patch secret/s a=2"),
        2,
        "permission denied",
    );
    server.run(&format!(
        r#"echo '{{"b":null}}' | {patch} -method=rw secret/s - a=2"#
    ));
    for cas in [0, 1] {
        server.assert_fails(
            &format!("{patch} -method=rw -cas={cas} secret/s a=3"),
            2,
            "check-and-set",
        );
    }
    let data = server.run("tenure read -field=data secret/data/s");
    assert_eq!(data, "map[a:2 n:12345678901234567890123]");

    server.run("tenure kv delete secret/s");
    server.assert_fails(&format!("{patch} -method=rw secret/s a=3"), 2, "deleted");
    server.assert_fails(
        "tenure kv patch -method=rw secret/missing a=3",
        2,
        "Error reading",
    );
}

#[test]
fn errors_name_the_path_and_the_next_step() {
    let server = DevServer::start();
    server.assert_fails("tenure kv get nowhere/app", 2, "accessing nowhere/app: ");
    server.assert_fails("tenure kv get nowhere/app", 2, "`tenure secrets list`");
    server.assert_fails("tenure kv put a=canary b=2", 2, "accessing a=...: ");
    server.assert_fails("tenure lease revoke database/creds", 2, "add -prefix");
    let token = server.token_with_policy(r#"path "secret/data/s" { capabilities = ["read"] }"#);
    let denied = format!("TENURE_TOKEN={token} tenure kv get secret/other");
    server.assert_fails(&denied, 2, "Error reading secret/data/other: ");
    server.assert_fails(&denied, 2, "tenure token capabilities -explain");
}

#[test]
fn token_revoke_by_path_revokes_only_tokens_from_that_path() {
    let server = DevServer::start();
    server.run(
        "tenure token role write ci
         tenure token create -role=ci -policy=default -field=token > from-role
         tenure token create -policy=default -field=token > other",
    );
    let token = server.token_with_policy(r#"path "sys/leases/*" { capabilities = ["update"] }"#);
    let revoke = "tenure token revoke -mode=path auth/token/create/ci/";
    server.assert_fails(&format!("TENURE_TOKEN={token} {revoke}"), 2, "sudo");
    for target in ["/", "hvs.token", "@token-file", "-"] {
        let revoke = format!("tenure token revoke -mode=path {target}");
        server.assert_fails(&revoke, 1, "takes a path under auth/");
    }
    server.run(&format!(
        "tenure token lookup @from-role; {revoke}; tenure token lookup @other"
    ));
    server.assert_fails(
        "tenure token lookup @from-role",
        2,
        "Error looking up token",
    );
}

#[test]
fn token_revoke_by_entity_ends_a_token_from_before_the_entity_was_declared() {
    let server = DevServer::start();
    server.run(
        r#"tenure auth enable userpass
         tenure write auth/userpass/users/ann password=pw
         tenure login -token-only -method=userpass username=ann password=pw > early
         mkdir people
         echo 'entity "ann" { alias "userpass" { name = "ann" } }' > people/ann.hcl
         tenure apply people"#,
    );

    let output = server.run("tenure token revoke -entity=ann");

    assert!(
        output.contains("includes the tokens of earlier entities"),
        "{output}"
    );
    server.assert_fails("tenure token lookup @early", 2, "Error looking up token");
}

#[test]
fn entity_alias_requires_a_role_that_allows_it() {
    let server = DevServer::start();
    let before = server.run("tenure list auth/token/accessors");
    server.assert_fails(
        "tenure token create -entity-alias=ann",
        2,
        "requires a role",
    );
    assert_eq!(server.run("tenure list auth/token/accessors"), before);
    server.run("tenure token role write ci -allowed-entity-aliases=a*");
    server.run("tenure token create -role=ci -entity-alias=ann");
    assert!(
        server
            .run("tenure list identity/entity/name")
            .contains("entity_")
    );
}

#[test]
fn auth_tune_stores_the_listing_visibility() {
    let visibility = DevServer::start().run(
        "tenure auth enable userpass >&2
         tenure auth tune -listing-visibility=unauth userpass >&2
         tenure read -field=listing_visibility sys/auth/userpass/tune",
    );
    assert_eq!(visibility, "unauth");
}

#[test]
fn progress_is_not_written_to_a_pipe() {
    // Reading from a slow pipe keeps the command busy for longer than the first draw takes.
    let output = DevServer::start().shell(
        "tenure operator raft snapshot save backup.snap
         (sleep 1; cat backup.snap) | tenure operator raft snapshot inspect /dev/stdin",
    );
    assert_eq!(String::from_utf8_lossy(&output.stderr), "");
    assert!(output.status.success());
}

#[test]
fn kv_get_reports_the_refresh_interval_of_a_version_1_secret() {
    let output = DevServer::start().run(
        "tenure secrets enable -path=v1 -default-lease-ttl=2h kv >&2
         tenure kv put v1/a k=v >&2
         tenure kv get -format=json v1/a",
    );
    assert!(output.contains(r#""lease_duration": 7200"#), "{output}");
}

/// The CLI sends a request ID, and the ciphertext is too large for the idempotency record.
#[test]
fn the_largest_plaintext_can_create_its_transit_key() {
    DevServer::start().run(
        "tenure secrets enable transit
         head -c 2097152 /dev/zero | base64 > plaintext
         tenure write -field=ciphertext transit/encrypt/new plaintext=@plaintext > ciphertext
         test $(wc -c < ciphertext) -gt 2097152
         tenure read transit/keys/new",
    );
}

#[test]
fn revoking_a_lease_succeeds_only_if_it_is_gone_afterwards() {
    let server = DevServer::start();
    server.run("tenure lease grant -ttl=1h -field=lease_id app > lease");
    let revoke = "tenure lease revoke $(cat lease)";
    let token =
        server.token_with_policy(r#"path "sys/leases/revoke" { capabilities = ["update"] }"#);
    server.assert_fails(&format!("TENURE_TOKEN={token} {revoke}"), 2, "require sudo");
    assert_eq!(server.run(revoke), "Success! Revoked lease\n");
    assert!(server.run(revoke).starts_with("Nothing to revoke"));
}

#[test]
fn the_field_data_is_the_whole_secret_unless_a_key_has_that_name() {
    let server = DevServer::start();
    server.run("tenure secrets enable kv");
    let secret = r#"{"metadata":{"a":1},"n":12345678901234567890123}"#;

    for path in ["secret/a", "kv/a"] {
        let get = format!("tenure kv get -format=json -field=data {path}");
        server.run(&format!("tenure kv put {path} data=own"));
        assert_eq!(server.run(&get), r#""own""#);

        server.run(&format!("echo '{secret}' | tenure kv put {path} -"));
        assert_eq!(server.run(&get), secret);
    }

    assert_eq!(
        server.run("tenure read -format=json -field=data kv/a"),
        secret
    );
    assert_eq!(
        server.run("tenure read -field=refresh_interval kv/a"),
        "2764800"
    );
    server.assert_fails("tenure kv get -field=request_id secret/a", 1, "no field");

    server.run("tenure kv delete secret/a");
    server.assert_fails("tenure kv get -field=data secret/a", 1, "no field");
}

#[test]
fn a_secret_is_imported_from_and_exported_to_a_dotenv_file() {
    let server = DevServer::start();
    let output = server.run(
        r#"printf '%s\r\n' 'export A="x y" # note' 'B=${A}' >.env; tenure kv put secret/a @.env 2>&1"#,
    );
    assert!(output.contains(r#"not expanded: "B""#), "{output}");

    let sourced =
        r#"tenure kv get -format=env secret/a >out 2>warnings; . ./out; printf %s "$A|$B""#;
    assert_eq!(server.run(sourced), "x y|${A}");
    assert!(server.run("cat warnings").contains("python-dotenv"));

    server.assert_fails("true | tenure kv put secret/a -", 1, "no assignments");
    server.assert_fails("echo c2VjcmV0cw== | tenure kv put secret/a -", 1, "base64");
    server.assert_fails("tenure kv get -format=env -field=A secret/a", 1, "-field");
    server.assert_fails(
        "tenure write auth/token/roles/a @.env",
        1,
        "not a JSON object",
    );
    server.assert_fails("tenure token create -format=env", 1, "invalid value");

    server.run("tenure kv patch secret/a db-password=x");
    server.assert_fails("tenure kv get -format=env secret/a >out", 1, "db-password");
    assert_eq!(server.run("cat out"), "");

    server.run("tenure kv delete secret/a");
    server.assert_fails("tenure kv get -format=env secret/a", 2, "deleted");
}

#[test]
fn generic_commands_manage_a_nested_namespace() {
    let server = DevServer::start();
    server.run("tenure write -f sys/namespaces/shop");
    server.run("tenure write -f shop/sys/namespaces/eu");

    server
        .run(r#"echo '{"custom_metadata":{"a":"blue"}}' | tenure patch shop/sys/namespaces/eu -"#);
    let read = server.run("tenure read shop/sys/namespaces/eu");
    assert!(read.contains("blue"), "{read}");

    let deleted = server.run("tenure delete shop/sys/namespaces/eu 2>&1");
    assert!(deleted.contains("background"), "{deleted}");
}

#[test]
fn a_field_cannot_discard_the_keys_of_a_rekey() {
    let server = DevServer::start();
    let script = r#"
        tenure server -dev -dev-no-store-token -dev-listen-address=127.0.0.1:0 >banner 2>/dev/null &
        wait_for grep -q 'Root token' banner
        eval "$(grep 'export TENURE_ADDR' banner)"
        TENURE_TOKEN=$(sed -n 's/^Root token: //p' banner)
        key=$(sed -n 's/^Unseal key: //p' banner)

        for field in complete typo; do
            nonce=$(tenure operator rekey -init -n=1 -t=1 -field=nonce)
            key=$(tenure operator rekey -nonce="$nonce" -field=$field "$key" | sed -n 's/^Key 1: //p')
        done

        tenure operator seal >/dev/null
        tenure operator unseal -field=sealed "$key"
    "#;

    assert_eq!(server.run_with_jobs(script), "false");
}

#[test]
fn keep_alive_rejects_more_lease_ids_than_it_reads() {
    let script =
        r"{ head -c 33554432 /dev/zero | tr '\0' ' '; echo id; } | tenure lease keep-alive -";
    DevServer::start().assert_fails(script, 1, "exceeds 32 MiB");
}

#[test]
fn a_kv_2_rule_without_data_causes_a_warning() {
    let server = DevServer::start();
    server.run("tenure secrets enable -path=old kv; tenure secrets enable -path=team/new kv-v2");
    let write = |path: &str| {
        let rule = format!(r#"path "{path}" {{ capabilities = ["deny"] }}"#);
        server.run(&format!("echo '{rule}' | tenure policy write a - 2>&1"))
    };

    for (path, advice) in [
        ("secret/app", "secret/data/app"),
        ("secret/app/+/db", "secret/data/app/+/db"),
        ("team/new/database*", "team/new/data/database*"),
        ("secret/{{identity.entity.id}}/*", "secret/data/{{...}}/*"),
    ] {
        let output = write(path);
        assert!(output.contains(&format!("write \"{advice}\"")), "{output}");
    }

    for path in "secret/data/app secret/* secret/+/app secret/de* secret/ old/app a/b".split(' ') {
        assert!(!write(path).contains("WARNING"), "{path}");
    }
}
