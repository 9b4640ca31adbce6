//! Tests of the model, on one small directory.

use std::collections::BTreeSet;

use serde_json::{Value, from_value, json};

use crate::{response::Fields, *};

fn alias(accessor: &str, name: &str) -> Value {
    json!({"id": format!("{accessor}-{name}"), "mount_accessor": accessor, "name": name})
}

/// `all` and `ops` contain each other, and `all` lists a group that does not exist.
fn directory() -> Directory {
    let entities: Vec<Fields> = from_value(json!([
        {"id": "ann", "merged_entity_ids": ["old"], "aliases": [alias("jwt", "Ann")]},
        {"id": "bob", "disabled": true, "aliases": null, "policies": null},
        {
            "id": "eve", "name": "Eve", "policies": [" Own "], "metadata": {"desk": "7"},
            "aliases": [alias("jwt", "eve@example.com"), alias("userpass", "eve")],
        },
    ]))
    .unwrap();

    let groups: Vec<Fields> = from_value(json!([
        {"id": "all", "policies": ["base"], "member_group_ids": ["ops", "sso", "gone"], "alias": {}},
        {"id": "ops", "member_group_ids": ["all"], "member_entity_ids": ["bob"]},
        {"id": "sso", "type": "external", "member_entity_ids": ["eve"], "alias": alias("jwt", "Staff")},
        {"id": "desk", "name": "Desk", "policies": ["print"], "member_entity_ids": ["eve"]},
    ]))
    .unwrap();

    Directory::from_responses(&entities, &groups)
}

fn enforcement(fields: Value) -> Enforcement {
    Enforcement::from_response(&from_value(fields).unwrap())
}

fn names<'a>(aliases: Vec<(&Profile, &'a Alias)>) -> Vec<&'a str> {
    aliases.iter().map(|(_, alias)| alias.name()).collect()
}

#[test]
fn null_and_empty_fields_count_as_absent() {
    let directory = directory();

    assert!(directory.entities["bob"].is_disabled);
    assert!(directory.entities["bob"].profile.aliases.is_empty());
    assert!(directory.groups()["all"].profile.aliases.is_empty());
}

#[test]
fn a_cycle_yields_each_group_once() {
    assert_eq!(directory().with_ancestors(["bob"]), ["bob", "ops", "all"]);
}

#[test]
fn a_missing_group_passes_nothing_on() {
    assert!(directory().effective_groups(["gone"]).is_empty());
}

#[test]
fn replacing_a_group_replaces_its_members() {
    let mut directory = directory();
    let group = Group {
        entities: vec!["ann".to_owned()],
        ..Group::default()
    };

    directory.insert_group("desk".to_owned(), group);

    assert_eq!(Vec::from_iter(directory.parents("ann")), ["desk"]);
    assert_eq!(Vec::from_iter(directory.parents("eve")), ["sso"]);
}

#[test]
fn a_login_replaces_only_the_groups_of_its_auth_method() {
    let directory = directory();

    assert_eq!(directory.reported_groups("eve", "jwt")[0].0, "sso");
    assert_eq!(
        directory.groups_after_login(Some("eve"), "jwt", ["new"]),
        ["desk", "new"]
    );

    assert!(directory.reported_groups("eve", "userpass").is_empty());
    assert_eq!(
        directory.groups_after_login(Some("eve"), "userpass", []),
        ["sso", "desk"]
    );
}

#[test]
fn a_subject_has_inherited_policies_and_fills_templates() {
    let directory = directory();
    let template = "{{identity.entity.name}}/{{identity.entity.metadata.desk}}/\
        {{identity.entity.aliases.userpass.name}}/{{identity.groups.names.Desk.id}}";

    let subject = directory.subject("eve");

    assert_eq!(Vec::from_iter(subject.policies()), ["own", "base", "print"]);
    assert_eq!(
        subject.identity.fill(template, |_| true).unwrap(),
        "Eve/7/eve/desk"
    );
}

#[test]
fn a_retired_group_and_its_parents_only_restrict() {
    let mut directory = directory();
    let retired = Group {
        is_retired: true,
        ..directory.groups()["sso"].clone()
    };
    directory.insert_group("sso".to_owned(), retired);

    let subject = directory.subject("eve");
    assert_eq!(Vec::from_iter(subject.policies()), ["own", "print"]);
    assert_eq!(Vec::from_iter(subject.restricting), ["all", "ops", "sso"]);

    let with_another_way = directory.subject_with_groups(None, ["sso", "ops"]);
    assert_eq!(Vec::from_iter(with_another_way.restricting), ["sso"]);
}

#[test]
fn a_first_login_has_only_its_reported_groups() {
    let directory = directory();

    let subject = directory.subject_with_groups(None, ["sso"]);

    assert_eq!(Vec::from_iter(subject.policies()), ["base"]);
    assert_eq!(subject.identity.id, "");
}

#[test]
fn a_role_adds_the_default_policy_unless_it_opts_out() {
    for (role, expected) in [
        (json!({}), "default"),
        (
            json!({"token_policies": ["B"], "policies": ["a"]}),
            "a b default",
        ),
        (json!({"value": "a, B,"}), "a b default"),
        (
            json!({"allowed_policies": ["a"], "token_no_default_policy": true}),
            "a",
        ),
        (
            json!({"policies": ["default"], "token_no_default_policy": true}),
            "default",
        ),
    ] {
        let policies = role_policies(role.as_object().unwrap());

        assert_eq!(Vec::from_iter(policies).join(" "), expected, "{role}");
    }
}

#[test]
fn another_case_finds_an_alias_only_if_the_mount_says_so() {
    let directory = directory();

    for ignores_case in [false, true] {
        let entry =
            json!({"accessor": "jwt", "config": {"case_insensitive_aliases": ignores_case}});
        let method = AuthMethod::from_response(&entry);

        let owners = alias_owners([&method], directory.entity_profiles());

        assert_eq!(owners.len(), 2);
        assert_eq!(owners[&method.alias_key("Ann")], "ann");
        assert_eq!(owners.contains_key(&method.alias_key("ANN")), ignores_case);
    }
}

#[test]
fn each_kind_of_target_covers_only_its_logins() {
    let directory = directory();
    let scope = directory.login_scope(Some(("auth_1", "oidc")), Some("ann"), ["sso"]);

    for (field, target, is_covered) in [
        ("auth_method_accessors", "auth_1", true),
        ("auth_method_accessors", "auth_2", false),
        ("auth_method_types", "oidc", true),
        ("auth_method_types", "jwt", false),
        ("identity_entity_ids", "ann", true),
        ("identity_entity_ids", "old", true),
        ("identity_entity_ids", "eve", false),
        ("identity_group_ids", "all", true),
        ("identity_group_ids", "desk", false),
    ] {
        let enforcement = enforcement(json!({field: [target]}));

        assert_eq!(enforcement.covers(&scope), is_covered, "{target}");
    }
}

#[test]
fn members_follow_merges_and_subgroups_but_not_external_memberships() {
    let directory = directory();
    let targets = json!({
        "identity_group_ids": ["all", "deleted"],
        "identity_entity_ids": ["old", "deleted"],
    });

    let members = directory.members(&enforcement(targets));

    assert_eq!(members.entities, ["ann", "bob"].into());
    assert_eq!(members.current_entities(), ["ann", "bob", "eve"].into());
    assert_eq!(
        Vec::from_iter(members.groups.into_keys()),
        ["all", "ops", "sso"]
    );
}

#[test]
fn an_external_group_covers_its_members_at_other_auth_methods() {
    let directory = directory();

    let members = directory.members(&enforcement(json!({"identity_group_ids": ["sso"]})));

    assert_eq!(names(members.entity_aliases()), ["eve"]);
    assert_eq!(names(members.group_aliases()), ["Staff"]);
}

#[test]
fn fewer_methods_and_more_targets_are_stricter() {
    let one = enforcement(json!({"mfa_method_ids": ["a"]}));
    let either = enforcement(json!({"mfa_method_ids": ["a", "b"]}));
    let wider = enforcement(json!({"mfa_method_ids": ["a"], "identity_group_ids": ["all"]}));

    assert!(one.is_as_strict_as(&either));
    assert!(!either.is_as_strict_as(&one));
    assert!(wider.is_as_strict_as(&one));
    assert!(!one.is_as_strict_as(&wider));

    let enrolled = BTreeSet::from(["b".to_owned()]);
    assert!(either.accepts_any(&enrolled));
    assert!(!one.accepts_any(&enrolled));
}

#[test]
fn a_request_clears_the_lists_that_are_empty() {
    let original = enforcement(json!({"mfa_method_ids": ["a"], "auth_method_types": ["jwt"]}));

    let request = original.to_request();

    assert_eq!(request["identity_group_ids"], json!([]));
    assert_eq!(Enforcement::from_response(&request), original);
}
