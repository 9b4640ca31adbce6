//! Reports what is never copied, and handles copies whose originals have been deleted.

use std::collections::HashSet;

use serde_json::Value;

use crate::{
    compare::{Fields, is_set},
    error::Result,
    mfa,
    migration::Migration,
    mounts::Mount,
    namespaces::{NAMESPACES, ancestors, describe},
    record::fingerprint,
    report::Level,
    state::Entry,
    static_roles,
};

/// A directory whose objects are not copied, with the problem and the remedy.
type Unsupported = (&'static str, &'static str, &'static str);

/// Such directories of every namespace, outside its mounts.
const UNSUPPORTED: [Unsupported; 7] = [
    ("identity/mfa/method/duo/", OTHER_MFA.0, OTHER_MFA.1),
    ("identity/mfa/method/okta/", OTHER_MFA.0, OTHER_MFA.1),
    ("identity/mfa/method/pingid/", OTHER_MFA.0, OTHER_MFA.1),
    (
        "identity/oidc/client/",
        "Tenure is not an OIDC provider.",
        "Keep its clients on the source.",
    ),
    (
        "sys/config/ui/custom-messages/",
        "Tenure's console has no custom messages.",
        "Inform its users in another way.",
    ),
    (
        "sys/workflows/manage/",
        "Tenure has no workflows.",
        "Have clients send the workflow's requests themselves.",
    ),
    (
        "sys/external-keys/configs/",
        "Tenure's engines cannot use external keys.",
        "Keep the mounts that use them on the source.",
    ),
];
/// Such directories of the whole cluster.
const UNSUPPORTED_IN_CLUSTER: [Unsupported; 2] = [
    (
        "sys/storage/raft/snapshot-auto/config/",
        "Snapshot schedules are part of each Tenure node's configuration.",
        "Add a schedule to the configuration file.",
    ),
    (
        "sys/config/ui/headers/",
        "Tenure's console has no custom response headers.",
        "Add them in a proxy in front of Tenure.",
    ),
];
const HEADERS: &str = "sys/config/auditing/request-headers";
/// The headers that Vault audits without being configured to.
const BUILT_IN_HEADERS: [&str; 3] = ["correlation-id", "user-agent", "x-correlation-id"];
const DELETED: &str =
    "It was deleted on the source after it was copied, and still exists in Tenure.";
const HAS_STATIC_ROLES: &str =
    "Keep it in Tenure: its static roles may hold the only copies of their passwords.";
const OTHER_MFA: (&str, &str) = (
    "Tenure has no Duo, Okta or PingID methods.",
    "Use a TOTP method, or an OIDC provider that enforces MFA.",
);

pub(crate) async fn report_unsupported(migration: &Migration) {
    for (directory, problem, remedy) in UNSUPPORTED {
        report_each(migration, directory, problem, remedy).await;
    }
    for directory in ["sys/policies/egp/", "sys/policies/rgp/"] {
        migration
            .step(directory, report_sentinel(migration, directory))
            .await;
    }

    if migration.is_top() {
        report_cluster(migration).await;
    }
}

async fn report_cluster(migration: &Migration) {
    migration.not_copied(
        "auth/token/",
        "Tokens, their leases and their cubbyholes cannot be read.",
        "Have clients log in again. Keep the source running until it has revoked its dynamic \
         credentials.",
    );

    for (directory, problem, remedy) in UNSUPPORTED_IN_CLUSTER {
        report_each(migration, directory, problem, remedy).await;
    }

    let devices = async {
        let devices = optional(
            migration,
            "sys/audit",
            migration.source.read("sys/audit").await,
        )?;
        let devices: Option<Fields> = devices.map(|data| data.parse()).transpose()?;
        for name in devices.unwrap_or_default().keys() {
            migration.not_copied(
                &format!("sys/audit/{name}"),
                "Audit devices are part of each Tenure node's configuration.",
                "Add an audit block to the configuration file.",
            );
        }
        Ok(())
    };
    migration.step("sys/audit", devices).await;
    migration
        .step(HEADERS, report_audited_headers(migration))
        .await;

    let remedy = "Add the CORS headers in a proxy in front of Tenure.";
    report_enabled(
        migration,
        "sys/config/cors",
        "Tenure does not support CORS.",
        remedy,
    )
    .await;
}

/// Reports Sentinel policies, including those above the selected namespace, as lost restrictions.
async fn report_sentinel(migration: &Migration, directory: &str) -> Result<()> {
    let namespace = migration.source.namespace.as_str();
    let above = ancestors(namespace).filter(|_| migration.is_top());

    for origin in above.chain([namespace]) {
        let names = migration.source.in_namespace(origin)?.list(directory).await;

        // Only Vault Enterprise has Sentinel, but every server denies a path before it routes it.
        let is_denied = names.as_ref().is_err_and(|error| error.status == Some(403));
        if is_denied && (migration.source.is_enterprise || migration.source.version.is_none()) {
            migration.note(
                Level::UnverifiedAccess,
                directory,
                &format!(
                    "It is unknown whether Sentinel policies restrict the source's {}.",
                    describe(origin)
                ),
                "Give the source's token list access to this path in that namespace. Or check by \
                 hand, and skip this path with -exclude.",
            );
            continue;
        }

        for name in optional(migration, directory, names)? {
            migration.note(
                Level::UnverifiedAccess,
                &format!("{directory}{name}"),
                &format!(
                    "Tenure does not enforce the Sentinel policies of the source's {}.",
                    describe(origin)
                ),
                "Express the restrictions in ACL policies, and skip this path with -exclude.",
            );
        }
    }

    Ok(())
}

/// Reports the headers that the source audits and Tenure does not.
async fn report_audited_headers(migration: &Migration) -> Result<()> {
    let Some(source) = optional(migration, HEADERS, migration.source.read(HEADERS).await)? else {
        return Ok(());
    };
    let target = migration.target.read_in_root(HEADERS).await?;
    let source: Value = source.parse()?;
    let target: Value = target
        .map(|data| data.parse())
        .transpose()?
        .unwrap_or_default();
    for (name, settings) in source["headers"].as_object().into_iter().flatten() {
        let is_built_in = BUILT_IN_HEADERS.contains(&name.as_str()) && settings["hmac"] == false;
        if !is_built_in && target["headers"][name] != *settings {
            migration.not_copied(
                &format!("{HEADERS}/{name}"),
                "Audited request headers are not copied.",
                "Write the same path and hmac setting to Tenure.",
            );
        }
    }
    Ok(())
}

/// Reports a feature that Tenure lacks, if the source's settings at `path` enable it.
pub(crate) async fn report_enabled(migration: &Migration, path: &str, problem: &str, remedy: &str) {
    let read = async {
        let settings = optional(migration, path, migration.source.read(path).await)?;
        settings.map(|data| data.parse::<Fields>()).transpose()
    };
    let settings = migration.step(path, read).await.flatten();
    if settings.is_some_and(|settings| is_set(&settings, "enabled")) {
        migration.not_copied(path, problem, remedy);
    }
}

/// Reports each object in one of the source's directories as not copied.
pub(crate) async fn report_each(
    migration: &Migration,
    directory: &str,
    problem: &str,
    remedy: &str,
) {
    let list = async { optional(migration, directory, migration.source.list(directory).await) };
    for name in migration.step(directory, list).await.unwrap_or_default() {
        migration.not_copied(&format!("{directory}{name}"), problem, remedy);
    }
}

/// Tolerates a read that only serves the report, if the source lacks the feature or denies access.
pub(crate) fn optional<T: Default>(
    migration: &Migration,
    path: &str,
    result: Result<T>,
) -> Result<T> {
    match result.as_ref().err().and_then(|error| error.status) {
        Some(400 | 405 | 501) => Ok(T::default()),
        Some(403) => {
            migration.not_copied(
                path,
                "Objects under this path cannot be copied, and the source's token may not check \
                 for any.",
                "Check by hand, or grant the token access.",
            );
            Ok(T::default())
        }
        _ => result,
    }
}

/// Reports the copies whose originals no longer exist, or deletes them if `-prune` is set.
pub(crate) async fn handle_deleted(migration: &Migration, mounts: &[Mount]) {
    let entries = migration.state.under("").into_iter();
    let (seen, unseen): (Vec<_>, Vec<_>) = entries.partition(|(name, _)| migration.has_seen(name));
    let in_use: HashSet<_> = seen
        .iter()
        .filter_map(|(_, entry)| entry.paths.as_ref())
        .map(|(_, target)| target)
        .collect();

    let mut candidates = Vec::new();
    for (name, entry) in &unseen {
        // If a mount is gone, its clients have probably moved, and Tenure has the only copy.
        let is_in_mount = |mount: &Mount| name.starts_with(&mount.path);
        let is_in_transit = |mount: &Mount| {
            mount.backend == "transit" && name.starts_with(&format!("{}keys/", mount.path))
        };
        let has_mount = name.starts_with("sys/")
            || name.starts_with("identity/")
            || mounts.iter().any(is_in_mount);

        match &entry.paths {
            None if name.starts_with(NAMESPACES) => {
                migration
                    .step(name, report_deleted_namespace(migration, name))
                    .await;
            }
            _ if migration.source.overlay.borrow().may_lack(name) => migration.differs(
                name,
                "Its original was not found, but may be in a namespace that this run did not copy.",
                "-prune keeps it. If its restrictions are no longer needed, delete it in Tenure.",
            ),
            None if name.ends_with('/') && !has_mount => report_deleted_mount(migration, name),
            None if mounts.iter().any(is_in_transit) => {
                migration
                    .step(name, report_deleted_key(migration, name))
                    .await;
            }
            // Deleting an enforcement, group, entity or alias could remove a login's MFA.
            _ if name.starts_with("identity/") && migration.mfa_blocker.borrow().is_some() => {}
            // An alias that was created again has a new name here, but the same copy.
            Some(paths) if has_mount && !in_use.contains(&paths.1) => {
                candidates.push((name, entry, paths))
            }
            _ => {}
        }
    }

    let check = async |(name, entry, paths): &(&String, &Entry, &(String, String))| {
        migration
            .step(name, handle_one(migration, mounts, name, entry, paths))
            .await;
    };
    migration
        .for_each("Checking for deletions", &candidates, check)
        .await;
}

fn report_deleted_mount(migration: &Migration, path: &str) {
    let remedy = if static_roles::has_adopted_under(migration, path) {
        HAS_STATIC_ROLES
    } else {
        "If it is no longer needed, disable it in Tenure."
    };

    migration.differs(path, "The mount no longer exists on the source.", remedy);
}

/// Reports a namespace that only Tenure still has. Nothing in it is pruned.
async fn report_deleted_namespace(migration: &Migration, path: &str) -> Result<()> {
    let name = path.trim_start_matches(NAMESPACES);
    let child = format!("{name}/");
    // The entry with a further segment is for the metadata.
    if name.contains('/') || migration.has_seen(&child) {
        return Ok(());
    }

    if migration.source.read(path).await?.is_none() && migration.target.read(path).await?.is_some()
    {
        let remedy = if static_roles::has_adopted_under(migration, &child) {
            HAS_STATIC_ROLES
        } else {
            "-prune deletes no namespaces. If it is no longer needed, delete it in Tenure."
        };
        migration.differs(&child, DELETED, remedy);
    }
    Ok(())
}

/// Reports a transit key that only Tenure still has. Deleting it could make data unreadable.
async fn report_deleted_key(migration: &Migration, path: &str) -> Result<()> {
    if migration.source.read(path).await?.is_none() && migration.target.read(path).await?.is_some()
    {
        let remedy =
            "-prune deletes no transit keys. If it is no longer needed, delete it in Tenure.";
        migration.differs(path, DELETED, remedy);
    }
    Ok(())
}

async fn handle_one(
    migration: &Migration,
    mounts: &[Mount],
    name: &str,
    entry: &Entry,
    (source_path, target_path): &(String, String),
) -> Result<()> {
    // An object is also unseen if its directory could not be listed.
    if migration.source.read(source_path).await?.is_some() {
        return Ok(());
    }

    if let Some(copy) = migration.target.read(target_path).await? {
        if name.starts_with(mfa::METHODS) {
            let remedy = format!(
                "-prune deletes no MFA methods, because that destroys their enrollments. If it is \
                 no longer needed, delete {target_path} in Tenure."
            );
            migration.differs(name, DELETED, &remedy);
            return Ok(());
        }

        if name.starts_with(mfa::ENFORCEMENTS)
            && mfa::covers_retained_mount(migration, mounts, &copy.parse()?).await?
        {
            let remedy = "-prune keeps it, because it covers logins to an auth method that only \
                Tenure has. If they no longer need MFA, delete it in Tenure.";
            migration.differs(name, DELETED, remedy);
            return Ok(());
        }

        if static_roles::is_in_use(migration, mounts, name).await? {
            let remedy = "Keep it in Tenure, where a static role uses it. -prune keeps it too.";
            migration.differs(name, DELETED, remedy);
            return Ok(());
        }

        if fingerprint(migration, name, &copy)? != entry.target {
            migration.differs(
                name,
                DELETED,
                "If it is no longer needed, delete it in Tenure.",
            );
            return Ok(());
        }

        if !migration.options.prune {
            migration.differs(
                name,
                DELETED,
                "To delete it, run the migration with -prune.",
            );
            return Ok(());
        }

        // If the namespace was deleted during this run, all of its objects seem to be.
        if !migration.source.namespace.is_empty() {
            migration.source.uuid().await?;
        }
        if !migration.options.dry_run {
            migration.target.delete(target_path).await?;
        }
        migration.count_pruned();
    }

    // An AppRole's role ID has its own entry.
    let role_id = format!("{name}/role-id");
    if name.starts_with("auth/") {
        migration.state.set(&role_id, None)?;
    }
    migration.state.set(name, None)
}
