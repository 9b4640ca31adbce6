//! First logins whose name differs only in case from an enforced alias.

use tenure_core::{
    mount::{ManageMounts, MountChange, tune},
    state::Entities,
    token::{authorize, identify},
    types::{ClusterVersion, Path},
};

use super::*;
use crate::limits::MFA_MEMBERS_QUICK_MAX;

const DENIED: &str = "PERMISSION_DENIED";

impl Fixture {
    /// Logs in with valid credentials for the alias `name`.
    fn log_in_as(&mut self, name: &str, header: &str) -> LoginResult {
        let role =
            json!({"role_id": name, "bind_secret_id": false, "token_bound_cidrs": "10.0.0.0/8"});
        self.write("auth/staff/role/any", role);

        self.log_in(name, header)
    }

    /// Creates an alias with a new entity, and returns the entity's ID.
    fn add_alias(&mut self, name: &str) -> String {
        let alias = json!({"name": name, "mount_accessor": self.accessor});
        text(&self.write("identity/entity-alias", alias)["canonical_id"])
    }
}

#[test]
fn any_other_case_is_denied_in_both_forms_and_creates_nothing() {
    for (stored, sent) in [
        ("eve", "Eve"),
        ("Eve", "eve"),
        ("eVe", "EvE"),
        ("Ünal", "üNAL"),
        ("οδος", "οδοσ"),
        ("straße", "STRASSE"),
        ("irem", "İrem"),
    ] {
        let mut f = Fixture::unenforced();
        f.cluster.store.set_cluster_version(ClusterVersion::MINIMUM);
        let entity = f.add_alias(stored);
        f.enforce("one", json!({"identity_entity_ids": entity}));
        let entities = f.cluster.rows::<Entities>().len();

        for header in ["", "app:123456"] {
            let error = f.log_in_as(sent, header).unwrap_err();
            assert_eq!(error.reason, DENIED, "{sent}");
            assert!(error.log_warning.unwrap().contains(&entity));
        }

        assert_eq!(f.cluster.rows::<Entities>().len(), entities);
    }
}

#[test]
fn a_case_insensitive_mount_denies_the_cases_that_it_does_not_match() {
    let mut f = Fixture::unenforced();
    let root = f.cluster.root.clone();
    let path = Path::parse("auth/staff").unwrap();
    let tuned = f.cluster.commit(|context, random| {
        let caller = identify(context, &root)?;
        let permit = authorize(context, &caller, ManageMounts::Tune(path.clone()))?;
        let change = MountChange {
            case_insensitive_aliases: Some(true),
            ..MountChange::default()
        };
        tune(&permit, &path, change, random)
    });
    tuned.unwrap();

    for (stored, sent, expected) in [
        ("Eve", "EVE", "MFA_REQUIRED"),
        ("yıldız", "YILDIZ", DENIED),
        ("İrem", "irem", DENIED),
        ("straße", "STRASSE", DENIED),
    ] {
        let entity = f.add_alias(stored);
        f.enforce("one", json!({"identity_entity_ids": entity}));

        assert_eq!(reason(f.log_in_as(sent, "")), expected, "{sent}");
    }
}

#[test]
fn a_merged_target_is_found() {
    let mut f = Fixture::unenforced();
    f.enforce("one", json!({"identity_entity_ids": f.ann}));

    let target = f.write("identity/entity", json!({}));
    let merge = json!({"from_entity_ids": [f.ann], "to_entity_id": target["id"]});
    f.write("identity/entity/merge", merge);

    assert_eq!(reason(f.log_in_as("Ann", "")), DENIED);
}

#[test]
fn the_first_and_last_members_of_a_large_subgroup_are_found() {
    let mut f = Fixture::unenforced();
    let mut users: Vec<_> = (0..MFA_MEMBERS_QUICK_MAX + 10)
        .map(|index| (f.add_alias(&format!("User{index}")), index))
        .collect();
    users.sort();

    let ids: Vec<_> = users.iter().map(|(id, _)| id).collect();
    let group = f.write("identity/group", json!({"member_entity_ids": ids}));
    let parent = f.write("identity/group", json!({"member_group_ids": group["id"]}));
    f.enforce("all", json!({"identity_group_ids": parent["id"]}));

    for (_, index) in [&users[0], &users[users.len() - 1]] {
        assert_eq!(reason(f.log_in_as(&format!("user{index}"), "")), DENIED);
    }
    f.log_in_as("other", "").unwrap();
}

#[test]
fn an_enforcement_of_the_mount_does_not_replace_another() {
    let mut f = Fixture::new();
    f.enforce("staff", json!({"identity_entity_ids": f.ann}));
    assert_eq!(reason(f.log_in_as("Ann", "")), "MFA_REQUIRED");

    f.enforce("one", json!({"identity_entity_ids": f.ann}));
    assert_eq!(reason(f.log_in_as("ANN", "")), DENIED);
}

#[test]
fn other_users_keep_their_own_entities() {
    let mut f = Fixture::unenforced();
    f.enforce("one", json!({"identity_entity_ids": f.ann}));

    let bob = f.add_user("bob");
    f.log_in_as("Bob", "").unwrap();
    assert_ne!(f.entity("Bob"), bob);

    f.add_alias("Ann");
    f.log_in_as("Ann", "").unwrap();

    f.cluster.mount("auth/other", &approle::BACKEND);
    let role =
        json!({"role_id": "ANN", "bind_secret_id": false, "token_bound_cidrs": "10.0.0.0/8"});
    f.write("auth/other/role/any", role);
    f.cluster
        .log_in("auth/other/login", json!({"role_id": "ANN"}))
        .unwrap();
}
