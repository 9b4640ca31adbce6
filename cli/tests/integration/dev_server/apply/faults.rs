//! Crashes and concurrent changes, injected between the engine and the server.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::TcpStream,
    sync::Mutex,
};

use serde_json::Value;
use tenure_apply::{
    BoxFuture, Cluster, Config, Error, Method, Options, Request, Response, SecretSources,
};

use super::{APPLY, SAMPLE, assert_contains};
use crate::dev_server::{DevServer, ROOT_TOKEN};

pub(super) fn send(server: &DevServer, request: &Request) -> Response {
    let mut stream = TcpStream::connect(server.address.trim_start_matches("http://")).unwrap();
    let (method, target, body) = (request.method.http_name(), request.target(), &*request.body);
    let headers = format!(
        "X-Vault-Token: {ROOT_TOKEN}\r\nX-Vault-Namespace: {}\r\nContent-Length: {}",
        request.namespace.as_deref().unwrap_or_default(),
        body.len()
    );
    let text = format!("{method} {target} HTTP/1.0\r\n{headers}\r\n\r\n{body}");
    stream.write_all(text.as_bytes()).unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    Response {
        status: response[9..12].parse().unwrap(),
        may_be_applied: None,
        retry_after: None,
        body: response
            .split_once("\r\n\r\n")
            .unwrap()
            .1
            .as_bytes()
            .to_vec()
            .into(),
    }
}

pub(super) fn get(server: &DevServer, path: &str) -> Value {
    let request = Request::new(Method::Get, path, String::new());
    serde_json::from_slice(&send(server, &request).body).unwrap()
}

/// The writes whose responses have been lost, by method and path.
type Crashes = Mutex<BTreeSet<String>>;

/// With `crashes`, loses the first response to each write, as if the client had died.
struct Connection<'a> {
    server: &'a DevServer,
    crashes: Option<&'a Crashes>,
}

impl Cluster for Connection<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        let response = send(self.server, &request);
        let is_write = matches!(request.method, Method::Post | Method::Delete);
        let step = format!("{:?} {}", request.method, request.path);
        let crashes = self.crashes.filter(|_| is_write);
        let result = if crashes.is_some_and(|crashes| crashes.lock().unwrap().insert(step)) {
            Err("crashed".to_owned())
        } else {
            Ok(response)
        };
        Box::pin(async { result })
    }
}

/// Plans, runs `between`, and applies.
async fn run(
    server: &DevServer,
    options: &Options,
    crashes: Option<&Crashes>,
    between: &str,
) -> Result<(), Error> {
    let cluster = Connection { server, crashes };
    let config = Config::load(&[server.home.path().join("config")])?;
    let plan = tenure_apply::plan(&config, &cluster, options).await?;
    server.run(between);
    tenure_apply::apply(&plan, &cluster, options, &mut |_| {}).await
}

pub(super) fn options(server: &DevServer) -> Options {
    Options {
        prune: true,
        sources: SecretSources {
            directories: vec![server.home.path().join("secrets")],
            ..SecretSources::default()
        },
        ..Options::default()
    }
}

#[tokio::test]
#[ignore = "system: heavy load"]
async fn apply_converges_after_a_crash_at_every_step() {
    let (server, reference) = (DevServer::start_empty(), DevServer::start_empty());
    let changed = (SAMPLE.replace("group \"all\"", "group \"renamed\""))
        .replace("name = \"Ann\"", "name = \"Anna\"")
        .replace("role/deploy", "role/release")
        .replace("1h30m", "2h");
    for (config, crashes_min) in [(SAMPLE, 40), (&changed, 6)] {
        reference.apply("-prune", config);
        server.write("config/main.hcl", config);
        let crashes = Crashes::default();
        while let Err(error) = run(&server, &options(&server), Some(&crashes), "").await {
            assert_contains(
                &error.to_string(),
                &[": crashed\nStopped after ", "\nThe outcome is unknown"],
            );
            assert!(error.is_transient(), "{error}");
        }
        assert!(crashes.into_inner().unwrap().len() >= crashes_min);
        assert_eq!(server.export(), reference.export());
    }
    assert_eq!(
        server.run("tenure list -format=json pki-web/keys | grep -c -- -"),
        "1\n"
    );
}

#[tokio::test]
async fn apply_stops_at_an_object_that_changed_since_the_plan() {
    let server = DevServer::start_empty();
    let role = |ttl| {
        format!("auth \"approle\" {{}}\nresource \"auth/approle/role/a\" {{ token_ttl = {ttl} }}\n")
    };
    server.apply(
        "",
        &(role(1) + "secrets \"kv\" {}\npolicy \"old\" { policy = \"# a\" }"),
    );
    let new_policy = role(1) + "policy \"new\" { policy = \"# a\" }";
    for (config, between, expected) in [
        (
            role(2),
            "tenure write auth/approle/role/a token_policies=b",
            "token_policies: has changed since the plan",
        ),
        (
            new_policy,
            "echo '# b' | tenure policy write new -",
            "policy \"new\": was created since the plan",
        ),
        (
            role(1),
            "echo '# b' | tenure policy write old -",
            "policy \"old\": policy: has changed since the plan",
        ),
        (
            role(1),
            "tenure kv put kv/a b=c",
            "secrets \"kv\": received data since the plan",
        ),
    ] {
        server.write("config/main.hcl", &config);
        let error = run(&server, &options(&server), None, between)
            .await
            .unwrap_err();
        assert_contains(&error.to_string(), &[expected]);
        assert_eq!(server.read("auth/approle/role/a")["token_ttl"], 1);
    }
    server.run("tenure kv get kv/a");
}

#[test]
fn a_plan_id_ties_apply_to_a_reviewed_plan() {
    let server = DevServer::start_empty();
    let id = || {
        let plan = server.plan("", "policy \"a\" { policy = \"# a\" }");
        plan.rsplit("Plan ")
            .next()
            .unwrap()
            .split(':')
            .next()
            .unwrap()
            .to_owned()
    };
    let reviewed = id();
    server.run("echo '# b' | tenure policy write a -");
    server.assert_fails(
        &format!("{APPLY} -plan-id={reviewed} config"),
        1,
        "nothing was applied",
    );
    server.run(&format!(
        "{APPLY} -plan-id={} config; tenure plan config",
        id()
    ));
}

#[test]
fn files_are_checked_for_a_new_cluster_without_one() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name| directory.path().join(name);
    let sources = SecretSources {
        directories: vec![path("")],
        ..SecretSources::default()
    };
    let check = |config: &str, totp: &str| {
        for (name, content) in [("main.hcl", config), ("password", "a"), ("totp", totp)] {
            std::fs::write(path(name), content).unwrap();
        }
        let checked = Config::load(&[path("main.hcl")])
            .unwrap()
            .check_for_new_cluster(&sources);
        checked.map_err(|error| error.to_string())
    };
    assert_eq!(check(SAMPLE, "GEZDGNBV"), Ok(()));
    assert_contains(
        &check(SAMPLE, "1-canary").unwrap_err(),
        &["key: the key is not valid base32"],
    );
    assert_contains(
        &check("resource \"secret/config\" {}", "").unwrap_err(),
        &["no such mount"],
    );
}
