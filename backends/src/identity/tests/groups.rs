//! Tests of the endpoints for groups, group aliases and merging.

use tenure_core::token::Revocations;

use super::*;

/// Creates an entity, group or alias, and returns its ID.
fn create(cluster: &mut TestCluster, kind: &str, data: Value) -> String {
    let created = cluster.write(&format!("identity/{kind}"), data).unwrap();
    created["id"].as_str().unwrap().to_owned()
}

fn assert_has(data: &Value, expected: Value) {
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(data.get(field), Some(value), "{field}");
    }
}

#[test]
fn groups_are_managed() {
    let (mut cluster, _) = cluster_with_user(1);
    let ann = create(&mut cluster, "entity", json!({"name": "ann"}));
    let team = json!({"name": "Team/A", "member_entity_ids": [ann, ann], "policies": "b,A"});
    let team = create(&mut cluster, "group", team);
    let top = create(
        &mut cluster,
        "group/name/top",
        json!({"member_group_ids": team}),
    );
    let updated = cluster.write(
        "identity/group",
        json!({"name": "Team/A", "metadata": {"k": "v"}}),
    );
    assert_eq!(updated.unwrap(), Value::Null);
    let data = cluster.read("identity/group/name/team/a").unwrap();
    let expected = json!({
        "id": team, "name": "Team/A", "type": "internal", "policies": ["b", "A"], "alias": {},
        "metadata": {"k": "v"}, "member_entity_ids": [ann], "member_group_ids": null,
        "parent_group_ids": [top], "modify_index": 2,
    });
    assert_has(&data, expected);
    let expected = json!({
        "direct_group_ids": [team], "inherited_group_ids": [top], "group_ids": [team, top],
    });
    assert_has(&cluster.read("identity/entity/name/ann").unwrap(), expected);
    create(&mut cluster, "group/name/third", json!({}));
    assert_eq!(
        cluster.list("identity/group/name").unwrap(),
        ["Team/A", "third", "top"]
    );
    assert!(cluster.list("identity/group/id").unwrap().contains(&top));

    // `null` clears a list.
    let path = format!("identity/group/id/{team}");
    let change = json!({"name": "b", "member_entity_ids": null, "policies": null});
    cluster.write(&path, change).unwrap();
    let expected = json!({"name": "b", "member_entity_ids": [], "policies": []});
    assert_has(&cluster.read(&path).unwrap(), expected);
    assert_eq!(
        reason(cluster.read("identity/group/name/Team/A")),
        "SECRET_NOT_FOUND"
    );
    for _ in 0..2 {
        cluster.delete(&path).unwrap();
    }
    assert_eq!(
        reason(cluster.read("identity/group/name/b")),
        "SECRET_NOT_FOUND"
    );
    let top = cluster.read("identity/group/name/top").unwrap();
    assert_has(&top, json!({"member_group_ids": null}));
}

#[test]
fn group_is_found_by_id_name_and_alias() {
    let (mut cluster, mount) = cluster_with_user(2);
    let alias = json!({"name": "On Call", "mount_accessor": mount});
    let alias = create(&mut cluster, "group-alias", alias);
    let path = format!("identity/group-alias/id/{alias}");
    let alias_data = cluster.read(&path).unwrap();
    assert_has(
        &alias_data,
        json!({"name": "On Call", "mount_path": "auth/up/"}),
    );
    assert_eq!(
        cluster.list("identity/group-alias/id").unwrap(),
        [alias.as_str()]
    );
    let listed = cluster.request("identity/group-alias/id", TestRequest::List("", 10));
    assert_eq!(listed.unwrap().key_info[&alias], alias_data.to_string());
    let by_id = json!({"id": alias_data["canonical_id"]});
    let group = cluster.write("identity/lookup/group", by_id).unwrap();
    let expected = json!({"type": "external", "alias": alias_data, "member_entity_ids": null});
    assert_has(&group, expected);
    let by_alias = [
        json!({"alias_id": alias}),
        json!({"alias_name": "on call", "alias_mount_accessor": mount}),
    ];
    for criteria in by_alias.iter().chain([&json!({"name": group["name"]})]) {
        let found = cluster.write("identity/lookup/group", criteria.clone());
        assert_eq!(found.unwrap(), group, "{criteria}");
    }
    cluster.delete(&path).unwrap();
    assert_eq!(reason(cluster.read(&path)), "SECRET_NOT_FOUND");
    for criteria in by_alias {
        let found = cluster.write("identity/lookup/group", criteria);
        assert_eq!(found.unwrap(), Value::Null);
    }
}

#[test]
fn invalid_requests_name_the_field_and_change_nothing() {
    let (mut cluster, mount) = cluster_with_user(3);
    let ann = create(&mut cluster, "entity", json!({}));
    let a = create(&mut cluster, "group/name/a", json!({}));
    let x = create(&mut cluster, "group/name/x", json!({"type": "external"}));
    let alias = |name: &str, mount: &str, group: &str| json!({"name": name, "mount_accessor": mount, "canonical_id": group});
    create(&mut cluster, "group-alias", alias("x", &mount, &x));
    let merge = |from: &[&str], to: &str| json!({"from_entity_ids": from, "to_entity_id": to});
    let before = cluster.store.records().clone();
    for (path, data, field) in [
        ("group", json!({"policies": ["p", " ROOT "]}), "policies"),
        ("group", json!({"id": ann}), "id"),
        ("group", json!({"id": a, "name": "X"}), "name"),
        ("group", json!({"name": "a\nb"}), "name"),
        ("group/name/other", json!({"id": a}), "id"),
        ("entity/name/other", json!({"id": ann}), "id"),
        ("group/name/a", json!({"type": "external"}), "type"),
        (
            "group/name/a",
            json!({"member_entity_ids": [ann, x]}),
            "member_entity_ids",
        ),
        (
            "group/name/a",
            json!({"member_entity_ids": "ann"}),
            "member_entity_ids",
        ),
        (
            "group/name/a",
            json!({"member_group_ids": [ann]}),
            "member_group_ids",
        ),
        (
            "group/name/a",
            json!({"member_group_ids": [a]}),
            "member_group_ids",
        ),
        (
            "group/name/x",
            json!({"member_entity_ids": []}),
            "member_entity_ids",
        ),
        (
            "group/name/x",
            json!({"member_group_ids": [a]}),
            "member_group_ids",
        ),
        ("group-alias", alias("y", &mount, &a), "canonical_id"),
        ("group-alias", alias("y", &mount, &ann), "canonical_id"),
        ("group-alias", alias("X", &mount, ""), "name"),
        ("group-alias", alias("", &mount, ""), "name"),
        ("group-alias", alias("y", "none", ""), "mount_accessor"),
        ("group-alias", json!({"id": ann}), "id"),
        ("entity/merge", merge(&[], &ann), "from_entity_ids"),
        ("entity/merge", merge(&[&ann], &ann), "from_entity_ids"),
        ("entity/merge", merge(&[&a], &ann), "from_entity_ids"),
        ("entity/merge", merge(&[&ann], &a), "to_entity_id"),
    ] {
        let result = cluster.write(&format!("identity/{path}"), data.clone());
        let error = result.unwrap_err().to_string();
        assert!(
            error.starts_with(&format!("{field}: ")),
            "{path} {data}: {error}"
        );
    }
    assert!(*cluster.store.records() == before);
}

#[test]
fn merged_entity_is_listed_and_gone() {
    let (mut cluster, _) = cluster_with_user(4);
    let ann = create(&mut cluster, "entity/name/ann", json!({"policies": "a"}));
    let bob = create(&mut cluster, "entity/name/bob", json!({"policies": "b"}));
    let merge = json!({"from_entity_ids": [bob, bob], "to_entity_id": ann});
    cluster.write("identity/entity/merge", merge).unwrap();
    let expected = json!({"merged_entity_ids": [bob], "policies": ["a"]});
    assert_has(&cluster.read("identity/entity/name/ann").unwrap(), expected);
    assert_eq!(cluster.list("identity/entity/id").unwrap(), [ann]);
}

/// Returns the `key_info` of an ID in a list, and the number of rows that the list has scanned.
fn listed(cluster: &mut TestCluster, kind: &str, id: &str) -> (Value, usize) {
    cluster.store.take_scanned_rows();
    let reply = cluster.request(&format!("identity/{kind}/id"), TestRequest::List("", 100));

    let details = reply.unwrap().key_info[id].parse().unwrap();
    let scanned = cluster.store.take_scanned_rows();

    // The test cluster also loads the revocations after each request.
    Revocations::load(&cluster.store).unwrap();
    (details, scanned - cluster.store.take_scanned_rows())
}

#[test]
fn group_list_has_current_counts_and_reads_no_members() {
    for mut cluster in [TestCluster::new(5), TestCluster::in_tenant(5)] {
        let cluster = &mut cluster;
        let ids = [(); 10].map(|()| create(cluster, "entity", json!({})));
        let team = create(
            cluster,
            "group/name/team",
            json!({"member_entity_ids": ids}),
        );
        let counts = |cluster: &mut TestCluster| {
            let (details, rows) = listed(cluster, "group", &team);
            let count = |field: &str| details[field].as_u64().unwrap();
            (
                count("num_member_entities"),
                count("num_parent_groups"),
                rows,
            )
        };
        assert_eq!(counts(cluster), (10, 0, 1));
        assert_eq!(counts(cluster), (10, 0, 0));

        // Neither of these changes writes the group's record.
        let path = format!("identity/entity/id/{}", ids[0]);
        cluster.delete(&path).unwrap();
        assert_eq!(counts(cluster), (9, 0, 1));

        let merge = json!({"from_entity_ids": ids[1..3], "to_entity_id": ids[3]});
        cluster.write("identity/entity/merge", merge).unwrap();
        assert_eq!(counts(cluster), (7, 0, 1));

        create(cluster, "group/name/top", json!({"member_group_ids": team}));
        assert_eq!(counts(cluster), (7, 1, 2));

        cluster.delete("identity/group/name/top").unwrap();
        assert_eq!(counts(cluster), (7, 0, 1));
    }
}

#[test]
fn entity_list_is_read_again_only_after_its_details_change() {
    let (mut cluster, mount) = cluster_with_user(6);
    let cluster = &mut cluster;
    let ann = create(cluster, "entity/name/ann", json!({}));
    assert_eq!(listed(cluster, "entity", &ann).1, 1);

    create(cluster, "group", json!({}));
    assert_eq!(listed(cluster, "entity", &ann).1, 0);

    let alias = json!({"name": "ann", "mount_accessor": mount, "canonical_id": ann});
    create(cluster, "entity-alias", alias);
    let (details, _) = listed(cluster, "entity", &ann);
    assert_eq!(details["aliases"][0]["mount_path"], "auth/up/");

    let method = json!({"issuer": "shop", "method_name": "app"});
    let method = cluster.write("identity/mfa/method/totp", method).unwrap();
    assert_eq!(
        listed(cluster, "entity", &ann).0["mfa_method_ids"],
        json!([])
    );

    cluster.enroll_only_entity();
    let (details, _) = listed(cluster, "entity", &ann);
    assert_eq!(details["mfa_method_ids"], json!([method["method_id"]]));
    assert_eq!(listed(cluster, "entity", &ann).1, 0);

    // This changes no row but the enrollment.
    let enrollment = json!({"method_id": method["method_id"], "entity_id": ann});
    let destroy = "identity/mfa/method/totp/admin-destroy";
    cluster.write(destroy, enrollment).unwrap();
    let (details, _) = listed(cluster, "entity", &ann);
    assert_eq!(details["mfa_method_ids"], json!([]));

    cluster.delete_mount("auth/up");
    let (details, _) = listed(cluster, "entity", &ann);
    assert_eq!(details["aliases"][0]["mount_path"], "");
}
