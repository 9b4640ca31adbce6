use super::*;

const ORDERS: &str = "spiffe/denied/service/orders";

#[test]
fn denied_name_is_not_minted_and_its_earlier_identities_stay_denied() {
    let mut fixture = Fixture::new();
    let (orders, stock) = (fixture.log_in("orders"), fixture.log_in("stock"));
    let (earlier, other) = (fixture.x509(&orders), fixture.x509(&stock));

    let denied = fixture.write(ORDERS, json!({}));
    assert_eq!(denied["spiffe_id"], earlier["spiffe_id"]);
    assert_eq!(fixture.write(ORDERS, json!({})), denied);
    assert_eq!(
        fixture.cluster.list("spiffe/denied").unwrap(),
        ["service/orders"]
    );
    assert!(fixture.is_denied(&earlier) && !fixture.is_denied(&other));
    assert_eq!(
        reason(fixture.mint(&orders, "x509", json!({}))),
        "IDENTITY_DENIED"
    );
    assert_eq!(
        reason(fixture.mint(&orders, "jwt", json!({"audience": "a"}))),
        "IDENTITY_DENIED"
    );

    fixture.cluster.delete(ORDERS).unwrap();
    let later = fixture.x509(&orders);
    assert!(fixture.is_denied(&earlier) && !fixture.is_denied(&later));

    fixture.write(ORDERS, json!({}));
    fixture.wait(48 * 3600);
    assert_eq!(
        fixture.trust()["denials"],
        json!([{"id": denied["spiffe_id"]}])
    );
}

#[test]
fn denial_of_a_name_that_no_role_mints_warns() {
    let mut fixture = Fixture::new();
    let mut warnings = |path| {
        fixture
            .cluster
            .request(path, TestRequest::Write(b""))
            .unwrap()
            .warnings
    };

    assert_eq!(warnings(ORDERS), [""; 0]);
    assert!(
        warnings("spiffe/denied/example.org/service/orders")[0]
            .starts_with("this SPIFFE ID may belong to no service")
    );
    assert!(
        fixture
            .refusal("spiffe/denied/spiffe:/a", json!({}))
            .starts_with("path: must be the path of one")
    );
}

#[test]
fn disabling_an_entity_denies_its_earlier_identities_until_they_expire() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    let earlier = fixture.x509(&orders);

    // No time passes, so only the sequence tells the identities apart.
    fixture.write("identity/entity/name/orders", json!({"disabled": true}));
    assert_eq!(
        reason(fixture.mint(&orders, "x509", json!({}))),
        "INVALID_TOKEN"
    );
    fixture.write("identity/entity/name/orders", json!({"disabled": false}));
    let later = fixture.x509(&orders);
    assert!(fixture.is_denied(&earlier) && !fixture.is_denied(&later));

    fixture.wait(3600);
    assert!(fixture.is_denied(&earlier));
    fixture.wait(600);
    assert_eq!(fixture.trust()["denials"], json!([]));
}

#[test]
fn merged_ids_are_denied_with_their_entity() {
    for is_target_disabled in [false, true] {
        let mut fixture = Fixture::new();
        let orders = fixture.log_in("orders");
        let svid = fixture.x509(&orders);

        let target = json!({"name": "target", "disabled": is_target_disabled});
        let target = fixture.write("identity/entity", target)["id"].take();
        let merge = json!({"from_entity_ids": [orders.entity], "to_entity_id": target});
        fixture.write("identity/entity/merge", merge);
        assert_eq!(fixture.is_denied(&svid), is_target_disabled);

        fixture
            .cluster
            .delete("identity/entity/name/target")
            .unwrap();
        assert!(fixture.is_denied(&svid));
    }
}

#[test]
fn entity_reaches_every_mount_of_its_namespace_and_a_name_only_its_own() {
    let mut fixture = Fixture::new();
    fixture.cluster.enter_new_namespace("team");
    let mut fixture = Fixture::on(fixture.cluster);
    fixture.cluster.mount("second", &super::super::BACKEND);
    fixture.write(
        "second/config",
        json!({"trust_domain": "example.org", "jwt_signing_algorithm": "ES256"}),
    );
    let orders = fixture.log_in("orders");

    fixture.write(ORDERS, json!({}));
    fixture
        .cluster
        .delete("identity/entity/name/orders")
        .unwrap();

    let ids = |cluster: &mut TestCluster, mount: &str| {
        let trust = cluster.read(&format!("{mount}/trust/current")).unwrap();
        Vec::from_iter(
            list(&trust["denials"])
                .iter()
                .map(|entry| text(&entry["id"]).to_owned()),
        )
    };
    assert_eq!(
        ids(&mut fixture.cluster, "spiffe"),
        ["spiffe://example.org/service/orders", &orders.entity]
    );
    assert_eq!(ids(&mut fixture.cluster, "second"), [orders.entity]);
    let root = tenure_core::types::Namespace::ROOT;
    assert_eq!(
        fixture
            .cluster
            .in_namespace(&root, |root| ids(root, "spiffe")),
        [""; 0]
    );
}

#[test]
fn list_is_read_in_pages_and_from_a_sequence() {
    let mut fixture = Fixture::new();
    for number in 0..1_100 {
        fixture.write(&format!("spiffe/denied/service/{number}"), json!({}));
    }
    let read = |fixture: &mut Fixture, earlier: &Value| {
        let since = json!({"since": earlier["sequence"]});
        reply_json(
            fixture
                .cluster
                .read_with("spiffe/trust/current", since)
                .unwrap(),
        )
    };

    let first = fixture.trust();
    let second = read(&mut fixture, &first);
    assert_eq!(
        (&first["has_more"], &second["has_more"]),
        (&json!(true), &json!(false))
    );
    let ids = list(&first["denials"])
        .iter()
        .chain(list(&second["denials"]))
        .map(|entry| text(&entry["id"]));
    assert!(ids.eq((0..1_100).map(|number| format!("spiffe://example.org/service/{number}"))));

    fixture.cluster.delete("spiffe/denied/service/7").unwrap();
    let lifted = read(&mut fixture, &second)["denials"].take();
    assert_eq!(list(&lifted).len(), 1);
    assert!(lifted[0]["before"].as_u64() > second["sequence"].as_u64());
}

#[test]
fn restore_keeps_the_live_authorities_denials_and_sequence() {
    let mut fixture = Fixture::new();
    fixture.log_in("stock");
    fixture.write("spiffe/denied/service/lifted", json!({}));
    let snapshot = fixture.cluster.store.clone();

    fixture.write(ORDERS, json!({}));
    fixture
        .cluster
        .delete("spiffe/denied/service/lifted")
        .unwrap();
    fixture.write("identity/entity/name/stock", json!({"disabled": true}));
    fixture.write("spiffe/rotate", json!({"compromised": true}));
    fixture.cluster.delete("spiffe/role/app").unwrap();
    let live = fixture.trust();

    fixture.cluster.restore(&snapshot);
    assert_eq!(fixture.trust(), live);
    assert_eq!(
        fixture.cluster.list("spiffe/denied").unwrap(),
        ["service/orders"]
    );
    assert!(fixture.cluster.exists("spiffe/role/app"));
}

#[test]
fn restore_denies_the_entities_that_it_removes_or_disables() {
    let mut fixture = Fixture::new();
    fixture.log_in("stock");
    fixture.log_in("billing");
    fixture.write("identity/entity/name/billing", json!({"disabled": true}));
    let snapshot = fixture.cluster.store.clone();

    fixture.write("identity/entity/name/billing", json!({"disabled": false}));
    let [kept, disabled, removed] = ["stock", "billing", "orders"].map(|name| {
        let token = fixture.log_in(name);
        fixture.x509(&token)
    });
    fixture.write(
        "identity/entity/name/stock",
        json!({"metadata": {"a": "b"}}),
    );
    fixture.cluster.restore(&snapshot);

    let trust = fixture.trust();
    let is_denied = |identity: Value| {
        list(&trust["denials"]).iter().any(|denial| {
            denial["id"] == identity["entity_id"]
                && denial["before"].as_u64() > identity["sequence"].as_u64()
                && denial["before"].as_u64() <= trust["sequence"].as_u64()
                && denial["expires"].as_u64() > identity["expiration"].as_u64()
        })
    };
    assert_eq!(
        [kept, disabled, removed].map(is_denied),
        [false, true, true]
    );
}

#[test]
fn deleted_mount_returns_from_a_restore_with_new_authorities() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    let earlier = fixture.x509(&orders);
    let snapshot = fixture.cluster.store.clone();

    fixture.cluster.delete_mount("spiffe");
    fixture.cluster.restore(&snapshot);
    assert_eq!(fixture.trust()["x509_authorities"], json!([]));

    fixture.wait(60);
    let (later, trust) = (fixture.x509(&orders), fixture.trust());
    assert!(!fixture.is_trusted(&earlier, &trust) && fixture.is_trusted(&later, &trust));
}

#[test]
fn denial_of_an_entity_does_not_outlast_the_authorities() {
    let mut fixture = Fixture::new();
    fixture.write("spiffe/role/app", json!({"x509_ttl": "87600h"}));
    let orders = fixture.log_in("orders");
    let expiration = fixture.x509(&orders)["expiration"].as_u64().unwrap();

    fixture
        .cluster
        .delete("identity/entity/name/orders")
        .unwrap();
    assert_eq!(fixture.trust()["denials"][0]["expires"], expiration + 300);
}
