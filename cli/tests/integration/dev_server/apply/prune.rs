//! What `-prune` deletes, and what it spares.

use super::{APPLY, SAMPLE, assert_contains};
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
    let admin = super::order::policy("admin", "*=read,list,create,update,delete,sudo")
        + "auth \"userpass\" {}\n";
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
