//! Suspends the logins of auth methods, with an enforcement whose method has no enrollments.
//!
//! A later run changes aliases, groups and enforcements one at a time, while the roles of an earlier
//! run already work. A user who moves between two covered groups is briefly in neither. The hold
//! spans those writes, and outlasts an interruption. It also stays on a withheld auth method that
//! has roles which the migration must not change.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tenure_backends::{Adapter, Migration::Adapted};

use super::{LoginMfa, METHODS, REMEDY, methods, view::TargetView};
use crate::{
    compare::is_set,
    error::{Error, Result},
    ldap,
    migration::Migration,
    mounts::Mount,
    report::{Level, Outcome},
    server::Server,
};

/// The name of both the enforcement and its method.
pub(super) const NAME: &str = "tenure-migrate-hold";
pub(super) const PATH: &str = "identity/mfa/login-enforcement/tenure-migrate-hold";
/// The name is not a path, so that `-exclude` does not skip this step.
const STEP: &str = "The suspension of logins";

/// Suspends the existing auth methods whose covered logins have changed since the last run.
/// A failure blocks the updates that the suspension would span.
pub(super) async fn begin(mfa: &mut LoginMfa<'_>, view: &TargetView<'_>) {
    let migration = mfa.migration;
    let is_waived = migration.options.allow_missing_mfa && migration.skips(PATH);
    if is_waived || migration.is_rehearsal {
        return;
    }

    let mut accessors = BTreeSet::new();
    for (mount, fingerprint) in fingerprints(mfa) {
        let last = migration.state.get(&entry_name(mount));

        // An entity that was deleted on the source may have had the mount's last covered login.
        if (fingerprint.is_some() || mfa.targets_identities())
            && fingerprint != last.map(|last| last.source)
            && !migration.has_written(&mount.path)
            && !stays_covered(mfa, view, mount)
            && let Some(accessor) = managed_accessor(migration, mount)
        {
            accessors.insert(accessor);
            migration.note_even_if_excluded(
                Level::Differs,
                &mount.path,
                "Its logins are suspended during this run, while their MFA is updated.",
                "If the run is interrupted, run it again to resume them.",
            );
        }
    }

    if accessors.is_empty() {
        return;
    }

    let extend = async {
        accessors.extend(read(migration).await?);
        write(migration, &accessors).await
    };
    if migration.step(STEP, extend).await.is_some() {
        mfa.is_holding = !migration.options.dry_run;
    } else {
        mfa.enforcements.clear();
        *migration.mfa_blocker.borrow_mut() = Some(Error::new(
            "It is withheld, because logins could not be suspended while their MFA is updated.",
            "Fix the failure of the suspension, and run the migration again.",
        ));
    }
}

/// Returns whether a mount has enforcements, and each covers the whole mount on both servers.
fn stays_covered(mfa: &LoginMfa<'_>, view: &TargetView<'_>, mount: &Mount) -> bool {
    let mut relevant = mfa
        .enforcements
        .iter()
        .filter(|one| mfa.coverage(one).describe(mount).is_some())
        .peekable();

    relevant.peek().is_some()
        && relevant.all(|one| {
            one.original
                .covers_mount(&mount.accessor, mount.exact_type())
                && view
                    .mount(mount)
                    .is_some_and(|copy| one.copy.covers_method(copy))
        })
}

/// Resumes all auth methods, except the withheld ones in which a login would still work.
pub(super) async fn finish(mfa: &LoginMfa<'_>) {
    let migration = mfa.migration;
    if migration.is_stopped() {
        return;
    }
    if migration.mfa_blocker.borrow().is_some() {
        report_remaining(mfa).await;
        return;
    }

    let mut open: Vec<&Mount> = Vec::new();
    for mount in &mfa.mounts {
        if mfa.withheld.contains(mount.path.as_str())
            && has_logins(migration, mount).await.unwrap_or(true)
        {
            open.push(mount);
        }
    }

    let accessors: BTreeSet<String> = open
        .iter()
        .filter_map(|mount| managed_accessor(migration, mount))
        .collect();
    let settle = async {
        if accessors.is_empty() {
            release(migration).await?;
        } else {
            write(migration, &accessors).await?;
        }
        remember(mfa)
    };
    let is_settled = !migration.is_rehearsal && migration.step(STEP, settle).await.is_some();

    for mount in open {
        let is_held = is_settled && managed_accessor(migration, mount).is_some();
        report_open(migration, mount, is_held);
    }
}

/// Reports that an object is skipped, because it is the hold of a migration into the source.
pub(super) fn skip_reserved(migration: &Migration, path: &str) -> Outcome {
    migration.not_copied(
        path,
        &format!("The name {NAME} is reserved for unfinished migrations."),
        "Finish the migration into the source, or use another name there.",
    );
    Outcome::Skipped
}

/// Returns Tenure's accessor for an auth method that this run or an earlier one has copied.
fn managed_accessor(migration: &Migration, mount: &Mount) -> Option<String> {
    migration.state.get(&mount.path)?;
    migration.ids.borrow().get(&mount.accessor)
}

fn entry_name(mount: &Mount) -> String {
    format!("MFA coverage {}", mount.accessor)
}

/// Returns each auth method with the fingerprint of its covered logins, if it has any.
fn fingerprints<'a>(mfa: &LoginMfa<'a>) -> Vec<(&'a Mount, Option<String>)> {
    let migration = mfa.migration;
    let coverages = Vec::from_iter(mfa.enforcements.iter().map(|one| (one, mfa.coverage(one))));

    // A later run makes the changes that this one skips.
    let excluded: BTreeSet<&String> = migration
        .options
        .exclude
        .iter()
        .filter(|path| {
            path.trim_start_matches('/')
                .starts_with(&migration.full_name("identity"))
        })
        .collect();

    let fingerprint = |mount: &Mount| {
        let parts: Vec<Value> = coverages
            .iter()
            .filter_map(|(one, coverage)| Some(json!([one.fields, coverage.describe(mount)?])))
            .collect();
        let content = json!([parts, excluded, mount.is_ready]).to_string();

        (!parts.is_empty()).then(|| migration.state.fingerprint(&mount.path, &content))
    };

    mfa.mounts
        .iter()
        .map(|mount| (*mount, fingerprint(mount)))
        .collect()
}

/// Records the fingerprints, unless a failure has left changes for the next run.
fn remember(mfa: &LoginMfa<'_>) -> Result<()> {
    let migration = mfa.migration;
    let is_complete = ["identity/entity", "identity/group", "identity/mfa/"]
        .iter()
        .all(|prefix| migration.failure_under(prefix).is_none());

    for (mount, fingerprint) in fingerprints(mfa) {
        let name = entry_name(mount);
        match fingerprint.filter(|_| is_complete) {
            Some(fingerprint) => migration.remember(&name, &fingerprint, "", None)?,
            None => migration.state.set(&name, None)?,
        }
    }

    Ok(())
}

/// Returns whether Tenure's auth method has a role, user or configuration that was not withdrawn.
async fn has_logins(migration: &Migration, mount: &Mount) -> Result<bool> {
    let is_in_use = |path: &str| !migration.withdrawn.borrow().contains(path);

    // An unknown auth method is reported, and not copied.
    let Some(logins) = mount.logins() else {
        return Ok(false);
    };

    if logins.admits_without_role {
        let path = format!("{}config", mount.path);
        let config = Server::Target(&migration.target).read(&path).await?;
        let is_configured = config.is_some_and(|config| {
            match mount.declaration().map(|backend| backend.migration) {
                Some(Adapted(Adapter::Ldap)) => {
                    ldap::is_configured(&config) || is_set(&config, "upndomain")
                }
                Some(Adapted(Adapter::Github)) => is_set(&config, "organization"),
                _ => true,
            }
        });
        return Ok(is_configured && is_in_use(&path));
    }

    for directory in logins.role_directories {
        let directory = format!("{}{directory}", mount.path);
        let names = migration.target.list(&directory).await?;
        if names
            .iter()
            .any(|name| is_in_use(&format!("{directory}{name}")))
        {
            return Ok(true);
        }
    }

    Ok(false)
}

/// Reports a hold, from this run or an earlier one, that cannot be released safely.
async fn report_remaining(mfa: &LoginMfa<'_>) {
    let migration = mfa.migration;

    if mfa.is_holding || read(migration).await.is_ok_and(|held| !held.is_empty()) {
        migration.note_even_if_excluded(
            Level::Failed,
            PATH,
            "All logins to its auth methods stay suspended, because their MFA was not verified.",
            "Fix the other failures, and run the migration again to resume the logins.",
        );
    }
}

fn report_open(migration: &Migration, mount: &Mount, is_held: bool) {
    let cause = "It has roles or users that are excluded, or are not unchanged copies.";

    if is_held {
        let problem = format!("{cause} They could skip MFA, so {PATH} suspends all its logins.");
        migration.note_even_if_excluded(Level::Failed, &mount.path, &problem, REMEDY);
    } else {
        let problem = format!("{cause} Their logins still work without the source's MFA.");
        migration.note_even_if_excluded(Level::MoreAccess, &mount.path, &problem, REMEDY);
    }
}

/// Returns the accessors of the suspended auth methods.
async fn read(migration: &Migration) -> Result<BTreeSet<String>> {
    let server = Server::Target(&migration.target);
    Ok(server.read_enforcement(PATH).await?.mounts)
}

async fn write(migration: &Migration, accessors: &BTreeSet<String>) -> Result<()> {
    if migration.options.dry_run || read(migration).await? == *accessors {
        return Ok(());
    }

    let method = json!({ "method_name": NAME, "issuer": NAME });
    migration
        .target
        .write(METHODS.trim_end_matches('/'), &method)
        .await?;
    let id = methods::find(migration, NAME)
        .await?
        .ok_or_else(Error::malformed)?;

    let hold = json!({ "mfa_method_ids": [id], "auth_method_accessors": accessors });
    migration.target.write(PATH, &hold).await.map(drop)
}

async fn release(migration: &Migration) -> Result<()> {
    let id = match methods::find(migration, NAME).await {
        // A migration without MFA needs no access to it.
        Err(error) if error.status == Some(403) => None,
        result => result?,
    };

    if let Some(id) = id.filter(|_| !migration.options.dry_run) {
        migration.target.delete(PATH).await?;
        migration.target.delete(&format!("{METHODS}{id}")).await?;
    }

    Ok(())
}
