//! Secrets that a user sends in the wrong field.

use crate::dev_server::DevServer;

#[test]
fn misplaced_secrets_stay_out_of_the_audit_log_and_exports() {
    let server = DevServer::start();
    let output = server.run(
        "tenure audit enable file file_path=$PWD/audit.log
         openssl req -x509 -newkey ed25519 -nodes -subj /CN=ca -keyout key.pem -out ca.pem
         cat ca.pem key.pem >both.pem
         tenure auth enable ldap; tenure secrets enable ssh; tenure secrets enable pki
         tenure write auth/ldap/config certificate=@both.pem url=ldaps://directory.test binddn=@key.pem bindpass=p
         tenure secrets tune -audit-non-hmac-request-keys=public_key ssh
         tenure write pki/config/urls ocsp_servers='http://ocsp.test/?token=url-canary' >/dev/null
         ! tenure write ssh/sign/r public_key=$(sed -n 2p key.pem) key_id=@key.pem valid_principals=ann
         tenure export exported 2>&1
         cat audit.log exported/*",
    );
    let second_line = |file| server.run(&format!("sed -n 2p {file}")).trim().to_owned();
    for secret in [&second_line("key.pem"), "url-canary"] {
        assert!(!output.contains(secret), "{secret}: {output}");
    }
    for kept in [
        &second_line("ca.pem"),
        r#""url":"ldaps://directory.test""#,
        r#""valid_principals":"ann""#,
        "left out a private key in certificate",
        "left out ocsp_servers",
        "left out binddn",
    ] {
        assert!(output.contains(kept), "{kept}: {output}");
    }
    let plan = server.run("! tenure plan exported 2>&1");
    assert!(plan.contains("_before_applying"), "{plan}");
}
