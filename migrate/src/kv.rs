//! Copies the secrets of a kv mount.

use serde_json::Value;

use crate::{
    compare::{is_same_secret, without_html_escapes},
    decision::{Comparison, Observed},
    error::{Error, Result},
    http::Data,
    id_map::possible_ids,
    kv_versioned::VersionedSecret,
    migration::Migration,
    mounts::Mount,
    recovery,
    report::{Kind, Outcome},
};

pub(crate) async fn copy(migration: &Migration, mount: &Mount) {
    let paths = migration.walk(&mount.path, &list_path(mount)).await;
    copy_secrets(migration, mount, &paths).await;
}

/// Returns the path under which a mount lists its secrets.
pub(crate) fn list_path(mount: &Mount) -> String {
    let endpoint = if mount.is_versioned { "metadata/" } else { "" };
    format!("{}{endpoint}", mount.path)
}

/// Copies the secrets at these paths, which are relative to the mount.
pub(crate) async fn copy_secrets(migration: &Migration, mount: &Mount, paths: &[String]) {
    let mut mount_limit = 0;
    if mount.is_versioned {
        let read = read_version_limit(migration, mount);
        let Some(limit) = migration.step(&mount.path, read).await else {
            return;
        };
        mount_limit = limit;
    }

    let copy_one = async |path: &String| {
        let name = format!("{}{path}", mount.path);
        report_ids_in_path(migration, &name);
        let secret = VersionedSecret {
            migration,
            name: &name,
            mount: &mount.path,
            path,
            mount_limit,
        };
        let copy = async {
            if !mount.is_versioned {
                copy_unversioned(migration, &name).await
            } else if migration.source.is_snapshot {
                secret.recover().await
            } else {
                secret.copy().await
            }
        };
        migration.copy(Kind::Secrets, &name, copy).await;
    };

    migration.for_each(&mount.path, paths, copy_one).await;
}

/// Returns `max_versions` of Tenure's mount.
async fn read_version_limit(migration: &Migration, mount: &Mount) -> Result<u64> {
    let config = migration
        .target
        .read(&format!("{}config", mount.path))
        .await?;
    let config: Option<Value> = config.map(|config| config.parse()).transpose()?;
    Ok(config.unwrap_or_default()["max_versions"]
        .as_u64()
        .unwrap_or(0))
}

/// Reports a path that a policy template such as `{{identity.entity.id}}` no longer matches.
pub(crate) fn report_ids_in_path(migration: &Migration, name: &str) {
    for segment in possible_ids(name) {
        let Some(new) = migration.ids.borrow().get(segment) else {
            continue;
        };
        let remedy = if new == segment {
            "Move it to a path with the new ID, which the real run reports.".to_owned()
        } else {
            format!("Move it to a path with {new} instead of {segment}.")
        };
        let problem = "Its path contains an entity, alias or group ID, and templated policies use the new ID.";
        migration.differs(name, problem, &remedy);
    }
}

async fn copy_unversioned(migration: &Migration, path: &str) -> Result<Outcome> {
    let fingerprint = |data: &Data| migration.state.fingerprint(path, data.text());
    let wanted = migration
        .source
        .read(path)
        .await?
        .ok_or_else(Error::source_changed)?;
    let is_copy = |found: &Data| is_same_secret(wanted.text(), found.text());
    let found = migration.target.read(path).await?;

    let observed = Observed {
        source: &fingerprint(&wanted),
        target: &found.as_ref().map(fingerprint).unwrap_or_default(),
        comparison: match &found {
            None => Comparison::Missing,
            Some(found) if is_copy(found) => Comparison::Equal,
            Some(_) => Comparison::Different,
        },
    };

    let paths = Some((path.to_owned(), path.to_owned()));
    let decided = if migration.source.is_snapshot {
        recovery::resolve(migration, observed.comparison)?
    } else {
        migration.resolve(path, &observed, paths.clone())?
    };
    if let Some(outcome) = decided {
        return Ok(outcome);
    }

    let body = without_html_escapes(wanted.text());
    migration.target.write_text(path, &body).await?;

    let written = migration.target.read(path).await?.filter(is_copy);
    let written = written.ok_or_else(|| Error::not_verified("its data"))?;
    migration.remember(path, observed.source, &fingerprint(&written), paths)?;
    Ok(Outcome::written(found.is_some()))
}
