//! `TokenService` calls for roles, tuning, listing and tidying.

use tenure_proto::v1;

use crate::{call::Client, error::Error, retry::Idempotency};

impl Client {
    /// Creates or updates a token role. Omitted fields keep their values.
    pub async fn write_token_role(&self, request: v1::WriteTokenRoleRequest) -> Result<(), Error> {
        // Not repeatable: a retry could overwrite another client's write.
        self.invoke(request).await.map(drop)
    }

    /// Returns a token role.
    pub async fn read_token_role(&self, name: &str) -> Result<v1::TokenRole, Error> {
        let name = name.to_owned();
        let request = v1::ReadTokenRoleRequest { name };
        let response = self.invoke(request).await?;
        let role = response.role;
        role.ok_or_else(|| Error::protocol("the server's response has no role"))
    }

    /// Deletes a token role. Succeeds even if it does not exist.
    pub async fn delete_token_role(&self, name: &str) -> Result<(), Error> {
        let name = name.to_owned();
        let request = v1::DeleteTokenRoleRequest { name };
        self.invoke(request).await.map(drop)
    }

    /// Lists all token role names, sorted.
    pub async fn list_token_roles(&self) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListTokenRolesRequest {
                page_size: 0,
                page_token,
            };
            let page = self.invoke(request).await?;
            names.extend(page.names);
            if page.next_page_token.is_empty() {
                names.sort();
                return Ok(names);
            }
            page_token = page.next_page_token;
        }
    }

    /// Returns a page of the tokens that match the request's filters. A page before the last may be
    /// empty.
    pub async fn list_tokens(
        &self,
        request: v1::ListAccessorsRequest,
    ) -> Result<v1::ListAccessorsResponse, Error> {
        self.invoke(request).await
    }

    /// Sets the default and max TTL for tokens that are created or renewed from now on. Omitted
    /// fields keep their values.
    pub async fn tune_tokens(&self, request: v1::TuneTokensRequest) -> Result<(), Error> {
        self.invoke(request).await.map(drop)
    }

    /// Returns the default and max TTL of tokens.
    pub async fn token_tuning(&self) -> Result<v1::GetTokenTuningResponse, Error> {
        let request = v1::GetTokenTuningRequest {};
        self.invoke(request).await
    }

    /// Returns descriptions of pending token cleanup. Cleanup is automatic, so this changes
    /// nothing.
    pub async fn tidy_tokens(&self) -> Result<Vec<String>, Error> {
        let request = v1::TidyTokensRequest {};
        Ok(self
            .invoke_as(Idempotency::Repeatable, request)
            .await?
            .warnings)
    }

    /// Returns descriptions of pending lease cleanup. Cleanup is automatic, so this changes
    /// nothing.
    pub async fn tidy_leases(&self) -> Result<Vec<String>, Error> {
        let request = v1::TidyLeasesRequest {};
        let response = self.invoke(request).await?;
        Ok(response.warnings)
    }
}
