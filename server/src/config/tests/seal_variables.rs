//! Tests of the environment variables that select and configure a seal.

use super::*;
use crate::config::{AzureIdentity, ClientCredential};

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
        ("", "ocikms", "are supported"),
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

const GCP: &str = r#"seal "gcpckms" {
    project = "p"
    region = "global"
    key_ring = "r"
    crypto_key = "k"
}"#;
const AZURE: &str = "seal \"azurekeyvault\" {\n vault_name = \"v\"\n key_name = \"k\"\n}";

fn with_keys(stanza: &str, keys: &str) -> String {
    stanza.replace('}', &format!("{}\n}}", keys.replace(", ", "\n")))
}

#[test]
fn variables_alone_configure_the_cloud_seals() {
    let gcp = [
        ("VAULT_SEAL_TYPE", "gcpckms"),
        ("GOOGLE_PROJECT", "p"),
        ("GOOGLE_REGION", "global"),
        ("VAULT_GCPCKMS_SEAL_KEY_RING", "r"),
        ("GCPCKMS_WRAPPER_CRYPTO_KEY", "k"),
        ("GOOGLE_CREDENTIALS", r#"{"private_key": "canary"}"#),
        ("GOOGLE_APPLICATION_CREDENTIALS", "/other"),
        ("GCE_METADATA_HOST", "127.0.0.1:1"),
    ];
    let keys =
        r#"credentials = "env://GOOGLE_CREDENTIALS", metadata_endpoint = "http://127.0.0.1:1/""#;
    let config = load_with("", gcp).unwrap();
    assert_eq!(
        config.seal,
        load_with(&with_keys(GCP, keys), []).unwrap().seal
    );
    assert!(warns_about(&config, "GOOGLE_APPLICATION_CREDENTIALS"));

    let azure = [
        ("VAULT_SEAL_TYPE", "azurekeyvault"),
        ("VAULT_AZUREKEYVAULT_VAULT_NAME", "v"),
        ("AZUREKEYVAULT_WRAPPER_KEY_NAME", "k"),
        ("AZURE_TENANT_ID", "t"),
        ("AZURE_CLIENT_ID", "c"),
        ("AZURE_CLIENT_SECRET", "canary"),
        ("AZURE_ENVIRONMENT", "AZURECHINACLOUD"),
    ];
    let keys = r#"tenant_id = "t", client_id = "c", client_secret = "env://AZURE_CLIENT_SECRET", resource = "vault.azure.cn", endpoint = "https://v.vault.azure.cn", authority_host = "https://login.chinacloudapi.cn/""#;
    let expected = load_with(&with_keys(AZURE, keys), []).unwrap().seal;
    assert_eq!(load_with("", azure).unwrap().seal, expected);
    let unused = load_with("", [("AZURE_CLIENT_ID", "c")]).unwrap();
    assert!(!warns_about(&unused, "AZURE_CLIENT_ID"));
}

#[test]
fn workload_identity_precedes_a_client_secret_unless_the_stanza_has_one() {
    let ids = r#"tenant_id = "t", client_id = "c""#;
    let variables = [
        ("AZURE_FEDERATED_TOKEN_FILE", "/t"),
        ("AZURE_CLIENT_SECRET", "s"),
    ];
    for (keys, ignored, is_federated) in [
        ("", "AZURE_CLIENT_SECRET", true),
        (
            r#"client_secret = "file:///s""#,
            "AZURE_FEDERATED_TOKEN_FILE",
            false,
        ),
    ] {
        let config = load_with(&with_keys(&with_keys(AZURE, ids), keys), variables).unwrap();
        assert!(warns_about(&config, ignored), "{:?}", config.warnings);
        let Some(SealStanza::AzureKeyVault(seal)) = config.seal.enabled else {
            panic!("no seal");
        };
        let AzureIdentity::Application { credential, .. } = seal.identity else {
            panic!("not an application");
        };
        let expected = ClientCredential::FederatedTokenFile("/t".into());
        assert_eq!(credential == expected, is_federated);
    }
}

#[test]
fn invalid_cloud_seal_keys_are_rejected_by_name() {
    for (stanza, keys, expected) in [
        (
            GCP,
            r#"crypto_key = "k/../x""#,
            "crypto_key: must be letters",
        ),
        (GCP, r#"project = "..""#, "project: must be letters"),
        (
            GCP,
            r#"endpoint = "https://kms?x""#,
            "endpoint: must not have a query",
        ),
        (
            GCP,
            r#"credentials = "{canary""#,
            "credentials: must be the path",
        ),
        (
            AZURE,
            r#"vault_name = "other.test/""#,
            "vault_name: must be letters",
        ),
        (AZURE, r#"resource = "a@b""#, "resource: must be letters"),
        (
            AZURE,
            r#"environment = "Mars""#,
            "environment: must be one of",
        ),
        (
            AZURE,
            r#"client_secret = "canary""#,
            "tenant_id: is required",
        ),
    ] {
        let error = load_with(&with_keys(stanza, keys), []).unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("canary"),
            "{error}"
        );
    }
    let error = load_with(AZURE, [("AZURE_CLIENT_CERTIFICATE_PATH", "/c")]).unwrap_err();
    assert!(error.contains("AZURE_CLIENT_CERTIFICATE_PATH"), "{error}");
}
