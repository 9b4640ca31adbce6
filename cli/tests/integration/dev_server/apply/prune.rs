//! What `-prune` deletes, and what it spares.

use serde_json::json;

use super::{APPLY, SAMPLE, assert_contains, order::policy};
use crate::dev_server::DevServer;

#[test]
fn data_keys_and_issuers_are_deleted_only_by_name() {
    let server = DevServer::start_empty();
    server.apply(
        "",
        &[SAMPLE, "secrets \"unused\" { type = \"kv\" }"].concat(),
    );
    let before = server.export();
    let rest = "secrets \"database\" {}\nsecrets \"transit\" {}\nsecrets \"pki\" { max_lease_ttl = \"8760h\" }";
    assert_contains(
        &server.apply("", rest),
        &["that -prune would delete", "No changes."],
    );
    let names = [
        "kv",
        "aws",
        "database/config/orders",
        "totp",
        "pki-web",
        "auth/userpass",
        "auth/ci/jobs",
        "auth/kubernetes",
        "auth/jwt",
        "transit/keys/orders",
        "pki/issuer/root",
    ];
    let plan = server.plan("-prune", rest);
    assert_eq!(plan.matches("add -delete=").count(), names.len(), "{plan}");
    for missing in ["kv", "transit/keys/orders", "pki/issuer/root"] {
        let flags = names
            .iter()
            .filter(|name| **name != missing)
            .map(|name| format!(" -delete={name}"));
        let script = format!("{APPLY} -prune {} config", flags.collect::<String>());
        server.assert_fails(&script, 1, &format!("add -delete={missing}\n"));
    }
    assert_eq!(server.export(), before);
    server.apply(
        &names.iter().fold("-prune".to_owned(), |flags, name| {
            format!("{flags} -delete={name}")
        }),
        rest,
    );
    let blocks: Vec<_> = server
        .export()
        .lines()
        .filter(|line| line.ends_with('{'))
        .map(str::to_owned)
        .collect();
    assert_eq!(
        blocks,
        [
            "secrets \"database\" {",
            "secrets \"pki\" {",
            "secrets \"transit\" {",
            "resource \"sys/quotas/config\" {"
        ]
    );
}

#[test]
fn the_callers_access_and_the_entities_of_logins_are_spared() {
    let server = DevServer::start_empty();
    server.apply(
        "",
        r#"
        auth "userpass" {}
        resource "auth/userpass/users/ci" { password = { file = "password" }  token_policies = ["own"] }
        resource "auth/userpass/users/bob" { password = { file = "password" } }
        entity "ci" { alias "userpass" { name = "ci" } }
        entity "unused" {}
        group "inner" { member_entities = ["ci", "unused"] }
        group "outer" { member_groups = ["inner"]  policies = ["admin"] }
        policy "own" { policy = "/* nothing */" }
        policy "unused" { policy = "/* nothing */" }
        policy "admin" { policy = "path \"*\" { capabilities = [\"read\", \"list\", \"create\", \"update\", \"delete\", \"sudo\"] }" }"#,
    );
    server.run("tenure login -no-store -method=userpass username=bob password=@secrets/password");
    server.write("config/main.hcl", "");
    let prune = "tenure apply -login-method=userpass -login=username=ci -login=password=@secrets/password \
                 -prune -delete=auth/userpass config";
    let output = server.run(prune);
    let deleted: Vec<_> = output
        .lines()
        .filter_map(|line| line.strip_prefix("deleted "))
        .collect();
    assert_eq!(
        deleted,
        [
            "resource \"auth/userpass/users/bob\"",
            "entity \"unused\"",
            "policy \"unused\""
        ]
    );
    assert_contains(&output, &[r#"member_entities: ["ci", "unused"] -> ["ci"]"#]);
    assert_contains(
        &server.run(prune),
        &["policy \"admin\" is not pruned", "No changes."],
    );
    let child = "TENURE_TOKEN=$(tenure login -token-only -method=userpass username=ci password=@secrets/password)
        TENURE_TOKEN=$(tenure token create -field=token) tenure plan -prune config";
    assert_contains(
        &server.run(child),
        &["users/ci\" is not pruned", "No changes."],
    );
    assert_contains(
        &server.run("tenure list identity/entity/name"),
        &["entity_"],
    );
}

#[test]
fn a_child_token_spares_only_its_own_user() {
    let server = DevServer::start_empty();
    let admin = policy("admin", "*=read,list,create,update,delete,sudo") + "auth \"userpass\" {}\n";
    let user = |name| {
        format!(
            "resource \"auth/userpass/users/{name}\" {{ password = {{ file = \"password\" }}  token_policies = \"admin\" }}\n"
        )
    };
    server.apply("", &format!("{admin}{}{}", user("ann"), user("leaver")));
    server.write("config/main.hcl", &admin);
    server.run(
        "TENURE_TOKEN=$(tenure login -token-only -method=userpass username=ann password=@secrets/password)
         TENURE_TOKEN=$(tenure token create -field=token) tenure apply -prune config",
    );
    assert_eq!(
        server.read("auth/userpass/users/ann")["token_policies"][0],
        "admin"
    );
    server.assert_fails("tenure read auth/userpass/users/leaver", 2, "");
}

#[test]
fn the_entity_of_a_login_loses_its_undeclared_policies_but_stays_disabled() {
    let server = DevServer::start_empty();
    let entity = "identity/entity/name/entity_0123abcd";
    server.run(&format!(
        "tenure write {entity} policies=payroll metadata=team=a disabled=true"
    ));
    assert_contains(
        &server.apply("-prune", ""),
        &["updated entity", "stays disabled"],
    );
    let entity = server.read(entity);
    assert!(
        entity["disabled"] == true
            && entity["policies"][0].is_null()
            && entity["metadata"]["team"].is_null(),
        "{entity}"
    );
}

const ENTITY: &str = "identity/entity/name/entity_0123abcd";

/// Starts a server on which `ann` has a login's entity. Returns the configuration that declares her
/// user, whose policy has these rules. In them, `ALIAS` stands for her alias.
fn server_with_login_entity(rules: &str) -> (DevServer, String) {
    let server = DevServer::start_empty();
    server.run("tenure auth enable userpass");
    let accessor = server.run("tenure read -field=accessor sys/auth/userpass");

    let rules = rules.replace("ALIAS", &format!("identity.entity.aliases.{accessor}"));
    let config = policy("login", &rules)
        + r#"auth "userpass" {}
        resource "auth/userpass/users/ann" { password = { file = "password" }  token_policies = ["login"] }
        "#;
    server.apply("", &config);

    server.run(&format!(
        r#"id=$(tenure write -f -field=id {ENTITY})
        echo '{{"custom_metadata": {{"site": "a", "desk": "b"}}}}' |
          tenure write identity/entity-alias - name=ann canonical_id=$id mount_accessor={accessor}"#
    ));
    (server, config)
}

#[test]
fn the_entity_of_a_login_loses_its_grants_and_keeps_its_restrictions() {
    let (server, config) = server_with_login_entity(
        "shop/*=read,update shop/{{identity.entity.metadata.barred}}=deny \
         shop/sites/{{ALIAS.custom_metadata.site}}=read teams/{{identity.entity.metadata.team}}/*=read \
         teams/{{identity.entity.metadata.team}}/admin=deny",
    );
    let config = config + &policy("narrower", "shop/prod/*=read");
    let undeclared = [
        policy("denial", "shop/payroll=deny"),
        // This restricts only the next one.
        policy("lab-read", "lab/prod/*=read"),
        policy("lab-write", "lab/*=read,update"),
    ];
    server.apply("", &(undeclared.concat() + &config));
    server.run(&format!(
        r#"echo '{{"metadata": {{"barred": "x", "team": "y", "note": "z"}}}}' |
          tenure write {ENTITY} - policies=denial,narrower,lab-read,lab-write"#
    ));

    assert_contains(
        &server.apply("-prune", &config),
        &[
            r#"policy "denial", policy "narrower", metadata "barred", alias metadata "site""#,
            r#"policy "denial" is not pruned"#,
            r#"deleted policy "lab-read""#,
        ],
    );

    let entity = server.read(ENTITY);
    assert_eq!(entity["policies"], json!(["denial", "narrower"]));
    assert_eq!(entity["metadata"], json!({ "barred": "x" }));
    assert_eq!(
        entity["aliases"][0]["custom_metadata"],
        json!({ "site": "a" })
    );
    assert_contains(&server.run("tenure plan -prune config"), &["No changes."]);
}

#[test]
fn pruning_fails_if_a_restriction_also_grants() {
    let team = "{{identity.entity.metadata.team}}";
    let (server, config) =
        server_with_login_entity(&format!("shop/*=read shop/{team}=deny teams/{team}=read"));
    server.apply("", &policy("undeclared", "shop/*=read shop/payroll=deny"));
    server.apply(
        "",
        &(config + &policy("mixed", "shop/payroll=deny lab/*=read")),
    );

    for (fields, cause) in [
        (
            "policies=mixed",
            r#"policy "mixed" restricts auth/userpass/users/ann"#,
        ),
        ("policies=undeclared", "has grants and is not declared"),
        ("policies= metadata=team=a", r#"metadata "team" restricts"#),
    ] {
        server.run(&format!("tenure write {ENTITY} {fields}"));
        let before = server.read(ENTITY);

        server.assert_fails(&format!("{APPLY} -prune config"), 1, cause);
        assert_eq!(server.read(ENTITY), before);
    }
}

#[test]
fn members_do_not_leave_a_group_of_the_caller_that_restricts_them() {
    let (server, config) = server_with_login_entity("*=read,list,create,update,delete,sudo");
    let config = config
        + r#"entity "bob" { policies = ["login"] }
        "#;
    let group =
        r#"group "staff" { member_entities = ["entity_0123abcd", "bob"]  policies = ["staff"] }"#;
    let prune = "tenure apply -login-method=userpass -login=username=ann -login=password=@secrets/password -prune config";

    server.apply(
        "",
        &format!("{config}{}{group}", policy("staff", "payroll=deny")),
    );
    server.write("config/main.hcl", &config);
    assert_contains(&server.run(prune), &[r#"group "staff" keeps its members"#]);

    server.apply("", &(config.clone() + &policy("staff", "payroll=list")));
    assert_contains(&server.run(prune), &[r#"group "staff" keeps its members"#]);

    server.apply("", &(config + &policy("staff", "payroll=deny lab=patch")));
    server.assert_fails(prune, 1, "both grant and restrict");
}

#[test]
fn a_token_role_counts_only_if_the_entity_can_use_it_and_it_is_no_administrator() {
    for (login, role, is_restriction) in [
        ("auth/token/create/ci=update", "shop/*=read", true),
        ("auth/token/create/other=update", "shop/*=read", false),
        ("auth/token/create/ci=update", "*=read,update", false),
    ] {
        let (server, config) = server_with_login_entity(login);
        let policies = policy("ci", role) + &policy("narrower", "shop/payroll=list");
        let role = r#"resource "auth/token/roles/ci" { allowed_policies = ["ci"] }"#;
        server.apply("", &format!("{config}{policies}{role}"));
        server.run(&format!("tenure write {ENTITY} policies=narrower"));

        let prune = format!("{APPLY} -prune config");
        if is_restriction {
            server.assert_fails(&prune, 1, "restricts auth/token/roles/ci");
        } else {
            server.run(&prune);
            assert_eq!(server.read(ENTITY)["policies"], json!([]));
        }
    }
}
