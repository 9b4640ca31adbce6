//! Login MFA in a cluster, over both protocols. The tests in `backends` cover its rules.

use std::fs;

use futures_util::future::try_join_all;
use prost::Message;
use serde_json::{Value, json};
use tenure_proto::{MFA_HEADER, MFA_REQUIREMENT, Rpc, v1};
use tenure_tests::server_cluster::ServerCluster;
use tonic::metadata::MetadataMap;
use tonic_types::StatusExt;

use crate::http_client::{Http, HttpResponse};
use crate::operations::audit::{audit_log_path, options_with_file_device, read_records};
use crate::support::raw_grpc;
use crate::{TestResult, run, start, three_nodes};

const WRONG: &str = "00000000";
const ATTEMPTS: usize = 3;

/// An enrolled user, whose logins need a code.
struct User {
    name: &'static str,
    secret: String,
    /// The codes of the current and the next time step.
    codes: Vec<String>,
}

async fn post(http: &mut Http, path: &str, data: Value) -> TestResult<HttpResponse> {
    let response = http.request("POST", path, &data.to_string()).await?;
    ensure!(response.status < 300, "{response:?}");
    Ok(response)
}

async fn enable_userpass(cluster: &ServerCluster) -> TestResult<Http> {
    let mut admin = Http::connect(cluster, 0, cluster.root().expose()).await?;
    post(&mut admin, "sys/auth/userpass", json!({"type": "userpass"})).await?;
    Ok(admin)
}

impl User {
    async fn create(admin: &mut Http, name: &'static str) -> TestResult<Self> {
        let method = json!({
            "method_name": "app", "issuer": "Shop", "period": "1h", "digits": 8,
            "algorithm": "SHA256", "max_validation_attempts": ATTEMPTS,
        });
        let method =
            post(admin, "identity/mfa/method/totp", method).await?.text("/data/method_id")?;

        let password = json!({"password": "right"});
        post(admin, &format!("auth/userpass/users/{name}"), password.clone()).await?;
        let login = post(admin, &format!("auth/userpass/login/{name}"), password).await?;
        let entity = login.text("/auth/entity_id")?;

        let enforcement = json!({"mfa_method_ids": method, "identity_entity_ids": entity});
        post(admin, &format!("identity/mfa/login-enforcement/{name}"), enforcement).await?;

        let enrollment = json!({"method_id": method, "entity_id": entity});
        let enrolled = post(admin, "identity/mfa/method/totp/admin-generate", enrollment).await?;
        let url = enrolled.text("/data/url")?;
        let (_, secret) = url.split_once("secret=").ok_or("no secret")?;

        let flags =
            ["--totp=sha256", "--time-step-size=1h", "--digits=8", "--window=1", "-b", secret];
        let output = tenure_tests::command("oathtool").args(flags).output()?;
        let codes = String::from_utf8_lossy(&output.stdout).lines().map(str::to_owned).collect();

        Ok(Self { name, secret: secret.to_owned(), codes })
    }

    async fn log_in(
        &self,
        http: &mut Http,
        password: &str,
        headers: &str,
    ) -> TestResult<HttpResponse> {
        let path = format!("/v1/auth/userpass/login/{}", self.name.to_uppercase());
        http.send("POST", &path, headers, &json!({"password": password}).to_string()).await
    }

    /// Logs in without a code, and returns the MFA request ID.
    async fn begin(&self, http: &mut Http) -> TestResult<String> {
        let response = self.log_in(http, "right", "").await?.must_be(200)?;
        ensure!(response.text("/auth/client_token")?.is_empty(), "{response:?}");
        response.text("/auth/mfa_requirement/mfa_request_id")
    }
}

async fn validate(
    http: &mut Http,
    id: &str,
    code: &str,
    headers: &str,
) -> TestResult<HttpResponse> {
    let body = json!({"mfa_request_id": id, "mfa_payload": {"app": [code]}});
    http.send("POST", "/v1/sys/mfa/validate", headers, &body.to_string()).await
}

/// Sends a code 24 times at once, for three logins on three nodes.
async fn race(cluster: &ServerCluster, user: &User, code: &str) -> TestResult<Vec<HttpResponse>> {
    let mut clients = Vec::new();
    for node in 0..3 {
        let id = user.begin(&mut Http::connect(cluster, node, "").await?).await?;
        for _ in 0..8 {
            clients.push((Http::connect(cluster, node, "").await?, id.clone()));
        }
    }

    try_join_all(clients.iter_mut().map(|(http, id)| validate(http, id, code, ""))).await
}

#[test]
#[ignore = "system: other programs"]
fn used_codes_locks_and_waiting_logins_survive_a_failover() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let mut admin = enable_userpass(&cluster).await?;
        let ann = User::create(&mut admin, "ann").await?;
        let bob = User::create(&mut admin, "bob").await?;

        let replays = race(&cluster, &ann, &ann.codes[0]).await?;
        ensure!(replays.iter().filter(|one| one.status == 200).count() == 1, "{replays:?}");

        let guesses = race(&cluster, &bob, WRONG).await?;
        let checked = guesses.iter().filter(|one| one.body.contains("the code is wrong"));
        ensure!(checked.count() == ATTEMPTS, "{guesses:?}");

        let waiting = ann.begin(&mut admin).await?;
        let active = cluster.wait_active().await?;
        cluster.node_mut(active)?.kill();
        let next = cluster.wait_active().await?;
        let mut http = Http::connect(&cluster, next, "").await?;

        let used = validate(&mut http, &waiting, &ann.codes[0], "").await?.must_be(403)?;
        ensure!(used.body.contains("already used"), "{used:?}");
        validate(&mut http, &waiting, &ann.codes[1], "").await?.must_be(200)?;

        let header = format!("x-vault-mfa: app:{}\r\n", bob.codes[0]);
        let locked = bob.log_in(&mut http, "right", &header).await?.must_be(403)?;
        ensure!(locked.body.contains("too many wrong codes"), "{locked:?}");
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_standby_serves_every_form_and_logs_no_secret() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(2)?.with_debug_logs()).await?;
        let standby = cluster.standby().await?;
        let mut admin = enable_userpass(&cluster).await?;
        post(&mut admin, "sys/config/auditing/request-headers/x-vault-mfa", json!({"hmac": false}))
            .await?;
        let ann = User::create(&mut admin, "ann").await?;
        let bob = User::create(&mut admin, "bob").await?;

        let mut secrets = vec![
            log_in_over_http(&mut Http::connect(&cluster, standby, "").await?, &ann).await?,
            log_in_over_grpc(&cluster, standby, &bob).await?,
            ann.secret,
            bob.secret,
        ];
        for code in [ann.codes, bob.codes].concat() {
            // The digits alone could be part of a hash or a time.
            secrets.extend([format!("app:{code}"), format!("\"{code}\"")]);
        }

        let mut files = vec![audit_log_path(&cluster, 0)?, audit_log_path(&cluster, 1)?];
        for entry in fs::read_dir(scenario.logs())? {
            files.push(entry?.path());
        }
        let logs = files.iter().map(fs::read_to_string).collect::<Result<String, _>>()?;

        for expected in ["sys/mfa/validate", MFA_HEADER, "cluster_time_off"] {
            ensure!(logs.contains(expected), "{expected} was not logged");
        }
        for secret in secrets {
            ensure!(!logs.contains(&secret), "{secret} was logged");
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: other programs"]
fn a_requirement_is_audited_as_a_response_that_names_the_user() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(2)?).await?;
        let standby = cluster.standby().await?;
        let mut admin = enable_userpass(&cluster).await?;
        let ann = User::create(&mut admin, "ann").await?;
        let bob = User::create(&mut admin, "bob").await?;

        log_in_over_http(&mut Http::connect(&cluster, standby, "").await?, &ann).await?;
        log_in_over_grpc(&cluster, standby, &bob).await?;

        let mut records = read_records(&audit_log_path(&cluster, 0)?)?;
        records.extend(read_records(&audit_log_path(&cluster, 1)?)?);
        let logins: Vec<_> = records.iter().filter_map(describe_login).collect();

        let expected = [
            // Before the enforcements.
            "token userpass-ann",
            "token userpass-bob",
            // HTTP, with a wrong password and a wrong code.
            "error",
            "token userpass-ann",
            "requirement userpass-ann",
            "error",
            "wrapped userpass-ann",
            // gRPC.
            "token userpass-bob",
            "requirement userpass-bob",
            "token userpass-bob",
        ];
        ensure!(logins == expected, "{logins:?}");
        Ok(())
    });
}

/// Returns the outcome and the user in the response record of a login or a validation.
fn describe_login(record: &Value) -> Option<String> {
    let path = record["request"]["path"].as_str()?;
    let is_login = path.starts_with("auth/userpass/login/") || path == "sys/mfa/validate";
    if !is_login || record["type"] != "response" {
        return None;
    }

    let auth = &record["auth"];
    let words = [
        record.get("error").map(|_| "error"),
        record.pointer("/response/auth").map(|_| "token"),
        record.pointer("/response/wrap_info").map(|_| "wrapped"),
        auth.get("mfa_required").map(|_| "requirement"),
        auth.get("entity_id").and(auth["display_name"].as_str()),
    ];
    Some(Vec::from_iter(words.into_iter().flatten()).join(" "))
}

/// Logs in with one request and with two, and returns the request ID.
async fn log_in_over_http(http: &mut Http, user: &User) -> TestResult<String> {
    let header = format!("x-vault-mfa: app:{}\r\n", user.codes[0]);
    user.log_in(http, "wrong", &header).await?.must_be(400)?;
    let direct = user.log_in(http, "right", &header).await?.must_be(200)?;
    ensure!(!direct.text("/auth/client_token")?.is_empty(), "{direct:?}");

    let id = user.begin(http).await?;
    let wrap = "x-vault-wrap-ttl: 5m\r\n";
    validate(http, &id, WRONG, wrap).await?.must_be(403)?;
    let wrapped = validate(http, &id, &user.codes[1], wrap).await?.text("/wrap_info/token")?;

    let unwrapped = post(http.with_token(&wrapped), "sys/wrapping/unwrap", json!({})).await?;
    post(
        http.with_token(&unwrapped.text("/auth/client_token")?),
        "auth/token/renew-self",
        json!({}),
    )
    .await?;
    Ok(id)
}

/// Like [`log_in_over_http`].
async fn log_in_over_grpc(cluster: &ServerCluster, node: usize, user: &User) -> TestResult<String> {
    let channel = raw_grpc::channel(cluster, node)?;
    let method = v1::LoginUserpassRequest::METHOD;
    let login = v1::LoginUserpassRequest {
        mount: String::new(),
        username: user.name.to_owned(),
        password: "right".to_owned(),
    };

    let mut metadata = MetadataMap::new();
    metadata.insert(MFA_HEADER, format!("app:{}", user.codes[0]).parse().unwrap());
    raw_grpc::call_with(&channel, method, login.encode_to_vec(), None, metadata).await.unwrap();

    let status = raw_grpc::call(&channel, method, login.encode_to_vec(), None).await.unwrap_err();
    let info = status.get_details_error_info().ok_or("no details")?;
    ensure!(info.reason == "MFA_REQUIRED", "{status:?}");
    let requirement: Value = info.metadata[MFA_REQUIREMENT].parse().unwrap();
    let id = requirement["mfa_request_id"].as_str().ok_or("no request ID")?;

    let validation = v1::ValidateMfaRequest {
        mfa_request_id: id.to_owned(),
        codes: [("app".to_owned(), user.codes[1].clone())].into(),
    };
    let response =
        raw_grpc::call(&channel, v1::ValidateMfaRequest::METHOD, validation.encode_to_vec(), None);
    let auth = v1::ValidateMfaResponse::decode(response.await.unwrap()).unwrap().auth;
    ensure!(auth.is_some_and(|auth| !auth.client_token.is_empty()), "no token");
    Ok(id.to_owned())
}

#[test]
#[ignore = "system: other programs"]
fn the_auth_method_is_consulted_again_and_forgets_wrong_passwords() {
    run(async |scenario| {
        let cluster = start(scenario, options_with_file_device(1)?).await?;
        let mut admin = enable_userpass(&cluster).await?;
        let ann = User::create(&mut admin, "ann").await?;
        let lockout = json!({"user_lockout_config": {"lockout_threshold": "2"}});
        post(&mut admin, "sys/auth/userpass/tune", lockout).await?;

        for (path, change) in [
            ("auth/userpass/users/ann/policies", json!({"policies": "other"})),
            ("sys/leases/revoke-prefix/auth/userpass/login/ann", json!({})),
            ("sys/remount", json!({"from": "auth/userpass", "to": "auth/moved"})),
        ] {
            ann.log_in(&mut admin, "wrong", "").await?.must_be(400)?;
            let id = ann.begin(&mut admin).await?;

            post(&mut admin, path, change).await?;
            let rejected = validate(&mut admin, &id, &ann.codes[0], "").await?;
            ensure!(rejected.body.contains("no longer valid"), "{path}: {rejected:?}");
        }
        Ok(())
    });
}
