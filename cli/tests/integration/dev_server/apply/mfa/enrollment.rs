//! A plan names each login that loses its second factor.

use serde_json::{Value, json};
use tenure_apply::{BoxFuture, Cluster, Config, Method, Options, Request, Response};

use super::{PHONE, USERPASS, assert_contains, enforcement, faults};
use crate::dev_server::{DevServer, apply::PASSWORD};

const USERS: &str = r#"
auth "userpass" { case_insensitive_aliases = true }
resource "auth/userpass/users/ann" { password = { file = "password" } }
mfa_method "spare" { issuer = "Spare" }
entity "other" {}
"#;
const ALIAS: &str = r#"alias "userpass" { name = "ann" }"#;
const ENTITY: &str = r#"entity "ann" { alias "userpass" { name = "ann" } }"#;
const LOGIN: &str = "the login \"ann\" of auth/userpass\n";
const LOSES: &str = "loses the second factor \"phone\", because";
const LOCKED_OUT: &str = "; cannot log in until enrolled in";
const DELETE_PHONE: &str = "-prune -delete=identity/mfa/method/totp/phone";

/// Returns a server on which Ann is enrolled and needs a code, and its files.
fn start(entity: &str) -> (DevServer, String) {
    let server = DevServer::start_empty();
    let files = [USERS, PHONE, &enforcement("e", USERPASS), entity].concat();
    server.apply("", &files);
    assert!(is_locked_out(&server));

    let id = server.run(
        "tenure write -field=id identity/lookup/entity alias_name=ann \
           alias_mount_accessor=$(tenure read -field=accessor sys/auth/userpass)",
    );
    server.run(&format!(
        "tenure mfa enroll -entity={} -field=url phone",
        id.trim()
    ));
    assert!(!is_locked_out(&server));

    (server, files)
}

fn enroll(server: &DevServer, entity: &str, method: &str) {
    let id = server.read(&format!("identity/entity/name/{entity}"))["id"].take();
    server.run(&format!(
        "tenure mfa enroll -entity={id} -field=url {method}"
    ));
}

/// Logs in as Ann, and returns whether the server asks for a code that she cannot have.
fn is_locked_out(server: &DevServer) -> bool {
    let body = json!({ "password": PASSWORD }).to_string();
    let response = faults::send(
        server,
        &Request::new(Method::Post, "auth/userpass/login/ann", body),
    );
    assert_eq!(response.status, 200);

    String::from_utf8_lossy(&response.body).contains("is not enrolled")
}

#[test]
fn declaring_the_entity_of_a_login_reports_the_lockout_and_merges_nothing() {
    for name in ["name = \"ann\"", "name = \"ANN\""] {
        let (server, files) = start("");
        let files = files + &ENTITY.replace("name = \"ann\"", name);
        let line = format!("{LOSES} the alias moves to entity \"ann\"{LOCKED_OUT} \"phone\"");

        assert_contains(&server.plan("", &files), &[LOGIN, &line]);
        assert_contains(&server.apply("", &files), &[LOGIN, &line]);

        assert!(is_locked_out(&server));
    }
}

#[test]
fn each_predicted_lockout_happens() {
    let moved = format!("entity \"other\" {{ {ALIAS} }}");
    let to_existing = [(ALIAS, ""), ("entity \"other\" {}", moved.as_str())];

    for (edits, cause) in [
        (&to_existing[..], "the alias moves to entity \"other\""),
        (
            &[("entity \"ann\"", "entity \"anne\"")],
            "the alias moves to entity \"anne\"",
        ),
        (&[(ENTITY, "")], "the entity is deleted"),
        (&[(ALIAS, "")], "the alias is deleted"),
        (
            &[("name = \"ann\"", "name = \"anne\"")],
            "the alias is renamed",
        ),
        (&[("\"phone\"", "\"new\"")], "the method is deleted"),
        (
            &[("[\"phone\"]", "[\"spare\"]")],
            "mfa_enforcement \"e\" does not accept it",
        ),
    ] {
        let (server, files) = start(ENTITY);
        let files = edits
            .iter()
            .fold(files, |files, (old, new)| files.replace(old, new));

        let output = server.apply(DELETE_PHONE, &files);

        assert_contains(&output, &[LOGIN, &format!("{LOSES} {cause}{LOCKED_OUT}")]);
        assert!(is_locked_out(&server), "{cause}");
    }
}

#[test]
fn changes_that_keep_a_working_secret_report_nothing() {
    let (server, files) = start(ENTITY);
    enroll(&server, "ann", "spare");

    for files in [
        files.replace("name = \"ann\"", "name = \"ANN\""),
        files
            .replace("name = \"ann\"", "name = \"anne\"")
            .replace("users/ann", "users/anne"),
        files.replace("[\"phone\"]", "[\"spare\"]"),
        files.replace("issuer", "digits = 8  issuer"),
        files.replace("entity \"other\" {}", ""),
    ] {
        let plan = server.plan("-prune", &files);

        assert!(!plan.contains("second factor"), "{plan}");
    }
}

#[test]
fn a_loss_without_a_lockout_is_reported_as_such() {
    let (server, files) = start("");
    enroll(&server, "other", "phone");

    let linked = files.replace("\"other\" {}", &format!("\"other\" {{ {ALIAS} }}"));
    assert_contains(
        &server.plan("", &linked),
        &[LOGIN, "needs the codes of that entity instead"],
    );

    let plan = server.plan(DELETE_PHONE, USERS);
    assert_contains(
        &plan,
        &[LOGIN, "  entity \"other\"\n", "the method is deleted\n"],
    );

    let remounted = files
        .replace(
            "auth \"userpass\" {",
            "auth \"people\" { type = \"userpass\" ",
        )
        .replace("auth/userpass", "auth/people")
        .replace("[\"userpass\"]", "[\"people\"]");
    assert_contains(
        &server.plan("-prune", &remounted),
        &[LOGIN, "the auth method is deleted\n"],
    );
}

#[test]
fn another_source_of_alias_names_may_lose_the_entity() {
    let server = DevServer::start_empty();
    let files = PHONE.to_owned()
        + r#"
        auth "jwt" {}
        resource "auth/jwt/role/a" { role_type = "jwt"  bound_subject = "a"  user_claim = "email" }
        entity "ann" { alias "jwt" { name = "ann@example.com" } }"#;
    server.apply("", &files);
    enroll(&server, "ann", "phone");

    let plan = server.plan("", &files.replace("email", "sub"));

    assert_contains(
        &plan,
        &[
            "ann@example.com",
            "may lose the second factor \"phone\", because the new user_claim",
        ],
    );

    let plan = server.plan("", &files.replace("ann@", "anne@"));
    assert_contains(
        &plan,
        &["may lose the second factor \"phone\", because the alias is renamed"],
    );
}

#[test]
fn an_additional_method_locks_out_without_a_loss() {
    let (server, files) = start(ENTITY);
    let additional = enforcement("x", USERPASS).replace("phone", "spare");

    let output = server.apply("", &(files + &additional));

    assert_contains(&output, &[LOGIN, "lacks the second factor", LOCKED_OUT]);
    assert!(is_locked_out(&server));
}

#[test]
fn a_role_id_is_not_printed() {
    let server = DevServer::start_empty();
    let kept = PHONE.to_owned() + "auth \"approle\" {}\n";
    server.apply(
        "",
        &(kept.clone() + r#"entity "ci" { alias "approle" { name = "id-canary" } }"#),
    );
    enroll(&server, "ci", "phone");

    let plan = server.plan("-prune", &kept);

    assert_contains(&plan, &[LOSES]);
    assert!(!plan.contains("id-canary"), "{plan}");
}

#[test]
fn a_denied_read_does_not_hide_a_loss() {
    let (server, _) = start("");
    server.write("ann.hcl", ENTITY);

    for (denied, expected) in [
        ("mfa/*", "loses the second factor"),
        ("entity/name/entity_*", "not all enrollments could be read"),
    ] {
        let token = server.token_with_policy(&format!(
            r#"path "*" {{ capabilities = ["read", "list", "sudo"] }}
               path "identity/{denied}" {{ capabilities = ["deny"] }}"#
        ));

        let plan = server.run(&format!(
            "TENURE_TOKEN={} tenure plan ann.hcl || test $? = 2",
            token.trim()
        ));

        assert_contains(&plan, &[expected]);
    }
}

/// A server that does not report an entity's methods.
struct WithoutEnrollments<'a>(&'a DevServer);

impl Cluster for WithoutEnrollments<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        let mut response = faults::send(self.0, &request);
        if request.path.starts_with("identity/entity/") && response.status == 200 {
            let mut body: Value = serde_json::from_slice(&response.body).unwrap();
            body["data"]
                .as_object_mut()
                .unwrap()
                .remove("mfa_method_ids");
            response.body = body.to_string().into_bytes().into();
        }

        Box::pin(async { Ok(response) })
    }
}

#[tokio::test]
async fn a_plan_fails_if_enrollments_are_not_reported() {
    let (server, files) = start("");
    server.write("a.hcl", &(files + ENTITY));
    let config = Config::load(&[server.home.path().join("a.hcl")]).unwrap();

    let cluster = WithoutEnrollments(&server);
    let plan = tenure_apply::plan(&config, &cluster, &Options::default()).await;

    assert_contains(&plan.err().unwrap().to_string(), &["no mfa_method_ids"]);
}

#[test]
fn pruning_moves_an_alias_instead_of_recreating_it() {
    let (server, files) = start(ENTITY);
    let moved = format!("entity \"other\" {{ {ALIAS} }}");
    let files = files
        .replace(ALIAS, "")
        .replace("entity \"other\" {}", &moved);

    server.apply("-prune", &files);

    let earlier = &server.read("identity/entity/name/other")["earlier_entities"][0];
    assert_eq!(earlier["name"], "ann");
    assert_eq!(earlier["all_aliases_moved"], true);
}
