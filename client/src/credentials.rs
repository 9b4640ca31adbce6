//! `CredentialService` calls. A request without a request ID gets a random one, so a retry never
//! leaves a second credential behind.

use tenure_proto::v1;

use crate::{
    call::Client,
    error::Error,
    retry::{Idempotency, ensure_request_id, request_id},
};

impl Client {
    /// Creates a database user with a lease. To keep a credential valid, use
    /// [`Session::maintain_database_credential`](crate::Session::maintain_database_credential).
    pub async fn issue_database_credential(
        &self,
        mount: &str,
        role: &str,
    ) -> Result<v1::IssueDatabaseCredentialResponse, Error> {
        let request = v1::IssueDatabaseCredentialRequest {
            mount: mount.to_owned(),
            role: role.to_owned(),
            request_id: request_id(),
        };
        self.invoke_as(Idempotency::Repeatable, request).await
    }

    /// Returns the current user and password of a static database role. A rotation can change both.
    pub async fn get_static_credential(
        &self,
        mount: &str,
        role: &str,
    ) -> Result<v1::StaticCredential, Error> {
        let request = v1::GetStaticCredentialRequest {
            mount: mount.to_owned(),
            role: role.to_owned(),
        };
        let response = self.invoke(request).await?;
        response
            .credential
            .ok_or_else(|| Error::protocol("the server's response has no credential"))
    }

    /// Creates AWS credentials with a lease.
    pub async fn issue_aws_credential(
        &self,
        mut request: v1::IssueAwsCredentialRequest,
    ) -> Result<v1::IssueAwsCredentialResponse, Error> {
        let idempotency = ensure_request_id(&mut request.request_id);
        self.invoke_as(idempotency, request).await
    }
}
