//! Who gains and who loses access.

use crate::dev_server::DevServer;

const PEOPLE: &str = r#"
auth "approle" {}
auth "userpass" {}
resource "auth/approle/role/web" { token_policies = ["app", "limits"] }
resource "auth/approle/role/other" { token_policies = ["limits"] }
resource "auth/userpass/users/ann" { password = { file = "password" } }
entity "ann" { metadata = { team = "red" }  alias "userpass" { name = "ann" } }
entity "bob" {}
group "ops" { member_entities = ["ann"] }
group "staff" { member_groups = ["ops"]  policies = ["app"] }
policy "app" { policy = "path \"kv/+/db\" { capabilities = [\"read\"] }" }
policy "limits" { policy = "path \"unused\" { capabilities = [\"deny\"] }" }
"#;

/// Returns the access section of the plan for `PEOPLE` with one replacement, on one line.
fn changes(server: &DevServer, flags: &str, old: &str, new: &str) -> String {
    assert!(PEOPLE.contains(old));
    let plan = server.plan(flags, &PEOPLE.replacen(old, new, 1));
    let section = plan.split_once("Access changes:\n").unwrap_or_default().1;
    let lines = section
        .lines()
        .filter(|line| line.starts_with("  ") && !line.contains(": "));
    let lines = lines.map(|line| line.split(" (such as").next().unwrap());
    lines.map(str::trim).collect::<Vec<_>>().join("; ")
}

#[test]
fn the_plan_names_who_gains_and_loses_access() {
    let server = DevServer::start_empty();
    server.apply("", PEOPLE);
    let everyone = r#"auth/approle/role/web; auth/userpass/users/ann; entity "ann" (in ops, staff); group "ops" (in staff); group "staff""#;
    let deny = r#"path \"unused\""#;
    for (old, new, expected) in [
        (r#"[\"read\"]"#, r#"[\"list\", \"update\"]"#, format!("{everyone}; gains list, update on kv/+/db; loses read on kv/+/db")),
        (r#"entities = ["ann"]"#, r#"entities = ["bob"]"#,
         r#"auth/userpass/users/ann; entity "ann"; loses read on kv/+/db; entity "bob" (in ops, staff); gains read on kv/+/db"#.to_owned()),
        (r#"groups = ["ops"]"#, "groups = []",
         r#"auth/userpass/users/ann; entity "ann" (in ops); group "ops"; loses read on kv/+/db"#.to_owned()),
        (r#"= ["limits"]"#, r#"= ["app"]"#, "auth/approle/role/other; gains read on kv/+/db".to_owned()),
        // A deny rule matters only where it overlaps a grant.
        (deny, r#"path \"kv/prod/*\""#, "auth/approle/role/web; loses read on kv/prod/db".to_owned()),
        // A less specific rule decides nothing.
        (deny, r#"path \"k*\""#, String::new()),
        (r#"[\"read\"]"#, r#"[\"read\"] max_wrapping_ttl = 60"#, format!("{everyone}; now has parameter or wrapping constraints on kv/+/db")),
        ("entity \"bob\" {}", "entity \"bob\" { policies = [\"app\"] }", r#"entity "bob"; gains read on kv/+/db"#.to_owned()),
        (r#"= ["limits"]"#, r#"= ["limits"] secret_id_bound_cidrs = "10.0.0.0/8""#,
         "auth/approle/role/other; admits fewer clients, because of secret_id_bound_cidrs".to_owned()),
    ] {
        assert_eq!(changes(&server, "", old, new), expected, "{new}");
    }
    let role = r#"resource "auth/approle/role/web" { token_policies = ["app", "limits"] }"#;
    assert_eq!(
        changes(&server, "-prune", role, ""),
        "auth/approle/role/web; loses read on kv/+/db"
    );
}

#[test]
fn templates_are_filled_for_entities_and_named_for_roles() {
    let server = DevServer::start_empty();
    let template =
        "kv/{{identity.entity.metadata.team}}/{{identity.entity.aliases.accessor(userpass).name}}";
    let config = PEOPLE.replace("kv/+/db", template);
    let plan = server.apply("", &config);
    super::assert_contains(
        &plan,
        &[
            "gains read on kv/red/ann\n",
            "gains read on kv/<identity.entity.metadata.team>/",
        ],
    );
    // A role that the files do not declare is included.
    server.run("tenure write auth/token/roles/manual allowed_policies=app");
    let plan = server.plan("", &config.replace("read", "list"));
    super::assert_contains(&plan, &["  auth/token/roles/manual\n"]);
    let plan = server.plan("", &config.replace("\"red\"", "\"blue\""));
    let expected = "entity \"ann\" (in ops, staff)\n      gains read on kv/blue/ann\n      loses read on kv/red/ann\n";
    super::assert_contains(&plan, &[expected]);
    assert!(!plan.contains("/role"), "{plan}");
}

#[test]
fn a_change_to_logins_names_the_access_that_it_reaches() {
    let server = DevServer::start_empty();
    let config = PEOPLE.to_owned()
        + r#"
        auth "kubernetes" {}
        resource "auth/kubernetes/config" { kubernetes_host = "https://127.0.0.1:1" }
        resource "auth/kubernetes/role/a" { bound_service_account_names = "a"  bound_service_account_namespaces = "a" }
        group "pods" { type = "external"  policies = "app"  alias "kubernetes" { name = "a" } }
        resource "auth/token/roles/a" { allowed_policies = "app" }"#;
    server.apply("", &config);
    let plan = server.plan(
        "",
        &config
            .replace("127.0.0.1:1", "127.0.0.1:2")
            .replace("allowed_policies = \"app\"", ""),
    );
    super::assert_contains(
        &plan,
        &[
            "auth/kubernetes/role/a\n  group \"pods\"\n      may admit other clients, because of kubernetes_host in auth/kubernetes/config",
            "issues tokens with any of the caller's policies",
        ],
    );
    let takeover = r#"entity "bob" { alias "userpass" { name = "ann" } }"#;
    super::assert_contains(
        &server.plan("", takeover),
        &[
            "moves from entity \"ann\"",
            "Access changes:\n  auth/userpass/users/ann\n",
            "loses read on kv/+/db",
        ],
    );
    server.apply("", takeover);
}

#[test]
fn token_roles_and_ldap_groups_are_followed() {
    let server = DevServer::start_empty();
    let config = PEOPLE.to_owned()
        + r#"
        auth "ldap" {}
        resource "auth/ldap/groups/sre" { policies = "app" }
        resource "auth/ldap/users/intern" { groups = "other" }
        resource "auth/token/roles/t" { disallowed_policies = "app,limits"  allowed_entity_aliases = "web" }"#;
    server.apply("", &config);
    for (old, new, expected) in [
        (
            "app,limits",
            "limits",
            "auth/token/roles/t\n      gains read on kv/+/db",
        ),
        (
            "aliases = \"web\"",
            "aliases = \"*\"",
            "auth/token/roles/t\n      admits more clients",
        ),
        (
            "groups = \"other\"",
            "groups = \"SRE\"",
            "auth/ldap/users/intern\n      gains read on kv/+/db",
        ),
    ] {
        super::assert_contains(&server.plan("", &config.replace(old, new)), &[expected]);
    }
}

#[test]
fn an_alias_moves_in_any_spelling_that_its_auth_method_accepts() {
    let server = DevServer::start_empty();
    let config = r#"
        auth "jwt" { case_insensitive_aliases = true }
        entity "old" { alias "jwt" { name = "ann" } }"#;
    server.apply("", config);

    let output = server.apply("", r#"entity "new" { alias "jwt" { name = "Ann" } }"#);

    super::assert_contains(&output, &["moves from entity \"old\""]);
}

#[test]
fn a_confined_token_has_the_restrictions_of_its_entity_but_not_its_grants() {
    let server = DevServer::start_empty();
    let config = r#"
        auth "userpass" {}
        resource "auth/userpass/users/ann" { password = { file = "password" } }
        entity "ann" { policies = ["admin", "limits"]  alias "userpass" { name = "ann" } }
        policy "admin" { policy = "path \"*\" { capabilities = [\"update\", \"sudo\"] }" }
        policy "limits" { policy = "path \"kv/hr/*\" { capabilities = [\"deny\"] }" }
        policy "ro" { policy = "path \"kv/*\" { capabilities = [\"read\"] }" }
    "#;
    server.apply("", config);
    server.run(
        "TENURE_TOKEN=$(tenure login -token-only -method=userpass username=ann password=@secrets/password)
         tenure token create -policy=ro",
    );

    for (path, has_access) in [
        ("kv/app", true),
        ("kv/hr/pay", false),
        ("db/creds/app", false),
    ] {
        let holders = server.run(&format!("tenure access who {path}"));
        assert_eq!(holders.contains("confined to"), has_access, "{holders}");
    }

    let without_denial = server.plan("", &config.replace(r#", "limits"]"#, "]"));
    let (_, confined) = without_denial
        .split_once("(confined to policies default, ro;")
        .unwrap();
    assert_eq!(
        confined.lines().nth(1).unwrap().trim(),
        "gains read on kv/hr/* (such as kv/hr/x)"
    );

    let with_grant = server.plan("", &config.replace(r#"\"sudo\""#, r#"\"sudo\", \"list\""#));
    assert!(!with_grant.contains("confined to"), "{with_grant}");
}
