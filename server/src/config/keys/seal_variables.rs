//! The environment variables that supply keys of the `seal` stanzas.

/// The variables that can supply one key of a `seal` stanza.
#[derive(Debug)]
pub struct SealVariable {
    /// The seal's type.
    pub seal: &'static str,
    /// The key.
    pub key: &'static str,
    /// The variables that exist only for the seal, in order of precedence.
    pub names: &'static [&'static str],
    /// The variables that also configure the CLI. They follow `names` in precedence.
    pub client_names: &'static [&'static str],
}

const fn variable(
    seal: &'static str,
    key: &'static str,
    names: &'static [&'static str],
    client_names: &'static [&'static str],
) -> SealVariable {
    SealVariable {
        seal,
        key,
        names,
        client_names,
    }
}

/// All seal variables, in the order of the documentation.
pub const SEAL_VARIABLES: &[SealVariable] = &[
    variable(
        "awskms",
        "kms_key_id",
        &[
            "VAULT_AWSKMS_SEAL_KEY_ID",
            "BAO_AWSKMS_SEAL_KEY_ID",
            "AWSKMS_WRAPPER_KEY_ID",
        ],
        &[],
    ),
    variable(
        "azurekeyvault",
        "vault_name",
        &[
            "AZUREKEYVAULT_WRAPPER_VAULT_NAME",
            "VAULT_AZUREKEYVAULT_VAULT_NAME",
            "BAO_AZUREKEYVAULT_VAULT_NAME",
        ],
        &[],
    ),
    variable(
        "azurekeyvault",
        "key_name",
        &[
            "AZUREKEYVAULT_WRAPPER_KEY_NAME",
            "VAULT_AZUREKEYVAULT_KEY_NAME",
            "BAO_AZUREKEYVAULT_KEY_NAME",
        ],
        &[],
    ),
    variable("azurekeyvault", "tenant_id", &["AZURE_TENANT_ID"], &[]),
    variable("azurekeyvault", "client_id", &["AZURE_CLIENT_ID"], &[]),
    variable(
        "azurekeyvault",
        "client_secret",
        &["AZURE_CLIENT_SECRET"],
        &[],
    ),
    variable(
        "azurekeyvault",
        "federated_token_file",
        &["AZURE_FEDERATED_TOKEN_FILE"],
        &[],
    ),
    variable("azurekeyvault", "environment", &["AZURE_ENVIRONMENT"], &[]),
    variable("azurekeyvault", "resource", &["AZURE_AD_RESOURCE"], &[]),
    variable(
        "azurekeyvault",
        "authority_host",
        &["AZURE_AUTHORITY_HOST"],
        &[],
    ),
    variable(
        "azurekeyvault",
        "metadata_endpoint",
        &["AZURE_POD_IDENTITY_AUTHORITY_HOST"],
        &[],
    ),
    variable("gcpckms", "project", &["GOOGLE_PROJECT"], &[]),
    variable("gcpckms", "region", &["GOOGLE_REGION"], &[]),
    variable(
        "gcpckms",
        "key_ring",
        &[
            "GCPCKMS_WRAPPER_KEY_RING",
            "VAULT_GCPCKMS_SEAL_KEY_RING",
            "BAO_GCPCKMS_SEAL_KEY_RING",
        ],
        &[],
    ),
    variable(
        "gcpckms",
        "crypto_key",
        &[
            "GCPCKMS_WRAPPER_CRYPTO_KEY",
            "VAULT_GCPCKMS_SEAL_CRYPTO_KEY",
            "BAO_GCPCKMS_SEAL_CRYPTO_KEY",
        ],
        &[],
    ),
    variable(
        "gcpckms",
        "credentials",
        &["GOOGLE_CREDENTIALS", "GOOGLE_APPLICATION_CREDENTIALS"],
        &[],
    ),
    variable("gcpckms", "metadata_endpoint", &["GCE_METADATA_HOST"], &[]),
    variable(
        "static",
        "current_key",
        &["BAO_STATIC_SEAL_CURRENT_KEY"],
        &[],
    ),
    variable(
        "static",
        "current_key_id",
        &["BAO_STATIC_SEAL_CURRENT_KEY_ID"],
        &[],
    ),
    variable(
        "static",
        "previous_key",
        &["BAO_STATIC_SEAL_PREVIOUS_KEY"],
        &[],
    ),
    variable(
        "static",
        "previous_key_id",
        &["BAO_STATIC_SEAL_PREVIOUS_KEY_ID"],
        &[],
    ),
    variable(
        "transit",
        "address",
        &[
            "TRANSIT_WRAPPER_ADDR",
            "VAULT_TRANSIT_SEAL_ADDR",
            "BAO_TRANSIT_SEAL_ADDR",
        ],
        &["VAULT_ADDR", "BAO_ADDR"],
    ),
    variable(
        "transit",
        "token",
        &[
            "TRANSIT_WRAPPER_TOKEN",
            "VAULT_TRANSIT_SEAL_TOKEN",
            "BAO_TRANSIT_SEAL_TOKEN",
        ],
        &["VAULT_TOKEN", "BAO_TOKEN"],
    ),
    variable(
        "transit",
        "key_name",
        &[
            "TRANSIT_WRAPPER_KEY_NAME",
            "VAULT_TRANSIT_SEAL_KEY_NAME",
            "BAO_TRANSIT_SEAL_KEY_NAME",
        ],
        &[],
    ),
    variable(
        "transit",
        "mount_path",
        &[
            "TRANSIT_WRAPPER_MOUNT_PATH",
            "VAULT_TRANSIT_SEAL_MOUNT_PATH",
            "BAO_TRANSIT_SEAL_MOUNT_PATH",
        ],
        &[],
    ),
    variable(
        "transit",
        "disable_renewal",
        &[
            "TRANSIT_WRAPPER_DISABLE_RENEWAL",
            "VAULT_TRANSIT_SEAL_DISABLE_RENEWAL",
            "BAO_TRANSIT_SEAL_DISABLE_RENEWAL",
        ],
        &[],
    ),
    variable(
        "transit",
        "namespace",
        &[],
        &["VAULT_NAMESPACE", "BAO_NAMESPACE"],
    ),
    variable(
        "transit",
        "tls_ca_cert",
        &[],
        &["VAULT_CACERT", "BAO_CACERT"],
    ),
    variable(
        "transit",
        "tls_client_cert",
        &[],
        &["VAULT_CLIENT_CERT", "BAO_CLIENT_CERT"],
    ),
    variable(
        "transit",
        "tls_client_key",
        &[],
        &["VAULT_CLIENT_KEY", "BAO_CLIENT_KEY"],
    ),
    variable(
        "transit",
        "tls_server_name",
        &[],
        &["VAULT_TLS_SERVER_NAME", "BAO_TLS_SERVER_NAME"],
    ),
];
