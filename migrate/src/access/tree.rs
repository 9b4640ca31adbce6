//! Pairs the IDs of all namespaces before it compares any, because rules reach into descendants.

use super::{Comparison, paths::IdPairs, snapshot::Snapshot};
use crate::{
    error::Result,
    id_map::possible_ids,
    mfa::method_ids,
    migration::Migration,
    report::{Kind, Outcome},
    server::Server,
    stages::{Mounted, recorded_ids},
};

/// Reports each difference in access. Objects that have failed are already in the report.
pub(crate) async fn compare(top: &Migration, mounted: &Mounted<'_>) {
    let mut ids = IdPairs::default();
    let mut has_changes = false;
    for (migration, _) in mounted.values() {
        migration.visit_seen(|name, kind, outcome| match kind {
            Kind::Secrets | Kind::Keys => ids.in_use.extend(possible_ids(name).map(str::to_owned)),
            _ => has_changes |= outcome.is_some_and(Outcome::is_write),
        });
    }

    for (namespace, old, new) in recorded_ids(compared_run(top, has_changes)) {
        if !mounted.contains_key(namespace.as_str()) {
            ids.insert(&old, &new);
        }
    }

    let mut snapshots = Vec::new();
    for (migration, mounts) in mounted.values() {
        let copy = compared_run(migration, has_changes);
        for (old, new) in method_ids(copy) {
            ids.insert(&old, &new);
        }

        let read = async {
            let source =
                Snapshot::read(migration, Server::Source(&migration.source), mounts).await?;
            let target = Snapshot::read(migration, Server::Target(&copy.target), mounts).await?;
            Result::Ok((source, target))
        };

        if let Some((source, target)) = migration.step("The comparison of access", read).await {
            Comparison::new(migration, mounts, &source, &target, &IdPairs::default())
                .pair_ids(&mut ids);
            snapshots.push((migration, mounts, source, target));
        }
    }

    for (migration, mounts, source, target) in snapshots {
        Comparison::new(migration, mounts, &source, &target, &ids).run();
    }
}

/// Returns the run whose target is compared. In a dry run, only the rehearsal has the objects that
/// would be written.
fn compared_run(migration: &Migration, has_changes: bool) -> &Migration {
    let rehearsal = migration.rehearsal.as_deref();
    rehearsal.filter(|_| has_changes).unwrap_or(migration)
}
