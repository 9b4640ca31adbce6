//! Prepares the mount that receives selected secrets. An existing mount keeps its settings.

use crate::{
    backends,
    compare::{Fields, is_equivalent, text},
    error::{Error, Result},
    migration::Migration,
    mounts::{self, Mount},
    report::Kind,
    server::Server,
    state::Entry,
};

const COPY_BY_HAND: &str =
    "Pipe each secret from `tenure kv get -format=json -field=data` to `tenure kv put PATH -`.";

/// Fails unless Tenure has a mount of the same type at this path, or can create one.
pub(super) fn check_destination(
    migration: &Migration,
    mount: &Mount,
    targets: &[Mount],
) -> Result<()> {
    let occupant = targets.iter().find(|target| {
        target.path.starts_with(&mount.path) || mount.path.starts_with(&target.path)
    });

    if let Some(occupant) = occupant
        && let Some(difference) = difference(mount, occupant)
    {
        let problem = format!("Conflict: Tenure's mount {} {difference}.", occupant.path);
        return Err(Error::new(problem, COPY_BY_HAND));
    }

    // A mount keeps its accessor when it moves. Its clients no longer read the old path.
    let moved = targets
        .iter()
        .find(|target| target.accessor == mount.accessor && target.path != mount.path);

    if let Some(moved) = moved {
        let problem = format!("The mount has moved to {} in Tenure.", moved.path);
        if occupant.is_none() {
            let remedy = format!("{COPY_BY_HAND} Or enable a kv mount at the old path.");
            return Err(Error::new(problem, remedy));
        }

        let remedy = "The copies go to the mount that is now at the old path. Check its readers.";
        migration.differs(&mount.path, &problem, remedy);
    }

    Ok(())
}

/// Returns why Tenure's mount cannot receive the secrets of the source's, if it cannot.
fn difference(source: &Mount, target: &Mount) -> Option<&'static str> {
    if source.path != target.path {
        Some("overlaps this path")
    } else if source.backend != target.backend {
        Some("is not a kv mount")
    } else if source.is_versioned != target.is_versioned {
        Some("has another kv version")
    } else {
        None
    }
}

/// Creates the mount if it is missing. Returns whether its secrets may be copied.
pub(super) async fn prepare(
    migration: &Migration,
    mount: &mut Mount,
    existing: Option<&Mount>,
) -> Result<bool> {
    if existing.is_none() {
        mounts::adapt(migration, mount);
    }

    let create = mounts::create(migration, mount, existing);
    if migration
        .copy(Kind::Mounts, &mount.path, create)
        .await
        .is_none()
    {
        return Ok(false);
    }

    // Until a new mount has its settings, this state entry holds its accessor.
    let marker = mount.api_path();
    if let Some(existing) = existing {
        let unfinished = migration.state.get(&marker);
        if unfinished.is_none_or(|entry| entry.target != existing.accessor) {
            report_settings(migration, mount, existing).await?;
            return Ok(true);
        }
    } else if !migration.options.dry_run {
        let created = Server::Target(&migration.target).read(&marker).await?;
        let created = created.ok_or_else(Error::malformed)?;
        let unfinished = Entry {
            target: text(&created, "accessor").to_owned(),
            ..Entry::default()
        };
        migration.state.set(&marker, Some(unfinished))?;
    }

    mounts::tune(migration, mount, existing.is_none()).await;
    if mount.is_versioned {
        backends::copy_kv_config(migration, mount).await;
    }

    // Versions that are written without the mount's `delete_version_after` are never deleted.
    if migration.failure_under(&format!("{marker}/")).is_some() {
        return Ok(false);
    }

    migration.state.set(&marker, None)?;
    Ok(true)
}

/// Reports the settings in which an existing mount differs from the source's.
async fn report_settings(migration: &Migration, mount: &Mount, existing: &Mount) -> Result<()> {
    let wanted = read_settings(Server::Source(&migration.source), mount).await?;
    let found = read_settings(Server::Target(&migration.target), existing).await?;

    let mut names = Vec::new();
    for (name, value) in &wanted {
        if found
            .get(name)
            .is_some_and(|other| !is_equivalent(value, other))
        {
            names.push(name.as_str());
        }
    }

    if !names.is_empty() {
        migration.differs(
            &mount.path,
            &format!("The existing mount keeps its own {}.", names.join(", ")),
            "If you need the source's settings, write them to Tenure.",
        );
    }

    Ok(())
}

/// Returns a mount's tunable settings and, if the token may read it, its kv configuration.
async fn read_settings(server: Server<'_>, mount: &Mount) -> Result<Fields> {
    let mut settings = mount.settings();

    if mount.is_versioned {
        match server.read(&format!("{}config", mount.path)).await {
            Err(error) if error.status == Some(403) => {}
            config => settings.extend(config?.unwrap_or_default()),
        }
    }

    Ok(settings)
}
