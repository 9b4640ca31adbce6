//! Secrets that a user sends in the wrong field.

use std::{fs, path::Path};

use aws_lc_rs::{rand::SystemRandom, signature::Ed25519KeyPair};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

use crate::dev_server::DevServer;

/// Writes `ca.pem` and `key.pem`. As in OpenSSL's format, one line holds the whole key.
fn write_ca(directory: &Path) {
    let der = Ed25519KeyPair::generate_pkcs8v1(&SystemRandom::new()).unwrap();
    let key = KeyPair::try_from(der.as_ref()).unwrap();

    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();

    fs::write(directory.join("ca.pem"), certificate.pem()).unwrap();
    fs::write(directory.join("key.pem"), key.serialize_pem()).unwrap();
}

#[test]
fn misplaced_secrets_stay_out_of_the_audit_log_and_exports() {
    let server = DevServer::start();
    write_ca(server.home.path());

    let output = server.run(
        "tenure audit enable file file_path=$PWD/audit.log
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
