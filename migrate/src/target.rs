//! The Tenure cluster that receives the copy.

use serde_json::Value;
use tenure_outbound::api_transport::ApiTransport;
use zeroize::Zeroizing;

use crate::{
    compare::Fields,
    error::{Error, Result},
    http::{Data, Http, Response},
};

/// A client that refuses to write during a dry run.
pub(crate) struct Target {
    http: Http,
    is_writable: bool,
    /// Whether its cluster version allows login MFA.
    pub supports_mfa: bool,
}

impl Target {
    pub fn read_only(transport: ApiTransport) -> Self {
        Self {
            http: Http::new("Tenure", transport),
            is_writable: false,
            supports_mfa: false,
        }
    }

    pub fn allow_writes(&mut self) {
        self.is_writable = true;
    }

    /// Reads a path. Returns `None` if nothing exists there.
    pub async fn read(&self, path: &str) -> Result<Option<Data>> {
        self.http.get(path, "").await
    }

    /// Reads one version of a kv secret. Returns `None` if it is deleted.
    pub async fn read_version(&self, path: &str, version: u64) -> Result<Option<Data>> {
        self.http.get(path, &format!("?version={version}")).await
    }

    /// Returns the names under a path.
    pub async fn list(&self, path: &str) -> Result<Vec<String>> {
        self.http.list(path).await
    }

    /// Returns the details that the listing of a path has for each name.
    pub async fn key_info(&self, path: &str) -> Result<Fields> {
        let Some(data) = self.http.get(path, "?list=true").await? else {
            return Ok(Fields::new());
        };

        let listing: Value = data.parse()?;
        Ok(listing["key_info"].as_object().cloned().unwrap_or_default())
    }

    /// Returns the `entity` or `group` with a name or an alias. The request is a POST, but only
    /// reads.
    pub async fn lookup(&self, owner: &str, criteria: Value) -> Result<Option<Fields>> {
        let path = format!("identity/lookup/{owner}");
        let response = self
            .http
            .send("POST", &path, "", &criteria.to_string())
            .await?;
        response.data.map(|data| data.parse()).transpose()
    }

    pub async fn write(&self, path: &str, body: &Value) -> Result<Response> {
        self.write_text(path, &Zeroizing::new(body.to_string()))
            .await
    }

    pub async fn write_text(&self, path: &str, body: &str) -> Result<Response> {
        self.change("POST", path, body).await
    }

    pub async fn delete(&self, path: &str) -> Result<()> {
        self.change("DELETE", path, "").await.map(drop)
    }

    async fn change(&self, method: &'static str, path: &str, body: &str) -> Result<Response> {
        if !self.is_writable {
            return Err(Error::fatal("Internal error: a dry run tried to write."));
        }
        let response = self.http.send(method, path, "", body).await;
        response.map_err(|error| Error {
            is_rejection: matches!(error.status, Some(400 | 413)),
            ..error
        })
    }
}
