//! End-to-end tests of the real binary through its public API, with real processes, TLS, disks and
//! signals. Each test starts its own cluster.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(clippy::print_stdout, clippy::print_stderr, clippy::indexing_slicing)]

#[macro_use]
mod failure;

mod agent;
mod api;
mod auth;
mod cli;
mod cluster;
mod engines;
mod http;
mod load;
mod namespaces;
mod operations;
mod policies;
mod restrictions;
mod sdk;
mod seal;
mod security;
mod streams;
mod support;
mod tokens;
mod upgrade;
mod verdicts;

use std::io::Write;
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use tenure_client::Secret;
use tenure_client::proto::CreateTokenRequest;
use tenure_tests::Scenario;
use tenure_tests::server_cluster::{ServerCluster, ServerOptions};

use crate::failure::{Failure, TestResult, ensure_in_time};
use crate::support::http_client;

/// A test that takes longer than this is considered hung.
const TEST_TIMEOUT: Duration = Duration::from_secs(540);

/// The indexes of a three-node cluster.
const ALL_NODES: [usize; 3] = [0, 1, 2];

/// Returns the other two indexes of a three-node cluster.
fn other_nodes_of(index: usize) -> [usize; 2] {
    [(index + 1) % 3, (index + 2) % 3]
}

/// Returns the name of the running test, which the test harness gives to its thread.
fn test_name() -> String {
    std::thread::current().name().unwrap_or("e2e").to_owned()
}

/// Reports that a test cannot run on this machine. That is a failure if `TENURE_TEST_SKIP_NOTHING`
/// is set, as it is when CI runs as root.
fn report_skipped(reason: &str) {
    let report = format!("{}: SKIPPED: {reason}", test_name());
    assert!(std::env::var_os("TENURE_TEST_SKIP_NOTHING").is_none(), "{report}");
    // Write directly, because the test harness captures `eprintln!`.
    let _ = writeln!(std::io::stderr(), "{report}");
}

/// Runs one test in a new scenario, which is named after the test.
fn run(body: impl AsyncFnOnce(&Scenario) -> TestResult) {
    let scenario = Scenario::new(&test_name());
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let result = runtime
        .unwrap()
        .block_on(async { tokio::time::timeout(TEST_TIMEOUT, body(&scenario)).await });
    match result {
        Ok(Ok(())) => {}
        Ok(Err(failure)) => scenario.fail(failure.to_string()),
        Err(_) => scenario.fail(format!("timed out after {TEST_TIMEOUT:?}")),
    }
}

/// Starts three nodes with the default election timeout, for tests in which the leader changes. The
/// test must be in an `elections` group of `.config/nextest.toml`.
async fn three_nodes(scenario: &Scenario) -> TestResult<ServerCluster> {
    start(scenario, ServerOptions::new(3)?.with_elections()).await
}

/// Starts three nodes that keep their leader, for tests of replication and forwarding.
async fn stable_cluster(scenario: &Scenario) -> TestResult<ServerCluster> {
    start(scenario, ServerOptions::new(3)?).await
}

/// A cluster of one node, for tests whose subject is not replication.
async fn single_node(scenario: &Scenario) -> TestResult<ServerCluster> {
    start(scenario, ServerOptions::new(1)?).await
}

async fn start(scenario: &Scenario, options: ServerOptions) -> TestResult<ServerCluster> {
    let cluster = ServerCluster::start(scenario.dir(), &scenario.logs(), options).await?;
    write_service_policy(&cluster).await?;
    scenario.log("the cluster is ready");
    Ok(cluster)
}

async fn write_service_policy(cluster: &ServerCluster) -> TestResult {
    cluster.client()?.write_policy("service", SERVICE_POLICY).await?;
    Ok(())
}

/// The policy of most test tokens, in addition to `default`. It allows creating child tokens and
/// managing the token's own leases.
const SERVICE_POLICY: &str = r#"
path "auth/token/create" { capabilities = ["update"] }
path "sys/leases/*" { capabilities = ["update", "list", "read"] }
"#;

/// Returns a request for a one-hour token with the `service` policy.
fn token_request(name: &str) -> CreateTokenRequest {
    CreateTokenRequest {
        policies: vec!["service".to_owned()],
        display_name: name.to_owned(),
        ttl: seconds(3600),
        ..CreateTokenRequest::default()
    }
}

fn seconds(seconds: i64) -> Option<prost_types::Duration> {
    Some(prost_types::Duration { seconds, nanos: 0 })
}

/// Creates a token and returns it with its accessor.
async fn create_token(
    client: &tenure_client::Client,
    request: CreateTokenRequest,
) -> TestResult<(Secret, String)> {
    let auth = client
        .create_token(request)
        .await
        .map_err(|error| format!("failed to create a token: {error}"))?;
    Ok((Secret::new(auth.client_token), auth.accessor))
}

/// Runs a command with `input` on standard input, and returns its output.
fn run_with_input(command: &mut Command, input: &str) -> TestResult<Output> {
    command.stdin(Stdio::piped());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn()?;
    if let Some(mut stdin) = child.stdin.take() {
        // A command that does not read its input may already have exited.
        let _ = stdin.write_all(input.as_bytes());
    }
    Ok(child.wait_with_output()?)
}
