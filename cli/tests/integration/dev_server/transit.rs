//! Tests `tenure transit import` and `import-version`.

use super::DevServer;

#[test]
fn keys_are_imported_and_stay_out_of_the_audit_log() {
    let server = DevServer::start();

    server.run(
        r#"tenure secrets enable -path=a/keys/b transit
        tenure audit enable file file_path=$PWD/audit.log
        printf '\377\000\200' >binary; printf '%064d\n' 1 >hex
        for file in one two; do head -c 32 /dev/urandom | base64 >$file; done
        TENURE_WRAP_TTL=1m tenure transit import a/keys/b/keys/k @one exportable=true
        tenure transit import-version /a/keys/b/keys/k/ - hash_function=sha512 <two
        tenure read -format=json a/keys/b/export/encryption-key/k >exported
        for file in one two; do
          grep -qFf $file exported
          if grep -qFf $file audit.log; then exit 1; fi
        done
        grep -q '"ciphertext":"hmac-sha256:' audit.log"#,
    );

    for (arguments, code, message) in [
        ("$(cat one) a/keys/b/keys/new", 1, "MOUNT/keys/NAME"),
        ("a/keys/b/keys/new @exported", 1, "not valid base64"),
        ("a/keys/b/keys/new @binary", 1, "`base64 FILE`"),
        ("a/keys/b/keys/new @hex type=hmac", 1, "hexadecimal"),
        ("a/keys/b/keys/new @missing", 1, "missing"),
        ("a/keys/b/keys/new - type=- <one", 1, "standard input"),
        ("a/keys/b/keys/new @one ciphertext=a", 1, "tenure write"),
        ("a/keys/b/keys/new @one hash_function=md5", 1, "SHA256"),
        ("a/keys/b/keys/new @one type=ed25519", 2, "PKCS #8"),
        ("a/keys/b/keys/k @one", 2, "existing key"),
        ("none/keys/new @one", 2, "none/wrapping_key"),
    ] {
        server.assert_fails(&format!("tenure transit import {arguments}"), code, message);
    }
    assert!(!server.run("tenure list a/keys/b/keys").contains("new"));
}
