//! Auto-unseal providers, which encrypt and decrypt the root key so that nodes can unseal
//! themselves: a static key, another server's transit engine, AWS KMS, Google Cloud KMS and Azure
//! Key Vault. The root key is the only cluster data that a provider sees.

mod aws_kms;
mod azure;
mod cloud;
mod gcp;
mod http;
mod interface;
mod request;
mod static_key;
mod transit;
mod wrapping;

use std::sync::Arc;

#[cfg(test)]
pub use self::interface::ProviderError;
use self::{
    aws_kms::AwsKms, azure::AzureKeyVault, gcp::GcpKms, static_key::StaticKey, transit::Transit,
};
pub(crate) use self::{cloud::Credentials, gcp::GoogleCredentials};
pub use self::{
    interface::SealProvider,
    wrapping::{decrypt_stored_key, encrypt_and_verify, provider_failed, provider_mismatch},
};
use crate::config::SealStanza;

/// Creates the provider for a `seal` stanza.
pub fn provider_from_config(stanza: &SealStanza) -> Arc<dyn SealProvider> {
    match stanza {
        SealStanza::Static(config) => Arc::new(StaticKey(config.clone())),
        SealStanza::Transit(config) => Arc::new(Transit::new(config.clone())),
        SealStanza::AwsKms(config) => Arc::new(AwsKms::new(config.clone())),
        SealStanza::GcpKms(config) => Arc::new(GcpKms::new(config.clone())),
        SealStanza::AzureKeyVault(config) => Arc::new(AzureKeyVault::new(config.clone())),
    }
}
