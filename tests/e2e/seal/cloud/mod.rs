//! The `gcpckms` and `azurekeyvault` seals, against a mock of both clouds.

mod mock;

use std::io::ErrorKind;
use std::net::TcpListener;

use serde_json::json;
use tenure_client::proto::{InitRequest, RekeyTarget, StartRekeyRequest};
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

pub use self::mock::MockCloud;
use super::auto_unseal::init_auto_unsealed;
use super::migration::{
    expect_reason, expect_seal, expect_unseals_with, migrate, restart_with, seal_type,
};
use crate::{TestResult, run, single_node};

/// Starts nodes with a seal stanza, in a directory of their own, without initializing them.
async fn spawn(
    scenario: &Scenario,
    name: &str,
    nodes: usize,
    stanza: &str,
) -> TestResult<ServerCluster> {
    let mut options = ServerOptions::new(nodes)?.with_elections();
    (options.extra_config, options.tls) = (stanza.to_owned(), false);
    let (dir, logs) = (scenario.dir().join(name), scenario.logs().join(name));
    Ok(ServerCluster::spawn(&dir, &logs, options).await?)
}

/// Starts and initializes a cluster with an auto-unseal stanza.
pub async fn start_with_seal(
    scenario: &Scenario,
    name: &str,
    nodes: usize,
    stanza: &str,
) -> TestResult<ServerCluster> {
    let mut cluster = spawn(scenario, name, nodes, stanza).await?;
    init_auto_unsealed(&mut cluster).await?;
    Ok(cluster)
}

/// Replaces the root key, which calls the provider.
pub async fn replace_root_key(cluster: &ServerCluster) -> TestResult {
    let client = cluster.client()?;
    let nonce = client.start_rekey(StartRekeyRequest::default()).await?.nonce;
    let mut is_complete = false;
    for share in cluster.keys()?.quorum() {
        is_complete = client.update_rekey(RekeyTarget::Root, &nonce, share).await?.complete;
    }
    ensure!(is_complete, "the root key was not replaced");
    Ok(())
}

/// Checks that the node has logged `message`, is sealed, and has logged no secret of the mock.
async fn expect_sealed_with(cluster: &mut ServerCluster, message: &str) -> TestResult {
    cluster.node(0)?.wait_for_log(message).await?;
    ensure!(cluster.node(0)?.status().await?.sealed, "the node is unsealed");
    let log = std::fs::read_to_string(cluster.node_mut(0)?.process()?.stderr())?;
    ensure!(!log.contains("canary"), "{log}");
    Ok(())
}

/// Waits for the decryptions that end with a new active node's check of the stored key.
async fn wait_for_decryptions(mock: &MockCloud, expected: u64) -> TestResult {
    wait_until("the active node has checked the stored key", WAIT_TIMEOUT, async || {
        let decryptions = mock.count("decryptions").await?;
        ensure!(decryptions == expected, "{decryptions} decryptions");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn check_lifecycle(
    scenario: &Scenario,
    mock: &MockCloud,
    cloud: &str,
    stanza: &str,
) -> TestResult {
    let mut cluster = start_with_seal(scenario, cloud, 1, stanza).await?;
    // Initializing decrypts twice, and the new active node's check once. A request of that check
    // could be in flight when the mock starts to throttle, and would count as early.
    wait_for_decryptions(mock, 3).await?;
    replace_root_key(&cluster).await?;
    ensure!(mock.count("tokens").await? == 1, "the token was not cached");

    scenario.log("a revoked token is replaced, and Retry-After is honored");
    mock.set(json!({"revoke_tokens": true, "throttle": 2})).await?;
    replace_root_key(&cluster).await?;
    let counts = mock.set(json!({})).await?;
    ensure!(counts["tokens"] == 2 && counts["throttled"] == 1, "{counts}");
    ensure!(counts["early"].is_null(), "{counts}");

    scenario.log("the root key is rewrapped after a rotation, and the old version is destroyed");
    mock.set(json!({"primary": 2})).await?;
    expect_unseals_with(&mut cluster, 0, stanza).await?;
    cluster.node(0)?.wait_for_log("rewrapped the root key").await?;
    mock.set(json!({"destroyed": [format!("{cloud}/unseal/1")], "status": 503})).await?;

    scenario.log("during an outage, an unsealed node serves and a restarted one waits");
    cluster.node(0)?.ensure_accepts(&cluster.root()).await?;
    restart_with(&mut cluster, 0, stanza).await?;
    expect_sealed_with(&mut cluster, "responded 503").await?;
    let before = mock.count("decryptions").await?;
    mock.set(json!({"status": null})).await?;
    expect_seal(&cluster, 0, seal_type(stanza)).await?;
    // The mock throttles only one request, which must come from the next process.
    wait_for_decryptions(mock, before + 2).await?;

    scenario.log("a long Retry-After holds back later requests too");
    mock.set(json!({"throttle": 200})).await?;
    restart_with(&mut cluster, 0, stanza).await?;
    expect_sealed_with(&mut cluster, "is throttling this node").await?;
    ensure!(mock.count("early").await? == 0, "a request came too early");
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn gcp_survives_throttling_rotation_and_an_outage() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        check_lifecycle(scenario, &mock, "gcp", &mock.gcp(&[])).await
    });
}

#[test]
#[ignore = "system: elections"]
fn azure_survives_throttling_rotation_and_an_outage() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        check_lifecycle(scenario, &mock, "azure", &mock.azure(&[])).await
    });
}

#[test]
#[ignore = "system: elections"]
fn gcp_accepts_each_kind_of_credentials_file() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        let mut cluster = start_with_seal(scenario, "gcp", 1, &mock.gcp(&[])).await?;
        for kind in ["impersonated", "service-account", "user"] {
            let stanza = mock.gcp(&[("credentials", &mock.file(&format!("{kind}.json")))]);
            expect_unseals_with(&mut cluster, 0, &stanza).await?;
            ensure!(mock.count(kind).await? == 1, "{kind}");
        }
        let variable = ("GOOGLE_APPLICATION_CREDENTIALS".to_owned(), mock.file("federated.json"));
        cluster.node_mut(0)?.environment.push(variable);
        check_token_file_is_reread(&mut cluster, &mock, &mock.gcp(&[])).await?;
        ensure!(mock.count("gcp-metadata").await? == 1, "a node fell back to the metadata server");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn azure_accepts_each_kind_of_identity() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        let ids = [("tenant_id", "tenant-1"), ("client_id", "client-1")];
        let mut cluster = start_with_seal(scenario, "azure", 1, &mock.azure(&ids)).await?;
        let secret = format!("file://{}", mock.file("client-secret"));
        let stanza = mock.azure(&[ids[0], ids[1], ("client_secret", &secret)]);
        expect_unseals_with(&mut cluster, 0, &stanza).await?;
        let variables = [
            ("AZURE_TENANT_ID", ids[0].1.to_owned()),
            ("AZURE_CLIENT_ID", ids[1].1.to_owned()),
            ("AZURE_FEDERATED_TOKEN_FILE", mock.file("subject-token")),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value));
        cluster.node_mut(0)?.environment.extend(variables);
        check_token_file_is_reread(&mut cluster, &mock, &mock.azure(&[])).await?;
        for kind in ["user-assigned", "client-secret", "workload-identity"] {
            ensure!(mock.count(kind).await? == 1, "{kind}");
        }
        Ok(())
    });
}

/// The mock echoes a rejected token in its error, which must not reach the log.
async fn check_token_file_is_reread(
    cluster: &mut ServerCluster,
    mock: &MockCloud,
    stanza: &str,
) -> TestResult {
    let file = mock.file("subject-token");
    let valid = std::fs::read(&file)?;
    std::fs::write(&file, "canary.expired")?;
    restart_with(cluster, 0, stanza).await?;
    expect_sealed_with(cluster, "invalid_request").await?;
    std::fs::write(&file, valid)?;
    expect_seal(cluster, 0, seal_type(stanza)).await
}

async fn expect_init_fails(cluster: &ServerCluster, message: &str) -> TestResult {
    let request = InitRequest { recovery_shares: 1, recovery_threshold: 1, ..Default::default() };
    let client = cluster.node(0)?.client().with_retry_window(std::time::Duration::ZERO);
    let error = expect_reason(client.init_with(request).await, "SEAL_PROVIDER")?;
    ensure!(error.contains(message) && !error.contains("canary"), "{error}");
    Ok(())
}

#[test]
#[ignore = "system: elections"]
fn damaged_responses_are_rejected_and_no_other_host_is_contacted() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        let other_host = TcpListener::bind("127.0.0.1:0")?;
        other_host.set_nonblocking(true)?;
        mock.set(json!({"location": format!("http://{}", other_host.local_addr()?)})).await?;
        let gcp = spawn(scenario, "gcp", 1, &mock.gcp(&[])).await?;
        for (field, message) in [
            ("ciphertext", "the ciphertext in the response fails its checksum"),
            ("plaintext", "the plaintext in the response fails its checksum"),
            ("verified", "did not verify"),
            ("name", "no version of the configured key"),
        ] {
            mock.set(json!({"corrupt": field})).await?;
            expect_init_fails(&gcp, message).await?;
        }
        let mut azure = spawn(scenario, "azure", 1, &mock.azure(&[])).await?;
        for status in [307, 401, 403] {
            mock.set(json!({"status": status})).await?;
            for cluster in [&gcp, &azure] {
                expect_init_fails(cluster, &format!("responded {status}")).await?;
            }
        }
        scenario.log("Azure's key IDs name the other host");
        mock.set(json!({"status": null})).await?;
        init_auto_unsealed(&mut azure).await?;
        let accepted = other_host.accept().map_err(|error| error.kind());
        ensure!(matches!(accepted, Err(ErrorKind::WouldBlock)), "{accepted:?}");
        Ok(())
    });
}

#[test]
#[ignore = "system: elections"]
fn a_cluster_migrates_to_between_and_from_the_clouds() {
    run(async |scenario| {
        let mock = MockCloud::start(scenario).await?;
        let mut cluster = single_node(scenario).await?;
        let (gcp, azure) = (mock.gcp(&[]), mock.azure(&[]));
        let (other_gcp, other_azure) =
            (gcp.replace("\"unseal\"", "\"other\""), azure.replace("\"unseal\"", "\"other\""));
        let seals = ["", &gcp, &other_gcp, &azure, &other_azure, ""];
        for pair in seals.windows(2) {
            migrate(&mut cluster, pair[0], pair[1]).await?;
        }
        Ok(())
    });
}
