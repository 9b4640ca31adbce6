//! The gaps, indirect routes, namesakes and second factors of `who` and `what`.

use serde_json::json;

use super::{ADMIN, NAMESPACES, Tenants, distinct, policies};
use crate::dev_server::apply::assert_contains;

#[test]
fn a_tenant_gets_a_complete_answer_only_with_a_flag() {
    let tenants = Tenants::start();
    let admin = tenants.user("a/", "admin", ADMIN).token;

    for query in ["who -namespace=a kv/app", "who a/kv/app"] {
        let report = tenants.report_as(&admin, query, 2);
        assert_eq!(policies(&report["access"]), ["a/admin"]);
        assert_eq!(
            report["incomplete"][0],
            "this token cannot read the root namespace, because it belongs to a/"
        );

        let report = tenants.report_as(&admin, &format!("{query} -no-ancestors"), 0);
        assert_eq!(report["namespaces"], json!(["a/"]));
        assert_eq!(report["access"][0]["mfa"]["required"], "unknown");
        assert_contains(&report["not_covered"].to_string(), &["-no-ancestors"]);
    }
}

#[test]
fn each_unreadable_part_is_named_if_the_answer_depends_on_it() {
    let tenants = Tenants::start();
    tenants.user("a/eu/", "ann", "kv/*=read");

    for (denied, query, gap) in [
        ("b/*=deny", "who '+/kv/app'", "cannot read the namespace b/"),
        ("a/identity/*=deny", "who a/eu/kv/app", "a/identity/"),
        (
            "a/auth/token/*=deny",
            "who a/eu/kv/app",
            "existing tokens of the namespace a/",
        ),
        (
            "a/sys/namespaces*=deny",
            "who a/",
            "children of the namespace a/",
        ),
        (
            "sys/namespaces*=deny b/*=deny",
            "who b/kv/app",
            "b/ may be a namespace",
        ),
        (
            "a/eu/*=deny",
            "what auditor",
            "child tokens in the namespace a/eu/",
        ),
        ("sys/namespaces*=deny", "what auditor", "sys/namespaces"),
        (
            "a/identity/mfa/*=deny",
            "what a/eu/ann",
            "enforcements of the namespace a/",
        ),
        (
            "",
            "who -namespace=missing kv/app",
            "missing/, or it does not exist",
        ),
    ] {
        let token = tenants
            .user("", "auditor", &format!("{ADMIN} {denied}"))
            .token;

        let report = tenants.report_as(&token, query, 2);

        assert_contains(&report["incomplete"].to_string(), &[gap]);
        tenants.report_as(&token, "who kv/app", 0);
        tenants.report_as(&token, "who -no-descendants '*'", 0);
    }
}

#[test]
fn an_ancestor_that_can_create_a_token_has_indirect_access() {
    let tenants = Tenants::start();
    tenants.policy("a/eu/", "unheld", "kv/*=read");
    tenants.policy("a/", "creator", "eu/auth/token/create=update,sudo");
    tenants.post(
        "a/eu/auth/token/roles/yes",
        json!({ "allowed_policies": "unheld" }),
    );
    tenants.post(
        "a/eu/auth/token/roles/no",
        json!({ "allowed_policies": "other" }),
    );

    let direct = tenants.user("", "direct", "a/eu/auth/token/create=update,sudo");
    tenants.user("", "two-steps", "a/auth/token/create-orphan=update,sudo");
    tenants.user("a/", "role", "eu/auth/token/create/yes=update,sudo");
    tenants.user("a/", "other-role", "eu/auth/token/create/no=update,sudo");
    tenants.user("", "no-sudo", "a/eu/auth/token/create*=update");
    tenants.user("", "sibling", "b/auth/token/create=update,sudo");

    let report = tenants.report("who a/eu/kv/app");

    assert_eq!(
        policies(&report["indirect"]),
        ["a/role", "direct", "two-steps"]
    );
    assert_eq!(tenants.report("who a/eu/sys/mounts")["indirect"], json!([]));
    tenants.0.run(&format!(
        "TENURE_TOKEN=$(TENURE_TOKEN={} tenure token create -namespace=a/eu -policy=unheld -field=token)
         tenure read a/eu/kv/data/app",
        direct.token
    ));
}

#[test]
fn an_ancestor_reaches_a_token_through_its_own_path() {
    let tenants = Tenants::start();
    let revoker = tenants.user("", "revoker", "auth/token/revoke-accessor=update");
    let target = tenants.user("a/eu/", "ann", "kv/*=read");

    let report = tenants.report("who a/eu/auth/token/revoke-accessor");

    assert_eq!(policies(&report["indirect"]), ["revoker"]);
    tenants.0.run(&format!(
        "TENURE_TOKEN={} tenure token revoke -accessor {}",
        revoker.token, target.accessor
    ));
}

#[test]
fn what_selects_one_of_several_namesakes() {
    let tenants = Tenants::start();
    let [_, in_a, ..] = NAMESPACES.map(|namespace| tenants.user(namespace, "ann", "kv/*=read"));

    for (principal, expected) in [
        ("ann", "ann"),
        ("-namespace=a ann", "a/ann"),
        ("-namespace=a eu/ann", "a/eu/ann"),
        ("b/auth/userpass/users/ann", "b/ann"),
        (&in_a.entity, "a/ann"),
        (&format!("-accessor={}", in_a.accessor), "a/ann"),
    ] {
        let report = tenants.report(&format!("what {principal}"));

        assert_eq!(policies(&report["tokens"]), [expected], "{principal}");
    }

    tenants
        .0
        .assert_fails("tenure access what a/bob", 1, "searched the namespace a/");
}

#[test]
fn an_enforcement_on_a_type_covers_descendants_but_not_ancestors() {
    let tenants = Tenants::start();
    for namespace in NAMESPACES {
        tenants.user(namespace, "ann", "*=read");
    }
    let method = tenants.post("a/identity/mfa/method/totp", json!({ "issuer": "Example" }));
    tenants.post(
        "a/identity/mfa/login-enforcement/staff",
        json!({ "mfa_method_ids": [method["data"]["method_id"]], "auth_method_types": ["userpass"] }),
    );

    let rows = &tenants.report("who a/eu/kv/app")["access"];
    assert_eq!(
        distinct(rows, &["/namespace", "/mfa/required"]),
        ["a/eu/yes", "a/yes", "no"]
    );

    let rows = &tenants.report("what -namespace=a/eu ann")["access"];
    assert_eq!(distinct(rows, &["/mfa/enforcements/0"]), ["/a/staff"]);
}

#[test]
fn what_applies_a_denial_in_a_descendant_to_every_spelling() {
    let tenants = Tenants::start();
    tenants.user(
        "",
        "ann",
        "a/sys/policies/acl/Admin=deny a/sys/policies/acl/admin=delete",
    );

    let mut rows = tenants.report("what ann")["access"].take();

    rows.as_array_mut()
        .unwrap()
        .retain(|row| row["policies"][0] == "ann");
    assert_eq!(distinct(&rows, &["/capabilities/0"]), ["deny"]);
}

#[test]
fn a_wildcard_in_place_of_a_kv_mount_gets_a_warning() {
    let tenants = Tenants::start();
    tenants.user("", "ann", "*=read");

    let report = tenants.report("who 'b/+/app'");

    assert_contains(&report["warnings"].to_string(), &["b/kv/data/app"]);
}

#[test]
fn child_tokens_in_descendants_count_while_their_entity_is_enabled() {
    let tenants = Tenants::start();
    let ann = tenants.user("", "ann", ADMIN);
    let namesake = tenants.user("a/", "ann", ADMIN);
    for (namespace, name) in [("a/", "child"), ("a/eu/", "grandchild"), ("a/eu/", "other")] {
        tenants.policy(namespace, name, ADMIN);
    }
    tenants.0.run(&format!(
        "create() {{ TENURE_TOKEN=$1 tenure token create -field=token -namespace=$2 -policy=$3; }}
         create $(create {} a child) a/eu grandchild
         create {} a/eu other",
        ann.token, namesake.token
    ));

    for (query, expected) in [
        ("what ann", "a/child a/eu/grandchild ann"),
        ("what a/ann", "a/ann a/eu/other"),
        ("what -no-descendants ann", "ann"),
        (
            "who a/eu/kv/app",
            "a/ann a/child a/eu/grandchild a/eu/other ann",
        ),
    ] {
        let found = policies(&tenants.report(query)["tokens"]);
        assert_eq!(found.join(" "), expected, "{query}");
    }

    tenants.post(
        &format!("identity/entity/id/{}", ann.entity),
        json!({ "disabled": true }),
    );

    let report = tenants.report("who a/eu/kv/app");
    assert_eq!(policies(&report["tokens"]), ["a/ann", "a/eu/other"]);

    let report = tenants.report("what ann");
    assert_eq!(report["tokens"], json!([]));
    assert_contains(
        &report["warnings"].to_string(),
        &["blocks 1 existing token in the namespace a/eu/"],
    );
}
