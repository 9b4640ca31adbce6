//! No state between the writes of a plan lets a login skip its second factor.

use serde_json::{Value, json};
use tenure_apply::{BoxFuture, Cluster, Config, Method, Options, Request, Response};

use super::{PHONE, STAFF, USERPASS, assert_contains, config, enforcement, faults};
use crate::dev_server::{
    DevServer,
    apply::{PASSWORD, order::policy},
};

/// Checks after every write that Ann's password alone yields no token.
struct LoginProbe<'a>(&'a DevServer);

impl Cluster for LoginProbe<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        let response = faults::send(self.0, &request);

        if matches!(request.method, Method::Post | Method::Delete) {
            for mount in ["userpass", "people"] {
                let token = log_in(self.0, mount)["client_token"].take();
                assert!(
                    token.is_null() || token == "",
                    "{mount} needs no code after {}",
                    request.path
                );
            }
        }

        Box::pin(async { Ok(response) })
    }
}

/// Returns the `auth` of Ann's login, or `null` if the user does not exist.
fn log_in(server: &DevServer, mount: &str) -> Value {
    // Failed logins would lock the user out.
    if faults::get(server, &format!("auth/{mount}/users/ann"))["data"].is_null() {
        return Value::Null;
    }

    let body = json!({ "password": PASSWORD }).to_string();
    let request = Request::new(Method::Post, &format!("auth/{mount}/login/ann"), body);
    let response = faults::send(server, &request);
    assert_eq!(response.status, 200);

    serde_json::from_slice::<Value>(&response.body).unwrap()["auth"].take()
}

async fn apply_in_turn(versions: &[String]) {
    let server = DevServer::start_empty();
    let cluster = LoginProbe(&server);
    let options = Options {
        delete: [
            "auth/userpass",
            "auth/people",
            "identity/mfa/method/totp/phone",
        ]
        .map(str::to_owned)
        .into(),
        ..faults::options(&server)
    };

    for files in versions {
        server.write("config/main.hcl", files);
        let config = Config::load(&[server.home.path().join("config")]).unwrap();
        let plan = tenure_apply::plan(&config, &cluster, &options)
            .await
            .unwrap();
        assert!(!plan.is_empty(), "{files}");
        assert!(!plan.to_string().contains("during these writes"), "{plan}");

        tenure_apply::apply(&plan, &cluster, &options, &mut |_| {})
            .await
            .unwrap();
        server.run("tenure plan -prune config");
    }
}

#[tokio::test]
async fn enforcements_and_methods_are_replaced_without_a_gap() {
    let ldap = r#"auth_method_types = ["ldap"]"#;

    apply_in_turn(&[
        config(STAFF),
        config(STAFF).replace("\"e\"", "\"z\""),
        config(USERPASS) + &enforcement("z", ldap),
        config(ldap) + &enforcement("z", &format!("{ldap}  {STAFF}")),
        config(STAFF).replace("phone", "tablet"),
    ])
    .await;
}

#[tokio::test]
async fn a_user_changes_groups_and_leaves_without_a_gap() {
    let files = config(STAFF).replace("member_entities", "policies = [\"p\"]  member_entities")
        + &policy("p", "a=read");

    apply_in_turn(&[
        files.clone(),
        files.replace("ops", "sre"),
        files.replace("staff", "everyone"),
        format!("auth \"userpass\" {{}}\n{PHONE}"),
    ])
    .await;
}

#[tokio::test]
async fn a_mount_is_replaced_and_pruned_without_a_gap() {
    let moved = config(USERPASS).replace("userpass", "people").replace(
        "auth \"people\" {}",
        "auth \"people\" { type = \"userpass\" }",
    );

    apply_in_turn(&[config(USERPASS), moved, PHONE.to_owned()]).await;
}

#[test]
fn an_unavoidable_gap_is_a_warning() {
    let server = DevServer::start_empty();
    server.apply("", &(config(STAFF) + &enforcement("z", USERPASS)));

    let plan = server.plan("", &(config(USERPASS) + &enforcement("z", STAFF)));
    assert_contains(&plan, &["during these writes", "new MFA targets"]);
}
