//! Failing audit devices. Calls are rejected without effect, health reports the problem, and
//! service resumes as soon as one device works.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Code, Health};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};
use tenure_tests::time_bound;

use super::{
    FILE_DEVICE, PIPE_DEVICE, audit_log_path, create_pipe, options_with_file_device,
    pipe_filling_policies, read_records, reload_audit_config,
};
use crate::http_client::Http;
use crate::{TestResult, create_token, run, start, token_request};

/// Starts the server with SIGXFSZ ignored, so that exceeding the file size limit is a write error.
pub(super) const IGNORE_XFSZ: [&str; 4] = ["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"];
/// The file size limit. No other file of a new node is this large.
pub(super) const FILE_SIZE_LIMIT: u64 = 256 << 20;
/// The space left below the limit, which is less than any record.
const FREE_BYTES: u64 = 100;
/// The timeout for a hung device, plus a margin for a busy machine.
const HANG_TIMEOUT: Duration = Duration::from_secs(8);

async fn ensure_rejected_as_not_audited(cluster: &ServerCluster, index: usize) -> TestResult {
    let client = cluster.root_at(index)?.with_retry_window(Duration::ZERO);
    let error =
        client.lookup_self().await.err().ok_or("a call succeeded without an audit record")?;
    let is_expected = error.code() == Code::Unavailable && error.reason() == Some("NOT_AUDITED");
    ensure!(is_expected, "{error}");
    Ok(())
}

/// Checks that health and status report the blocked audit log, and that `unseal` still responds.
async fn check_problem_is_reported(cluster: &mut ServerCluster, index: usize) -> TestResult {
    let node = cluster.node(index)?;
    node.wait_health("tenure.ready", Health::NotServing).await?;
    let status = node.status().await?;
    let kinds: Vec<_> = status.problems.iter().map(|problem| &problem.kind).collect();
    ensure!(kinds.iter().any(|kind| *kind == "audit_blocked"), "{kinds:?}");
    let mut http = Http::connect(cluster, index, "").await?;
    let health = http.request("GET", "sys/health", "").await?.must_be(503)?.json();
    ensure!(health["initialized"] == true && health["sealed"] == false, "{health}");
    let keys = cluster.keys()?.clone();
    let unsealed = cluster.node(index)?.client().unseal(&keys.shares[0]).await;
    ensure!(!unsealed?.sealed, "the node is sealed");
    http.with_token(cluster.root().expose());
    let rejected = http.request("GET", "auth/token/lookup-self", "").await?.must_be(500)?;
    ensure!(rejected.body.contains("internal error"), "{}", rejected.body);
    Ok(())
}

/// With a full disk, all calls are rejected without effect and no partial record remains. Once
/// space is freed, the node recovers by itself, without waiting for a call.
#[test]
#[ignore = "system: real time"]
fn full_disk_rejects_calls() {
    run(async |scenario| {
        let options = ServerOptions {
            launcher: IGNORE_XFSZ.map(str::to_owned).to_vec(),
            ..options_with_file_device(1)?
        };
        let mut cluster = start(scenario, options).await?;
        let log = audit_log_path(&cluster, 0)?;
        // Extend the file sparsely, leaving too little space for a record.
        let file = OpenOptions::new().write(true).open(&log)?;
        file.set_len(FILE_SIZE_LIMIT - FREE_BYTES)?;
        cluster.node_mut(0)?.process()?.limit_file_size(FILE_SIZE_LIMIT)?;
        ensure_rejected_as_not_audited(&cluster, 0).await?;
        let root = cluster.root_at(0)?.with_retry_window(Duration::ZERO);
        let written = root.write_policy("refused", r#"path "a" { capabilities = ["read"] }"#).await;
        ensure!(written.is_err(), "a policy write succeeded without an audit record");
        check_problem_is_reported(&mut cluster, 0).await?;
        let length = fs::metadata(&log)?.len();
        ensure!(length == FILE_SIZE_LIMIT - FREE_BYTES, "a partial record remains: {length}");

        // Truncate the file, as logrotate's `copytruncate` does.
        file.set_len(0)?;
        cluster.node(0)?.wait_health("tenure.ready", Health::Serving).await?;
        let policies = root.list_policies().await?;
        ensure!(!format!("{policies:?}").contains("refused"), "the rejected write was applied");
        ensure!(!read_records(&log)?.is_empty(), "the audit log is empty");
        Ok(())
    });
}

/// A hung device (a pipe with no reader) delays only the first calls, until it times out. The node
/// then transfers leadership, and the cluster keeps serving. The node serves again once a working
/// device is added with SIGHUP.
#[test]
#[ignore = "system: elections"]
fn hung_device_does_not_stop_the_cluster() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(3)?.with_elections()).await?;
        let active = cluster.wait_active().await?;
        for index in 0..3 {
            create_pipe(&cluster, index, "pipe")?;
        }
        reload_audit_config(&mut cluster, active, PIPE_DEVICE).await?;
        // The client can time out on the first call, just before the device does.
        wait_until("calls are rejected", WAIT_TIMEOUT, async || {
            let started = Instant::now();
            let rejected = ensure_rejected_as_not_audited(&cluster, active).await;
            ensure!(
                started.elapsed() < time_bound(HANG_TIMEOUT),
                "the rejection took {:?}",
                started.elapsed()
            );
            rejected
        })
        .await?;
        let started = Instant::now();
        ensure_rejected_as_not_audited(&cluster, active).await?;
        ensure!(
            started.elapsed() < time_bound(Duration::from_secs(1)),
            "the call still waited for the device: {:?}",
            started.elapsed()
        );
        check_problem_is_reported(&mut cluster, active).await?;
        scenario.log("calls are rejected and the problem is reported");
        wait_until("another node leads", WAIT_TIMEOUT, async || {
            let current_active = cluster.wait_active().await?;
            ensure!(current_active != active, "the node with the hung device is still active");
            Ok(())
        })
        .await?;
        // The former leader forwards this write. The new active node executes and records it, so it
        // succeeds.
        create_token(&cluster.root_at(active)?, token_request("passed on")).await?;

        // One working device is enough.
        reload_audit_config(&mut cluster, active, &[PIPE_DEVICE, FILE_DEVICE].concat()).await?;
        cluster.node(active)?.wait_health("tenure.ready", Health::Serving).await?;
        let client = cluster.root_at(active)?;
        client.lookup_self().await?;
        let status = cluster.node(active)?.status().await?;
        let failing = status.problems.iter().any(|problem| problem.kind == "audit_device");
        let blocked = status.problems.iter().any(|problem| problem.kind == "audit_blocked");
        ensure!(!blocked, "{:?}", status.problems);
        scenario.log(format!("serving with one of two devices; problem reported: {failing}"));
        let started = Instant::now();
        wait_until("the hung pipe is reported", WAIT_TIMEOUT, async || {
            let status = cluster.node(active)?.status().await?;
            let mut problems = status.problems.iter();
            ensure!(
                problems.any(|problem| problem.kind == "audit_device"),
                "{:?} after {:?}",
                status.problems,
                started.elapsed()
            );
            Ok(())
        })
        .await?;
        let started = Instant::now();
        client.lookup_self().await?;
        ensure!(
            started.elapsed() < time_bound(Duration::from_secs(2)),
            "the lookup took {:?}",
            started.elapsed()
        );
        Ok(())
    });
}

/// A response that cannot be recorded is not returned. Whatever the call created is revoked in one
/// commit, and a retry with the same request ID runs as a new call.
#[test]
#[ignore = "system: real time"]
fn unrecorded_response_revokes_what_it_created() {
    run(async |scenario| {
        let mut cluster = start(scenario, options_with_file_device(1)?).await?;
        let pipe = create_pipe(&cluster, 0, "pipe")?;
        // Read up to the request record, then close the pipe before the response record.
        let reader = std::thread::spawn(move || -> std::io::Result<()> {
            let mut lines = BufReader::new(File::open(pipe)?).lines();
            lines.find(|line| {
                let line = line.as_deref().unwrap_or_default();
                line.contains(r#""path":"auth/token/create""#)
            });
            Ok(())
        });
        reload_audit_config(&mut cluster, 0, PIPE_DEVICE).await?;
        let root = cluster.root_at(0)?.with_retry_window(Duration::ZERO);
        let request = CreateTokenRequest {
            request_id: "again".to_owned(),
            policies: pipe_filling_policies(),
            ..token_request("unrecorded")
        };
        let result = root.create_token(request.clone()).await;
        let error = result.err().ok_or("a token was returned without an audit record")?;
        ensure!(error.reason() == Some("NOT_AUDITED"), "{error}");
        reader.join().map_err(|_| "the reader thread panicked".to_owned())??;

        reload_audit_config(&mut cluster, 0, FILE_DEVICE).await?;
        cluster.node(0)?.wait_health("tenure.ready", Health::Serving).await?;
        let token_display_names = async || {
            let mut http = Http::connect(&cluster, 0, cluster.root().expose()).await?;
            let mut names = Vec::new();
            let listed =
                http.request("LIST", "auth/token/accessors", "").await?.must_be(200)?.json();
            for accessor in listed["data"]["keys"].as_array().into_iter().flatten() {
                let body = serde_json::json!({ "accessor": accessor }).to_string();
                let found = http.request("POST", "auth/token/lookup-accessor", &body).await?;
                names.push(found.text("/data/display_name")?);
            }
            TestResult::Ok(names)
        };
        let names = token_display_names().await?;
        ensure!(names == ["root"], "valid tokens: {names:?}");
        let (token, _) = create_token(&root, request).await?;
        Ok(cluster.node(0)?.ensure_accepts(&token).await?)
    });
}
