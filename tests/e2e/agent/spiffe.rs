//! The agent's workload identity, with the real engine.

use std::path::Path;

use serde_json::json;
use tenure_agent::spiffe::proto::spiffe_workload_api_client::SpiffeWorkloadApiClient;
use tenure_agent::spiffe::proto::{JwtsvidRequest, ValidateJwtsvidRequest, X509svidRequest};
use tenure_tests::server_cluster::{ServerCluster, WAIT_TIMEOUT, wait_until};
use tonic::{Code, Request, transport::Channel};

use super::auth::{APPROLE, setup_approle};
use super::{Agent, wait_for_new_content};
use crate::http_client::Http;
use crate::{TestResult, run, single_node};

const STANZA: &str = r#"spiffe { role = "service" socket = "api.sock" directory = "." }"#;
const POLICY: &str = r#"
path "spiffe/role/service/*" { capabilities = ["update"] }
path "spiffe/trust/current" { capabilities = ["read"] }
"#;
const ID: &str = "spiffe://example.org/orders";

type Api = SpiffeWorkloadApiClient<Channel>;

/// Sets up the engine, and an AppRole login whose identity is [`ID`].
async fn setup(
    cluster: &ServerCluster,
    dir: &Path,
    algorithm: &str,
    ttl: &str,
) -> TestResult<Http> {
    let mut http = setup_approle(cluster, dir, json!({"token_policies": "app"})).await?;
    let accessor = http.read("sys/auth").await?.text("/data/approle~1/accessor")?;
    let entity =
        http.write("identity/entity", json!({"name": "orders"})).await?.text("/data/id")?;
    let role_id = std::fs::read_to_string(dir.join("role-id"))?;
    let alias = json!({"name": role_id, "mount_accessor": accessor, "canonical_id": entity});
    let template = json!({"sub": "spiffe://example.org/{{identity.entity.name}}"}).to_string();
    let config = json!({"trust_domain": "example.org", "jwt_signing_algorithm": algorithm});
    let role = json!({"template": template, "x509_ttl": ttl, "allowed_audiences": ["stock"]});

    for (path, body) in [
        ("identity/entity-alias", alias),
        ("sys/policies/acl/app", json!({"policy": POLICY})),
        ("sys/mounts/spiffe", json!({"type": "spiffe"})),
        ("spiffe/config", config),
        ("spiffe/role/service", role),
    ] {
        http.write(path, body).await?;
    }
    Ok(http)
}

fn request<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    let value = tonic::metadata::MetadataValue::from_static("true");
    request.metadata_mut().insert("workload.spiffe.io", value);
    request.set_timeout(WAIT_TIMEOUT);
    request
}

async fn connect(dir: &Path) -> TestResult<Api> {
    Ok(Api::connect(format!("unix://{}", dir.join("api.sock").display())).await?)
}

async fn fetch_jwt(api: &mut Api, audience: &str) -> Result<String, Code> {
    let message = JwtsvidRequest { audience: vec![audience.to_owned()], ..Default::default() };
    let response = api.fetch_jwtsvid(request(message)).await.map_err(|status| status.code())?;
    Ok(response.into_inner().svids.remove(0).svid)
}

async fn validate(api: &mut Api, svid: &str) -> Result<String, Code> {
    let message = ValidateJwtsvidRequest { audience: "stock".to_owned(), svid: svid.to_owned() };
    let response = api.validate_jwtsvid(request(message)).await.map_err(|status| status.code())?;
    Ok(response.into_inner().spiffe_id)
}

async fn wait_for_deletion(path: &Path) -> TestResult {
    wait_until("the identity is deleted", WAIT_TIMEOUT, async || {
        ensure!(!path.exists(), "the file exists");
        Ok(())
    })
    .await?;
    Ok(())
}

#[test]
#[ignore = "system: real time"]
fn a_denial_withdraws_the_identity_until_it_is_lifted() {
    run(async |scenario| {
        let (cluster, dir) = (single_node(scenario).await?, scenario.dir());
        let mut http = setup(&cluster, dir, "RS256", "1h").await?;
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{STANZA}"))?;
        let file = dir.join("identity.pem");
        wait_for_new_content(&file, "").await?;

        let mut api = connect(dir).await?;
        ensure!(fetch_jwt(&mut api, "other").await == Err(Code::InvalidArgument), "any audience");

        let entity = "identity/entity/name/orders";
        for (deny, lift) in [
            (("spiffe/denied/orders", "{}"), ("DELETE", "")),
            ((entity, r#"{"disabled": true}"#), ("POST", r#"{"disabled": false}"#)),
        ] {
            let earlier = fetch_jwt(&mut api, "stock").await.map_err(|code| code.to_string())?;
            ensure!(validate(&mut api, &earlier).await.as_deref() == Ok(ID), "wrong ID");
            let mut svids = api.fetch_x509svid(request(X509svidRequest {})).await?.into_inner();
            ensure!(svids.message().await?.ok_or("closed")?.svids[0].spiffe_id == ID, "wrong ID");

            http.request("POST", deny.0, deny.1).await?;
            wait_for_deletion(&file).await?;
            let code = svids.message().await.err().map(|status| status.code());
            ensure!(code == Some(Code::PermissionDenied), "{deny:?}: {code:?}");

            http.request(lift.0, deny.0, lift.1).await?;
            wait_for_new_content(&file, "").await?;
            let result = validate(&mut api, &earlier).await;
            ensure!(result == Err(Code::InvalidArgument), "{deny:?}: {result:?}");
        }

        agent.stop()?;
        ensure!(!dir.join("api.sock").exists(), "the socket was not removed");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn an_agent_that_may_not_read_the_list_has_no_identity() {
    run(async |scenario| {
        let (cluster, dir) = (single_node(scenario).await?, scenario.dir());
        let mut http = setup(&cluster, dir, "ES256", "1h").await?;
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{STANZA}"))?;
        let file = dir.join("identity.pem");
        wait_for_new_content(&file, "").await?;
        let mut api = connect(dir).await?;
        let jwt = fetch_jwt(&mut api, "stock").await.map_err(|code| code.to_string())?;

        let only_mint = POLICY.replace("read", "deny");
        http.write("sys/policies/acl/app", json!({"policy": only_mint})).await?;
        wait_for_deletion(&file).await?;
        agent.wait_for_log("failed to mint an X.509 identity", 2).await?;
        ensure!(!file.exists(), "a mint restored the identity");
        ensure!(validate(&mut api, &jwt).await == Err(Code::PermissionDenied), "validated");

        http.write("sys/policies/acl/app", json!({"policy": POLICY})).await?;
        wait_for_new_content(&file, "").await?;
        ensure!(validate(&mut api, &jwt).await.as_deref() == Ok(ID), "wrong ID");

        http.write("sys/remount", json!({"from": "spiffe", "to": "moved"})).await?;
        wait_for_deletion(&file).await
    });
}

#[test]
#[ignore = "system: real time"]
fn a_compromised_ca_is_replaced_at_once() {
    run(async |scenario| {
        let (cluster, dir) = (single_node(scenario).await?, scenario.dir());
        let mut http = setup(&cluster, dir, "ES512", "1h").await?;
        let _agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{STANZA}"))?;
        let identity = wait_for_new_content(&dir.join("identity.pem"), "").await?;
        let bundle = std::fs::read_to_string(dir.join("bundle.pem"))?;
        let mut api = connect(dir).await?;
        let earlier = fetch_jwt(&mut api, "stock").await.map_err(|code| code.to_string())?;

        http.write("spiffe/rotate", json!({"compromised": true})).await?;
        wait_for_new_content(&dir.join("identity.pem"), &identity).await?;
        ensure!(!std::fs::read_to_string(dir.join("bundle.pem"))?.contains(&bundle), "the old CA");
        ensure!(validate(&mut api, &earlier).await == Err(Code::InvalidArgument), "the old key");
        let later = fetch_jwt(&mut api, "stock").await.map_err(|code| code.to_string())?;
        ensure!(validate(&mut api, &later).await.as_deref() == Ok(ID), "wrong ID");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn an_identity_is_renewed_and_lasts_until_expiry_in_an_outage() {
    run(async |scenario| {
        let (mut cluster, dir) = (single_node(scenario).await?, scenario.dir());
        setup(&cluster, dir, "ES256", "6s").await?;
        let agent = Agent::start(scenario, &cluster, "agent", &format!("{APPROLE}{STANZA}"))?;
        let file = dir.join("identity.pem");
        let first = wait_for_new_content(&file, "").await?;
        wait_for_new_content(&file, &first).await?;
        ensure!(!agent.log()?.contains("withdrawing"), "the renewal was late");

        cluster.node_mut(0)?.kill();
        let mut api = connect(dir).await?;
        api.fetch_x509svid(request(X509svidRequest {})).await?;

        wait_for_deletion(&file).await?;
        agent.wait_for_log("it has expired", 1).await?;
        let error = api.fetch_x509svid(request(X509svidRequest {})).await.err();
        ensure!(error.is_some_and(|status| status.code() == Code::Unavailable), "still served");
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_disabled_login_deletes_the_file_of_an_earlier_run() {
    run(async |scenario| {
        let (cluster, dir) = (single_node(scenario).await?, scenario.dir());
        let mut http = setup(&cluster, dir, "ES256", "1h").await?;
        let config = format!("{APPROLE}{STANZA}");
        let once = format!("{config}\nexit_after_auth = true");
        let mut agent = Agent::start(scenario, &cluster, "once", &once)?;
        ensure!(agent.wait_exit()?.success(), "{}", agent.log()?);
        let file = dir.join("identity.pem");
        ensure!(file.exists(), "the agent exited without an identity");

        http.write("identity/entity/name/orders", json!({"disabled": true})).await?;
        let _agent = Agent::start(scenario, &cluster, "agent", &config)?;
        wait_for_deletion(&file).await
    });
}
