//! The sources of a command's data and token: arguments, a terminal and a token helper.

use std::time::Duration;

use tenure_client::{Client, Secret};

use super::{APPROLE, DevServer, ROOT_TOKEN};

/// Configures a helper that keeps one token in the file `kept`.
const HELPER: &str = r#"
cat >helper <<'END'
#!/bin/sh
echo "$VAULT_ADDR" >address
case $1 in get) cat kept; echo ;; store) cat >kept ;; esac
END
chmod +x helper
echo "token_helper = \"$HOME/helper\"" >.vault
"#;
const LOGIN: &str = "echo $TENURE_TOKEN | tenure login -no-print -";
const PRINT: &str = "TENURE_TOKEN= tenure print token";

#[test]
fn no_value_of_a_repeated_key_is_dropped_silently() {
    let server = DevServer::start();
    let write = "tenure write identity/entity/name/ann";

    server.run(&format!("{write} metadata=a=b metadata=c=d"));
    assert_eq!(
        server.run("tenure read -field=metadata identity/entity/name/ann"),
        "map[a:b c:d]"
    );

    server.run(r#"echo '{"policies":"a"}' >file"#);
    for (arguments, code, message) in [
        ("disabled=true disabled=false", 2, "disabled"),
        ("policies=a,b policies=c", 0, "sent as one item"),
        ("policies=b @file", 0, "replaces the value"),
        ("@file policies=b", 0, "sent as a list"),
    ] {
        server.assert_fails(&format!("{write} {arguments}"), code, message);
    }

    let comments = r#"echo '{"//":"a","//":"b"}' | tenure kv put secret/app -"#;
    server.assert_fails(comments, 0, "repeats the key");

    assert!(
        server
            .run("tenure read -output-curl-string a k=1 k=2")
            .contains("k=1&k=2")
    );
}

#[test]
fn an_argument_never_adds_to_a_files_value_silently() {
    let server = DevServer::start();

    for value in [r#"["a"]"#, "[]", r#""a""#, "null"] {
        server.run(&format!(r#"echo '{{"policies":{value}}}' >file"#));

        for command in [
            "write identity/entity/name/ann @file",
            "kv put secret/app -",
        ] {
            let warning = server.run(&format!(
                "tenure {command} policies=b <file 2>&1 >/dev/null"
            ));

            assert!(
                warning.contains(r#""policies" is set in a file"#),
                "{value}: {warning}"
            );
            assert!(warning.contains("To override"), "{warning}");
        }
    }
}

#[test]
fn a_mount_lookup_spends_a_use_only_with_wrapping() {
    let server = DevServer::start();
    server.run(APPROLE);

    let one_use = "tenure token create -policy=app -use-limit=1 -field=token >token";
    let job = "TENURE_TOKEN=$(cat token) tenure";
    let get = format!("{job} kv get -field=password secret/app");
    let lookup = format!("{job} read sys/internal/ui/mounts/secret");

    server.run(&format!(
        "{one_use}; {lookup}; {job} read sys/internal/ui/mounts"
    ));
    assert_eq!(server.run(&get), "canary");
    server.assert_fails(&lookup, 2, "permission denied");

    for spending in [
        format!("{lookup} -wrap-ttl=1m"),
        format!("! {job} read sys/mounts/secret"),
    ] {
        server.run(&format!("{one_use}; {spending}"));
        server.assert_fails(&get, 2, "permission denied");
    }

    server.run("tenure kv get -wrap-ttl=1h -field=wrapping_token secret/app >token");
    server.assert_fails(&lookup, 2, "permission denied");
    server.assert_fails("tenure unwrap @token", 2, "wrapping token");
}

#[tokio::test]
async fn a_wrapped_list_has_all_pages() {
    let server = DevServer::start();
    server.run("tenure write cubbyhole/a k=v; tenure write cubbyhole/b k=v");

    let builder = Client::builder().addresses([server.address.as_str()]);
    let client = builder.token(Secret::new(ROOT_TOKEN)).build().unwrap();
    let client = client.with_wrapping(Duration::from_secs(3600));

    for (path, expected) in [
        ("cubbyhole", "[a b]"),
        ("sys/policies/acl", "[default root]"),
    ] {
        let _ = client.list(path, 1, "").await;
        let token = client.take_wrap_info().unwrap().token;

        assert_eq!(
            server.run(&format!("tenure unwrap -field=keys {token}")),
            expected
        );
    }
}

#[test]
fn a_token_helper_replaces_the_token_files() {
    let server = DevServer::start();
    server.run(&format!("{HELPER}echo stale >.vault-token; {LOGIN}"));

    assert_eq!(server.run("cat kept"), ROOT_TOKEN);
    assert_eq!(server.run("cat address").trim(), server.address);
    server.run("TENURE_TOKEN= tenure token lookup");
    server.assert_fails(
        "TENURE_TOKEN= VAULT_ADDR=$TENURE_ADDR tenure migrate",
        1,
        "only to the source",
    );

    for command in ["token lookup", "login @kept"] {
        let script = format!(
            "TENURE_TOKEN= TENURE_ADDR=other tenure {command} -address=$TENURE_ADDR >&2; cat address"
        );
        assert_eq!(server.run(&script).trim(), server.address);
    }

    server.run("mv .vault other; : >kept");
    assert_eq!(
        server.run(&format!("VAULT_CONFIG_PATH='~/other' {PRINT}")),
        "\n"
    );

    server.run(r"mv other .vault; printf '#!/bin/sh\ncat >&2; exit 3' >helper");
    server.assert_fails(LOGIN, 1, "<redacted>");
    server.assert_fails(PRINT, 1, "exit status: 3");
    server.run("test ! -e .tenure-token");
}

#[test]
fn another_programs_file_is_not_a_cli_configuration() {
    let server = DevServer::start();

    for setup in [
        "echo correct horse >.vault",
        "echo password = 1 >.vault",
        r"printf '\377\376\200' >.vault",
        "head -c 20000000 /dev/zero >.vault",
        "mkdir .vault",
        "mkfifo .vault",
    ] {
        server.run(&format!("rm -rf .vault .tenure-token; {setup}; {LOGIN}"));
        server.run("TENURE_TOKEN= tenure token lookup");
    }
}

#[test]
fn an_invalid_cli_configuration_fails_closed() {
    let server = DevServer::start();

    for setup in [
        "ln -s missing .vault",
        "echo token_helper canary >.vault",
        "echo Token-Helper = 1 canary = 1 >.vault",
        r"echo token_helper | sed 's/./&@/g' | tr @ '\000' >.vault",
        "echo canary >.vault; export TENURE_CONFIG_PATH=$HOME/.vault",
        r#"echo 'token_helper = "helper"' >.vault"#,
        r#"echo '{"token_helper": "/missing"}' >.vault"#,
    ] {
        for command in [LOGIN, PRINT] {
            let message = server.run(&format!("rm -f .vault; {setup}; ! {command} 2>&1"));

            assert!(message.contains("invalid CLI configuration"), "{message}");
            assert!(!message.contains("canary"), "{message}");
        }
    }

    server.run("test ! -e .tenure-token; tenure token lookup");
    server.run(&format!(
        "export VAULT_CONFIG_PATH=/dev/null; {LOGIN}; test -s .tenure-token"
    ));
}

#[test]
#[ignore = "system: other programs"]
fn a_pasted_value_is_never_truncated() {
    let cli = env!("CARGO_MANIFEST_DIR");
    DevServer::start().run(&format!(
        "python3 -B '{cli}/tests/integration/dev_server/paste.py'"
    ));
}
