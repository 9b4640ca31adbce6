//! Secret references and write-only fields.

use super::{APPLY, PASSWORD, assert_contains};
use crate::dev_server::DevServer;

fn user(reference: &str, ttl: &str) -> String {
    format!(
        "auth \"userpass\" {{}}\n\
         resource \"auth/userpass/users/ann\" {{ password = {reference}  token_ttl = \"{ttl}\" }}"
    )
}

fn log_in(password: &str) -> String {
    format!("tenure login -no-store -method=userpass username=ann password={password}")
}

#[test]
fn references_resolve_only_in_allowed_places_and_never_in_a_plan() {
    let server = DevServer::start();
    server.write("secrets/password", PASSWORD);
    server.write("secrets-other/key", "outside-canary");
    server.run(
        "ln -s ../secrets-other/key secrets/link; ln -s ../secrets-other secrets/directory
         tenure kv put secret/ci/ann password=kv-canary; tenure kv put secret/ci-other/a password=outside-canary
         tenure audit enable file file_path=$PWD/audit.log",
    );
    let apply = format!(
        "CI_ANN=env-canary OTHER=outside-canary {APPLY} -allow-env='CI_*' -allow-kv=secret/ci"
    );
    let outside = server.home.path().join("secrets-other/key");
    let before = server.export();
    for (reference, expected) in [
        (
            r#"{ file = "../secrets-other/key" }"#,
            "must not contain ..",
        ),
        (
            &format!("{{ file = {outside:?} }}"),
            "is not in a place that -allow-file allows",
        ),
        (
            r#"{ file = "link" }"#,
            "a link that leaves the allowed directories",
        ),
        (
            r#"{ file = "directory/key" }"#,
            "a link that leaves the allowed directories",
        ),
        (
            r#"{ env = "OTHER" }"#,
            "is not in a place that -allow-env allows",
        ),
        (r#"{ env = "CI_UNSET" }"#, "is not set"),
        (
            r#"{ kv = "secret/ci-other/a", field = "password" }"#,
            "is not in a place that -allow-kv allows",
        ),
        (
            r#"{ kv = "secret/ci/../ci-other/a", field = "password" }"#,
            "must not be \".\" or \"..\"",
        ),
    ] {
        server.write("config/main.hcl", &user(reference, "1h"));
        server.assert_fails(&format!("{apply} config"), 1, expected);
    }
    assert_eq!(server.export(), before);
    let kv = r#"{ kv = "secret/ci/ann", field = "password" }"#;
    assert_contains(&server.plan("-allow-kv=secret", &user(kv, "1h")), &[kv]);
    server.plan(
        "-allow-file=secrets",
        &user(r#"{ file = "missing" }"#, "1h"),
    );
    server.run("! grep secret/data/ audit.log");
    for (reference, password) in [
        (kv, "kv-canary"),
        (r#"{ env = "CI_ANN" }"#, "env-canary"),
        (r#"{ file = "password" }"#, PASSWORD),
    ] {
        server.write("config/main.hcl", &user(reference, "1h"));
        let output = server.run(&format!("{apply} -resend='auth/userpass/*' config 2>&1"));
        assert!(!output.contains("canary"), "{output}");
        server.run(&log_in(password));
    }
}

#[test]
fn write_only_fields_are_sent_at_creation_and_on_request() {
    let server = DevServer::start_empty();
    let config = |ttl, region| {
        user(r#"{ file = "password" }"#, ttl)
            + &format!(
                r#"
                secrets "kv" {{}}
                secret "kv/app" {{ password = {{ file = "password" }} }}
                secrets "aws" {{}}
                resource "aws/config/root" {{ access_key = "FIRST"  secret_key = {{ file = "password" }}  region = "{region}" }}"#
            )
    };
    server.apply("", &config("1h", "a"));
    server.run(
        "tenure write auth/userpass/users/ann/password password=rotated
         tenure kv put kv/app password=rotated
         tenure write aws/config/root access_key=ROTATED secret_key=rotated",
    );
    server.write("config/main.hcl", &config("2h", "b"));
    // No place is allowed, because no secret is needed.
    server.run("tenure apply config");
    server.run(&log_in("rotated"));
    assert_eq!(server.read("kv/app")["password"], "rotated");
    assert_eq!(server.read("aws/config/root")["access_key"], "ROTATED");
    assert_contains(
        &server.run("tenure plan config"),
        &["access_key differs", "No changes."],
    );
    let key = r#"access_key = "FIRST"  secret_key = { file = "password" }"#;
    server.apply("", &config("2h", "c").replace(key, ""));
    assert_eq!(server.read("aws/config/root")["access_key"], "ROTATED");
    let output = server.apply("-resend='*'", &config("2h", "b"));
    assert_contains(&output, &["overwritten, even if they were rotated"]);
    server.run(&log_in(PASSWORD));
    assert_eq!(server.read("kv/app")["password"], PASSWORD);
    assert_eq!(server.read("aws/config/root")["access_key"], "FIRST");
    server.assert_fails(
        "tenure apply -resend=typo config",
        1,
        "-resend=typo: matches no object",
    );
}

#[test]
fn a_write_that_replaces_the_object_sends_its_secret_again() {
    let server = DevServer::start_empty();
    server.apply("", super::SAMPLE);
    let config = super::SAMPLE.replace("https://127.0.0.1:1/", "https://127.0.0.1:2/");
    server.apply("", &config);
    assert_eq!(
        server.read("auth/kubernetes/config")["token_reviewer_jwt_set"],
        true
    );
    let without_secret = super::SAMPLE.replace("token_reviewer_jwt", "# ");
    server.write("config/main.hcl", &without_secret);
    server.assert_fails(
        "tenure plan config",
        1,
        "token_reviewer_jwt: is set in the cluster",
    );
    // The reviewer must see where a stored password goes. The update itself does not send one.
    let plan = server.plan(
        "",
        &config.replace("127.0.0.1:1/orders", "127.0.0.1:2/orders"),
    );
    assert_contains(
        &plan,
        &["127.0.0.1:2/orders", "password is sent to the new address"],
    );
    assert!(!plan.contains("password = "), "{plan}");
    let role = r#"resource "database/static-roles/app" { db_name = "orders"  username = "app"  rotation_period = "1h" }"#;
    assert_contains(
        &server.plan("", &(config + role)),
        &["password is rotated at once"],
    );
}

#[test]
fn a_plan_warns_when_a_kubernetes_token_goes_to_another_host() {
    let server = DevServer::start();
    server.write("secrets/jwt", "token");
    let config = r#"
        secrets "k8s" { type = "kubernetes" }
        resource "k8s/config" {
          kubernetes_host     = "https://127.0.0.1:1"
          service_account_jwt = { file = "jwt" }
        }"#;
    server.apply("", config);

    let plan = server.plan("", &config.replace(":1", ":2"));

    assert_contains(&plan, &["kubernetes_host changes who can receive"]);
}

#[test]
fn a_google_key_is_a_reference_next_to_provider_config() {
    let server = DevServer::start();
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
    let account = serde_json::json!({
        "type": "service_account",
        "client_email": "a@b.test",
        "private_key": key.serialize_pem(),
    });
    server.write("secrets/key", &account.to_string());

    let config = |members: &str, fields: &str| {
        format!(
            "auth \"jwt\" {{}}\n\
             resource \"auth/jwt/config\" {{\n\
               jwks_url = \"http://127.0.0.1:1\"\n skip_jwks_validation = true\n {fields}\n\
               provider_config = {{ provider = \"gsuite\", fetch_groups = true, {members} }}\n\
             }}"
        )
    };
    let reference = r#"gsuite_service_account = { file = "key" }"#;
    server.write("config/main.hcl", &config(reference, ""));
    server.assert_fails("tenure plan config", 1, "must not contain the key");
    for members in ["groups_recurse_max_depth = 1", r#"domain = "b.test""#] {
        server.apply("", &config(members, reference));
        assert_eq!(
            server.read("auth/jwt/config")["gsuite_service_account_set"],
            true
        );
    }
    assert_contains(
        &server.export(),
        &["auth/jwt/config/gsuite_service_account", "b.test"],
    );
    server.write("config/main.hcl", &config("", ""));
    server.assert_fails("tenure plan config", 1, "this update would clear it");
}

#[test]
fn weaker_tls_for_a_stored_password_is_a_warning() {
    let server = DevServer::start_empty();
    let config = r#"auth "ldap" {}
        resource "auth/ldap/config" { url = "ldap://127.0.0.1:1"  starttls = true  userdn = "o=a"  binddn = "cn=a"  bindpass = { file = "password" } }"#;
    server.apply("", config);
    let plan = server.plan("", &config.replace("starttls = true", ""));
    assert_contains(
        &plan,
        &["starttls changes who can receive its stored credentials"],
    );
}
