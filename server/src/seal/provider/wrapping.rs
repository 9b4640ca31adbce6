//! Encrypts and decrypts the root key with a provider, with the checks that every caller needs.

use tenure_core::{barrier::RootKey, state::StoredRootKey};
use tonic::Code;

use super::interface::{ProviderError, SealProvider};
use crate::error::Error;

/// Converts a provider error into an API error.
pub fn provider_failed(error: ProviderError) -> Error {
    Error::new(Code::Unavailable, "SEAL_PROVIDER", error.to_string())
}

/// Decrypts the stored root key with a provider.
///
/// # Errors
/// The key was encrypted by another type of provider, or decryption fails.
pub async fn decrypt_stored_key(
    provider: &dyn SealProvider,
    stored: &StoredRootKey,
) -> Result<RootKey, Error> {
    if stored.provider == provider.kind() {
        return provider.decrypt_key(stored).await.map_err(provider_failed);
    }
    let message = provider_mismatch(&stored.provider, provider.kind());
    Err(Error::new(Code::FailedPrecondition, "OTHER_SEAL", message))
}

/// Encrypts the root key with a provider, and verifies that it decrypts again, because the result
/// may become the only copy.
///
/// # Errors
/// The provider fails, or decrypts to a different key.
pub async fn encrypt_and_verify(
    provider: &dyn SealProvider,
    root: &RootKey,
) -> Result<StoredRootKey, Error> {
    let stored = provider.encrypt_key(root).await.map_err(provider_failed)?;
    let decrypted = decrypt_stored_key(provider, &stored).await?;
    if decrypted == *root {
        return Ok(stored);
    }
    let message =
        "the seal provider verification failed: the decrypted root key does not match the original";
    Err(Error::new(Code::Unavailable, "SEAL_PROVIDER", message))
}

/// Describes a node whose provider has another type than the cluster's.
pub fn provider_mismatch(cluster_seal: &str, node_seal: &str) -> String {
    format!("the cluster uses seal {cluster_seal:?}, but the configuration has seal {node_seal:?}")
}
