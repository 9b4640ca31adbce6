//! Tests of rotations and rekeys in any order: nodes with older keys can recover the new keys
//! ("follow" the change), old data stays readable, and old shares are rejected.

use bytes::Bytes;
use proptest::prelude::*;

use super::{rotate::add_key, rotation::write_config, *};
use crate::{
    barrier::{
        Barrier, Keyring, RootKey,
        shamir::{self, Share},
    },
    state::{
        Keyrings, Policies, PolicyRecord, RecoveryKeys, RestoreMarks, RootKeys, RootKeysBefore,
        SealConfig, SealConfigs, SharesBackup, SharesBackups, StoredRootKey, StoredRootKeys, Txn,
        View, range_of, read_plain,
    },
    testing::{MemoryStore, TestRandom, cases},
    token::ShareKind,
    types::{
        PolicyName, Secret, Ttl, UnixMillis,
        limits::{
            ROOT_KEY_COPY_TERMS_MAX, ROTATION_INTERVAL_SECONDS_MIN, ROTATION_OPERATIONS_MAX,
            ROTATION_OPERATIONS_MIN,
        },
    },
};

/// A cluster's state, with the active node's barrier.
struct TestCluster {
    store: MemoryStore,
    active: Barrier,
    shares: Vec<Share>,
    threshold: u8,
    random: TestRandom,
    written: Vec<PolicyName>,
}

impl TestCluster {
    fn new(seed: u64) -> Self {
        let mut random = TestRandom::new(seed);
        let root = RootKey::generate(&mut random);
        let keyring = Keyring::generate(UnixMillis::new(1), &mut random);
        let active = Barrier::new(&keyring).unwrap();
        let shares = shamir::split(root.expose(), 5, 3, &mut random).unwrap();
        let mut txn = Txn::default();
        let config = SealConfig {
            shares: 5,
            threshold: 3,
            created: UnixMillis::new(1),
        };
        txn.insert_plain::<SealConfigs>(&(), &config).unwrap();
        let sealed = keyring.seal(&root, &mut random).unwrap();
        txn.insert_plain::<Keyrings>(&(), &sealed.into()).unwrap();
        txn.insert::<RootKeys>(&active, &(), &root, &mut random)
            .unwrap();
        let mut store = MemoryStore::default();
        store.commit(txn.into_ops());
        Self {
            store,
            active,
            shares,
            threshold: 3,
            random,
            written: Vec::new(),
        }
    }

    fn commit(&mut self, txn: Txn) {
        self.store.commit(txn.into_ops());
        self.active = self.caught_up_barrier(&self.active).unwrap();
    }

    /// Returns the barrier that a node holding `barrier` has after following the current state.
    fn caught_up_barrier(&self, barrier: &Barrier) -> Result<Barrier, SealError> {
        let followed = follow(&self.store, barrier)?;
        Ok(Barrier::new(&followed.keyring)?)
    }

    fn rotate(&mut self) {
        let view = View::root(&self.store, &self.active);
        let txn = add_key(&view, UnixMillis::new(2), &mut self.random).unwrap();
        self.commit(txn);
    }

    fn verify_quorum(&self, shares: &[Share]) -> Result<ShareQuorum, SealError> {
        ShareQuorum::verify(&View::root(&self.store, &self.active), shares)
    }

    fn rekey(&mut self, shares: u8, threshold: u8) {
        let quorum = self
            .verify_quorum(&self.shares[..self.threshold.into()])
            .unwrap();
        let (candidate, new_shares) =
            CandidateKey::generate(ShareKind::Root, shares, threshold, &mut self.random).unwrap();
        let view = View::root(&self.store, &self.active);
        assert!(!candidate.is_installed(&view).unwrap());
        let now = UnixMillis::new(3);
        let txn = rekey(&view, &quorum, &candidate, now, &mut self.random).unwrap();
        self.commit(txn);
        let view = View::root(&self.store, &self.active);
        assert!(candidate.is_installed(&view).unwrap());
        (self.shares, self.threshold) = (new_shares, threshold);
    }

    fn write(&mut self) {
        let name = PolicyName::parse(&format!("p{}", self.written.len())).unwrap();
        let record = PolicyRecord::new(name.clone(), "canary".into());
        let key = crate::policy::policy_key(&self.active, &name);
        let mut txn = Txn::default();
        txn.insert_in::<Policies>(
            &View::root(&self.store, &self.active),
            &key,
            &record,
            &mut self.random,
        )
        .unwrap();
        self.written.push(name);
        self.commit(txn);
    }

    /// Asserts that `barrier` can decrypt everything written so far.
    fn assert_reads_all(&self, barrier: &Barrier) {
        let view = View::root(&self.store, barrier);
        for name in &self.written {
            let key = crate::policy::policy_key(barrier, name);
            assert!(view.get::<Policies>(&key).unwrap().is_some());
        }
    }
}

proptest! {
    #![proptest_config(cases(48))]

    /// Nodes follow the key changes at random points, and once more at the end.
    ///
    /// Guards against a rekey that leaves stale root key copies under older terms, and against a
    /// rotation that stores the root key only under the new term. Either would lock out a lagging
    /// node.
    #[test]
    fn lagging_nodes_follow_key_changes(
        seed: u64,
        steps in prop::collection::vec((0u8..3, prop::collection::vec(any::<bool>(), 3)), 1..24),
    ) {
        let mut cluster = TestCluster::new(seed);
        let mut nodes: Vec<Barrier> = (0..3).map(|_| cluster.caught_up_barrier(&cluster.active).unwrap()).collect();
        let mut old_shares: Vec<Vec<Share>> = Vec::new();
        for (step, follows) in steps {
            match step {
                0 => cluster.rotate(),
                1 => {
                    old_shares.push(cluster.shares.clone());
                    let threshold = 2 + (old_shares.len() % 4) as u8;
                    cluster.rekey(threshold + 1, threshold);
                }
                _ => cluster.write(),
            }
            for (node, follows) in nodes.iter_mut().zip(follows) {
                if follows {
                    *node = cluster.caught_up_barrier(node).unwrap();
                    prop_assert_eq!(node.term(), cluster.active.term());
                    cluster.assert_reads_all(node);
                }
            }
        }
        for node in &nodes {
            let node = cluster.caught_up_barrier(node).unwrap();
            prop_assert_eq!(node.term(), cluster.active.term());
            cluster.assert_reads_all(&node);
        }
        // The current shares decrypt the keyring from scratch, and the old ones are rejected.
        let threshold = usize::from(cluster.threshold);
        let combined = shamir::combine(&cluster.shares[..threshold]).unwrap();
        let root = RootKey::from_slice(combined.expose()).unwrap();
        let sealed = read_plain::<Keyrings>(&cluster.store, &()).unwrap().unwrap();
        let keyring = Keyring::open(&root, &sealed).unwrap();
        cluster.assert_reads_all(&Barrier::new(&keyring).unwrap());
        for old in &old_shares {
            prop_assert!(matches!(cluster.verify_quorum(old), Err(SealError::WrongShares)));
            let mixed: Vec<Share> = old[..1].iter().chain(&cluster.shares[1..threshold]).cloned().collect();
            prop_assert!(matches!(cluster.verify_quorum(&mixed), Err(SealError::WrongShares)));
        }
        if threshold > 2 {
            let few = cluster.verify_quorum(&cluster.shares[..threshold - 1]);
            prop_assert!(matches!(few, Err(SealError::WrongShares)));
        }
        prop_assert!(cluster.verify_quorum(&cluster.shares[..threshold]).is_ok());
    }
}

#[test]
fn rotation_applies_only_to_new_writes() {
    let mut cluster = TestCluster::new(1);
    cluster.write();
    cluster.rotate();
    cluster.write();
    let view = View::root(&cluster.store, &cluster.active);
    let rows = view.range_of::<Policies>(&[]);
    let terms: Vec<u8> = cluster
        .store
        .records()
        .range(rows.0..rows.1)
        .map(|(_, stored)| stored.value[4])
        .collect();
    assert!(terms.contains(&1) && terms.contains(&2), "{terms:?}");
    drop(view);
    cluster.assert_reads_all(&cluster.active);
}

#[test]
fn following_fails_after_too_many_missed_rotations() {
    let mut cluster = TestCluster::new(2);
    let start = cluster.caught_up_barrier(&cluster.active).unwrap();
    for _ in 0..ROOT_KEY_COPY_TERMS_MAX {
        cluster.rotate();
    }
    assert!(cluster.caught_up_barrier(&start).is_ok());
    cluster.rotate();
    assert!(matches!(
        cluster.caught_up_barrier(&start),
        Err(SealError::Missing(_))
    ));
    let copies = range_of::<RootKeysBefore>(&[]);
    let copy_count = cluster.store.records().range(copies.0..copies.1).count();
    assert_eq!(copy_count, ROOT_KEY_COPY_TERMS_MAX as usize);
}

#[test]
fn another_cluster_is_not_followed() {
    let (cluster, other) = (TestCluster::new(3), TestCluster::new(4));
    assert!(cluster.caught_up_barrier(&other.active).is_err());
}

/// A quorum that was verified before a rekey is no longer valid.
#[test]
fn rekey_invalidates_an_earlier_quorum() {
    let mut cluster = TestCluster::new(5);
    let quorum = cluster.verify_quorum(&cluster.shares[..3]).unwrap();
    cluster.rekey(3, 2);
    let (candidate, _) =
        CandidateKey::generate(ShareKind::Root, 1, 1, &mut cluster.random).unwrap();
    let view = View::root(&cluster.store, &cluster.active);
    let now = UnixMillis::new(9);
    let result = rekey(&view, &quorum, &candidate, now, &mut TestRandom::new(1));
    assert!(matches!(result, Err(SealError::Stale)));
}

/// With auto-unseal, recovery shares prove the quorum. Rekeying them leaves the keyring unchanged.
#[test]
fn auto_unseal_uses_recovery_shares_for_the_quorum() {
    let mut cluster = TestCluster::new(6);
    let recovery = RootKey::generate(&mut cluster.random);
    let shares = shamir::split(recovery.expose(), 3, 2, &mut cluster.random).unwrap();
    let mut txn = Txn::default();
    let barrier = &cluster.active;
    txn.insert::<RecoveryKeys>(barrier, &(), &recovery, &mut cluster.random)
        .unwrap();
    let stored = StoredRootKey {
        provider: "static".into(),
        key_id: "k".into(),
        sealed: vec![1],
    };
    txn.insert_plain::<StoredRootKeys>(&(), &stored).unwrap();
    let before = read_plain::<Keyrings>(&cluster.store, &()).unwrap();
    cluster.commit(txn);
    assert!(cluster.verify_quorum(&cluster.shares[..3]).is_err());
    let quorum = cluster.verify_quorum(&shares[1..]).unwrap();
    let now = UnixMillis::new(4);
    let candidate = |kind| CandidateKey::generate(kind, 5, 3, &mut TestRandom::new(8)).unwrap();
    let (root_candidate, _) = candidate(ShareKind::Root);
    let (recovery_candidate, new_shares) = candidate(ShareKind::Recovery);
    let view = View::root(&cluster.store, &cluster.active);
    let result = rekey(
        &view,
        &quorum,
        &root_candidate,
        now,
        &mut TestRandom::new(1),
    );
    assert!(matches!(result, Err(SealError::Stale)));
    let txn = rekey(
        &view,
        &quorum,
        &recovery_candidate,
        now,
        &mut TestRandom::new(1),
    )
    .unwrap();
    drop(view);
    cluster.commit(txn);
    assert!(cluster.verify_quorum(&shares[1..]).is_err());
    assert!(cluster.verify_quorum(&new_shares[..3]).is_ok());
    let after: Option<Bytes> = read_plain::<Keyrings>(&cluster.store, &()).unwrap();
    assert_eq!(before, after);
    let shamir_cluster = TestCluster::new(7);
    let view = View::root(&shamir_cluster.store, &shamir_cluster.active);
    assert!(matches!(
        has_shares(&view, ShareKind::Recovery),
        Err(SealError::NoSuchShares(_))
    ));
}

/// Replacing the root key under auto-unseal updates the provider's record, lets lagging nodes
/// follow, and keeps the recovery shares.
///
/// Guards against leaving the provider's record unchanged.
#[test]
fn root_key_can_be_replaced_under_auto_unseal() {
    let mut cluster = TestCluster::new(8);
    let recovery = RootKey::generate(&mut cluster.random);
    let shares = shamir::split(recovery.expose(), 3, 2, &mut cluster.random).unwrap();
    let stored = |id: &str| StoredRootKey {
        provider: "static".into(),
        key_id: id.into(),
        sealed: vec![1],
    };
    let mut txn = Txn::default();
    txn.insert::<RecoveryKeys>(&cluster.active, &(), &recovery, &mut cluster.random)
        .unwrap();
    txn.insert_plain::<StoredRootKeys>(&(), &stored("old"))
        .unwrap();
    cluster.commit(txn);
    cluster.write();
    let lagging = cluster.caught_up_barrier(&cluster.active).unwrap();
    cluster.rotate();
    let before = read_plain::<SealConfigs>(&cluster.store, &()).unwrap();
    let quorum = cluster.verify_quorum(&shares[..2]).unwrap();
    let new_root_key = RootKey::generate(&mut cluster.random);
    let candidate = CandidateKey::from_provider(new_root_key.clone(), stored("new"));
    let view = View::root(&cluster.store, &cluster.active);
    let now = UnixMillis::new(4);
    let txn = rekey(&view, &quorum, &candidate, now, &mut TestRandom::new(1)).unwrap();
    drop(view);
    cluster.commit(txn);
    assert!(follow(&cluster.store, &lagging).unwrap().root == new_root_key);
    cluster.assert_reads_all(&cluster.caught_up_barrier(&lagging).unwrap());
    let stored_key = read_plain::<StoredRootKeys>(&cluster.store, &()).unwrap();
    assert_eq!(stored_key, Some(stored("new")));
    let config = read_plain::<SealConfigs>(&cluster.store, &()).unwrap();
    assert_eq!(config, before);
    assert!(cluster.verify_quorum(&shares[1..]).is_ok());
    // A cluster that uses unseal shares rejects a provider-protected candidate.
    let shamir_cluster = TestCluster::new(9);
    let quorum = shamir_cluster
        .verify_quorum(&shamir_cluster.shares[..3])
        .unwrap();
    let view = View::root(&shamir_cluster.store, &shamir_cluster.active);
    let result = rekey(&view, &quorum, &candidate, now, &mut TestRandom::new(1));
    assert!(matches!(result, Err(SealError::Stale)));
}

/// Rotation is due by age or by operation count, unless it is disabled. A rekey resets neither.
///
/// Guards against measuring age from the epoch, counting operations from before the key was
/// created, and ignoring `enabled`.
#[test]
fn rotation_is_due_by_age_or_operation_count() {
    let mut cluster = TestCluster::new(10);
    let day = Ttl::from_seconds(ROTATION_INTERVAL_SECONDS_MIN).unwrap();
    let at = |seconds: u64| UnixMillis::new(1 + seconds * 1_000);
    let change = |enabled, max_operations, interval| WriteRotationConfig {
        enabled,
        max_operations,
        interval,
    };
    let write = |cluster: &mut TestCluster, change: WriteRotationConfig| {
        let view = View::root(&cluster.store, &cluster.active);
        let txn = write_config(&view, &change, &mut TestRandom::new(1))?;
        drop(view);
        cluster.commit(txn);
        Ok::<_, SealError>(())
    };
    let is_due = |cluster: &TestCluster, now| {
        let view = View::root(&cluster.store, &cluster.active);
        let due = rotate_when_due(&view, now, &mut TestRandom::new(2)).unwrap();
        due.is_some()
    };
    assert!(!is_due(&cluster, UnixMillis::new(u64::MAX)));
    for bad in [
        change(None, Some(ROTATION_OPERATIONS_MIN - 1), None),
        change(None, Some(ROTATION_OPERATIONS_MAX + 1), None),
        change(None, Some(0), None),
        change(None, None, Some(Ttl::from_seconds(86_399).unwrap())),
    ] {
        assert!(matches!(
            write(&mut cluster, bad),
            Err(SealError::Rotation(_))
        ));
    }
    write(&mut cluster, change(None, None, Some(day))).unwrap();
    cluster.rekey(3, 2);
    assert!(!is_due(&cluster, at(86_399)) && is_due(&cluster, at(86_400)));
    let view = View::root(&cluster.store, &cluster.active);
    let txn = rotate_when_due(&view, at(86_400), &mut TestRandom::new(2)).unwrap();
    drop(view);
    cluster.commit(txn.unwrap());
    assert!(!is_due(&cluster, at(2 * 86_400 - 1)) && is_due(&cluster, at(2 * 86_400)));
    write(&mut cluster, change(Some(false), None, None)).unwrap();
    assert!(!is_due(&cluster, at(2 * 86_400)));
    write(&mut cluster, change(Some(true), None, Some(Ttl::ZERO))).unwrap();
    assert!(!is_due(&cluster, at(2 * 86_400)));
    write(
        &mut cluster,
        change(None, Some(ROTATION_OPERATIONS_MIN), None),
    )
    .unwrap();
    // Operations from before the key was created do not count.
    let fewer = ROTATION_OPERATIONS_MIN - 1;
    cluster.store.skip_revisions(fewer);
    assert!(is_due(&cluster, at(1)));
    cluster.rotate();
    assert!(!is_due(&cluster, at(1)));
    cluster.store.skip_revisions(fewer);
    cluster.rekey(4, 3);
    assert!(is_due(&cluster, at(1)));
    cluster.rotate();
    assert!(!is_due(&cluster, at(1)));
    // A restore makes the revision jump ahead, so the count restarts at the restore.
    cluster.store.skip_revisions(ROTATION_OPERATIONS_MAX);
    let mut restored = Txn::default();
    restored.insert_plain::<RestoreMarks>(&(), &()).unwrap();
    cluster.commit(restored);
    assert!(!is_due(&cluster, at(1)));
    cluster.store.skip_revisions(fewer + 1);
    assert!(is_due(&cluster, at(1)));
}

#[test]
fn stored_root_key_decrypts_only_with_its_key() {
    let mut random = TestRandom::new(9);
    let root = RootKey::generate(&mut random);
    let (key, other) = (Secret::new([7; 32]), Secret::new([8; 32]));
    let sealed = seal_stored(&key, &root, &mut random).unwrap();
    assert!(open_stored(&key, &sealed).unwrap() == root);
    assert!(open_stored(&other, &sealed).is_err());
    for at in 0..sealed.len() {
        let mut changed = sealed.clone();
        changed[at] ^= 1;
        assert!(open_stored(&key, &changed).is_err());
    }
    assert!(open_stored(&key, &[]).is_err());
}

impl TestCluster {
    fn new_provider_seal(&mut self) -> NewSeal {
        let root = RootKey::generate(&mut self.random);
        let stored = StoredRootKey {
            provider: "test".to_owned(),
            key_id: String::new(),
            sealed: root.expose().to_vec(),
        };
        NewSeal::Provider(root, stored)
    }

    fn migrate(&mut self, quorum: &ShareQuorum, seal: &NewSeal) -> Result<(), SealError> {
        let view = View::root(&self.store, &self.active);
        let txn = migrate(&view, quorum, seal, UnixMillis::new(4), &mut self.random)?;
        self.commit(txn);
        Ok(())
    }

    fn is_unsealed_by(&self, key: &[u8]) -> bool {
        let sealed = read_plain::<Keyrings>(&self.store, &()).unwrap().unwrap();
        Keyring::open(&RootKey::from_slice(key).unwrap(), &sealed).is_ok()
    }
}

#[test]
fn migrations_keep_the_shares_and_retire_the_old_seal() {
    let mut cluster = TestCluster::new(1);
    let lagging = cluster.caught_up_barrier(&cluster.active).unwrap();
    let backup = SharesBackup {
        nonce: "backup".to_owned(),
        shares: Vec::new(),
    };
    let mut txn = Txn::default();
    let (barrier, random) = (&cluster.active, &mut cluster.random);
    txn.insert::<SharesBackups>(barrier, &ShareKind::Root, &backup, random)
        .unwrap();
    cluster.commit(txn);
    let shared = shamir::combine(&cluster.shares[..3]).unwrap();
    let mut previous = shared.expose().to_vec();
    for to_provider in [true, true, false] {
        cluster.write();
        cluster.rotate();
        let quorum = cluster.verify_quorum(&cluster.shares[..3]).unwrap();
        let seal = if to_provider {
            cluster.new_provider_seal()
        } else {
            NewSeal::Shamir
        };
        cluster.migrate(&quorum, &seal).unwrap();
        let repeated = cluster.migrate(&quorum, &seal);
        assert!(matches!(repeated, Err(SealError::Stale)));

        let stored = read_plain::<StoredRootKeys>(&cluster.store, &()).unwrap();
        assert_eq!(stored.is_some(), to_provider);
        let current = stored.map_or_else(|| shared.expose().to_vec(), |stored| stored.sealed);
        assert!(cluster.is_unsealed_by(&current) && !cluster.is_unsealed_by(&previous));
        assert_eq!(cluster.is_unsealed_by(shared.expose()), !to_provider);
        previous = current;
        cluster.verify_quorum(&cluster.shares[2..]).unwrap();
        cluster.assert_reads_all(&cluster.caught_up_barrier(&lagging).unwrap());
        let view = View::root(&cluster.store, &cluster.active);
        let has_backup = |kind| view.get::<SharesBackups>(&kind).unwrap().is_some();
        assert_eq!(has_backup(ShareKind::Recovery), to_provider);
        assert_eq!(has_backup(ShareKind::Root), !to_provider);
    }
}

#[test]
fn migration_needs_the_current_shares() {
    let mut cluster = TestCluster::new(1);
    let seal = cluster.new_provider_seal();
    let quorum = cluster.verify_quorum(&cluster.shares[..3]).unwrap();
    cluster.rekey(3, 2);
    let result = cluster.migrate(&quorum, &seal);
    assert!(matches!(result, Err(SealError::Stale)));
}

impl TestCluster {
    fn with_provider() -> Self {
        let mut cluster = Self::new(1);
        let seal = cluster.new_provider_seal();
        cluster.migrate(&cluster.quorum(), &seal).unwrap();
        cluster
    }

    fn quorum(&self) -> ShareQuorum {
        self.verify_quorum(&self.shares).unwrap()
    }

    fn enable_recovery_unseal(&mut self) -> Result<(), SealError> {
        let quorum = self.quorum();
        let view = View::root(&self.store, &self.active);
        let txn = recovery::enable(&view, &quorum, &mut self.random)?;
        self.commit(txn);
        Ok(())
    }

    fn install(&mut self, candidate: &CandidateKey) {
        let (quorum, now) = (self.quorum(), UnixMillis::new(5));
        let view = View::root(&self.store, &self.active);
        let txn = rekey(&view, &quorum, candidate, now, &mut self.random).unwrap();
        self.commit(txn);
    }

    fn is_recovered_by(&self, shares: &[Share]) -> bool {
        let key = RootKey::from_slice(shamir::combine(shares).unwrap().expose()).unwrap();
        let root = recovery::recover_root_key(&self.store, &key);
        root.is_ok_and(|root| self.is_unsealed_by(root.expose()))
    }
}

#[test]
fn recovery_unseal_follows_every_key_change() {
    let mut cluster = TestCluster::with_provider();
    assert!(!cluster.is_recovered_by(&cluster.shares));
    cluster.enable_recovery_unseal().unwrap();
    cluster.rotate();
    assert!(cluster.is_recovered_by(&cluster.shares));

    let NewSeal::Provider(root, stored) = cluster.new_provider_seal() else {
        unreachable!()
    };
    cluster.install(&CandidateKey::from_provider(root, stored));
    assert!(cluster.is_recovered_by(&cluster.shares));

    let (candidate, shares) =
        CandidateKey::generate(ShareKind::Recovery, 3, 2, &mut cluster.random).unwrap();
    cluster.install(&candidate);
    let old_shares = std::mem::replace(&mut cluster.shares, shares);
    assert!(cluster.is_recovered_by(&cluster.shares) && !cluster.is_recovered_by(&old_shares));

    let seal = cluster.new_provider_seal();
    cluster.migrate(&cluster.quorum(), &seal).unwrap();
    assert!(cluster.is_recovered_by(&cluster.shares));
    cluster
        .migrate(&cluster.quorum(), &NewSeal::Shamir)
        .unwrap();
    assert!(!recovery::is_enabled(&cluster.store).unwrap());
    let result = cluster.enable_recovery_unseal();
    assert!(matches!(result, Err(SealError::NoSuchShares(_))));
}

#[test]
fn keys_from_before_disabling_do_not_open_the_later_state() {
    let mut cluster = TestCluster::with_provider();
    cluster.enable_recovery_unseal().unwrap();
    let oldest = cluster.caught_up_barrier(&cluster.active).unwrap();
    cluster.rotate();
    cluster.write();
    let old = follow(&cluster.store, &cluster.active).unwrap();

    let NewSeal::Provider(root, stored) = cluster.new_provider_seal() else {
        unreachable!()
    };
    let view = View::root(&cluster.store, &cluster.active);
    let now = UnixMillis::new(6);
    let txn = recovery::disable(&view, &root, &stored, now, &mut cluster.random);
    cluster.store.commit(txn.unwrap().into_ops());
    let sealed = read_plain::<Keyrings>(&cluster.store, &())
        .unwrap()
        .unwrap();
    cluster.active = Barrier::new(&Keyring::open(&root, &sealed).unwrap()).unwrap();

    assert!(!cluster.is_recovered_by(&cluster.shares));
    assert!(cluster.is_unsealed_by(root.expose()) && !cluster.is_unsealed_by(old.root.expose()));

    // Excluding former key holders: disable, rekey, enable.
    let (candidate, shares) =
        CandidateKey::generate(ShareKind::Recovery, 3, 2, &mut cluster.random).unwrap();
    cluster.install(&candidate);
    cluster.shares = shares;
    cluster.enable_recovery_unseal().unwrap();
    for barrier in [oldest, Barrier::new(&old.keyring).unwrap()] {
        assert!(shared_key(&View::root(&cluster.store, &barrier)).is_err());
        assert!(cluster.caught_up_barrier(&barrier).is_err());
    }
    cluster.assert_reads_all(&cluster.active);
}
