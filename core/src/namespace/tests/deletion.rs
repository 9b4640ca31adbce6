//! Tests of deleting namespaces.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::*;
use crate::{
    barrier::NameHash,
    lease::credential::{self, NewCredential, RevocationResult},
    state::{
        BackendKey, BackendRecord, BackendRows, ConnectionKey, CredentialQueue, DeletionQueue,
        Events, ExpirationHolds, KeyParts, OrphanSearch, OrphanSearches, RestoreMarks, Table,
        TokenPathTombstones,
    },
    types::{MountId, Secret, TtlRequest},
};

impl Fixture {
    /// Runs the background job until the deletion is complete or must wait. Each step has a cold cache,
    /// as on a new active node.
    fn run_deletion(&mut self, namespace: &Namespace) -> Option<DeletionWait> {
        while find(&self.cluster.view(), namespace.id())
            .unwrap()
            .is_some()
        {
            self.cluster.run_all_cleanup();
            self.cluster.cache = Default::default();

            let step = self.cluster.read(|context| {
                continue_deletion(context, namespace.id(), &mut TestRandom::new(3))
            });
            match step.unwrap() {
                DeletionStep::Waiting(wait) => return Some(wait),
                DeletionStep::Commit(txn) => {
                    assert!(txn.ops().len() < 200);
                    self.cluster.apply(txn);
                }
            }
        }

        None
    }

    /// Returns the keys of all rows except events and tombstones, which expire.
    fn lasting_keys(&self) -> BTreeSet<Bytes> {
        let mut keys: BTreeSet<_> = self.cluster.store.records().keys().cloned().collect();
        keys.retain(|key| {
            ![Events::ID, TokenPathTombstones::ID].contains(&KeyParts::parse(key).unwrap().table)
        });
        keys
    }

    fn issue_token(&mut self, namespace: &Namespace) -> TokenId {
        self.cluster.namespace = namespace.clone();
        self.cluster.write_policy("app", "");
        let token = self.cluster.child(&self.token, "app");

        self.cluster.namespace = Namespace::ROOT;
        token
    }

    fn is_valid(&self, token: &TokenId) -> bool {
        self.cluster
            .read(|context| crate::token::namespace_of(context, token))
            .unwrap()
            .is_some()
    }

    /// Gives a namespace a token, a policy, and records in built-in mounts and in 40 others.
    fn fill(&mut self, namespace: &Namespace) -> TokenId {
        for index in 0..40 {
            let mount = self
                .send(namespace, mounting, &format!("{index}/transit"))
                .unwrap();
            self.store(namespace, |context, txn, random| {
                put_record(context, txn, mount.id, random)
            });
        }

        self.store(namespace, |context, txn, random| {
            mount::index_identity_mount(context.view, txn, random).unwrap();
            for path in ["identity", mount::PASSWORD_POLICIES] {
                put_record(context, txn, mount::built_in_id(context.view, path), random);
            }
        });

        self.issue_token(namespace)
    }

    /// Mounts `db`, and issues a credential there to the root token.
    fn issue_credential(&mut self, namespace: &Namespace) -> MountId {
        let mount = self.send(namespace, mounting, "db").unwrap();
        let token = self.token.clone();
        let new = NewCredential {
            path: path("db/creds/app"),
            mount: &mount,
            connection: "pg",
            data: Secret::new(b"user".to_vec()),
            ttl: TtlRequest::Default,
            max_ttl: None,
            renewable: true,
            late_creation_ms: 0,
        };

        self.store(namespace, |context, txn, random| {
            let caller = identify(context, &token).unwrap();
            txn.append(
                credential::issue(context, &caller, new, random)
                    .unwrap()
                    .txn,
            );
        });
        mount.id
    }

    /// Acts as the revocation worker, with an external system that revokes every queued credential.
    fn revoke_credentials(&mut self) {
        self.cluster.wait("1m");
        self.cluster.run_all_cleanup();

        let revoked = RevocationResult::Revoked(self.cluster.now);
        let results: Vec<_> = self
            .cluster
            .rows::<CredentialQueue>()
            .into_iter()
            .map(|row| (row.key, revoked.clone()))
            .collect();

        self.store(ROOT, |context, txn, random| {
            txn.append(credential::record_results(context, &results, random).unwrap());
        });
    }
}

fn put_record(context: Context<'_>, txn: &mut Txn, mount: MountId, random: &mut dyn Random) {
    let barrier = context.view.barrier();
    let record = BackendRecord {
        name: "a".to_owned(),
        data: Secret::new(vec![1]),
    };

    txn.insert::<BackendRows>(
        barrier,
        &BackendKey::new(barrier, mount, 0, "a"),
        &record,
        random,
    )
    .unwrap();
}

#[test]
fn deletion_revokes_at_once_and_leaves_exactly_the_rows_of_others() {
    let (mut f, shop) = Fixture::with_shop();
    let in_shop = f.fill(&shop);
    let before = f.lasting_keys();
    let eu = f.send(&shop, creation, "eu").unwrap();
    let in_eu = f.fill(&eu);

    f.send(&shop, closing, "eu").unwrap();
    assert!(!f.is_valid(&in_eu));
    assert_eq!(
        next_deletion(&f.cluster.view(), None).unwrap(),
        Some(eu.id())
    );

    assert_eq!(f.run_deletion(&eu), None);
    assert_eq!(f.lasting_keys(), before);
    assert!(f.is_valid(&in_shop));
    assert_eq!(
        RowCounts::in_cluster::<Namespaces>(&f.cluster.view()).unwrap(),
        1
    );
    assert_ne!(f.send(&shop, creation, "eu").unwrap(), eu);
}

#[test]
fn a_namespace_never_outlives_its_parent() {
    let (mut f, shop) = Fixture::with_shop();
    assert!(f.conflicts((&shop, creation, "eu"), (ROOT, closing, "shop")));
    assert!(f.conflicts((ROOT, closing, "shop"), (&shop, creation, "eu")));

    let eu = f.send(&shop, creation, "eu").unwrap();
    f.send(&shop, closing, "eu").unwrap();
    assert_eq!(
        reason(f.send(ROOT, closing, "shop")),
        "NAMESPACE_HAS_CHILDREN"
    );
    assert_eq!(reason(f.send(&eu, creation, "de")), "NAMESPACE_CLOSING");
    assert_eq!(reason(f.send(&shop, creation, "eu")), "NAMESPACE_CLOSING");
}

#[test]
fn deletion_waits_for_its_own_credentials() {
    let (mut f, shop) = Fixture::with_shop();
    let lab = f.send(ROOT, creation, "lab").unwrap();
    f.issue_credential(&shop);

    f.send(ROOT, closing, "shop").unwrap();
    f.send(ROOT, closing, "lab").unwrap();
    assert_eq!(f.run_deletion(&shop), Some(DeletionWait::Credentials));
    assert_eq!(f.run_deletion(&lab), None);

    f.revoke_credentials();
    assert_eq!(f.run_deletion(&shop), None);
}

#[test]
fn deletion_waits_for_the_hold_and_the_search_after_a_restore() {
    let (mut f, shop) = Fixture::with_shop();
    let own = f.send(&shop, mounting, "db").unwrap().id;
    let other = f.send(ROOT, mounting, "db").unwrap().id;
    f.send(ROOT, closing, "shop").unwrap();

    f.store(ROOT, |context, txn, _| {
        txn.insert_key::<RestoreMarks>(&());
        txn.insert_plain::<ExpirationHolds>(&(), &context.now)
            .unwrap();
    });
    let restored = f.cluster.view().revision();
    assert_eq!(f.run_deletion(&shop), Some(DeletionWait::ExpirationHold));

    f.store(ROOT, |_, txn, _| txn.delete::<ExpirationHolds>(&()));
    let waiting = Some(DeletionWait::OrphanSearch);
    assert_eq!(f.run_deletion(&shop), waiting);

    for (restore_revision, mount, expected) in [
        (1, other, waiting),
        (restored, own, waiting),
        (restored, other, None),
    ] {
        let search = OrphanSearch {
            restore_revision,
            started_at: f.cluster.now,
            pending: [ConnectionKey {
                mount,
                name: NameHash::ROOT,
            }]
            .into(),
        };
        f.store(ROOT, |_, txn, _| {
            txn.insert_plain::<OrphanSearches>(&(), &search).unwrap()
        });

        assert_eq!(f.run_deletion(&shop), expected);
    }
}

#[test]
fn an_unmount_in_a_namespace_is_finished_through_the_queue() {
    let (mut f, shop) = Fixture::with_shop();
    let id = f.issue_credential(&shop);

    f.send(&shop, unmounting, "db").unwrap();
    assert!(f.cluster.read(mount::drained_mounts).unwrap().is_empty());

    f.revoke_credentials();
    assert_eq!(f.cluster.read(mount::drained_mounts).unwrap(), [id]);

    f.store(&shop, |context, txn, random| {
        txn.append(mount::finish_unmounts(context, random).unwrap())
    });
    assert!(f.cluster.rows::<DeletionQueue>().is_empty());
}
