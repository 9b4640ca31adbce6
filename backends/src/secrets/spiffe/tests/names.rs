use super::*;
use crate::auth::{approle, kubernetes, ldap};

fn role(subject: &str, dns_names: &[&str]) -> Value {
    let variables = |text: &str| text.replace('<', "{{identity.entity.").replace('>', "}}");
    json!({
        "template": json!({"sub": variables(subject)}).to_string(),
        "dns_names": Vec::from_iter(dns_names.iter().map(|name| variables(name))),
    })
}

#[test]
fn malformed_templates_are_rejected() {
    let mut fixture = Fixture::new();
    for (data, problem) in [
        (
            role("/a-<name>", &[]),
            "one variable with nothing around it",
        ),
        (
            role("/<name>-a", &[]),
            "one variable with nothing around it",
        ),
        (
            role("/<name><id>", &[]),
            "one variable with nothing around it",
        ),
        (role("/a//b", &[]), "part 2 must be"),
        (role("/a/..", &[]), "part 2 must be"),
        (role("/a/", &[]), "part 2 must be"),
        (role("spiffe://example.org", &[]), "and a path"),
        (
            role("spiffe://<name>/a", &[]),
            "trust domain without variables",
        ),
        (
            role("spiffe://other.org/a", &[]),
            "not in the mount's trust domain",
        ),
        (role("/<groups.names>", &[]), "a variable must be"),
        (
            role("/<aliases.auth_none.name>", &[]),
            "names no auth method",
        ),
        (role("/a", &["*.svc"]), "dns_names: part 1 must be"),
        (role("/a", &["A.svc"]), "dns_names: part 1 must be"),
        (role("/a", &["<name>-a.svc"]), "dns_names: part 1 must be"),
        (
            role("/<metadata.a>/<metadata.b>", &["<metadata.a>.svc"]),
            "could get one DNS name",
        ),
        (json!({}), "must have a sub"),
        (role("/{{time.now}}", &[]), "cannot depend on the time"),
        (
            json!({"template": r#"{"sub": {{identity.entity.name}}}"#}),
            "must have a sub in quotes",
        ),
        (
            json!({"template": r#"{"sub": "/a", "vault": 1}"#}),
            "reserved",
        ),
        (
            json!({"template": r#"{"sub": "/a", "b": "{{identity.entity.id}}"}"#}),
            "outside sub",
        ),
    ] {
        let refusal = fixture.refusal("spiffe/role/new", data);
        assert!(refusal.contains(problem), "{problem}: {refusal}");
    }
    assert_eq!(fixture.cluster.list("spiffe/role").unwrap(), ["app"]);
}

#[test]
fn templates_that_can_overlap_are_rejected() {
    let mut fixture = Fixture::new();
    fixture.write("spiffe/role/app", role("/service/<name>", &["<name>.svc"]));

    for (subject, dns_names, is_accepted) in [
        ("/service/admin", &[][..], false),
        ("spiffe://example.org/service/<id>", &[], false),
        ("/<metadata.kind>/<name>", &[], false),
        ("/job/<name>", &["db.svc"], false),
        ("/job/<name>", &["<name>.job", "<id>.job"], false),
        ("/job/<name>", &["<name>.job"], true),
        ("/service/<name>/canary", &[], true),
        ("spiffe://example.org/service/<name>", &["<name>.svc"], true),
    ] {
        match fixture
            .cluster
            .write("spiffe/role/new", role(subject, dns_names))
        {
            Ok(_) => assert!(is_accepted, "{subject}"),
            Err(error) => assert!(
                !is_accepted && error.to_string().contains("gives another"),
                "{error}"
            ),
        }
    }

    // A role's new template does not conflict with the one that it replaces.
    fixture.cluster.delete("spiffe/role/new").unwrap();
    fixture.write("spiffe/role/app", role("/service/<id>", &[]));
}

#[test]
fn values_that_clients_choose_or_share_are_rejected() {
    let mut fixture = Fixture::new();
    fixture.cluster.mount("auth/approle", &approle::BACKEND);
    fixture
        .cluster
        .mount("auth/kubernetes", &kubernetes::BACKEND);
    fixture.cluster.mount("auth/ldap", &ldap::BACKEND);

    for (method, subject, is_accepted) in [
        ("approle", "/<@.name>", false),
        ("approle", "/<@.metadata.team>", false),
        ("approle", "/<@.metadata.role_name>", true),
        ("approle", "/<@.custom_metadata.team>", true),
        ("ldap", "/<@.metadata.rawUsername>", false),
        ("ldap", "/<@.name>", true),
        ("kubernetes", "/<@.metadata.service_account_name>", false),
        (
            "kubernetes",
            "/<@.metadata.service_account_namespace>/<@.metadata.service_account_name>",
            true,
        ),
    ] {
        let subject = subject.replace('@', &format!("aliases.{}", fixture.accessor(method)));
        let written = fixture
            .cluster
            .write("spiffe/role/app", role(&subject, &[]));
        assert_eq!(written.is_ok(), is_accepted, "{subject}");
    }
}

#[test]
fn role_from_before_the_configuration_is_checked_at_a_mint() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    fixture.cluster.delete_mount("spiffe");
    fixture.cluster.mount("spiffe", &super::super::BACKEND);
    fixture.write("spiffe/role/app", role("spiffe://other.org/a", &[]));
    fixture.write(
        "spiffe/config",
        json!({"trust_domain": "example.org", "jwt_signing_algorithm": "ES256"}),
    );

    let error = fixture.mint(&orders, "x509", json!({})).unwrap_err();
    assert!(
        error
            .to_string()
            .contains("not in the mount's trust domain"),
        "{error}"
    );
}

#[test]
fn value_must_be_one_whole_segment_or_label() {
    let mut fixture = Fixture::new();
    let orders = fixture.log_in("orders");
    fixture.write(
        "spiffe/role/app",
        role("/<metadata.a>", &["<metadata.a>.svc"]),
    );
    let entity = format!("identity/entity/id/{}", orders.entity);

    for (value, problem) in [
        ("", "the caller has no identity.entity.metadata.a"),
        ("a/b", "is not a path segment"),
        ("..", "is not a path segment"),
        ("é", "is not a path segment"),
        ("a.b", "is not a DNS label"),
        ("Orders", "is not a DNS label"),
        ("*", "is not a path segment"),
    ] {
        fixture.write(&entity, json!({"metadata": {"a": value}}));
        let error = fixture.mint(&orders, "x509", json!({})).unwrap_err();
        assert!(error.to_string().contains(problem), "{value}: {error}");
    }
}
