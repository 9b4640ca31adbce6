//! The Tenure cluster that receives the copy.

use std::rc::Rc;

use serde_json::Value;
use tenure_outbound::api_transport::ApiTransport;
use zeroize::Zeroizing;

use crate::{
    compare::Fields,
    error::{Error, Result},
    http::{Data, Http, Response},
    namespaces::NAMESPACES,
};

/// A client for one namespace that refuses to write during a dry run.
#[derive(Clone)]
pub(crate) struct Target {
    http: Rc<Http>,
    is_writable: bool,
    /// The namespace's path from Tenure's root.
    pub namespace: String,
}

impl Target {
    pub fn read_only(transport: ApiTransport) -> Self {
        Self {
            http: Rc::new(Http::new("Tenure", transport)),
            is_writable: false,
            namespace: String::new(),
        }
    }

    /// Returns a client for the namespace with this path from the root.
    pub fn in_namespace(&self, namespace: &str) -> Result<Self> {
        Ok(Self {
            http: Rc::new(self.http.in_namespace(namespace)?),
            namespace: namespace.to_owned(),
            ..*self
        })
    }

    pub fn child(&self, name: &str) -> Result<Self> {
        self.in_namespace(&format!("{}{name}", self.namespace))
    }

    /// Returns whether a namespace exists at this relative path.
    pub async fn has_descendant(&self, path: &str) -> Result<bool> {
        let mut parent = self.clone();

        for name in path.split_terminator('/') {
            if parent.read(&format!("{NAMESPACES}{name}")).await?.is_none() {
                return Ok(false);
            }
            parent = parent.child(&format!("{name}/"))?;
        }

        Ok(true)
    }

    /// Sends a dry run's reads to a stand-in, because the namespace does not exist yet.
    pub fn read_from(&mut self, stand_in: &Self) {
        self.http = Rc::clone(&stand_in.http);
        self.is_writable = false;
    }

    /// Returns a value that identifies the namespace. Tenure derives it from its barrier keys.
    pub async fn uuid(&self) -> Result<Zeroizing<String>> {
        self.http.uuid().await
    }

    /// Reads a setting of the root namespace. Returns `None` if a namespace's token may not.
    pub async fn read_in_root(&self, path: &str) -> Result<Option<Data>> {
        match self.in_namespace("")?.read(path).await {
            Err(error) if error.status == Some(403) && !self.namespace.is_empty() => Ok(None),
            result => result,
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
        self.http.key_info(path).await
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
