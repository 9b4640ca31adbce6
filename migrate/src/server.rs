//! Reads either server, for the checks that compare both.

use std::{
    cell::RefCell,
    collections::{BTreeMap, HashMap},
};

use tenure_access_model::{AuthMethod, Directory, Enforcement};

use crate::{
    compare::Fields,
    error::{Error, Result},
    migration::Migration,
    source::Source,
    target::Target,
};

/// One of the two servers.
#[derive(Clone, Copy)]
pub(crate) enum Server<'a> {
    Source(&'a Source),
    Target(&'a Target),
}

impl Server<'_> {
    pub async fn read(self, path: &str) -> Result<Option<Fields>> {
        let data = match self {
            Self::Source(source) => source.read(path).await?,
            Self::Target(target) => target.read(path).await?,
        };
        data.map(|data| data.parse()).transpose()
    }

    pub fn is_tenure(self) -> bool {
        !matches!(self, Self::Source(source) if !source.is_tenure)
    }

    /// Reads the auth methods, by their full path.
    pub async fn read_auth_methods(self) -> Result<BTreeMap<String, AuthMethod>> {
        let table = self.read("sys/auth").await?.ok_or_else(Error::malformed)?;

        Ok(table
            .iter()
            .map(|(path, entry)| (format!("auth/{path}"), AuthMethod::from_response(entry)))
            .collect())
    }

    /// Reads the entities and groups. Only an optional path may be unreadable.
    pub async fn read_identities(
        self,
        migration: &Migration,
        is_optional: impl Fn(&str) -> bool,
    ) -> Result<Directory> {
        let entities = self
            .read_directory(migration, "identity/entity/id/", &is_optional)
            .await?;
        let groups = self
            .read_directory(migration, "identity/group/id/", &is_optional)
            .await?;

        Ok(Directory::from_responses(
            entities.values(),
            groups.values(),
        ))
    }

    /// Reads a login enforcement. A missing one covers nothing.
    pub async fn read_enforcement(self, path: &str) -> Result<Enforcement> {
        let fields = self.read(path).await?.unwrap_or_default();
        Ok(Enforcement::from_response(&fields))
    }

    /// Reads the objects in a directory, by name. An excluded one may be unreadable.
    pub async fn read_all(
        self,
        migration: &Migration,
        directory: &str,
    ) -> Result<HashMap<String, Fields>> {
        self.read_directory(migration, directory, |path| migration.skips(path))
            .await
    }

    /// Reads the objects in a directory, by name. Only an optional path may be unreadable.
    async fn read_directory(
        self,
        migration: &Migration,
        directory: &str,
        is_optional: impl Fn(&str) -> bool,
    ) -> Result<HashMap<String, Fields>> {
        let names = match self {
            Self::Source(source) => source.list(directory).await,
            Self::Target(target) => target.list(directory).await,
        };
        let names = match names {
            Err(_) if is_optional(directory) => Vec::new(),
            names => names?,
        };

        let objects = RefCell::new(HashMap::new());
        let failure = RefCell::new(None);
        let read = async |name: &String| {
            let path = format!("{directory}{name}");
            if failure.borrow().is_some() {
                return;
            }
            match self.read(&path).await {
                Ok(fields) => objects
                    .borrow_mut()
                    .extend(fields.map(|fields| (name.clone(), fields))),
                Err(_) if is_optional(&path) => {}
                Err(error) => *failure.borrow_mut() = Some(error),
            }
        };

        migration
            .for_each(&format!("Comparing {directory}"), &names, read)
            .await;
        failure.into_inner().map_or(Ok(objects.into_inner()), Err)
    }
}
