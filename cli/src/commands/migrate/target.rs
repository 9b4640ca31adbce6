//! The Tenure cluster that receives the copy.

use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::{
    error::{Error, Result},
    http::{Data, Http, Response},
};

/// A client that refuses to write during a dry run.
pub(super) struct Target {
    http: Http,
    dry_run: bool,
}

impl Target {
    pub fn new(http: Http, dry_run: bool) -> Self {
        Self { http, dry_run }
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

    /// Returns the `entity` or `group` that has an alias. The request is a POST, but only reads.
    pub async fn lookup(&self, owner: &str, accessor: &str, alias: &str) -> Result<Option<Data>> {
        let body = json!({ "alias_name": alias, "alias_mount_accessor": accessor }).to_string();
        let path = format!("identity/lookup/{owner}");
        Ok(self.http.send("POST", &path, "", &body).await?.data)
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
        if self.dry_run {
            return Err(Error::fatal("Internal error: a dry run tried to write."));
        }
        self.http.send(method, path, "", body).await
    }
}
