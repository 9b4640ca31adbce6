//! `tenure plan`, `apply` and `export`.

mod access;
mod acme;
mod concurrency;
mod empty_answers;
mod errors;
mod faults;
mod mfa;
mod namespaces;
mod order;
mod property;
mod prune;
mod removal;
mod review;
mod review_namespaces;
mod scale;
mod secrets;
mod spiffe;
mod static_roles;
mod usage;

use std::{fs, time::Instant};

use serde_json::Value;

use crate::dev_server::DevServer;

const SAMPLE: &str = include_str!("sample.hcl");
const PASSWORD: &str = "password-canary";
const APPLY: &str = "tenure apply -allow-file=secrets";

impl DevServer {
    /// Starts a server without the `secret/` mount, and writes the secrets of the sample.
    fn start_empty() -> Self {
        let server = Self::start();
        server.write("secrets/password", &format!("{PASSWORD}\n"));
        server.write("secrets/totp", "GEZDGNBVGY3TQOJQ");
        server.run("tenure secrets disable secret");
        server
    }

    fn write(&self, name: &str, content: &str) {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }

    /// Applies a configuration, checks that the next plan is empty, and returns the output.
    fn apply(&self, flags: &str, config: &str) -> String {
        self.write("config/main.hcl", config);
        self.run(&format!("{APPLY} {flags} config; tenure plan config >&2"))
    }

    /// Returns the output of a plan that has changes.
    fn plan(&self, flags: &str, config: &str) -> String {
        self.write("config/main.hcl", config);
        self.run(&format!(
            "tenure plan {flags} config || code=$?; test \"$code\" = 2"
        ))
    }

    fn read(&self, path: &str) -> Value {
        let output = self.run(&format!("tenure read -format=json {path}"));
        serde_json::from_str::<Value>(&output).unwrap()["data"].take()
    }

    /// Returns the text of an export.
    fn export(&self) -> String {
        self.run("rm -rf out; tenure export out >&2; cat out/*.hcl 2>/dev/null || true")
    }
}

#[track_caller]
fn assert_contains(output: &str, parts: &[&str]) {
    for part in parts {
        assert!(output.contains(part), "expected {part:?} in:\n{output}");
    }
}

#[test]
fn files_are_applied_and_the_next_plan_is_empty() {
    let server = DevServer::start_empty();
    let plan = server.plan("", SAMPLE);
    assert_contains(
        &plan,
        &[
            "+ create secrets \"kv\"  # config/main.hcl:2",
            "max_lease_ttl = \"1h30m\"",
        ],
    );
    assert_eq!(server.export(), "", "a plan must change nothing");
    let output = server.apply("", SAMPLE);
    assert!(!output.contains(PASSWORD));
    server.run(&format!(
        "tenure kv put kv/ann/a b=c
         test $(tenure kv get -field=password kv/app) = {PASSWORD}
         TENURE_TOKEN=$(tenure login -token-only -method=userpass username=ann password=@secrets/password)
         tenure kv get kv/ann/a"
    ));
    let role = server.read("auth/jwt/role/build");
    assert_eq!(role["bound_subject"], "912345678901234567890123");
    assert_eq!(role["bound_claims"]["project"], 9_007_199_254_740_993_u64);
    assert_eq!(
        server.read("identity/entity/name/ann")["group_ids"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    assert_eq!(
        server.read("pki-web/issuer/web")["ca_chain"]
            .as_array()
            .unwrap()
            .len(),
        2
    );
    assert_eq!(
        server.read("sys/auth/userpass/tune")["user_lockout_threshold"],
        3
    );
}

#[test]
fn a_removed_field_returns_to_its_default() {
    let server = DevServer::start_empty();
    server.apply("", SAMPLE);
    let removed = [
        "max_lease_ttl =",
        "lockout_threshold",
        "max_versions",
        "policies  ",
        "token_bound_cidrs",
        "secret_id_ttl",
        "clock_skew",
        "bound_claims",
        "metadata",
        "member_entities",
        "auto_rotate",
        "leaf_not_after",
        "region",
        "password_policy",
        "key_type        =",
        "interval",
        "description",
    ];
    let is_kept = |line: &&str| !removed.iter().any(|field| line.trim().starts_with(field));
    let config = SAMPLE
        .lines()
        .filter(is_kept)
        .collect::<Vec<_>>()
        .join("\n");
    let output = server.apply("", &config);
    assert_contains(
        &output,
        &["secret_id_ttl: \"1h30m\" -> 0", "key_bits: 256 -> 2048"],
    );
    assert_eq!(
        server.read("auth/userpass/users/ann")["token_policies"],
        serde_json::json!([])
    );
    assert_eq!(
        server.read("pki-web/issuer/web")["leaf_not_after_behavior"],
        "err"
    );
    // A change by hand is reverted too.
    server.run("tenure write auth/kubernetes/role/shop token_policies=admin");
    assert_contains(
        &server.apply("", &config),
        &["token_policies: [\"admin\"] -> []"],
    );
}

#[test]
fn json_is_equivalent_and_mounts_may_exist_already() {
    let server = DevServer::start();
    server.run("tenure auth enable approle; tenure write auth/approle/role/a token_ttl=1h token_policies=x,y");
    let role = r#"{"token_ttl": 3600, "token_policies": ["Y", "x"], "token_period": null}"#;
    server.write(
        "config/a.json",
        &format!(r#"{{"resource": {{"auth/approle/role/a": {role}}}}}"#),
    );
    assert_contains(&server.run("tenure plan config"), &["No changes."]);
}

#[test]
fn a_map_in_json_can_be_a_list_of_one_object() {
    let server = DevServer::start();
    server.write(
        "config/a.json",
        r#"{"entity": [{"ann": [{"metadata": [{"team": "web"}]}]}]}"#,
    );
    server.run("tenure write identity/entity name=ann metadata=team=web");

    assert_contains(&server.run("tenure plan config"), &["No changes."]);
}

#[test]
fn an_export_has_an_empty_plan_and_reproduces_the_cluster() {
    let (source, target) = (DevServer::start_empty(), DevServer::start_empty());
    let without_issuers = SAMPLE.split("secrets \"pki\"").next().unwrap();
    source.apply("", without_issuers);
    source.run(
        "tenure write auth/ci/jobs/role/deploy/role-id role_id=role-id-canary
         tenure write -f transit/keys/orders/rotate
         tenure write transit/keys/orders/config min_decryption_version=2
         tenure write database/config/literal plugin_name=postgresql-database-plugin verify_connection=false \\
           connection_url=postgresql://admin:url-canary@127.0.0.1:1/a
         tenure write auth/userpass/users/bob password=bob-canary
         tenure login -no-store -method=userpass username=bob password=bob-canary",
    );
    let exported = source.export();
    for unwanted in [
        "canary",
        "***",
        "auth_userpass_",
        "entity_",
        "min_decryption_version",
    ] {
        assert!(!exported.contains(unwanted), "{unwanted} in:\n{exported}");
    }
    assert_contains(
        &exported,
        &[
            "accessor(userpass)",
            "{ file = \"database/config/literal/connection_url\" }",
        ],
    );
    assert_eq!(source.run("tenure plan -prune out"), "No changes.\n");
    source.assert_fails("tenure export out", 1, "out is not empty");

    target.write("config/main.hcl", &exported);
    target.assert_fails(
        &format!("{APPLY} config"),
        1,
        "literal/connection_url\" }: does not exist",
    );
    assert_eq!(target.export(), "");
    for reference in exported.split("{ file = \"").skip(1) {
        let name = reference.split('"').next().unwrap();
        let secret = if name.ends_with("url") {
            "postgresql://a:b@127.0.0.1:1/a"
        } else {
            "GEZDGNBV"
        };
        target.write(&format!("supplied/{name}"), secret);
    }
    target.apply(
        "-allow-file=supplied",
        &exported.replace(
            "  plugin_name",
            "  verify_connection = false\n  plugin_name",
        ),
    );
    let without_versions = target
        .export()
        .replace("  min_decryption_version = 1\n", "");
    let words = |text: &str| text.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(words(&without_versions), words(&exported));
}

#[test]
fn an_export_names_role_ids_and_keeps_group_dns() {
    let (source, target) = (DevServer::start_empty(), DevServer::start_empty());
    let log_in = "tenure write -field=identity_policies auth/approle/login \
                  role_id=$(tenure read -field=role_id auth/approle/role/web/role-id)";
    source.run(
        r#"tenure auth enable approle; tenure auth enable ldap
           echo '{"groups": ["cn=a,o=b", "c"]}' | tenure write auth/ldap/users/ann -
           for role in web gone; do
             tenure write auth/approle/role/$role role_id=$role-canary bind_secret_id=false token_bound_cidrs=127.0.0.1
             tenure write auth/approle/login role_id=$role-canary
           done
           tenure delete auth/approle/role/gone
           for id in $(tenure list identity/entity/id | tail -n +3); do tenure write identity/entity/id/$id policies=orders; done"#,
    );
    let exported = source.export();
    assert!(!exported.contains("canary"), "{exported}");
    assert_contains(
        &exported,
        &["name = \"role_id(web)\"", r#"["c", "cn=a,o=b"]"#],
    );
    target.apply("", &exported);
    assert_contains(&target.run(log_in), &["orders"]);
}

#[test]
fn a_login_lasts_for_one_command_and_every_write_is_authorized_and_audited() {
    let server = DevServer::start_empty();
    let deployer = r#"
        auth "userpass" {}
        resource "auth/userpass/users/ci" { password = { file = "password" }  token_policies = ["ci"] }
        policy "ci" { policy = <<-EOT
          path "sys/mounts" { capabilities = ["read"] }
          path "sys/auth" { capabilities = ["read"] }
          path "sys/policies/acl/team-*" { capabilities = ["create", "read", "update"] }
          path "sys/policies/acl/other" { capabilities = ["read"] }
          EOT
        }"#;
    server.apply("", deployer);
    server.run("tenure audit enable file file_path=$PWD/audit.log");
    let apply = "TENURE_TOKEN= tenure apply -login-method=userpass -login=username=ci \
                 -login=password=@secrets/password -wait=${LIMIT}s team";
    server.write("team/a.hcl", "policy \"team-a\" { policy = \"# a\" }");
    assert_contains(
        &server.run(apply),
        &["created policy \"team-a\"", "may be incomplete"],
    );
    server.run("grep '\"sys/policies/acl/team-a\"' audit.log | grep userpass-ci | grep -E '\"(create|update)\"'");
    server.write("team/b.hcl", "policy \"other\" { policy = \"# b\" }");
    server.assert_fails(
        apply,
        1,
        "team/b.hcl:1: policy \"other\": failed to write sys/policies/acl/other (HTTP 403): \
         permission denied: ",
    );
    let tokens = server.run("tenure list -format=json auth/token/accessors");
    assert_eq!(
        serde_json::from_str::<Vec<String>>(&tokens).unwrap().len(),
        1
    );
}

/// The system's types are declared by hand, so they must follow the server's routes.
#[test]
fn every_setting_of_the_system_endpoints_can_be_declared() {
    let server = DevServer::start();
    let api = faults::get(&server, "sys/internal/specs/openapi");
    for (path, block) in [
        (
            "/auth/token/roles/{role}",
            "resource \"auth/token/roles/a\"",
        ),
        ("/sys/quotas/config", "resource \"sys/quotas/config\""),
        (
            "/sys/quotas/rate-limit/{name}",
            "resource \"sys/quotas/rate-limit/a\"",
        ),
        (
            "/sys/quotas/lease-count/{name}",
            "resource \"sys/quotas/lease-count/a\"",
        ),
        ("/sys/rotate/config", "resource \"sys/rotate/config\""),
        (
            "/sys/config/auditing/request-headers/{name}",
            "resource \"sys/config/auditing/request-headers/a\"",
        ),
        ("/sys/policies/acl/{name}", "policy \"a\""),
        ("/sys/auth/{path}/tune", "auth \"userpass\""),
    ] {
        let mut schema =
            &api["paths"][path]["post"]["requestBody"]["content"]["application/json"]["schema"];
        if let Some(reference) = schema["$ref"].as_str() {
            schema = api.pointer(&reference[1..]).unwrap();
        }
        server.write("a.hcl", &format!("{block} {{ unknown = 1 }}"));
        let error = String::from_utf8(server.shell("tenure plan -validate a.hcl").stderr).unwrap();
        let fields: Vec<_> = error
            .trim()
            .rsplit(": ")
            .next()
            .unwrap()
            .split(", ")
            .collect();
        for (name, field) in schema["properties"].as_object().expect(path) {
            let is_exempt = ["name", "type", "user_lockout_config"].contains(&name.as_str())
                || field["deprecated"] == true;
            assert!(
                is_exempt || fields.contains(&name.as_str()),
                "{path}: {name}"
            );
        }
    }
}

#[test]
#[ignore = "a measurement"]
fn five_thousand_objects_plan_in_under_five_seconds() {
    let server = DevServer::start_empty();
    let config = |capability: &str| {
        let objects = (0..1250).map(|n| {
            format!(
                r#"policy "p{n}" {{ policy = "path \"kv/{n}/*\" {{ capabilities = [\"{capability}\"] }}" }}
                resource "auth/approle/role/r{n}" {{ token_policies = ["p{n}"]  token_ttl = "1h" }}
                entity "e{n}" {{}}
                group "g{n}" {{ policies = ["p{n}"]  member_entities = ["e{n}"] }}
                "#
            )
        });
        objects
            .chain(["auth \"approle\" {}".to_owned()])
            .collect::<String>()
    };
    let measure = |name: &str, capability: &str, code| {
        server.write("config/main.hcl", &config(capability));
        let started = Instant::now();
        assert_eq!(server.shell("tenure plan config").status.code(), Some(code));
        println!("{name}: {:?}", started.elapsed());
        started.elapsed()
    };
    let new = measure("all new", "read", 2);
    server.apply("", &config("read"));
    let review = |question: &str| {
        let started = Instant::now();
        assert_contains(
            &server.run(&format!("tenure access {question}")),
            &["kv/7/*"],
        );
        println!("access {question}: {:?}", started.elapsed());
        started.elapsed()
    };
    let times = [
        new,
        review("who kv/7/a"),
        review("what entity/e7"),
        measure("no changes", "read", 0),
        measure("every policy changes", "list", 2),
    ];
    assert!(cfg!(debug_assertions) || times.iter().all(|time| time.as_secs() < 5));
}
