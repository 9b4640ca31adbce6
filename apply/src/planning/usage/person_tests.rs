//! Tests of the search for earlier entities, with the records of each auth method.

use futures_util::FutureExt;
use serde_json::{Value, json};

use super::{
    ResolvedSubject, Usage,
    person::Person,
    tests::{paths, report_on},
};
use crate::{BoxFuture, Cluster, Method, Request, Response, Subject};

const ID: &str = "00000000-0000-0000-0000-000000000001";

fn alias(method: &str, name: &str) -> Value {
    json!({
        "mount_type": method,
        "mount_path": "auth/corp/",
        "mount_accessor": "accessor",
        "name": name,
        "metadata": { "role_name": "web", "name": "typed" },
    })
}

/// Returns the record of a read whose path is the entity's ID.
fn read(entity: &str, display_name: &str, metadata: &Value) -> Value {
    json!({
        "time": "2026-01-01T00:00:00Z",
        "type": "response",
        "auth": { "entity_id": entity, "display_name": display_name, "metadata": metadata },
        "request": { "id": entity, "operation": "read", "path": entity },
    })
}

fn person(alias: &Value, others: &Value) -> Person {
    let entity = json!({ "id": ID, "aliases": [alias] });
    Person::new(ID, &[entity], &json!({ "key_info": others }))
}

fn report(person: Person, records: &[Value]) -> Usage {
    let own = read(ID, "token", &json!({}));
    let lines = records
        .iter()
        .chain([&own])
        .map(|record| format!("{record}\n"));
    let subject = ResolvedSubject {
        person: Some(person),
        ..ResolvedSubject::default()
    };

    report_on(&[lines.collect::<String>()], None, Some(subject))
}

/// Returns an alias of each auth method, with the end of its tokens' display name and their metadata.
fn logins() -> Vec<(Value, &'static str, Value)> {
    let account = json!({ "service_account_uid": "1", "service_account_namespace": "shop", "service_account_name": "cart" });

    vec![
        (
            alias("userpass", "ann"),
            "-ann",
            json!({ "username": "ann" }),
        ),
        (alias("github", "ann"), "-Ann", json!({ "username": "Ann" })),
        (
            alias("ldap", "ann"),
            "-typed",
            json!({ "username": "typed" }),
        ),
        (
            alias("jwt", "ann@example.com"),
            "-ann@example.com",
            json!({ "role": "r" }),
        ),
        (
            alias("oidc", "Ann Smith"),
            "-Ann-Smith",
            json!({ "role": "r" }),
        ),
        (
            alias("approle", "a-role-id"),
            "",
            json!({ "role_name": "web" }),
        ),
        (
            alias("aws", "AROA1"),
            "-app-session",
            json!({ "client_user_id": "AROA1" }),
        ),
        (
            alias("cert", "host"),
            "-servers",
            json!({ "common_name": "host" }),
        ),
        (alias("kubernetes", "1"), "-shop-cart", account.clone()),
        (alias("kubernetes", "shop/cart"), "-shop-cart", account),
    ]
}

#[test]
fn unrecorded_moves_and_deleted_entities_are_found_for_every_auth_method() {
    for (alias, suffix, metadata) in logins() {
        let records = ["deleted", "moved"].map(|id| read(id, &format!("corp{suffix}"), &metadata));

        let usage = report(person(&alias, &json!({ "moved": {} })), &records);

        assert_eq!(paths(&usage), [ID, "deleted", "moved"], "{alias}");
        assert_eq!(usage.coverage.incomplete, [""; 0], "{alias}");
    }
}

#[test]
fn an_earlier_mount_path_is_followed_or_reported() {
    let mut login = read("", "", &json!({}));
    login["request"] = json!({ "mount_accessor": "accessor", "mount_point": "auth/old/sso/" });

    for (alias, suffix, metadata) in logins() {
        let records = [
            read("old", &format!("old-sso{suffix}"), &metadata),
            login.clone(),
        ];

        let usage = report(person(&alias, &Value::Null), &records);
        assert_eq!(paths(&usage), [ID, "old"], "{alias}");
        assert_eq!(usage.coverage.incomplete, [""; 0], "{alias}");

        let usage = report(person(&alias, &Value::Null), &records[..1]);
        assert!(
            usage.coverage.incomplete[0].contains("entity old"),
            "{alias}"
        );
    }
}

#[test]
fn a_token_that_does_not_identify_its_alias_is_reported() {
    for (alias, display_name, metadata) in [
        (
            alias("cert", "spiffe://a"),
            "corp-mesh",
            json!({ "common_name": "" }),
        ),
        (alias("ldap", "ann"), "corp-a.smith@example.com", json!({})),
        (alias("jwt", "Zoë"), "corp-Zo", json!({})),
        (alias("jwt", "ann"), "token-child", json!({})),
    ] {
        let usage = report(
            person(&alias, &Value::Null),
            &[read("old", display_name, &metadata)],
        );

        assert_eq!(paths(&usage), [ID], "{alias}");
        assert!(
            usage.coverage.incomplete[0].contains("entity old"),
            "{alias}"
        );
    }
}

#[test]
fn other_people_with_similar_names_are_left_out() {
    let others = json!({
        "mary": { "aliases": [alias("jwt", "mary-ann")] },
        "upper": { "aliases": [alias("jwt", "Ann")] },
    });
    let records = [
        ("mary", "corp-mary-ann"),
        ("mary", "token-ann"),
        ("earlier-mary", "corp-mary-ann"),
        ("upper", "corp-Ann"),
        ("deleted", "corp-bob"),
        ("deleted", "token"),
    ]
    .map(|(id, name)| read(id, name, &json!({})));

    let usage = report(person(&alias("jwt", "ann"), &others), &records);

    assert_eq!(paths(&usage), [ID]);
    assert_eq!(usage.coverage.incomplete, [""; 0]);
}

#[test]
fn a_display_name_that_two_people_have_is_reported() {
    let others = json!({ "upper": { "aliases": [alias("jwt", "Ann")] }, "old": {} });

    let usage = report(
        person(&alias("jwt", "ann"), &others),
        &[read("old", "corp-Ann", &json!({}))],
    );

    assert_eq!(paths(&usage), [ID]);
    assert!(usage.coverage.incomplete[0].contains("entity old"));
}

#[test]
fn an_unknown_name_does_not_match_the_end_of_another_user_name() {
    let records = ["ann", "mary-ann"]
        .map(|name| read(name, &format!("corp-{name}"), &json!({ "username": name })));

    let usage = report(Person::new("ann", &[], &Value::Null), &records);

    assert_eq!(paths(&usage), ["ann"]);
}

/// A server whose list of entities is too large for details.
struct LargeCluster;

impl Cluster for LargeCluster {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        let data = match request.method {
            Method::List => json!({ "keys": [ID] }),
            _ => json!({ "id": ID, "name": "ann" }),
        };
        let body = json!({ "data": data }).to_string().into_bytes().into();

        Box::pin(std::future::ready(Ok(Response {
            status: 200,
            may_be_applied: None,
            retry_after: None,
            body,
        })))
    }
}

#[test]
fn an_entity_is_found_in_a_list_without_details() {
    let lookup = Subject::Entity("ann").resolve(Ok(&LargeCluster), "");

    let subject = lookup.now_or_never().unwrap().unwrap();

    assert!(subject.person.unwrap().entity_ids.contains(ID));
}

#[test]
fn recorded_earlier_entities_are_included_and_shared_ones_are_named() {
    let entity =
        json!({ "id": ID, "earlier_entities": [{ "id": "old", "merged_entity_ids": ["merged"] }] });
    let listing = json!({ "key_info": { "old": { "aliases": [alias("jwt", "bob")] } } });
    let records = ["old", "merged"].map(|id| read(id, "token", &json!({})));

    let usage = report(Person::new(ID, &[entity], &listing), &records);

    assert_eq!(paths(&usage), [ID, "merged", "old"]);
    assert!(usage.coverage.incomplete[0].contains("has other logins"));
}

#[test]
fn without_a_server_any_other_entity_may_be_an_earlier_one() {
    let usage = report(
        Person::new(ID, &[], &Value::Null),
        &[read("old", "corp-ann", &json!({}))],
    );

    assert!(usage.coverage.incomplete[0].contains("no server returned"));
}

#[test]
fn a_login_is_followed_only_in_its_own_namespace() {
    let records = [
        ("root", "", "root"),
        ("deleted", "a/", "1"),
        ("earlier", "a/", "2"),
        ("sibling", "b/", "3"),
        (ID, "a/", "2"),
    ];
    let lines = records.map(|(entity, path, id)| {
        let mut record = read(entity, "corp-ann", &json!({}));
        record["auth"]["namespace"] = json!({ "id": id, "path": path });
        record.to_string()
    });

    for namespace_id in [Some("2".to_owned()), None] {
        let mut person = person(&alias("jwt", "ann"), &json!({}));
        person.namespace = "a/".to_owned();
        person.namespace_id = namespace_id;
        let subject = ResolvedSubject {
            person: Some(person),
            ..ResolvedSubject::default()
        };

        let usage = report_on(&lines, None, Some(subject));

        assert_eq!(paths(&usage), [ID, "earlier"]);
        assert!(usage.coverage.incomplete.is_empty());
    }
}
