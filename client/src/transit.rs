//! `TransitService` calls. All of them are safe to retry.

use tenure_proto::v1;

use crate::{call::Client, error::Error};

impl Client {
    /// Encrypts a plaintext with a transit key.
    pub async fn encrypt(&self, request: v1::EncryptRequest) -> Result<v1::EncryptResponse, Error> {
        self.invoke(request).await
    }

    /// Decrypts a transit ciphertext.
    pub async fn decrypt(&self, request: v1::DecryptRequest) -> Result<v1::DecryptResponse, Error> {
        self.invoke(request).await
    }

    /// Encrypts a ciphertext again with a newer key version, without revealing the plaintext.
    pub async fn rewrap_ciphertext(
        &self,
        request: v1::RewrapCiphertextRequest,
    ) -> Result<v1::RewrapCiphertextResponse, Error> {
        self.invoke(request).await
    }

    /// Signs an input with a transit key.
    pub async fn sign(&self, request: v1::SignRequest) -> Result<v1::SignResponse, Error> {
        self.invoke(request).await
    }

    /// Verifies a signature or an HMAC. A mismatch is not an error, so check `valid`.
    pub async fn verify(&self, request: v1::VerifyRequest) -> Result<v1::VerifyResponse, Error> {
        self.invoke(request).await
    }

    /// Returns the HMAC of an input.
    pub async fn generate_hmac(
        &self,
        request: v1::GenerateHmacRequest,
    ) -> Result<v1::GenerateHmacResponse, Error> {
        self.invoke(request).await
    }

    /// Generates a key for local encryption, and encrypts it with a transit key.
    pub async fn generate_data_key(
        &self,
        request: v1::GenerateDataKeyRequest,
    ) -> Result<v1::GenerateDataKeyResponse, Error> {
        self.invoke(request).await
    }

    /// Like [`Client::encrypt`], for several items. Check the `error` of each result.
    pub async fn batch_encrypt(
        &self,
        request: v1::BatchEncryptRequest,
    ) -> Result<v1::BatchEncryptResponse, Error> {
        self.invoke(request).await
    }

    /// Like [`Client::decrypt`], for several items. Check the `error` of each result.
    pub async fn batch_decrypt(
        &self,
        request: v1::BatchDecryptRequest,
    ) -> Result<v1::BatchDecryptResponse, Error> {
        self.invoke(request).await
    }

    /// Like [`Client::rewrap_ciphertext`], for several items. Check the `error` of each result.
    pub async fn batch_rewrap_ciphertext(
        &self,
        request: v1::BatchRewrapCiphertextRequest,
    ) -> Result<v1::BatchRewrapCiphertextResponse, Error> {
        self.invoke(request).await
    }

    /// Like [`Client::sign`], for several items. Check the `error` of each result.
    pub async fn batch_sign(
        &self,
        request: v1::BatchSignRequest,
    ) -> Result<v1::BatchSignResponse, Error> {
        self.invoke(request).await
    }

    /// Like [`Client::verify`], for several items. Check the `error` of each result.
    pub async fn batch_verify(
        &self,
        request: v1::BatchVerifyRequest,
    ) -> Result<v1::BatchVerifyResponse, Error> {
        self.invoke(request).await
    }

    /// Like [`Client::generate_hmac`], for several items. Check the `error` of each result.
    pub async fn batch_generate_hmac(
        &self,
        request: v1::BatchGenerateHmacRequest,
    ) -> Result<v1::BatchGenerateHmacResponse, Error> {
        self.invoke(request).await
    }
}
