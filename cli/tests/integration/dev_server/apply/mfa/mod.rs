//! MFA methods and login enforcements in files.

mod access;
mod enrollment;
mod order;
mod review;

use serde_json::{Value, json};
use tenure_apply::{BoxFuture, Cluster, Config, Method, Options, Request, Response};

use super::{APPLY, assert_contains, faults};
use crate::dev_server::DevServer;

const PEOPLE: &str = r#"
auth "userpass" {}
resource "auth/userpass/users/ann" { password = { file = "password" } }
entity "ann" { alias "userpass" { name = "ann" } }
group "ops" { member_entities = ["ann"] }
group "staff" { member_groups = ["ops"] }
"#;
const PHONE: &str = "mfa_method \"phone\" { issuer = \"Example\" }\n";
const STAFF: &str = r#"groups = ["staff"]"#;
const USERPASS: &str = r#"auth_methods = ["userpass"]"#;
const ENFORCEMENT_PATH: &str = "identity/mfa/login-enforcement/e";

fn enforcement(name: &str, targets: &str) -> String {
    format!("mfa_enforcement \"{name}\" {{ mfa_methods = [\"phone\"]  {targets} }}\n")
}

/// Returns the people, the method, and the enforcement `e` with these targets.
fn config(targets: &str) -> String {
    [PEOPLE, PHONE, &enforcement("e", targets)].concat()
}

fn methods(server: &DevServer) -> Value {
    let request = Request::new(Method::List, "identity/mfa/method/totp", String::new());
    let response = faults::send(server, &request);
    assert_eq!(response.status, 200);

    serde_json::from_slice::<Value>(&response.body).unwrap()["data"].take()
}

#[test]
fn one_apply_creates_everything_and_updates_keep_enrollments() {
    let server = DevServer::start_empty();
    let targets = r#"auth_methods = "userpass/"  auth_method_types = ["ldap"]  entities = ["Ann"]"#;
    server.apply("", &config(targets));

    let ids = methods(&server)["keys"].take();
    let ann = server.read("identity/entity/name/ann");
    let stored = server.read(ENFORCEMENT_PATH);
    assert_eq!(stored["mfa_method_ids"], ids);
    assert_eq!(stored["identity_entity_ids"], json!([ann["id"]]));
    assert_eq!(
        stored["auth_method_accessors"],
        json!([ann["aliases"][0]["mount_accessor"]])
    );

    let enroll = format!(
        "tenure write identity/mfa/method/totp/admin-generate method_id=phone entity_id={}",
        ann["id"]
    );
    assert_contains(&server.run(&enroll), &["otpauth://"]);

    let settings = r#"skew = 0  qr_size = 0  period = "1m"  max_validation_attempts = 0  issuer"#;
    server.apply("", &config(STAFF).replace("issuer", settings));

    let method = methods(&server)["key_info"][ids[0].as_str().unwrap()].take();
    assert_eq!(method["skew"], 0);
    assert_eq!(method["period"], 60);
    assert_eq!(
        server.read(ENFORCEMENT_PATH)["auth_method_types"],
        json!([])
    );
    assert!(!server.run(&enroll).contains("otpauth://"));

    assert_contains(&server.apply("", &config(STAFF)), &["skew: 0 -> 1"]);
}

#[test]
fn pruning_a_method_needs_its_path() {
    let server = DevServer::start_empty();
    server.apply("", &config(STAFF));

    let output = server.apply("-prune", &[PEOPLE, &enforcement("e", STAFF)].concat());
    assert_contains(&output, &["mfa_method \"phone\" is not pruned"]);

    let flag = "-delete=identity/mfa/method/totp/phone";
    server.write("config/main.hcl", PEOPLE);
    server.assert_fails(&format!("{APPLY} -prune config"), 1, flag);
    assert_eq!(server.read(ENFORCEMENT_PATH)["name"], "e");

    let output = server.apply(&format!("-prune {flag}"), PEOPLE);
    assert_contains(&output, &["enrolled secrets are destroyed"]);
    assert!(!server.export().contains("mfa_"));
}

#[test]
fn an_export_round_trips_unnamed_methods_and_stale_targets() {
    let source = DevServer::start_empty();
    source.run(
        "method=$(tenure write -field=method_id identity/mfa/method/totp issuer=Example digits=8)
         tenure write identity/mfa/method/totp issuer=Other
         entity() { tenure write -f -field=id identity/entity $1; }
         gone=$(entity name=gone); merged=$(entity name=merged); kept=$(entity name=kept)
         group=$(tenure write -field=id identity/group name=gone)
         tenure auth enable userpass
         tenure write identity/mfa/login-enforcement/e mfa_method_ids=$method \\
           identity_entity_ids=$gone,$merged,$(entity) identity_group_ids=$group \\
           auth_method_accessors=$(tenure read -field=accessor sys/auth/userpass)
         tenure write identity/mfa/login-enforcement/idle mfa_method_ids=$method identity_group_ids=$group
         tenure write identity/entity/merge from_entity_ids=$merged to_entity_id=$kept
         tenure delete identity/entity/name/gone
         tenure delete identity/group/name/gone
         tenure auth disable userpass",
    );

    let exported = source.export();
    assert_contains(
        &exported,
        &["mfa_method \"unnamed-", ", \"kept\"]", "[\"id("],
    );
    assert_eq!(source.run("tenure plan -prune out"), "No changes.\n");

    let target = DevServer::start_empty();
    target.write("config/main.hcl", &exported);
    target.assert_fails("tenure plan config", 1, "cannot be added by ID");

    let (portable, _) = exported.split_once("\nmfa_enforcement \"idle\"").unwrap();
    target.apply("", portable);
    assert_eq!(target.export(), portable);

    let ids = methods(&source)["keys"].take();
    source.apply("-prune", &exported.replace("Example", "Renamed"));
    assert_eq!(methods(&source)["keys"], ids);
}

#[test]
fn invalid_blocks_are_rejected_offline() {
    let server = DevServer::start();
    let method = |field: &str| PHONE.replace("issuer", &format!("{field}  issuer"));

    for (block, message) in [
        (
            method("digits = 7"),
            "a.hcl:1: mfa_method \"phone\": digits",
        ),
        (method("skew = 2"), "skew"),
        (method("period = 0"), "period"),
        (method("key_size = 4"), "key_size"),
        (method("secret = \"a\""), "secret: unknown field"),
        (PHONE.replace("phone", "a:b"), "method_name"),
        (PHONE.replace("Example", ""), "issuer: must not be empty"),
        (enforcement("e", "groups = []"), "needs a target"),
        (enforcement("e", r#"groups = ["a", ""]"#), "blank entry"),
        (enforcement("a/b", STAFF), "no slash"),
        (
            enforcement("e", r#"auth_methods = ["token/"]"#),
            "has no login",
        ),
        (
            enforcement("e", r#"auth_method_types = ["okta"]"#),
            "no such auth method",
        ),
        (
            enforcement("e", STAFF).replace("\"phone\"", ""),
            "mfa_methods: must not be empty",
        ),
        (
            format!("resource \"{ENFORCEMENT_PATH}\" {{}}"),
            "mfa_enforcement block",
        ),
    ] {
        server.write("a.hcl", &block);
        server.assert_fails("tenure plan -validate a.hcl", 1, message);
    }
}

#[test]
fn a_denied_read_is_an_error_only_if_the_files_declare_mfa() {
    let server = DevServer::start_empty();
    server.apply("", &config(STAFF));
    server.write("people.hcl", &[PEOPLE, "group \"new\" {}"].concat());

    for denied in ["*", "method/*", "login-enforcement/e"] {
        let token = server.token_with_policy(&format!(
            r#"path "*" {{ capabilities = ["read", "list", "sudo"] }}
               path "identity/mfa/{denied}" {{ capabilities = ["deny"] }}"#
        ));
        let tenure = format!("TENURE_TOKEN={} tenure", token.trim());

        let plan = server.run(&format!("{tenure} plan -prune people.hcl || test $? = 2"));
        assert_contains(
            &plan,
            &["login MFA is not compared or pruned", "0 to delete"],
        );

        let export = server.run(&format!("rm -rf out; {tenure} export out 2>&1"));
        assert_contains(&export, &["left out login MFA"]);

        server.assert_fails(&format!("{tenure} plan config"), 1, "HTTP 403");
    }
}

#[test]
fn no_new_access_fails_if_unreadable_mfa_could_be_affected() {
    let server = DevServer::start_empty();
    server.apply("", &config(STAFF));
    let filter = r#"["list"]  list_scan_response_keys_filter_path = "hidden/{{ .key }}""#;
    let denied = ("*", r#"["deny"]"#, "list and read on identity/mfa/*");
    let filtered = (
        "login-enforcement/",
        filter,
        "filter the list of identity/mfa",
    );

    for ((path, rule, reason), flags, files, code) in [
        (denied, "", r#"group "staff" {}"#, 1),
        (filtered, "", r#"group "staff" {}"#, 1),
        (denied, "-prune", PEOPLE, 1),
        (denied, "", PEOPLE, 0),
        (denied, "", &super::order::policy("unused", "a=deny"), 2),
    ] {
        server.write("a.hcl", files);
        let token = server.token_with_policy(&format!(
            r#"path "*" {{ capabilities = ["read", "list", "sudo"] }}
               path "identity/mfa/{path}" {{ capabilities = {rule} }}"#
        ));

        let output = server.run(&format!(
            "TENURE_TOKEN={token} tenure plan -no-new-access {flags} a.hcl && echo exit=0 || echo exit=$?"
        ));

        assert_contains(&output, &[&format!("exit={code}")]);
        assert_eq!(output.contains(reason), code == 1, "{output}");
    }
}

/// A server whose MFA paths fail with a status.
struct FailingMfa<'a> {
    server: &'a DevServer,
    status: u16,
}

impl Cluster for FailingMfa<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        let mut response = faults::send(self.server, &request);
        if request.path.starts_with("identity/mfa/") {
            response.status = self.status;
            response.body = br#"{"errors": ["the reason"]}"#.to_vec().into();
        }

        Box::pin(async { Ok(response) })
    }
}

#[tokio::test]
async fn unreadable_mfa_is_reported_and_an_outage_fails() {
    let server = DevServer::start_empty();

    for (files, status, is_ok) in [
        (PEOPLE, 403, true),
        (PEOPLE, 404, true),
        (PEOPLE, 405, true),
        (PHONE, 404, false),
        (PEOPLE, 503, false),
    ] {
        server.write("a.hcl", files);
        let config = Config::load(&[server.home.path().join("a.hcl")]).unwrap();
        let cluster = FailingMfa {
            server: &server,
            status,
        };

        let result = tenure_apply::plan(&config, &cluster, &Options::default()).await;
        assert_eq!(result.is_ok(), is_ok, "{files}");

        let output = result.map_or_else(|error| error.to_string(), |plan| plan.to_string());
        assert!(output.contains("the reason"), "{status}: {output}");
    }
}

#[test]
fn declaring_another_case_of_an_enforced_alias_is_a_gain() {
    let server = DevServer::start_empty();
    let people = r#"auth "jwt" {}  entity "ann" { alias "jwt" { name = "ann" } }"#;
    let files = [
        people,
        "\n",
        PHONE,
        &enforcement("e", r#"entities = ["ann"]"#),
    ]
    .concat();
    server.apply("", &files);

    let files = files + r#"entity "other" { alias "jwt" { name = "Ann" } }"#;
    assert_contains(
        &server.plan("", &files),
        &["only in case, but does not need a code"],
    );

    let both_enforced = files.replace(r#"["ann"]"#, r#"["ann", "other"]"#);
    assert!(!server.plan("", &both_enforced).contains("only in case"));
}
