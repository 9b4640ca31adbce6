//! Calls every RPC and HTTP endpoint of an open snapshot whose external services all point to a mock
//! that counts connections. The calls come from the proto descriptors and the OpenAPI document, so
//! new ones are covered automatically.

use std::net::{SocketAddr, TcpListener};

use serde_json::{Value, json};
use tenure_tests::server_cluster::WAIT_TIMEOUT;
use tokio::time::timeout;
use tonic::Code;

use super::{OpenSnapshot, root_http, save_file, shares, write};
use crate::http_client::Http;
use crate::support::raw_grpc;
use crate::{TestResult, run, single_node};

/// Every object has this name, which also fills every path parameter.
const NAME: &str = "app";
/// The prefixes of the RPCs that may succeed. Tidying only reports pending cleanup.
const READING_RPCS: &[&str] =
    &["Check", "Count", "Get", "List", "Lookup", "Read", "Scan", "Tidy", "Watch"];
/// The prefixes of the paths on which a POST may succeed, because it only reads or computes.
const READING_POSTS: &[&str] = &[
    "auth/token/lookup",
    "auth/token/tidy",
    "identity/oidc/introspect",
    "pki/ocsp",
    "sys/capabilities",
    "sys/leases/tidy",
    "sys/tools/",
    "transit/datakey/",
    "transit/encrypt/",
    "transit/hash",
    "transit/hmac/",
    "transit/random",
    // As in Vault, revoking a malformed lease ID succeeds.
    "sys/leases/revoke/app",
    "sys/revoke/app",
];

#[test]
fn no_call_writes_or_contacts_another_system() {
    run(async |scenario| {
        let mock = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let mut cluster = single_node(scenario).await?;
        let mut live = root_http(&cluster).await?;
        mount_every_backend(&mut live).await?;
        configure(&mut live, mock.local_addr()?).await?;
        let file = save_file(scenario, &cluster).await?;

        // The cluster itself does reach the mock.
        tokio::select! {
            biased;
            accepted = mock.accept() => drop(accepted?),
            response = live.request("GET", "database/creds/app", "") => {
                bail!("the cluster did not connect: {response:?}");
            }
        }
        cluster.node_mut(0)?.kill();
        let mock = mock.into_std()?;
        take_connections(&mock);

        let open = OpenSnapshot::start(scenario, &file, &[], &shares(&cluster)?)?;
        let mut http = open.http().await?;
        let before = read_state(&mut http).await?;

        check_rejections(&mut http).await?;
        call_every_endpoint(&mut http).await?;
        call_every_rpc(&open).await?;
        write(&mut http, "transit/encrypt/app", json!({"plaintext": "YQ=="})).await?;

        let after = read_state(&mut http).await?;
        ensure!(after == before, "the state changed from {before:?} to {after:?}");

        drop(http);
        open.stop()?;
        ensure!(take_connections(&mock) == 0, "the snapshot contacted another system");
        Ok(())
    });
}

/// Returns the number of connections since the last call. The listener does not block.
fn take_connections(mock: &TcpListener) -> usize {
    mock.incoming().map_while(Result::ok).count()
}

async fn mount_every_backend(http: &mut Http) -> TestResult {
    for kind in
        ["aws", "database", "kubernetes", "kv", "kv-v2", "pki", "spiffe", "ssh", "totp", "transit"]
    {
        write(http, &format!("sys/mounts/{kind}"), json!({"type": kind})).await?;
    }
    for kind in
        ["approle", "aws", "cert", "github", "jwt", "kubernetes", "ldap", "oidc", "userpass"]
    {
        write(http, &format!("sys/auth/{kind}"), json!({"type": kind})).await?;
    }

    Ok(())
}

async fn configure(http: &mut Http, mock: SocketAddr) -> TestResult {
    let url = format!("https://{mock}");
    let database = json!({
        "plugin_name": "postgresql-database-plugin",
        "connection_url": format!("postgresql://admin:unused@{mock}/postgres?sslmode=disable"),
        "allowed_roles": "*",
        "verify_connection": false,
    });
    let create_user = r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"#;
    let aws = json!({
        "access_key": "AKIAIOSFODNN7EXAMPLE",
        "secret_key": "unused",
        "iam_endpoint": url,
        "sts_endpoint": url,
    });
    let policy = "arn:aws:iam::aws:policy/ReadOnlyAccess";
    let ldap = json!({
        "url": format!("ldaps://{mock}"),
        "binddn": "cn=tenure,dc=example",
        "bindpass": "unused",
        "userdn": "dc=example",
    });

    for (path, body) in [
        ("kv/app", json!({"password": "one"})),
        ("kv-v2/data/app", json!({"data": {"password": "one"}})),
        ("transit/keys/app", json!({})),
        ("database/config/app", database),
        ("database/roles/app", json!({"db_name": NAME, "creation_statements": [create_user]})),
        ("aws/config/root", aws.clone()),
        ("aws/roles/app", json!({"credential_type": "iam_user", "policy_arns": [policy]})),
        ("kubernetes/config", json!({"kubernetes_host": url, "service_account_jwt": "unused"})),
        (
            "kubernetes/roles/app",
            json!({"allowed_kubernetes_namespaces": NAME, "service_account_name": NAME, "unrevocable": true}),
        ),
        ("auth/aws/config/client", aws),
        ("auth/aws/config/client", json!({"endpoint": url})),
        (
            "auth/github/config",
            json!({"organization": NAME, "organization_id": 1, "base_url": url}),
        ),
        ("auth/kubernetes/config", json!({"kubernetes_host": url, "disable_local_ca_jwt": true})),
        ("auth/ldap/config", ldap),
    ] {
        write(http, path, body).await?;
    }

    Ok(())
}

async fn read_state(http: &mut Http) -> TestResult<Vec<Value>> {
    let mut state = Vec::new();

    for path in [
        "auth/token/accessors?list=true",
        "database/config/app",
        "kv/app",
        "kv-v2/metadata/app",
        "sys/auth",
        "sys/mounts",
        "sys/policies/acl?list=true",
        "transit/keys/app",
    ] {
        state.push(http.request("GET", path, "").await?.must_be(200)?.json()["data"].take());
    }

    Ok(state)
}

/// Sends requests that a cluster would act on, one for each way of acting.
async fn check_rejections(http: &mut Http) -> TestResult {
    for (method, path, body) in [
        ("POST", "kv/app", r#"{"password":"two"}"#),
        ("POST", "transit/encrypt/new", r#"{"plaintext":"YQ=="}"#),
        ("POST", "auth/token/create", r#"{"type":"batch","policies":["service"]}"#),
        ("POST", "auth/github/login", r#"{"token":"a"}"#),
        ("POST", "auth/ldap/login/app", r#"{"password":"a"}"#),
        ("GET", "database/creds/app", ""),
        ("GET", "aws/creds/app", ""),
        ("POST", "kubernetes/creds/app", ""),
        ("POST", "sys/seal", ""),
        ("POST", "sys/unseal", r#"{"reset":true}"#),
        ("DELETE", "sys/audit/file", ""),
        ("GET", "sys/storage/raft/snapshot", ""),
        ("POST", "sys/storage/raft/snapshot-force", ""),
    ] {
        let response = http.request(method, path, body).await?;
        ensure!(response.body.contains("read-only snapshot"), "{method} {path}: {response:?}");
        response.must_be(400)?;
    }

    Ok(())
}

async fn call_every_endpoint(http: &mut Http) -> TestResult {
    let document = http.request("GET", "sys/internal/specs/openapi", "").await?.json();
    let paths = document["paths"].as_object().ok_or("no paths")?;
    ensure!(paths.len() > 200, "only {} paths", paths.len());

    let mut wrong = Vec::new();
    for (pattern, item) in paths {
        let path = fill_parameters(pattern);

        for method in ["GET", "HEAD", "POST", "PATCH", "DELETE"] {
            if item.get(method.to_lowercase()).is_none() {
                continue;
            }

            let status = http.request(method, &path, "").await?.status;
            let may_succeed = match method {
                "GET" | "HEAD" => true,
                "POST" => READING_POSTS.iter().any(|prefix| path.starts_with(prefix)),
                _ => false,
            };

            // Clients retry a 503 or a 504, which could never help.
            if status > 500 || (status < 400 && !may_succeed) {
                wrong.push(format!("{method} {path}: {status}"));
            }
        }
    }

    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}

fn fill_parameters(pattern: &str) -> String {
    let segments = pattern.split('/').skip(1);
    let segments: Vec<_> =
        segments.map(|text| if text.contains('{') { NAME } else { text }).collect();
    let query = if pattern.ends_with('/') { "?list=true" } else { "" };

    segments.join("/") + query
}

async fn call_every_rpc(open: &OpenSnapshot) -> TestResult {
    let channel = open.channel()?;
    let mut wrong = Vec::new();

    for method in raw_grpc::methods() {
        let call = raw_grpc::call(&channel, &method, Vec::new(), Some(&open.token));
        let result = timeout(WAIT_TIMEOUT, call).await.map_err(|_| format!("{method} hangs"))?;
        let code = result.err().map_or(Code::Ok, |status| status.code());

        let (_, name) = method.rsplit_once('/').ok_or("no method name")?;
        let is_expected = match code {
            Code::Ok => READING_RPCS.iter().any(|prefix| name.starts_with(prefix)),
            Code::Cancelled | Code::DeadlineExceeded | Code::Internal | Code::Unavailable => false,
            // The call did not get past the token check, so it tested nothing.
            Code::Unauthenticated => false,
            _ => true,
        };
        if !is_expected {
            wrong.push(format!("{method}: {code:?}"));
        }
    }

    ensure!(wrong.is_empty(), "{wrong:#?}");
    Ok(())
}
