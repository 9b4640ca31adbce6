//! `KvService` calls. A write without a request ID gets a random one, so it is retried across a
//! failover and takes effect once.

use tenure_proto::v1;

use crate::{call::Client, error::Error, retry::ensure_request_id};

impl Client {
    /// Returns the latest version of a kv secret. `path` is relative to `mount`, without `data/`.
    pub async fn get_secret(&self, mount: &str, path: &str) -> Result<v1::KvSecret, Error> {
        self.get_secret_version(mount, path, 0).await
    }

    /// Returns one version of a kv secret, or the latest if `version` is 0.
    pub async fn get_secret_version(
        &self,
        mount: &str,
        path: &str,
        version: u64,
    ) -> Result<v1::KvSecret, Error> {
        let request = v1::GetSecretRequest {
            mount: mount.to_owned(),
            path: path.to_owned(),
            version,
        };
        let response = self.invoke(request).await?;
        response
            .secret
            .ok_or_else(|| Error::protocol("the server's response has no secret"))
    }

    /// Returns a kv secret's versions and settings, without its data.
    pub async fn get_secret_metadata(
        &self,
        mount: &str,
        path: &str,
    ) -> Result<v1::GetSecretMetadataResponse, Error> {
        let request = v1::GetSecretMetadataRequest {
            mount: mount.to_owned(),
            path: path.to_owned(),
        };
        self.invoke(request).await
    }

    /// Returns a page of the kv secrets in a directory, unsorted.
    pub async fn list_secrets(
        &self,
        request: v1::ListSecretsRequest,
    ) -> Result<v1::ListSecretsResponse, Error> {
        self.invoke(request).await
    }

    /// Creates or replaces a kv secret. It takes effect once, even if it is retried.
    pub async fn put_secret(
        &self,
        mut request: v1::PutSecretRequest,
    ) -> Result<v1::PutSecretResponse, Error> {
        let idempotency = ensure_request_id(&mut request.request_id);
        self.invoke_as(idempotency, request).await
    }

    /// Changes some fields of a kv secret. It takes effect once, even if it is retried.
    pub async fn patch_secret(
        &self,
        mut request: v1::PatchSecretRequest,
    ) -> Result<v1::PatchSecretResponse, Error> {
        let idempotency = ensure_request_id(&mut request.request_id);
        self.invoke_as(idempotency, request).await
    }

    /// Deletes a kv secret, or in kv version 2, marks versions as deleted.
    pub async fn delete_secret(
        &self,
        mut request: v1::DeleteSecretRequest,
    ) -> Result<v1::DeleteSecretResponse, Error> {
        let idempotency = ensure_request_id(&mut request.request_id);
        self.invoke_as(idempotency, request).await
    }

    /// Restores deleted versions of a kv secret.
    pub async fn undelete_secret(
        &self,
        mut request: v1::UndeleteSecretRequest,
    ) -> Result<v1::UndeleteSecretResponse, Error> {
        let idempotency = ensure_request_id(&mut request.request_id);
        self.invoke_as(idempotency, request).await
    }

    /// Permanently removes versions of a kv secret.
    pub async fn destroy_secret(
        &self,
        mut request: v1::DestroySecretRequest,
    ) -> Result<v1::DestroySecretResponse, Error> {
        let idempotency = ensure_request_id(&mut request.request_id);
        self.invoke_as(idempotency, request).await
    }
}
