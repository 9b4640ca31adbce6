//! The stages of a migration, in order.

use std::path::Path;

use serde_json::{Value, json};
use tenure_outbound::api_transport::ApiTransport;

use crate::{
    access, backends,
    clusters::Clusters,
    error::{Error, SetupError},
    identity, identity_tokens, leftovers,
    mfa::LoginMfa,
    migration::{Migration, Options},
    mounts::{self, Mount},
    namespaces, only, policies, recovery,
    report::Report,
    state::State,
    system_settings,
    target::Target,
};

/// A migration that is ready to run.
pub struct Migrator(Migration);

impl Migrator {
    /// Opens the state file, which records what earlier runs copied.
    ///
    /// # Errors
    /// The options are invalid for this source, or the file is unreadable, is in use, or belongs to
    /// other clusters.
    pub fn open(
        clusters: Clusters,
        state_file: &Path,
        options: Options,
    ) -> Result<Self, SetupError> {
        let Clusters {
            pair,
            source,
            mut target,
            state_key,
        } = clusters;

        if source.is_snapshot {
            recovery::check_options(&options)?;
        }
        only::check_options(&options)?;

        let state =
            State::open(state_file, &pair, &state_key, options.dry_run).map_err(|error| {
                SetupError::Local(format!("Error in {}: {error}", state_file.display()))
            })?;

        if !options.dry_run {
            target.allow_writes();
        }
        Ok(Self(Migration::new(source, target, state, options)))
    }

    /// Returns the configuration for the server of [`Self::rehearse`]: the target's TTL limits,
    /// against which mounts are validated.
    ///
    /// # Errors
    /// The limits cannot be read.
    pub async fn rehearsal_config(&self) -> Result<Value, String> {
        let limits: Value = self
            .0
            .target
            .read("sys/mounts/cubbyhole/tune")
            .await
            .and_then(|data| data.ok_or_else(Error::malformed)?.parse())
            .map_err(|error| error.problem)?;

        Ok(json!({
            "default_lease_ttl": format!("{}s", limits["default_lease_ttl"]),
            "max_lease_ttl": format!("{}s", limits["max_lease_ttl"]),
        }))
    }

    /// Prepares a dry run by copying the source to a new, disposable development server. The report
    /// attributes that server's errors to Tenure, whose errors they predict.
    ///
    /// # Errors
    /// The server cannot be emptied.
    pub async fn rehearse(&mut self, server: ApiTransport) -> Result<(), String> {
        let dry_run = &mut self.0;
        let progress = dry_run.options.progress;

        let mut target = Target::read_only(server);
        target.allow_writes();
        target.supports_mfa = true;
        // Unlike a new cluster, a development server has a mount.
        target
            .delete("sys/mounts/secret")
            .await
            .map_err(|error| error.problem)?;

        let options = Options {
            dry_run: false,
            ..dry_run.options.clone()
        };
        let mut rehearsal =
            Migration::new(dry_run.source.clone(), target, State::in_memory(), options);
        rehearsal.is_rehearsal = true;

        progress("Rehearsing on a temporary server");
        if rehearsal.options.only.is_empty() {
            copy_all(&rehearsal).await;
        } else {
            only::copy(&rehearsal).await;
        }

        if let Some(error) = rehearsal.fatal_error() {
            dry_run
                .step::<()>("The rehearsal", async { Err(error) })
                .await;
        }

        dry_run.rehearsal = Some(Box::new(rehearsal));
        progress("Comparing with Tenure");
        Ok(())
    }

    /// Copies the source. A full migration also lists what remains there, and compares access.
    pub async fn run(self) -> Report {
        let migration = self.0;

        if !migration.options.only.is_empty() {
            only::copy(&migration).await;
        } else if let Some(mounts) = copy_all(&migration).await {
            leftovers::report_unsupported(&migration).await;
            namespaces::report_inherited_mfa(&migration).await;
            system_settings::report(&migration).await;
            leftovers::handle_deleted(&migration, &mounts).await;
            access::compare(&migration, &mounts).await;
        }

        for path in migration.unused_exclusions() {
            (migration.options.progress)(&format!("WARNING! -exclude={path} skipped nothing"));
        }

        migration.finish().into_report()
    }
}

/// Copies everything, in dependency order: policies refer to mount accessors and identity IDs, and
/// a role must not allow logins before its policies and login enforcements exist. Returns the
/// source's mounts.
async fn copy_all(migration: &Migration) -> Option<Vec<Mount>> {
    let mounts = mounts::copy(migration).await?;
    let mut mfa = LoginMfa::begin(migration, &mounts).await;
    let identities = identity::copy(migration, &mounts).await;
    let unprotected = mfa.copy_enforcements().await;
    policies::copy(migration, &mounts).await;

    let mfa_error = |id: &str| unprotected.get(id).cloned();
    identities
        .enforce_dependencies(migration, &mounts, mfa_error)
        .await;
    mfa.withhold_mounts().await;

    // Auth methods go first, so that no login stays suspended while secrets are copied.
    let ready = || mounts.iter().filter(|mount| mount.is_ready);
    for mount in ready().filter(|mount| mount.is_auth()) {
        backends::copy(migration, mount).await;
    }
    mfa.finish().await;

    identity_tokens::copy(migration).await;
    for mount in ready().filter(|mount| !mount.is_auth()) {
        backends::copy(migration, mount).await;
    }

    Some(mounts)
}
