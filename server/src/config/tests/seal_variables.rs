//! Tests of the environment variables that select and configure a seal.

use super::*;

const KMS: &str = "seal \"awskms\" {\n kms_key_id = \"file\"\n}\n";
const TRANSIT: &str = "seal \"transit\" {\n address = \"https://file\"\n key_name = \"k\"\n}\n";

fn load_with<const N: usize>(
    stanzas: &str,
    variables: [(&str, &str); N],
) -> Result<Config, String> {
    let env = Environment::from_pairs(variables, Some("host-1"));
    let loaded = load_in(&[("tenure.hcl", &format!("{FULL}{stanzas}"))], &env);
    loaded.map_err(|error| error.to_string())
}

fn warns_about(config: &Config, variable: &str) -> bool {
    let start = format!("environment variable {variable}: ");
    (config.warnings.iter()).any(|warning| warning.starts_with(&start))
}

#[test]
fn variables_alone_configure_each_seal() {
    let by_stanza = |stanza: &str| load_with(stanza, []).unwrap().seal;
    for (seal_type, key_id) in [
        ("VAULT_SEAL_TYPE", "VAULT_AWSKMS_SEAL_KEY_ID"),
        ("BAO_SEAL_TYPE", "AWSKMS_WRAPPER_KEY_ID"),
    ] {
        let config = load_with("", [(seal_type, "awskms"), (key_id, "file")]);
        assert_eq!(config.unwrap().seal, by_stanza(KMS));
    }
    let transit = [
        ("VAULT_SEAL_TYPE", "transit"),
        ("VAULT_ADDR", "https://unsealer"),
        ("VAULT_TOKEN", "canary"),
        ("VAULT_TRANSIT_SEAL_KEY_NAME", "k"),
        ("TRANSIT_WRAPPER_MOUNT_PATH", "m/"),
        ("VAULT_TRANSIT_SEAL_DISABLE_RENEWAL", "true"),
        ("VAULT_NAMESPACE", "n"),
        ("VAULT_CACERT", "/ca"),
        ("VAULT_CLIENT_CERT", "/crt"),
        ("VAULT_CLIENT_KEY", "/key"),
        ("VAULT_TLS_SERVER_NAME", "s"),
    ];
    let stanza = r#"seal "transit" {
        address = "https://unsealer"
        token = "env://VAULT_TOKEN"
        key_name = "k"
        mount_path = "m"
        disable_renewal = true
        namespace = "n"
        tls_ca_cert = "/ca"
        tls_client_cert = "/crt"
        tls_client_key = "/key"
        tls_server_name = "s"
    }"#;
    assert_eq!(load_with("", transit).unwrap().seal, by_stanza(stanza));
    let static_key = [
        ("TENURE_SEAL_TYPE", "static"),
        ("BAO_STATIC_SEAL_CURRENT_KEY_ID", "a"),
        ("BAO_STATIC_SEAL_CURRENT_KEY", "canary"),
    ];
    let stanza = r#"seal "static" {
        current_key_id = "a"
        current_key = "env://BAO_STATIC_SEAL_CURRENT_KEY"
    }"#;
    assert_eq!(load_with("", static_key).unwrap().seal, by_stanza(stanza));
    let shamir = load_with("", [("VAULT_SEAL_TYPE", "shamir")]);
    assert_eq!(shamir.unwrap().seal, SealStanzas::default());
}

#[test]
fn a_seal_type_that_cannot_apply_is_rejected_by_name() {
    for (stanza, kind, expected) in [
        ("", "gcpckms", "are supported"),
        ("", "awskms", "kms_key_id: is required"),
        (KMS, "transit", "the configuration has seal \"awskms\""),
        (KMS, "shamir", "the configuration has seal \"awskms\""),
    ] {
        let error = load_with(stanza, [("VAULT_SEAL_TYPE", kind)]).unwrap_err();
        assert!(error.starts_with("environment variable VAULT_SEAL_TYPE: "));
        assert!(error.contains(expected), "{error}");
    }
    let variables = [
        ("VAULT_TOKEN", "t"),
        ("VAULT_TRANSIT_SEAL_MOUNT_PATH", "a/../b"),
    ];
    let error = load_with(TRANSIT, variables).unwrap_err();
    assert!(error.contains("VAULT_TRANSIT_SEAL_MOUNT_PATH"), "{error}");
}

#[test]
fn ignored_variables_cause_a_warning() {
    let token = ("VAULT_TOKEN", "t");
    for (stanza, name) in [
        (KMS, "VAULT_AWSKMS_SEAL_KEY_ID"),
        ("", "VAULT_AWSKMS_SEAL_KEY_ID"),
        (TRANSIT, "VAULT_TRANSIT_SEAL_KEY_NAME"),
        (TRANSIT, "VAULT_CACERT"),
        (TRANSIT, "VAULT_SKIP_VERIFY"),
    ] {
        let config = load_with(stanza, [token, (name, "other")]).unwrap();
        assert!(warns_about(&config, name), "{:?}", config.warnings);
        assert_eq!(config.seal, load_with(stanza, [token]).unwrap().seal);
    }
    let config = load_with(KMS, [("VAULT_AWSKMS_SEAL_KEY_ID", "file")]).unwrap();
    assert!(!warns_about(&config, "VAULT_AWSKMS_SEAL_KEY_ID"));
}

#[test]
fn vault_credential_keys_are_rejected_with_an_alternative() {
    let stanza = KMS.replace('}', "role_arn = \"r\"\n}");
    let error = load_with(&stanza, []).unwrap_err();
    assert!(error.contains("AWS_ROLE_ARN"), "{error}");
}
