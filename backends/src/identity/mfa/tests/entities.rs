//! Tests of the enrollments that an entity's read and the list of entities show.

use super::*;

/// Returns an entity's methods, after checking that its read and the list agree.
fn enrolled(fixture: &mut Fixture, entity: &str) -> Value {
    let cluster = &mut fixture.cluster;
    let mut read = cluster
        .read(&format!("identity/entity/id/{entity}"))
        .unwrap();
    let list = cluster
        .request("identity/entity/id", TestRequest::List("", 10))
        .unwrap();
    let listed: Value = serde_json::from_str(&list.key_info[entity]).unwrap();

    for field in ["disabled", "merged_entity_ids", "mfa_method_ids"] {
        assert_eq!(listed.get(field), Some(&read[field]), "{field}");
    }
    read["mfa_method_ids"].take()
}

#[test]
fn an_entity_shows_the_existing_methods_in_which_it_is_enrolled() {
    let mut fixture = Fixture::unenforced();
    let ann = fixture.ann.clone();
    let bob = fixture.add_user("bob");
    let mut methods = [fixture.method.clone(), fixture.add_method("key")];
    methods.sort();
    fixture.enroll("ann", "key");

    assert_eq!(enrolled(&mut fixture, &ann), json!(methods));
    assert_eq!(enrolled(&mut fixture, &bob), json!([]));

    fixture
        .cluster
        .delete(&format!("{METHODS}/{}", methods[0]))
        .unwrap();
    assert_eq!(enrolled(&mut fixture, &ann), json!([methods[1]]));
}

#[test]
fn a_moved_alias_leaves_its_enrollment_on_the_earlier_entity() {
    let mut fixture = Fixture::unenforced();
    let earlier = fixture.ann.clone();
    fixture.write(
        &format!("identity/entity/id/{earlier}"),
        json!({"name": "old"}),
    );
    let declared = text(&fixture.write("identity/entity", json!({"name": "ann"}))["id"]);
    let alias =
        json!({"name": "ann", "mount_accessor": fixture.accessor, "canonical_id": declared});
    fixture.write("identity/entity-alias", alias);

    let read = fixture.cluster.read("identity/entity/name/ann").unwrap();
    let expected =
        json!({"id": earlier, "name": "old", "merged_entity_ids": [], "all_aliases_moved": true});
    assert_eq!(read["earlier_entities"], json!([expected]));
    assert_eq!(read["earlier_entities_complete"], true);

    assert_eq!(enrolled(&mut fixture, &declared), json!([]));
    assert_eq!(enrolled(&mut fixture, &earlier), json!([fixture.method]));
}
