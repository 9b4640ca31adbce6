//! The jwt and oidc auth methods on real nodes, against a fake provider. `tests/clients/oidc` uses a
//! real one.

use std::io::{BufRead, BufReader};
use std::net::SocketAddr;
use std::process::Stdio;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use futures_util::future::try_join_all;
use rcgen::{KeyPair, PKCS_ED25519, SigningKey};
use serde_json::{Value, json};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::ServerCluster;

use crate::cli::generic_commands::Shell;
use crate::http_client::{Http, HttpResponse};
use crate::operations::audit::{audit_log_path, options_with_file_device};
use crate::support::https_stub::{HttpsStub, header};
use crate::{ALL_NODES, TestResult, other_nodes_of, run, single_node};

const CLIENT_SECRET: &str = "client-secret-7c1d";
const REDIRECT_URI: &str = "http://127.0.0.1/oidc/callback";

/// An issuer's signing key.
pub struct IssuerKey {
    id: &'static str,
    pair: KeyPair,
}

impl IssuerKey {
    pub fn generate(id: &'static str) -> TestResult<Self> {
        let pair = KeyPair::generate_for(&PKCS_ED25519)?;
        Ok(Self { id, pair })
    }

    pub fn pem(&self) -> String {
        self.pair.public_key_pem()
    }

    fn jwk(&self) -> Value {
        let x = URL_SAFE_NO_PAD.encode(self.pair.public_key_raw());
        json!({"kid": self.id, "kty": "OKP", "crv": "Ed25519", "x": x})
    }

    /// Returns a token with these claims, for the subject `ann` and the audience `tenure`.
    pub fn sign(&self, mut claims: Value) -> TestResult<String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
        claims["iat"] = json!(now.as_secs());
        claims["exp"] = json!(now.as_secs() + 3_600);
        claims["sub"] = json!("ann");
        claims["aud"] = json!("tenure");
        let parts = [json!({"alg": "EdDSA", "kid": self.id}), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string()));
        let signed = signed.join(".");
        let signature = self.pair.sign(signed.as_bytes())?;
        Ok(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }
}

struct ProviderState {
    key: IssuerKey,
    key_requests: u64,
    token_requests: u64,
    /// Replaces the next discovery document.
    bad_discovery: Option<Value>,
}

/// A provider whose authorization code is the login's nonce. It accepts a code repeatedly.
struct FakeProvider {
    /// The namespace of the auth method, with a trailing slash unless it is the root.
    namespace: &'static str,
    stub: HttpsStub,
    state: Arc<Mutex<ProviderState>>,
}

impl FakeProvider {
    /// Starts the provider, and configures `auth/oidc` with the roles `ci` and `people`.
    async fn start(cluster: &ServerCluster, scenario: &Scenario) -> TestResult<Self> {
        Self::start_in("", cluster, scenario).await
    }

    async fn start_in(
        namespace: &'static str,
        cluster: &ServerCluster,
        scenario: &Scenario,
    ) -> TestResult<Self> {
        let state = Arc::new(Mutex::new(ProviderState {
            key: IssuerKey::generate("1")?,
            key_requests: 0,
            token_requests: 0,
            bad_discovery: None,
        }));
        let shared = Arc::clone(&state);
        let handler = move |head: &str, body: &str| {
            let mut state = shared.lock().unwrap_or_else(PoisonError::into_inner);
            let issuer = format!("https://{}", header(head, "host"));
            let response = match head.split(' ').nth(1) {
                Some("/keys") => {
                    state.key_requests += 1;
                    json!({"keys": [state.key.jwk()]})
                }
                Some("/token") => {
                    state.token_requests += 1;
                    let claims = json!({"iss": issuer, "nonce": parameter(body, "code")});
                    json!({"id_token": state.key.sign(claims).ok()})
                }
                _ => state.bad_discovery.take().unwrap_or(json!({
                    "issuer": issuer,
                    "jwks_uri": format!("{issuer}/keys"),
                    "authorization_endpoint": format!("{issuer}/authorize"),
                    "token_endpoint": format!("{issuer}/token"),
                })),
            };
            ("200 OK", response)
        };
        let stub = HttpsStub::start(&cluster.ca, &scenario.dir().join("issuer"), handler).await?;
        let provider = Self { namespace, stub, state };
        let ci = json!({"role_type": "jwt", "user_claim": "sub", "bound_audiences": "tenure"});
        let people = json!({"user_claim": "sub", "allowed_redirect_uris": REDIRECT_URI});
        write(cluster, &format!("{namespace}sys/auth/oidc"), json!({"type": "oidc"})).await?;
        write(cluster, &format!("{namespace}auth/oidc/role/ci"), ci).await?;
        write(cluster, &format!("{namespace}auth/oidc/role/people"), people).await?;
        provider.configure(cluster).await?;
        Ok(provider)
    }

    async fn configure(&self, cluster: &ServerCluster) -> TestResult {
        let config = json!({
            "oidc_discovery_url": format!("https://{}", self.stub.address),
            "oidc_discovery_ca_pem": cluster.ca.pem(),
            "oidc_client_id": "tenure",
            "oidc_client_secret": CLIENT_SECRET,
            "oidc_response_mode": "form_post",
            "default_role": "people",
        });
        write(cluster, &format!("{}auth/oidc/config", self.namespace), config).await
    }

    fn state(&self) -> MutexGuard<'_, ProviderState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Replaces the key. Returns a token that the new key signed.
    fn rotate(&self, id: &'static str) -> TestResult<String> {
        let mut state = self.state();
        state.key = IssuerKey::generate(id)?;
        state.key.sign(json!({}))
    }
}

async fn write(cluster: &ServerCluster, path: &str, data: Value) -> TestResult {
    let mut admin = Http::connect(cluster, 0, cluster.root().expose()).await?;
    let response = admin.request("POST", path, &data.to_string()).await?;
    response.must_be(204).map(drop)
}

/// Returns a parameter of a query or form, without decoding it.
fn parameter<'a>(query: &'a str, name: &str) -> &'a str {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    let found = pairs.find(|(key, _)| *key == name);
    found.unwrap_or_default().1
}

/// Returns the provider's response to an authorization URL.
fn approve(auth_url: &str) -> String {
    let (state, nonce) = (parameter(auth_url, "state"), parameter(auth_url, "nonce"));
    format!("state={state}&code={nonce}")
}

async fn log_in(http: &mut Http, jwt: &str) -> TestResult<HttpResponse> {
    let data = json!({"role": "ci", "jwt": jwt}).to_string();
    http.request("POST", "auth/oidc/login", &data).await
}

#[test]
#[ignore = "system: real time"]
fn keys_are_cached_rotated_and_not_fetched_for_every_unknown_id() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let provider = FakeProvider::start(&cluster, scenario).await?;
        let mut http = Http::connect(&cluster, 0, "").await?;
        let (started, first) = (Instant::now(), provider.rotate("1")?);
        for _ in 0..5 {
            log_in(&mut http, &first).await?.must_be(200)?;
        }
        let requests = provider.state().key_requests;
        ensure!(requests == 1, "{requests} key requests");

        let second = provider.rotate("2")?;
        log_in(&mut http, &second).await?.must_be(200)?;
        for _ in 0..50 {
            log_in(&mut http, &first).await?.must_be(400)?;
        }
        let (requests, allowed) = (provider.state().key_requests, started.elapsed());
        let allowed = 3 + allowed.div_duration_f64(Duration::from_secs(5)) as u64;
        ensure!(requests <= allowed, "{requests} key requests");

        // Writing the configuration drops the cached keys, although the budget is spent.
        let third = provider.rotate("3")?;
        provider.configure(&cluster).await?;
        log_in(&mut http, &second).await?.must_be(400)?;
        provider.stub.set_unavailable(true);
        log_in(&mut http, &third).await?.must_be(200)?;

        // A known user's login for a batch token writes nothing, and can be wrapped all the same.
        write(&cluster, "auth/oidc/role/ci", json!({"token_type": "batch"})).await?;
        let data = json!({"role": "ci", "jwt": third}).to_string();
        let wrap = "X-Vault-Wrap-TTL: 60\r\n";
        let wrapped = http.send("POST", "/v1/auth/oidc/login", wrap, &data).await?;
        wrapped.must_be(200)?.text("/wrap_info/token")?;

        let mut shell = Shell::new(&cluster, 0, scenario.dir())?;
        shell.token.clear();
        let login = ["login", "-method=jwt", "-path=oidc", "role=ci", "jwt=-"];
        shell.run_ok_with_input(&login, &third)?;
        let lookup = shell.run_ok(&["token", "lookup"])?;
        ensure!(lookup.contains("oidc-ann"), "{lookup}");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn logins_recover_from_one_bad_discovery_document() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let provider = FakeProvider::start(&cluster, scenario).await?;
        let mut http = Http::connect(&cluster, 0, "").await?;
        let jwt = provider.rotate("1")?;
        let issuer = format!("https://{}", provider.stub.address);
        let without_endpoints = json!({"issuer": issuer, "jwks_uri": format!("{issuer}/keys")});
        for bad in [
            json!({"message": "down for maintenance"}),
            json!({"issuer": issuer, "jwks_uri": format!("{issuer}/moved")}),
            without_endpoints,
        ] {
            provider.configure(&cluster).await?;
            provider.state().bad_discovery = Some(bad);
            log_in(&mut http, &jwt).await?;
            log_in(&mut http, &jwt).await?.must_be(200)?;
            let request = json!({"redirect_uri": REDIRECT_URI}).to_string();
            let started = http.request("POST", "auth/oidc/oidc/auth_url", &request);
            started.await?.must_be(200)?;
        }
        Ok(())
    });
}

#[test]
fn oidc_login_works_across_nodes_and_only_once() {
    run(async |scenario| {
        let options = options_with_file_device(3)?;
        let mut cluster = crate::start(scenario, options).await?;
        let provider = FakeProvider::start(&cluster, scenario).await?;
        let [first, second] = other_nodes_of(cluster.wait_active().await?);
        let mut starter = Http::connect(&cluster, first, "").await?;
        let mut standby = Http::connect(&cluster, second, "").await?;
        let (auth_url, callback) = ("auth/oidc/oidc/auth_url", "auth/oidc/oidc/callback");
        let request = json!({"redirect_uri": REDIRECT_URI}).to_string();
        let mut start = async || -> TestResult<String> {
            let response = starter.request("POST", auth_url, &request).await?;
            Ok(approve(&response.must_be(200)?.text("/data/auth_url")?))
        };

        // A standby must not redeem the code or audit the callback before it forwards it.
        let path = format!("{callback}?{}", start().await?);
        let response = standby.request("GET", &path, "").await?.must_be(200)?;
        let requests = provider.state().token_requests;
        ensure!(requests == 1, "{requests} token requests");
        let mut log = String::new();
        for index in ALL_NODES {
            let file = audit_log_path(&cluster, index)?;
            log += &std::fs::read_to_string(file).unwrap_or_default();
        }
        let is_audited_once = log.contains(callback) && !log.contains("request was forwarded");
        ensure!(is_audited_once, "{log}");
        let token = response.text("/auth/client_token")?;
        let mut ann = Http::connect(&cluster, first, &token).await?;
        let renewed = ann.request("POST", "auth/token/renew-self", "").await?;
        let role = renewed.must_be(200)?.text("/auth/metadata/role")?;
        ensure!(role == "people", "{role}");

        let path = format!("{callback}?{}", start().await?);
        let statuses = try_join_all(ALL_NODES.map(async |index| -> TestResult<u16> {
            let mut http = Http::connect(&cluster, index, "").await?;
            Ok(http.request("GET", &path, "").await?.status)
        }));
        let mut statuses = statuses.await?;
        statuses.sort_unstable();
        ensure!(statuses == [200, 400, 400], "{statuses:?}");

        let form = start().await?;
        let target = format!("/v1/{callback}");
        let is_form = "Content-Type: application/x-www-form-urlencoded\r\n";
        let page = standby.send("POST", &target, is_form, &form).await?;
        let head = page.must_be(200)?.head;
        ensure!(head.contains("text/html"), "{head}");

        // Only the response that holds a token can be wrapped.
        let wrap = "X-Vault-Wrap-TTL: 60\r\n";
        let target = format!("{target}?state={}&code=no_code", parameter(&form, "state"));
        let wrapped = standby.send("GET", &target, wrap, "").await?.must_be(200)?;
        let accessor = wrapped.text("/wrap_info/wrapped_accessor")?;
        ensure!(!accessor.is_empty(), "{}", wrapped.body);
        let target = format!("/v1/{auth_url}");
        let response = standby.send("POST", &target, wrap, &request).await?;
        ensure!(response.status >= 400, "{}", response.body);
        Ok(())
    });
}

#[test]
fn cli_receives_the_response_on_a_local_port() {
    log_in_with_the_cli("");
}

#[test]
fn cli_logs_in_to_a_namespace() {
    log_in_with_the_cli("shop/");
}

fn log_in_with_the_cli(namespace: &'static str) {
    run(async move |scenario| {
        let cluster = single_node(scenario).await?;
        let mut shell = Shell::new(&cluster, 0, scenario.dir())?;
        shell.run_ok(&["namespace", "create", "shop"])?;
        let _provider = FakeProvider::start_in(namespace, &cluster, scenario).await?;

        shell.token.clear();
        let mut login = shell.command(&["login", "-method=oidc", "skip_browser=true", "port=0"])?;
        login.args(["listenaddress=127.0.0.1", "callbackhost=127.0.0.1", "-namespace", namespace]);
        let login = login.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut login = login.spawn()?;
        let stderr = BufReader::new(login.stderr.take().ok_or("no standard error")?);
        let (sender, mut lines) = tokio::sync::mpsc::unbounded_channel();
        std::thread::spawn(move || stderr.lines().try_for_each(|line| sender.send(line).ok()));
        let browse = async {
            let mut url = String::new();
            while !url.contains("/authorize?") {
                let line = lines.recv().await.ok_or(format!("the CLI exited: {url}"))?;
                url = line?;
            }
            let redirect_uri = parameter(&url, "redirect_uri");
            let port = redirect_uri.split("%3A").nth(2).unwrap_or_default();
            let port = port.split('%').next().unwrap_or_default();
            let address = SocketAddr::from(([127, 0, 0, 1], port.parse()?));
            // Neither an idle connection nor an unrelated request ends the login.
            let _idle = Http::plain(address, "").await?;
            for (target, status) in [
                ("/favicon.ico".to_owned(), 404),
                ("/oidc/callback?state=other&code=a".to_owned(), 400),
                (format!("/oidc/callback?{}", approve(&url)), 200),
            ] {
                let mut browser = Http::plain(address, "").await?;
                browser.send("GET", &target, "", "").await?.must_be(status)?;
            }
            TestResult::Ok(())
        };
        let browsed = browse.await;
        if browsed.is_err() {
            let _ = login.kill();
        }
        let status = login.wait()?;
        browsed?;
        ensure!(status.success(), "{status}");
        let lookup = shell.run_ok(&["token", "lookup"])?;
        ensure!(lookup.contains("auth/oidc/oidc/callback"), "{lookup}");
        Ok(())
    });
}
