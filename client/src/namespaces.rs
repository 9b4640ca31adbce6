//! `NamespaceService` calls. They act on the children of the client's namespace.

use std::collections::BTreeMap;

use tenure_proto::v1;

use crate::{call::Client, error::Error};

/// Namespaces per request.
const PAGE_ROWS: u32 = 500;

impl Client {
    /// Creates a child namespace, or replaces its metadata.
    pub async fn write_namespace(
        &self,
        name: &str,
        custom_metadata: BTreeMap<String, String>,
    ) -> Result<v1::NamespaceInfo, Error> {
        let (info, _) = self
            .write_namespace_with_warnings(name, custom_metadata)
            .await?;
        Ok(info)
    }

    /// Like [`Client::write_namespace`], and also returns the server's warnings.
    pub async fn write_namespace_with_warnings(
        &self,
        name: &str,
        custom_metadata: BTreeMap<String, String>,
    ) -> Result<(v1::NamespaceInfo, Vec<String>), Error> {
        let request = v1::WriteNamespaceRequest {
            name: name.to_owned(),
            custom_metadata,
        };
        let response = self.invoke(request).await?;

        Ok((require_namespace(response.namespace)?, response.warnings))
    }

    /// Changes entries of a child namespace's metadata.
    pub async fn patch_namespace(
        &self,
        request: v1::PatchNamespaceRequest,
    ) -> Result<v1::NamespaceInfo, Error> {
        require_namespace(self.invoke(request).await?.namespace)
    }

    /// Returns a child namespace, with a warning if its deletion is delayed.
    pub async fn read_namespace(&self, name: &str) -> Result<v1::ReadNamespaceResponse, Error> {
        let name = name.to_owned();
        self.invoke(v1::ReadNamespaceRequest { name }).await
    }

    /// Lists all child namespaces, sorted by path.
    pub async fn list_namespaces(&self) -> Result<Vec<v1::NamespaceInfo>, Error> {
        Ok(self
            .collect_namespaces(v1::NamespaceListing::Unspecified)
            .await?
            .namespaces)
    }

    /// Lists the child namespaces in which the token has any capability. Only their `relative_path`
    /// is set. Any valid token can make this call.
    pub async fn list_visible_namespaces(&self) -> Result<Vec<v1::NamespaceInfo>, Error> {
        Ok(self
            .collect_namespaces(v1::NamespaceListing::Visible)
            .await?
            .namespaces)
    }

    /// Lists all descendants in which the token has any capability, or that it may list, and reports
    /// whether there are others. Only their `relative_path` is set. Any valid token can make this call.
    pub async fn list_visible_descendants(&self) -> Result<v1::ListNamespacesResponse, Error> {
        self.collect_namespaces(v1::NamespaceListing::VisibleDescendants)
            .await
    }

    /// Lists all descendant namespaces, sorted by path.
    pub async fn scan_namespaces(&self) -> Result<Vec<v1::NamespaceInfo>, Error> {
        let mut descendants = Vec::new();
        let mut request = v1::ScanNamespacesRequest::default();

        loop {
            let page = self.invoke(request.clone()).await?;
            descendants.extend(page.namespaces);
            if page.next_page_token.is_empty() {
                return Ok(descendants);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// Revokes the tokens and leases of a child namespace, and starts to delete its data. Fails if it
    /// has children, and succeeds even if it does not exist.
    pub async fn delete_namespace(&self, name: &str) -> Result<v1::DeleteNamespaceResponse, Error> {
        let name = name.to_owned();
        // Not repeatable: a retry could delete a new namespace of the same name.
        self.invoke(v1::DeleteNamespaceRequest { name }).await
    }

    async fn collect_namespaces(
        &self,
        listing: v1::NamespaceListing,
    ) -> Result<v1::ListNamespacesResponse, Error> {
        let mut all = v1::ListNamespacesResponse::default();
        let mut request = v1::ListNamespacesRequest {
            listing: listing.into(),
            page_size: PAGE_ROWS,
            ..v1::ListNamespacesRequest::default()
        };

        loop {
            let page = self.invoke(request.clone()).await?;
            all.namespaces.extend(page.namespaces);
            all.has_hidden |= page.has_hidden;
            if page.next_page_token.is_empty() {
                return Ok(all);
            }
            request.page_token = page.next_page_token;
        }
    }
}

fn require_namespace(namespace: Option<v1::NamespaceInfo>) -> Result<v1::NamespaceInfo, Error> {
    namespace.ok_or_else(|| Error::protocol("the server's response has no namespace"))
}
