//! Compares kv version 2 with a simple model that stores everything in maps.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use tenure_core::state::{KvMetadatas, KvVersions, SecretNames};

use crate::testing::*;

#[derive(Clone, Debug)]
/// An operation on the secret at an index into `NAMES`, which is the first field. `Versions` also
/// has an action (0 delete, 1 undelete, 2 destroy) and a version number. `Move` has the index of
/// the new name.
enum Step {
    Put(u8, Option<u8>),
    Patch(u8),
    Delete(u8),
    Versions(u8, u8, u8),
    MaxVersions(u8, u8),
    DeleteMetadata(u8),
    Move(u8, u8),
    AdvanceTime(u8),
}

/// A version's data, unless it was destroyed, and whether it is deleted.
type Version = (Option<u64>, bool);

#[derive(Default)]
struct Secret {
    versions: BTreeMap<u64, Version>,
    current: u64,
    max: u64,
}

fn step() -> impl Strategy<Value = Step> {
    let name = 0..NAMES.len() as u8;
    prop_oneof![
        6 => (name.clone(), prop::option::of(0..4u8)).prop_map(|(name, cas)| Step::Put(name, cas)),
        2 => name.clone().prop_map(Step::Patch),
        2 => name.clone().prop_map(Step::Delete),
        8 => (name.clone(), 0..3u8, 1..4u8).prop_map(|(name, what, version)| Step::Versions(name, what, version)),
        1 => (name.clone(), 0..4u8).prop_map(|(name, max)| Step::MaxVersions(name, max)),
        6 => (name.clone(), name.clone()).prop_map(|(old, new)| Step::Move(old, new)),
        1 => name.prop_map(Step::DeleteMetadata),
        1 => (1..100u8).prop_map(Step::AdvanceTime),
    ]
}

const NAMES: [&str; 4] = ["a", "a/b", "c/d", "c/e"];

fn add_version(secret: &mut Secret, data: u64) {
    secret.current += 1;
    secret.versions.insert(secret.current, (Some(data), false));
    let max = if secret.max == 0 { 10 } else { secret.max };
    let current = secret.current;
    secret.versions.retain(|version, _| version + max > current);
}

fn apply(cluster: &mut TestCluster, model: &mut BTreeMap<usize, Secret>, step: &Step, count: u64) {
    match *step {
        Step::Put(name, cas) => {
            let name = usize::from(name);
            let mut body = json!({"data": {"n": count}});
            if let Some(cas) = cas {
                body["options"] = json!({"cas": cas});
            }
            let current = model.get(&name).map_or(0, |secret| secret.current);
            let cas_matches = cas.is_none_or(|cas| u64::from(cas) == current);
            let written = cluster.write(&format!("kv/data/{}", NAMES[name]), body);
            assert_eq!(
                reason(written),
                if cas_matches { "OK" } else { "CAS_MISMATCH" }
            );
            if cas_matches {
                add_version(model.entry(name).or_default(), count);
            }
        }
        Step::Patch(name) => {
            let name = usize::from(name);
            let path = format!("kv/data/{}", NAMES[name]);
            let patched = cluster.patch(&path, json!({"data": {"n": count}}));
            let secret = model.get_mut(&name);
            let secret = secret.filter(|secret| {
                let latest = secret.versions.get(&secret.current);
                latest.is_some_and(|(data, deleted)| data.is_some() && !deleted)
            });
            match secret {
                Some(secret) => {
                    patched.unwrap();
                    add_version(secret, count);
                }
                None => assert_eq!(reason(patched), "SECRET_NOT_FOUND"),
            }
        }
        Step::Delete(name) => {
            let name = usize::from(name);
            cluster.delete(&format!("kv/data/{}", NAMES[name])).unwrap();
            if let Some(secret) = model.get_mut(&name)
                && let Some(version) = secret.versions.get_mut(&secret.current)
            {
                version.1 |= version.0.is_some();
            }
        }
        Step::Versions(name, action_index, version) => {
            let name = usize::from(name);
            let action = ["delete", "undelete", "destroy"][usize::from(action_index)];
            let path = format!("kv/{action}/{}", NAMES[name]);
            cluster
                .write(&path, json!({"versions": [version]}))
                .unwrap();
            let secret = model.get_mut(&name);
            let version = secret.and_then(|secret| secret.versions.get_mut(&version.into()));
            if let Some(version) = version.filter(|version| version.0.is_some()) {
                match action {
                    "delete" => version.1 = true,
                    "undelete" => version.1 = false,
                    _ => version.0 = None,
                }
            }
        }
        Step::MaxVersions(name, max) => {
            let name = usize::from(name);
            let path = format!("kv/metadata/{}", NAMES[name]);
            cluster.write(&path, json!({"max_versions": max})).unwrap();
            model.entry(name).or_default().max = max.into();
        }
        Step::DeleteMetadata(name) => {
            let name = usize::from(name);
            cluster
                .delete(&format!("kv/metadata/{}", NAMES[name]))
                .unwrap();
            model.remove(&name);
        }
        Step::Move(old, new) => apply_move(cluster, model, old.into(), new.into()),
        Step::AdvanceTime(seconds) => cluster.advance_seconds(seconds.into()),
    }
}

fn apply_move(
    cluster: &mut TestCluster,
    model: &mut BTreeMap<usize, Secret>,
    old: usize,
    new: usize,
) {
    let expected = match (model.contains_key(&old), model.contains_key(&new)) {
        (true, false) => "OK",
        (false, _) if old != new => "SECRET_NOT_FOUND",
        _ => "INVALID_ARGUMENT",
    };

    let path = format!("kv/move/{}", NAMES[old]);
    let moved = cluster.write(&path, json!({"destination": NAMES[new]}));
    assert_eq!(reason(moved), expected);

    if expected == "OK" {
        let secret = model.remove(&old).unwrap();
        model.insert(new, secret);
    }
}

fn compare_lists(cluster: &mut TestCluster, model: &BTreeMap<usize, Secret>) {
    for directory in ["", "a/", "c/"] {
        let below = model
            .keys()
            .filter_map(|index| NAMES[*index].strip_prefix(directory));
        let entries = below.filter_map(|name| name.split_inclusive('/').next());

        let listed = cluster
            .list(&format!("kv/metadata/{directory}"))
            .unwrap_or_default();
        assert_eq!(
            listed,
            Vec::from_iter(BTreeSet::from_iter(entries)),
            "{directory}"
        );
    }
}

fn compare(cluster: &mut TestCluster, model: &BTreeMap<usize, Secret>) {
    for (index, name) in NAMES.iter().enumerate() {
        let secret = model.get(&index);
        for version in 1..8u64 {
            let read = cluster.read_with(&format!("kv/data/{name}"), json!({"version": version}));
            let expected = secret.and_then(|secret| secret.versions.get(&version));
            match (read, expected) {
                (Ok(read), Some((Some(data), false))) => {
                    assert!(!read.deleted);
                    assert_eq!(reply_json(read)["data"]["n"], json!(data));
                }
                (Ok(read), Some((data, _))) => {
                    assert!(read.deleted);
                    let read = reply_json(read);
                    assert_eq!(read["data"], Value::Null);
                    assert_eq!(read["metadata"]["destroyed"], json!(data.is_none()));
                }
                (read, None) => assert_eq!(reason(read), "SECRET_NOT_FOUND"),
                (read, expected) => panic!("{} {expected:?}", reason(read)),
            }
        }
        let metadata = cluster.read(&format!("kv/metadata/{name}"));
        match secret {
            None => assert_eq!(reason(metadata), "SECRET_NOT_FOUND"),
            Some(secret) => assert_eq!(metadata.unwrap()["current_version"], json!(secret.current)),
        }
    }
    // The store contains exactly the rows that the model expects.
    let versions = model.values().flat_map(|secret| secret.versions.values());
    let stored = versions.filter(|version| version.0.is_some()).count();
    assert_eq!(cluster.rows::<KvVersions>().len(), stored);
    assert_eq!(cluster.rows::<KvMetadatas>().len(), model.len());
    assert_eq!(cluster.rows::<SecretNames>().is_empty(), model.is_empty());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(160))]

    /// Detects bugs such as undeleting a destroyed version, comparing `cas` of a deleted secret
    /// with 0, and leaving a pruned version's data in the store.
    #[test]
    fn kv_2_does_what_the_model_does(seed in any::<u64>(), steps in prop::collection::vec(step(), 1..30)) {
        let mut world = TestCluster::with_kv(seed, 2);
        let mut model = BTreeMap::new();
        for (count, step) in steps.iter().enumerate() {
            apply(&mut world, &mut model, step, count as u64);
            compare(&mut world, &model);
            compare_lists(&mut world, &model);
        }
    }
}
