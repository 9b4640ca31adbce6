//! The keys of the `seal` stanzas for Google Cloud and Azure.

use tenure_edge::config::keys::{KeyTable, PATH, SECRET, TEXT, URL, key, no_default, required};

use super::seal::{DISABLED, UNSUPPORTED_SEAL_KEYS};
use crate::config::cloud_seal::{GCP_ENDPOINT, METADATA_ENDPOINT};

/// `seal "gcpckms"`.
pub const SEAL_GCPCKMS: KeyTable = KeyTable {
    stanza: "seal \"gcpckms\"",
    about: "Auto-unseal with a symmetric Google Cloud KMS key. See \
         [Google Cloud KMS](../operations/seals.md#google-cloud-kms).",
    keys: &[
        key(
            "project",
            TEXT,
            required,
            "ID or number of the key's project.",
        ),
        key(
            "region",
            TEXT,
            required,
            "Location of the key ring, such as `global`.",
        ),
        key("key_ring", TEXT, required, "Name of the key ring."),
        key("crypto_key", TEXT, required, "Name of the key."),
        key(
            "credentials",
            PATH,
            || "the identity from the metadata server".into(),
            "Credentials file of an external account, a service account or a user.",
        ),
        key("endpoint", URL, || GCP_ENDPOINT.into(), "URL of Cloud KMS."),
        key(
            "metadata_endpoint",
            URL,
            || METADATA_ENDPOINT.into(),
            "URL or host of the metadata server.",
        ),
        DISABLED,
    ],
    unsupported: UNSUPPORTED_SEAL_KEYS,
};

/// `seal "azurekeyvault"`.
pub const SEAL_AZUREKEYVAULT: KeyTable = KeyTable {
    stanza: "seal \"azurekeyvault\"",
    about: "Auto-unseal with an RSA key in Azure Key Vault or Managed HSM. Without \
         `federated_token_file` or `client_secret`, the node uses a managed identity. See \
         [Azure Key Vault](../operations/seals.md#azure-key-vault).",
    keys: &[
        key("vault_name", TEXT, required, "Name of the key vault."),
        key("key_name", TEXT, required, "Name of the key."),
        key(
            "tenant_id",
            TEXT,
            no_default,
            "Microsoft Entra tenant. A managed identity does not need it.",
        ),
        key(
            "client_id",
            TEXT,
            no_default,
            "Client ID of the application, or of a user-assigned managed identity.",
        ),
        key(
            "federated_token_file",
            PATH,
            no_default,
            "File with the workload identity token.",
        ),
        key(
            "client_secret",
            SECRET,
            no_default,
            "Client secret of the application.",
        ),
        key(
            "environment",
            TEXT,
            || "AzurePublicCloud".into(),
            "Azure cloud. The others are `AzureUSGovernmentCloud` and `AzureChinaCloud`.",
        ),
        key(
            "resource",
            TEXT,
            || "the suffix in `environment`, such as vault.azure.net".into(),
            "DNS suffix of the vault. For Managed HSM, set `managedhsm.azure.net`.",
        ),
        key(
            "endpoint",
            URL,
            || "`https://<vault_name>.<resource>`".into(),
            "URL of the vault.",
        ),
        key(
            "authority_host",
            URL,
            || "the login host of `environment`".into(),
            "URL of Microsoft Entra ID.",
        ),
        key(
            "metadata_endpoint",
            URL,
            || METADATA_ENDPOINT.into(),
            "URL or host of the instance metadata service.",
        ),
        DISABLED,
    ],
    unsupported: UNSUPPORTED_SEAL_KEYS,
};
