//! `PolicyService` calls.

use tenure_proto::v1::{self, get_capabilities_request::Target};

use crate::{call::Client, error::Error, secret::Secret};

/// The token whose capabilities to check.
#[derive(Clone, Copy, Debug)]
pub enum CapabilitiesOf<'a> {
    /// The client's own token.
    Caller,
    /// The given token.
    Token(&'a Secret),
    /// The token with this accessor.
    Accessor(&'a str),
}

impl Client {
    /// Creates or replaces a policy, written in HCL or JSON. Returns warnings, such as about a
    /// kv version 2 rule without `data/`.
    pub async fn write_policy(&self, name: &str, policy: &str) -> Result<Vec<String>, Error> {
        self.write_policy_with(v1::WritePolicyRequest {
            name: name.to_owned(),
            policy: policy.to_owned(),
            allow_slashes_in_identity_templates: false,
            allow_wildcards_in_identity_templates: false,
        })
        .await
    }

    /// Like [`Client::write_policy`], but can also set the options for identity templates.
    pub async fn write_policy_with(
        &self,
        request: v1::WritePolicyRequest,
    ) -> Result<Vec<String>, Error> {
        // Not repeatable: a retry could overwrite another client's write.
        let response = self.invoke(request).await?;
        Ok(response.warnings)
    }

    /// Returns the text of a policy.
    pub async fn read_policy(&self, name: &str) -> Result<String, Error> {
        Ok(self.get_policy(name).await?.policy)
    }

    /// Returns a policy with its options for identity templates.
    pub async fn get_policy(&self, name: &str) -> Result<v1::ReadPolicyResponse, Error> {
        let request = v1::ReadPolicyRequest {
            name: name.to_owned(),
        };
        self.invoke(request).await
    }

    /// Lists all policy names, sorted.
    pub async fn list_policies(&self) -> Result<Vec<String>, Error> {
        let mut names = Vec::new();
        let mut page_token = String::new();
        loop {
            let request = v1::ListPoliciesRequest {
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

    /// Deletes a policy. Succeeds even if it does not exist.
    pub async fn delete_policy(&self, name: &str) -> Result<(), Error> {
        let request = v1::DeletePolicyRequest {
            name: name.to_owned(),
        };
        self.invoke(request).await?;
        Ok(())
    }

    /// Returns a token's capabilities on each path, in order.
    pub async fn capabilities(
        &self,
        subject: CapabilitiesOf<'_>,
        paths: &[&str],
    ) -> Result<Vec<v1::PathCapabilities>, Error> {
        self.get_capabilities(subject, paths, false).await
    }

    /// Like [`Client::capabilities`], but also returns the deciding rules. Requires permission to
    /// read the token's policies.
    pub async fn explain_capabilities(
        &self,
        subject: CapabilitiesOf<'_>,
        paths: &[&str],
    ) -> Result<Vec<v1::PathCapabilities>, Error> {
        self.get_capabilities(subject, paths, true).await
    }

    async fn get_capabilities(
        &self,
        subject: CapabilitiesOf<'_>,
        paths: &[&str],
        explain: bool,
    ) -> Result<Vec<v1::PathCapabilities>, Error> {
        let request = v1::GetCapabilitiesRequest {
            target: match subject {
                CapabilitiesOf::Caller => None,
                CapabilitiesOf::Token(token) => Some(Target::Token(token.expose().to_owned())),
                CapabilitiesOf::Accessor(accessor) => Some(Target::Accessor(accessor.to_owned())),
            },
            paths: paths.iter().map(|path| (*path).to_owned()).collect(),
            explain,
        };
        let response = self.invoke(request).await?;
        Ok(response.paths)
    }
}
