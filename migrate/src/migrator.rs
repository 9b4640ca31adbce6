//! Opens a migration, rehearses it for a dry run, and runs it.

use std::{path::Path, rc::Rc};

use serde_json::{Value, json};
use tenure_outbound::api_transport::ApiTransport;

use crate::{
    clusters::Clusters,
    error::{Error, SetupError},
    migration::{Migration, Options},
    namespaces::{NAMESPACES, Tree, describe},
    only, recovery,
    report::Report,
    stages,
    state::State,
    target::Target,
};

/// The name of [`Tree::empty_namespace`].
const EMPTY_NAMESPACE: &str = "tenure-migrate-empty/";

/// A migration that is ready to run.
pub struct Migrator {
    top: Migration,
    rehearsal: Option<Tree>,
}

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
        } else if !options.confirm_namespace.is_empty() {
            let message = "Error: -confirm-namespace requires an open snapshot as the source";
            return Err(SetupError::Local(message.to_owned()));
        }
        only::check_options(&options)?;

        let state =
            State::open(state_file, &pair, &state_key, options.dry_run).map_err(|error| {
                SetupError::Local(format!("Error in {}: {error}", state_file.display()))
            })?;

        if !options.dry_run {
            target.allow_writes();
        }
        if !source.namespace.is_empty() || !target.namespace.is_empty() {
            (options.progress)(&format!(
                "From the source's {} to Tenure's {}",
                describe(&source.namespace),
                describe(&target.namespace)
            ));
        }

        Ok(Self {
            top: Migration::new(source, target, state, options),
            rehearsal: None,
        })
    }

    /// Returns the configuration for the server of [`Self::rehearse`]: the target's TTL limits,
    /// against which mounts are validated.
    ///
    /// # Errors
    /// The limits cannot be read.
    pub async fn rehearsal_config(&self) -> Result<Value, String> {
        let limits: Value = self
            .top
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
    /// The server cannot be prepared.
    pub async fn rehearse(&mut self, server: ApiTransport) -> Result<(), String> {
        let progress = self.top.options.progress;

        progress("Rehearsing on a temporary server");
        let rehearsal = Box::pin(rehearse(&self.top, Target::read_only(server)))
            .await
            .map_err(|error| error.problem)?;

        if let Some(error) = rehearsal.top.fatal_error() {
            self.top.report_failure::<()>("The rehearsal", &Err(error));
        }

        self.top.rehearsal = Some(Rc::clone(&rehearsal.top));
        self.rehearsal = Some(rehearsal);
        progress("Comparing with Tenure");
        Ok(())
    }

    /// Copies the source. A full migration also lists what remains there, and compares access.
    pub async fn run(self) -> Report {
        let mut tree = Tree::discover(self.top, self.rehearsal.as_ref()).await;

        if tree.top.options.only.is_empty() {
            tree.create().await;
            let mounted = Box::pin(stages::copy(&tree)).await;
            Box::pin(stages::review(&tree, &mounted)).await;
        } else {
            Box::pin(only::copy(&mut tree)).await;
        }

        for migration in tree.iter() {
            migration.verify_listings().await;
        }

        for path in tree.top.unused_exclusions() {
            (tree.top.options.progress)(&format!("WARNING! -exclude={path} skipped nothing"));
        }

        tree.finish()
    }
}

async fn rehearse(dry_run: &Migration, mut root: Target) -> Result<Tree, Error> {
    root.allow_writes();
    // Unlike a new cluster, a development server has a mount.
    root.delete("sys/mounts/secret").await?;

    let source = dry_run.source.in_namespace(&dry_run.source.namespace)?;
    let target = create_namespaces(&root, &dry_run.target.namespace).await?;
    let options = Options {
        dry_run: false,
        ..dry_run.options.clone()
    };
    let mut top = Migration::new(source, target, State::in_memory(), options);
    top.is_rehearsal = true;

    let mut tree = Tree::discover(top, None).await;
    if tree.has_descendants() {
        tree.empty_namespace = Some(create_namespaces(&root, EMPTY_NAMESPACE).await?);
    }

    if dry_run.options.only.is_empty() {
        tree.create().await;
        Box::pin(stages::copy(&tree)).await;
    } else {
        Box::pin(only::copy(&mut tree)).await;
    }
    Ok(tree)
}

/// Creates each namespace of a path, and returns the last one.
async fn create_namespaces(root: &Target, path: &str) -> Result<Target, Error> {
    let mut target = root.clone();

    for name in path.split_terminator('/') {
        target
            .write(&format!("{NAMESPACES}{name}"), &json!({}))
            .await?;
        target = target.child(&format!("{name}/"))?;
    }

    Ok(target)
}
