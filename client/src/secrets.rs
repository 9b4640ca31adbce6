//! `SecretsService` calls.

use tenure_proto::v1;

use crate::{
    call::{Client, Scope},
    error::Error,
    retry::{Idempotency, request_id},
};

impl Client {
    /// Reads a path. `data` is a JSON object of parameters, or empty if there are none.
    ///
    /// A read that creates something, such as a database user, creates it only once even if it is
    /// retried. For deleted secrets, see [`v1::ReadResponse::deleted`].
    pub async fn read(&self, path: &str, data: &[u8]) -> Result<v1::ReadResponse, Error> {
        let request = v1::ReadRequest {
            path: path.to_owned(),
            data: data.to_vec(),
            request_id: request_id(),
        };
        self.invoke_in(Scope::for_read(path), Idempotency::Repeatable, request)
            .await
    }

    /// Writes a path. An attempt that may have been applied is retried only if the request has a
    /// `request_id`.
    pub async fn write(&self, request: v1::WriteRequest) -> Result<v1::WriteResponse, Error> {
        let idempotency = Idempotency::for_request_id(&request.request_id);
        self.invoke_in(Scope::for_path(&request.path), idempotency, request)
            .await
    }

    /// Applies a JSON merge patch to a path. It is retried like [`Client::write`].
    pub async fn patch(&self, request: v1::PatchRequest) -> Result<v1::PatchResponse, Error> {
        let idempotency = Idempotency::for_request_id(&request.request_id);
        self.invoke_as(idempotency, request).await
    }

    /// Returns a page of the names under a path, unsorted.
    ///
    /// A `page_size` of 0 selects the server's default. Pass an empty `page_token` for the first
    /// page, and then each response's `next_page_token`.
    pub async fn list(
        &self,
        path: &str,
        page_size: u32,
        page_token: &str,
    ) -> Result<v1::ListResponse, Error> {
        let request = v1::ListRequest {
            path: path.to_owned(),
            page_size,
            page_token: page_token.to_owned(),
        };
        self.invoke(request).await
    }

    /// Returns a page of the secrets below a path, recursively. Pagination works as in
    /// [`Client::list`], but a page before the last may be empty.
    pub async fn scan(
        &self,
        path: &str,
        page_size: u32,
        page_token: &str,
    ) -> Result<v1::ScanResponse, Error> {
        let request = v1::ScanRequest {
            path: path.to_owned(),
            page_size,
            page_token: page_token.to_owned(),
        };
        self.invoke(request).await
    }

    /// Deletes a path. An attempt that may have been applied is not retried, because that could
    /// delete another client's write.
    pub async fn delete(&self, path: &str) -> Result<v1::DeleteResponse, Error> {
        let request = v1::DeleteRequest {
            path: path.to_owned(),
            request_id: String::new(),
        };
        self.invoke_in(Scope::for_path(path), Idempotency::Once, request)
            .await
    }
}
