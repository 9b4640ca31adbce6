//! Checks the declared objects without a cluster.

use super::{
    conflicts, issuer_ttl, namespaces,
    options::Options,
    order,
    plan::Plan,
    rehearse::{self, Rehearser, rehearse_issuer},
};
use crate::{
    error::{Error, Result},
    model::schema::Kind,
    reading::{config::Config, files::Block, secrets::SecretSources, snapshot::Snapshot},
};

impl Config {
    /// Checks each object with its backend's own validation, without a cluster. Returns a warning
    /// for each block that cannot be checked, because the files do not declare its mount.
    ///
    /// # Errors
    /// Fails if a backend rejects an object, if mounts overlap, or if objects depend on each other.
    pub fn validate(&self) -> Result<Vec<String>> {
        self.check_for_namespace(self.target.as_ref().map_or("", |(path, _)| path))?;

        let rehearser = Rehearser::new()?;
        let mut errors = Error::default();
        for object in self.objects.values() {
            errors.collect(rehearser.expected(object, rehearse::Target::Unknown));
            if object.address.kind() == Kind::Issuer {
                errors.collect(rehearse_issuer(object, None));
            }
        }

        let addresses = self.objects.values().map(|object| &object.address);
        conflicts::check_mounts(&self.objects, addresses, &mut errors);
        errors.into_result()?;

        let mounts = self.mounts_after(&Snapshot::for_new_cluster().mounts);
        order::sort(&self.objects, &order::dependencies(&self.objects, &mounts))?;

        let warning = |block: &Block| {
            let problem = format!(
                "{:?} was not checked, because its mount is not declared",
                block.label
            );
            block.location.error(problem).to_string()
        };
        Ok(self.unbound.iter().map(warning).collect())
    }

    /// Checks without a cluster that the files suit the namespace at `path`, which is empty or ends in
    /// a slash.
    ///
    /// # Errors
    /// Fails if the files have another target, or an object that the namespace cannot have.
    pub fn check_for_namespace(&self, path: &str) -> Result<()> {
        let snapshot = Snapshot {
            namespace: path.to_owned(),
            ..Snapshot::default()
        };

        namespaces::check_target(self, path)?;
        namespaces::check_blocks(self, &snapshot)
    }

    /// Checks without a cluster that the files can be applied to a new one. It reads every secret
    /// that they refer to.
    ///
    /// # Errors
    /// Fails if an object is invalid, or if an object or a secret that it refers to is missing.
    pub fn check_for_new_cluster(&self, sources: &SecretSources) -> Result<()> {
        self.check_for_namespace("")?;

        let snapshot = Snapshot::for_new_cluster();
        let (objects, mounts) = self.bind_all(&snapshot.mounts)?;
        let plan = Plan::new(objects, mounts, snapshot, None, &Options::default())?;
        issuer_ttl::check(&plan.changes, &plan.mounts, &plan.snapshot, None)?;

        let rehearser = Rehearser::new()?;
        let mut errors = Error::default();
        for change in &plan.changes {
            let Some(object) = &change.object else {
                continue;
            };

            let secrets = change.secrets().map(|(field, reference)| {
                let missing = || format!("{reference}: a new cluster has no kv secrets");
                let secret = reference.resolve_locally(sources);
                let secret = secret
                    .and_then(|secret| secret.ok_or_else(missing))
                    .map_err(|problem| object.error(&format!("{field}: {problem}")));
                Ok((field.to_owned(), secret?))
            });
            let secrets = secrets.collect::<Result<_>>();
            errors.collect(secrets.and_then(|secrets| rehearser.check_secrets(object, &secrets)));
        }

        errors.into_result()
    }
}
