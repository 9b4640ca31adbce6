//! Tests of the identity endpoints. The tests in `core` cover the behaviour of entities.

mod groups;

use super::*;
use crate::{auth::userpass, testing::*};

/// Returns a cluster with userpass at `auth/up` and the user ann, and the mount's accessor.
fn cluster_with_user(seed: u64) -> (TestCluster, String) {
    let mut cluster = TestCluster::new(seed);
    cluster.mount("auth/up", &userpass::BACKEND);
    let accessor = cluster.rows::<tenure_core::state::Mounts>()[0].value[0]
        .accessor
        .clone();
    let ann = json!({"password": "pw", "policies": "p"});
    cluster.write("auth/up/users/ann", ann).unwrap();
    (cluster, accessor)
}

#[test]
fn entity_is_found_by_id_name_and_alias() {
    let (mut cluster, mount) = cluster_with_user(1);
    let credentials = json!({"password": "pw"});
    let created = cluster.log_in("auth/up/login/ann", credentials).unwrap();
    let id = created.info.entity.unwrap().to_string();
    let path = format!("identity/entity/id/{id}");
    let data = cluster.read(&path).unwrap();
    let alias = &data["aliases"][0];
    assert_eq!(
        (&alias["name"], &alias["mount_path"], &alias["mount_type"]),
        (&json!("ann"), &json!("auth/up/"), &json!("userpass"))
    );
    cluster
        .write(
            &path,
            json!({"name": "Ann", "metadata": {"team": "x"}, "policies": "a,B"}),
        )
        .unwrap();
    let data = cluster.read("identity/entity/name/ANN").unwrap();
    assert_eq!(
        (&data["id"], &data["policies"], &data["metadata"]),
        (&json!(id), &json!(["a", "B"]), &json!({"team": "x"}))
    );
    for criteria in [
        json!({"id": id}),
        json!({"name": "ann", "id": ""}),
        json!({"alias_id": alias["id"]}),
        json!({"alias_name": "ann", "alias_mount_accessor": mount}),
    ] {
        let found = cluster.write("identity/lookup/entity", criteria.clone());
        assert_eq!(found.unwrap(), data, "{criteria}");
    }
    let no_match = cluster.write("identity/lookup/entity", json!({"name": "bob"}));
    assert_eq!(no_match.unwrap(), Value::Null);
    for criteria in [
        json!({}),
        json!({"name": "ann", "id": id}),
        json!({"alias_name": "ann"}),
    ] {
        let result = cluster.write("identity/lookup/entity", criteria);
        assert_eq!(reason(result), "INVALID_ARGUMENT");
    }
}

/// For a case-insensitive auth method, a login finds the alias regardless of the case it was
/// written in.
#[test]
fn alias_name_is_normalized_by_auth_method() {
    let (mut cluster, mount) = cluster_with_user(3);
    let alias = json!({"name": "ANN", "mount_accessor": mount});
    let alias = cluster.write("identity/entity-alias", alias).unwrap();
    let again = json!({"name": "aNN", "mount_accessor": mount});
    let again = cluster.write("identity/entity-alias", again).unwrap();
    assert_eq!(again, alias);
    let created = cluster.log_in("auth/up/login/Ann", json!({"password": "pw"}));
    let entity = created.unwrap().info.entity.unwrap().to_string();
    assert_eq!(alias["canonical_id"], entity);
    let path = format!("identity/entity-alias/id/{}", alias["id"].as_str().unwrap());
    assert_eq!(cluster.read(&path).unwrap()["name"], "ann");
    cluster.write(&path, json!({"name": "Bob"})).unwrap();
    assert_eq!(cluster.read(&path).unwrap()["name"], "bob");
    let criteria = json!({"alias_name": "BOB", "alias_mount_accessor": mount});
    let found = cluster.write("identity/lookup/entity", criteria).unwrap();
    assert_eq!(found["id"], entity);
}

#[test]
fn entities_and_aliases_are_managed() {
    let (mut cluster, mount) = cluster_with_user(2);
    for list in ["entity/id", "entity/name", "entity-alias/id"] {
        let none = cluster.list(&format!("identity/{list}"));
        assert_eq!(reason(none), "SECRET_NOT_FOUND", "{list}");
    }
    let ann = cluster
        .write("identity/entity", json!({"name": "ann"}))
        .unwrap();
    let again = cluster.write("identity/entity/name/ann", json!({"disabled": true}));
    assert_eq!(again.unwrap(), Value::Null);
    let alias = json!({"name": "ann", "mount_accessor": mount, "canonical_id": ann["id"]});
    let alias = cluster.write("identity/entity-alias", alias).unwrap();
    assert_eq!(alias["canonical_id"], ann["id"]);
    // The alias maps the login to the disabled entity.
    let result = cluster.log_in("auth/up/login/ann", json!({"password": "pw"}));
    assert_eq!(reason(result), "WRONG_CREDENTIALS");

    let path = format!("identity/entity-alias/id/{}", alias["id"].as_str().unwrap());
    let change = json!({"custom_metadata": {"k": "v"}});
    cluster.write(&path, change).unwrap();
    let response = cluster.read(&path).unwrap();
    assert_eq!(response["custom_metadata"], json!({"k": "v"}));
    cluster
        .write("identity/entity", json!({"name": "bob"}))
        .unwrap();
    assert_eq!(
        cluster.list("identity/entity/name").unwrap(),
        ["ann", "bob"]
    );
    assert_eq!(cluster.list("identity/entity/id").unwrap().len(), 2);
    let aliases = cluster.list("identity/entity-alias/id").unwrap();
    assert_eq!(json!(aliases), json!([alias["id"]]));

    cluster.delete(&path).unwrap();
    assert_eq!(reason(cluster.read(&path)), "SECRET_NOT_FOUND");
    for path in ["identity/entity/name/ann", "identity/entity/name/none"] {
        cluster.delete(path).unwrap();
        assert_eq!(reason(cluster.read(path)), "SECRET_NOT_FOUND");
    }
    for (path, data) in [
        ("entity/id/none", json!({"disabled": true})),
        ("entity", json!({"policies": "root"})),
        ("entity-alias", json!({"name": "x"})),
        (
            "entity-alias",
            json!({"name": "x", "mount_accessor": "none"}),
        ),
    ] {
        let result = cluster.write(&format!("identity/{path}"), data);
        assert_eq!(reason(result), "INVALID_ARGUMENT", "{path}");
    }
}
