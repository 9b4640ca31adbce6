//! Tests of mounts in and next to namespaces.

use std::collections::BTreeMap;

use super::*;
use crate::{
    mount::MountInfo,
    state::{MfaEnforcements, MountNamespaces},
    types::{MountId, limits::TENANT_MOUNTS_MAX},
};

/// Moves a mount. `paths` has the old and the new path, separated by a space.
fn moving(
    context: Context<'_>,
    token: &TokenId,
    paths: &str,
    random: &mut dyn Random,
) -> Outcome<Plan<MountInfo>> {
    let (from, to) = paths.split_once(' ').unwrap();
    let permit = permit(context, token, ManageMounts::Remount)?;
    Ok(mount::remount(&permit, &path(from), path(to), random)?)
}

impl Fixture {
    /// Returns the full paths of the mounts that a background job finds.
    fn found_by_jobs(&self, backend: &str) -> Vec<String> {
        let mut found = Vec::new();
        let mut after = None;

        loop {
            let page = self
                .cluster
                .read(|context| mount::all_mounts(context, backend, after))
                .unwrap();
            found.extend(
                page.mounts
                    .into_iter()
                    .map(|id| self.full_path(id).unwrap()),
            );

            after = page.next;
            if after.is_none() {
                return found;
            }
        }
    }

    fn full_path(&self, id: MountId) -> Option<String> {
        let found = self.cluster.read(|context| {
            mount::with_mount(context, id, |context, mount| {
                [context.namespace().path(), mount.path.as_str()].concat()
            })
        });

        found.unwrap()
    }
}

#[test]
fn a_mount_and_a_namespace_cannot_share_a_first_segment() {
    let (mut f, shop) = Fixture::with_shop();
    f.send(&shop, creation, "eu").unwrap();
    f.send(&shop, mounting, "team/kv").unwrap();

    assert_eq!(
        reason(f.send(&shop, creation, "team")),
        "NAMESPACE_NAME_IN_USE"
    );
    assert_eq!(reason(f.send(&shop, mounting, "eu")), "INVALID_ARGUMENT");
    assert_eq!(reason(f.send(&shop, mounting, "eu/kv")), "INVALID_ARGUMENT");
    assert_eq!(
        reason(f.send(&shop, moving, "team/kv eu/kv")),
        "INVALID_ARGUMENT"
    );
    assert_eq!(
        reason(f.send(ROOT, moving, "shop/team/kv kv")),
        "INVALID_ARGUMENT"
    );

    assert_eq!(reason(f.send(ROOT, creation, "team")), "OK");
    assert_eq!(reason(f.send(ROOT, mounting, "eu")), "OK");
    assert_eq!(reason(f.send(ROOT, mounting, "auth/shop")), "OK");
}

#[test]
fn concurrent_claims_of_a_name_conflict() {
    let (mut f, _) = Fixture::with_shop();

    assert!(f.conflicts((ROOT, creation, "lab"), (ROOT, mounting, "lab/kv")));
    assert!(f.conflicts((ROOT, mounting, "lab/kv"), (ROOT, creation, "lab")));
    assert!(!f.conflicts((ROOT, creation, "lab"), (ROOT, mounting, "kv")));

    f.send(ROOT, mounting, "kv").unwrap();
    assert!(f.conflicts((ROOT, creation, "lab"), (ROOT, moving, "kv lab/kv")));
    assert!(f.conflicts((ROOT, moving, "kv lab/kv"), (ROOT, creation, "lab")));
}

#[test]
fn tenants_share_a_limit_on_mounts_that_excludes_the_root() {
    let (mut f, shop) = Fixture::with_shop();
    let lab = f.send(ROOT, creation, "lab").unwrap();
    f.store(ROOT, |context, txn, _| {
        RowCounts::set_in_cluster::<MountNamespaces>(context.view, txn, TENANT_MOUNTS_MAX - 1)
    });

    f.send(&shop, mounting, "kv").unwrap();
    assert_eq!(reason(f.send(&lab, mounting, "kv")), "TOO_MANY_MOUNTS");
    assert_eq!(reason(f.send(ROOT, mounting, "kv")), "OK");

    f.send(&shop, unmounting, "kv").unwrap();
    assert_eq!(reason(f.send(&lab, mounting, "kv")), "OK");
}

#[test]
fn jobs_find_their_own_backends_in_every_namespace() {
    let (mut f, shop) = Fixture::with_shop();
    f.send(ROOT, mounting, "transit").unwrap();
    f.send(&shop, mounting, "kv").unwrap();
    let transit = f.send(&shop, mounting, "transit").unwrap();

    f.send(&shop, moving, "transit keys").unwrap();
    assert_eq!(f.found_by_jobs("transit"), ["transit", "shop/keys"]);

    f.send(&shop, unmounting, "keys").unwrap();
    assert_eq!(f.found_by_jobs("transit"), ["transit"]);
    assert_eq!(f.full_path(transit.id), None);
}

#[test]
fn jobs_visit_an_identity_mount_only_once_it_has_work() {
    let (mut f, shop) = Fixture::with_shop();
    assert_eq!(f.found_by_jobs("identity"), ["identity"]);

    f.store(&shop, |context, txn, random| {
        mount::index_identity_mount(context.view, txn, random).unwrap()
    });
    assert_eq!(f.found_by_jobs("identity"), ["identity", "shop/identity"]);
}

#[test]
fn unmounting_a_childs_mount_from_its_parent_is_an_error() {
    let (mut f, shop) = Fixture::with_shop();
    f.send(&shop, mounting, "kv").unwrap();
    f.send(ROOT, mounting, "auth/shop/ldap").unwrap();

    for path in [
        "shop",
        "shop/kv",
        "shop/auth/userpass",
        "auth/shop/userpass",
    ] {
        assert_eq!(
            reason(f.send(ROOT, unmounting, path)),
            "INVALID_ARGUMENT",
            "{path}"
        );
    }

    assert!(f.send(ROOT, unmounting, "auth/shop/ldap").unwrap());
    assert!(!f.send(ROOT, unmounting, "auth/shop").unwrap());
    assert!(!f.send(ROOT, unmounting, "lab/kv").unwrap());
}

#[test]
fn the_caches_of_tenants_report_their_usage() {
    let (mut f, shop) = Fixture::with_shop();
    f.send(&shop, mounting, "kv").unwrap();
    f.store(&shop, |context, txn, random| {
        txn.insert_in::<MfaEnforcements>(context.view, &(), &Default::default(), random)
            .unwrap();
    });

    f.found_by_jobs("kv");
    f.cluster
        .cache
        .mfa_enforcements
        .singleton(&f.cluster.view().in_namespace(&shop))
        .unwrap();

    let usage = BTreeMap::from(f.cluster.cache.take_usage());
    for cache in ["namespaces", "mounts", "mfa_enforcements"] {
        assert!(usage[cache].bytes > 0, "{cache}");
    }
}
