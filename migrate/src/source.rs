//! The server that is copied. Its client is private to this file, which sends only GET requests, so
//! no other code can write to it.

use std::rc::Rc;

use tenure_outbound::api_transport::SealStatus;

use crate::{
    compare::Fields,
    error::{Error, Result},
    http::{Data, Http},
};

/// A read-only client.
///
/// Some endpoints create credentials when they are read. Callers read only the paths of stored
/// objects, and [`Http`] rejects a name that would lead elsewhere.
#[derive(Clone)]
pub(crate) struct Source {
    http: Rc<Http>,
    /// Whether it is Tenure, whose defaults for aliases and templates differ from Vault's.
    pub is_tenure: bool,
    /// Whether it is an open snapshot.
    pub is_snapshot: bool,
    /// Its major and minor version, if it reports them.
    pub version: Option<(u32, u32)>,
    /// The namespaces above the one that is copied, with their paths.
    pub ancestors: Vec<(String, Self)>,
}

impl Source {
    pub fn new(http: Http, status: &SealStatus) -> Self {
        let mut numbers = status.version.split('.').map(|number| number.parse().ok());
        Self {
            http: Rc::new(http),
            is_tenure: status.tenure_version.is_some(),
            is_snapshot: status.snapshot_time.is_some(),
            version: numbers.next().flatten().zip(numbers.next().flatten()),
            ancestors: Vec::new(),
        }
    }

    /// Reads a path. Returns `None` if nothing exists there.
    pub async fn read(&self, path: &str) -> Result<Option<Data>> {
        self.http.get(path, "").await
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
        self.http.list(path).await
    }
}
