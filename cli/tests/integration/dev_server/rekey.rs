//! A rekey takes effect only after its keys were delivered.

use crate::dev_server::DevServer;

const PGP_KEY: &str = include_str!("../../../../support/pgp/keys/rsa.asc");

/// `unseals FILE` succeeds if the key in that file is the current one.
const UNSEALS: &str = r#"
unseals() {
  tenure operator seal >/dev/null
  test "$(tenure operator unseal -field=sealed "@$1")" = false
  wait_for tenure token lookup
}
"#;

/// Starts a server whose unseal key is in the file `old`.
fn start() -> DevServer {
    let server = DevServer::start();
    std::fs::write(server.home.path().join("old"), &server.unseal_key).unwrap();
    std::fs::write(server.home.path().join("holder.asc"), PGP_KEY).unwrap();
    server
}

fn run(server: &DevServer, script: &str) -> String {
    server.run_with_jobs(&format!("{UNSEALS}{script}"))
}

#[test]
fn lost_output_leaves_the_old_key_valid() {
    let server = start();

    for (flags, command) in [
        ("", "rekey >/dev/full"),
        ("", "rekey -format=json >/dev/full"),
        ("", "rekey -field=keys >/dev/null"),
        ("", "rekey -format=yaml >&-"),
        ("-pgp-keys=holder.asc", "rekey >/dev/full"),
        // The reader exits before the write, and then after it.
        (
            "",
            "{ wait_for test -e closed; rekey; } | { exec <&-; touch closed; }",
        ),
        ("", "rekey | dd bs=1 count=1 of=/dev/null"),
    ] {
        let script = format!(
            r#"
            rekey() {{ tenure operator rekey "$@" @old 2>error && code=0 || code=$?; echo $code >code; }}
            tenure operator rekey -init -n=1 -t=1 {flags} >/dev/null
            {command}
            unseals old
            grep -q 'old keys remain valid' error
            cat code
            "#
        );
        assert_eq!(run(&server, &script), "1\n", "{command}");
    }
}

#[test]
fn wrapping_never_passes_for_a_submitted_key() {
    let script = r#"
        tenure operator rekey -init -n=1 -t=1
        tenure operator generate-root -init

        for command in rekey generate-root; do
            tenure operator $command -wrap-ttl=1m @old 2>error && exit 1
            grep 'cannot be wrapped' error
        done
    "#;

    run(&start(), script);
}

#[test]
fn only_the_last_holder_repeats_a_failed_delivery() {
    let script = r#"
        tenure operator rekey -init -n=3 -t=2
        tenure operator rekey @old | cat >keys
        grep 'new keys are in effect' keys
        for n in 1 2; do sed -n "s/^Key $n: //p" keys >key$n; done

        # The API starts this rekey, as Vault's CLI does.
        tenure write sys/rotate/root/init secret_shares=1 secret_threshold=1
        tenure operator rekey @key1
        tenure operator rekey @key2 >/dev/full && exit 1
        tenure operator rekey -status | grep 'Progress  *1/2'

        tenure operator rekey @key1 2>error && exit 1
        grep 'delivery was not confirmed' error

        tenure operator rekey @key2 >keys
        sed -n 's/^Key 1: //p' keys >new
        unseals new
    "#;

    run(&start(), script);
}

#[test]
fn an_explicit_verification_is_left_to_the_holders() {
    let script = r#"
        tenure operator rekey -init -n=1 -t=1 -verify
        tenure operator rekey @old | sed -n 's/^Key 1: //p' >new
        test "$(tenure operator rekey -verify -status -field=started)" = true

        tenure operator rekey -verify @new
        unseals new
    "#;

    run(&start(), script);
}

#[test]
fn pgp_keys_are_backed_up_by_default() {
    let server = start();

    for (flags, backup) in [
        ("-pgp-keys=holder.asc", "true"),
        ("-pgp-keys=holder.asc -backup", "true"),
        ("-pgp-keys=holder.asc -backup=false", "false"),
        ("-backup=false", "false"),
        ("", "false"),
    ] {
        let script = format!(
            "tenure operator rekey -cancel >/dev/null
             tenure operator rekey -init -n=1 -t=1 -field=backup {flags}"
        );
        assert_eq!(server.run(&script), backup, "{flags}");
    }

    server.assert_fails("tenure operator rekey -init -backup", 1, "-pgp-keys");
}
