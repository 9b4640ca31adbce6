//! The server that is copied. Its client is private to this file, which sends only GET requests, so
//! no other code can write to it.

use std::cell::RefCell;

use serde_json::Value;
use tenure_outbound::api_transport::SealStatus;
use zeroize::Zeroizing;

use crate::{
    compare::Fields,
    error::{Error, Result},
    http::{Data, Http},
    namespaces::{NAMESPACES, Overlay},
};

/// A read-only client for one namespace.
///
/// Some endpoints create credentials when they are read. Callers read only the paths of stored
/// objects, and [`Http`] rejects a name that would lead elsewhere.
pub(crate) struct Source {
    http: Http,
    /// Whether it is Tenure, whose defaults for aliases and templates differ from Vault's.
    pub is_tenure: bool,
    /// Whether it is an open snapshot.
    pub is_snapshot: bool,
    /// Its major and minor version, if it reports them.
    pub version: Option<(u32, u32)>,
    /// Whether it is Vault Enterprise.
    pub is_enterprise: bool,
    pub cluster_id: String,
    /// The namespace's path from the source's root.
    pub namespace: String,
    /// The objects that reads return instead of the server's.
    pub overlay: RefCell<Overlay>,
}

impl Source {
    pub fn new(http: Http, status: &SealStatus) -> Self {
        let mut numbers = status.version.split('.').map(|number| number.parse().ok());
        Self {
            http,
            is_tenure: status.tenure_version.is_some(),
            is_snapshot: status.snapshot_time.is_some(),
            version: numbers.next().flatten().zip(numbers.next().flatten()),
            is_enterprise: status.version.contains("+ent"),
            cluster_id: status.cluster_id.clone(),
            namespace: String::new(),
            overlay: RefCell::default(),
        }
    }

    /// Returns a client for the namespace with this path from the root. Its overlay is empty.
    pub fn in_namespace(&self, namespace: &str) -> Result<Self> {
        Ok(Self {
            http: self.http.in_namespace(namespace)?,
            cluster_id: self.cluster_id.clone(),
            namespace: namespace.to_owned(),
            overlay: RefCell::default(),
            ..*self
        })
    }

    pub fn child(&self, name: &str) -> Result<Self> {
        self.in_namespace(&format!("{}{name}", self.namespace))
    }

    /// Returns false if the version is that of Vault's community edition.
    pub fn may_have_namespaces(&self) -> bool {
        self.is_tenure || self.is_enterprise || !matches!(self.version, Some((0 | 1, _)))
    }

    /// Returns the names of the child namespaces, each with a slash.
    pub async fn children(&self) -> Result<Vec<String>> {
        match self.http.list(NAMESPACES).await {
            // The source has no namespace API.
            Err(error) if matches!(error.status, Some(400 | 405 | 501)) => Ok(Vec::new()),
            names => names,
        }
    }

    /// Returns a value that identifies the namespace. Fails if it is unreadable or gone.
    pub async fn uuid(&self) -> Result<Zeroizing<String>> {
        self.http.uuid().await
    }

    /// Returns the details that the listing of a path has for each name.
    pub async fn key_info(&self, path: &str) -> Result<Fields> {
        self.http.key_info(path).await
    }

    /// Reads a path. Returns `None` if nothing exists there.
    pub async fn read(&self, path: &str) -> Result<Option<Data>> {
        let replacement = self.overlay.borrow().objects.get(path).cloned();

        match replacement {
            Some(fields) => Ok(Some(Data::new(Value::from(fields).to_string()))),
            None => self.http.get(path, "").await,
        }
    }

    /// Reads the fields of an object that must exist, because it was listed.
    pub async fn fields(&self, path: &str) -> Result<Fields> {
        self.read(path)
            .await?
            .ok_or_else(Error::source_changed)?
            .parse()
    }

    /// Reads one version of a kv secret. Returns `None` if it is deleted.
    pub async fn read_version(&self, path: &str, version: u64) -> Result<Option<Data>> {
        self.http.get(path, &format!("?version={version}")).await
    }

    /// Returns the names under a path.
    pub async fn list(&self, path: &str) -> Result<Vec<String>> {
        let mut names = self.http.list(path).await?;

        names.extend(self.overlay.borrow().list(path));
        names.sort_unstable();
        names.dedup();
        Ok(names)
    }
}
