//! Failing audit devices. Calls are rejected without effect, health reports the problem, and
//! service resumes as soon as one device works.

use std::fs::{self, File, OpenOptions};
use std::io::{BufRead, BufReader};
use std::time::{Duration, Instant};

use tenure_client::proto::CreateTokenRequest;
use tenure_client::{Code, Health};
use tenure_tests::server_cluster::{Outcome, SOON, ServerCluster, ServerOptions, until};

use super::{TO_FILE, configure, log_of, records, with_file};
use crate::http_client::Http;
use crate::{ensure, make, run, start, text, wish};

/// Starts the server with SIGXFSZ ignored, so that exceeding the file size limit is a write error.
const IGNORE_XFSZ: [&str; 4] = ["sh", "-c", "trap '' XFSZ; exec \"$@\"", "sh"];
/// The file size limit. No other file of a new node is this large.
const FULL_BYTES: u64 = 256 << 20;
/// The space left below the limit, which is less than any record.
const ROOM_BYTES: u64 = 100;
/// The timeout for a hung device, plus a margin for a busy machine.
const HANGS_WITHIN: Duration = Duration::from_secs(8);

const TO_PIPE: &str =
    "audit \"file\" \"pipe\" {\n  options {\n    file_path = \"{dir}/pipe\"\n  }\n}\n";

async fn refuses(cluster: &ServerCluster, index: usize) -> Outcome<()> {
    let client = cluster.root_at(index)?.with_retry_window(Duration::ZERO);
    let error = client.lookup_self().await.err().ok_or("a call is served")?;
    let is_it = error.code() == Code::Unavailable && error.reason() == Some("NOT_AUDITED");
    ensure(is_it, || error.to_string())
}

/// Checks that health and status report the blocked audit log, and that `unseal` still responds.
async fn shows(cluster: &mut ServerCluster, index: usize) -> Outcome<()> {
    let node = cluster.node(index)?;
    node.wait_health("tenure.ready", Health::NotServing).await?;
    let status = node.status().await.map_err(text)?;
    let kinds: Vec<_> = status
        .problems
        .iter()
        .map(|problem| &problem.kind)
        .collect();
    ensure(kinds.iter().any(|kind| *kind == "audit_blocked"), || {
        format!("{kinds:?}")
    })?;
    let mut http = Http::to(cluster, index, "").await?;
    let health = http
        .ask("GET", "sys/health", "")
        .await?
        .must_be(503)?
        .json();
    ensure(
        health["initialized"] == true && health["sealed"] == false,
        || health.to_string(),
    )?;
    let keys = cluster.keys()?.clone();
    let opened = cluster.node(index)?.client().unseal(&keys.shares[0]).await;
    ensure(!opened.map_err(text)?.sealed, || "it is sealed".into())?;
    http.with(cluster.root().expose());
    let refused = http
        .ask("GET", "auth/token/lookup-self", "")
        .await?
        .must_be(500)?;
    ensure(refused.body.contains("internal error"), || {
        refused.body.clone()
    })
}

/// With a full disk, all calls are rejected without effect and no partial record remains. The node
/// detects free space without needing a call.
#[test]
fn a_full_disk_refuses_calls() {
    run(
        "audit::trouble::full_disk_rejects_calls",
        async |scenario| {
            let options = ServerOptions {
                launcher: IGNORE_XFSZ.map(str::to_owned).to_vec(),
                ..with_file(1)?
            };
            let mut cluster = start(scenario, options).await?;
            let log = log_of(&cluster, 0)?;
            // Extend the file sparsely, leaving too little space for a record.
            let file = OpenOptions::new().write(true).open(&log).map_err(text)?;
            file.set_len(FULL_BYTES - ROOM_BYTES).map_err(text)?;
            cluster
                .node_mut(0)?
                .process()?
                .limit_files(FULL_BYTES)
                .map_err(text)?;
            refuses(&cluster, 0).await?;
            let root = cluster.root_at(0)?.with_retry_window(Duration::ZERO);
            let written = root
                .write_policy("refused", r#"path "a" { capabilities = ["read"] }"#)
                .await;
            ensure(written.is_err(), || "a policy is written".into())?;
            shows(&mut cluster, 0).await?;
            let length = fs::metadata(&log).map_err(text)?.len();
            ensure(length == FULL_BYTES - ROOM_BYTES, || {
                format!("a partial record remains: {length}")
            })?;

            // Truncate the file, as logrotate's `copytruncate` does.
            file.set_len(0).map_err(text)?;
            cluster
                .node(0)?
                .wait_health("tenure.ready", Health::Serving)
                .await?;
            let policies = root.list_policies().await.map_err(text)?;
            ensure(!format!("{policies:?}").contains("refused"), || {
                "the rejected write was applied".into()
            })?;
            ensure(!records(&log)?.is_empty(), || "nothing is recorded".into())
        },
    );
}

/// A hung device (a pipe with no reader) delays only the first calls, until it times out. The node
/// then transfers leadership, and the cluster keeps serving. The node serves again once a working
/// device is added with SIGHUP.
#[test]
fn a_device_that_hangs_stops_nobody() {
    let name = "audit::trouble::hung_device_does_not_stop_the_cluster";
    run(name, async |scenario| {
        let mut cluster = start(scenario, with_file(3)?).await?;
        let active = cluster.wait_active().await?;
        for index in 0..3 {
            let pipe = cluster.node(index)?.dir.join("pipe");
            let made = tenure_tests::command("mkfifo")
                .arg(&pipe)
                .status()
                .map_err(text)?;
            ensure(made.success(), || "mkfifo failed".into())?;
        }
        configure(&mut cluster, active, TO_PIPE)?;
        until("calls are rejected", SOON, async || {
            let asked = Instant::now();
            let refused = refuses(&cluster, active).await;
            ensure(asked.elapsed() < HANGS_WITHIN, || {
                format!("it took {:?}", asked.elapsed())
            })?;
            refused
        })
        .await?;
        let asked = Instant::now();
        refuses(&cluster, active).await?;
        ensure(asked.elapsed() < Duration::from_secs(1), || {
            format!("the call still waited for the device: {:?}", asked.elapsed())
        })?;
        shows(&mut cluster, active).await?;
        scenario.say("calls are rejected and the problem is reported");
        until("another node leads", SOON, async || {
            let now = cluster.wait_active().await?;
            ensure(now != active, || "it still leads".into())
        })
        .await?;
        // A forwarded call is recorded by the node that executes it, so it succeeds.
        make(&cluster.root_at(active)?, wish("passed on")).await?;

        // One working device is enough.
        configure(&mut cluster, active, &[TO_PIPE, TO_FILE].concat())?;
        cluster
            .node(active)?
            .wait_health("tenure.ready", Health::Serving)
            .await?;
        let here = cluster.root_at(active)?;
        here.lookup_self().await.map_err(text)?;
        let status = cluster.node(active)?.status().await.map_err(text)?;
        let failing = status
            .problems
            .iter()
            .any(|problem| problem.kind == "audit_device");
        let blocked = status
            .problems
            .iter()
            .any(|problem| problem.kind == "audit_blocked");
        ensure(!blocked, || format!("{:?}", status.problems))?;
        scenario.say(format!("serving with one of two devices; problem reported: {failing}"));
        let asked = Instant::now();
        until("the hung pipe is reported", SOON, async || {
            let status = cluster.node(active)?.status().await.map_err(text)?;
            let mut problems = status.problems.iter();
            ensure(
                problems.any(|problem| problem.kind == "audit_device"),
                || format!("{:?} after {:?}", status.problems, asked.elapsed()),
            )
        })
        .await?;
        let asked = Instant::now();
        here.lookup_self().await.map_err(text)?;
        ensure(asked.elapsed() < Duration::from_secs(2), || {
            format!("it took {:?}", asked.elapsed())
        })
    });
}

/// A response that cannot be recorded is not returned. Whatever the call created is revoked in one
/// commit, and a retry with the same request ID runs as a new call.
#[test]
fn what_a_call_made_ends_when_its_answer_cannot_be_recorded() {
    let name = "audit::trouble::unrecorded_response_revokes_what_it_created";
    run(name, async |scenario| {
        let mut cluster = start(scenario, with_file(1)?).await?;
        let pipe = cluster.node(0)?.dir.join("pipe");
        let made = tenure_tests::command("mkfifo")
            .arg(&pipe)
            .status()
            .map_err(text)?;
        ensure(made.success(), || "mkfifo failed".into())?;
        // Read up to the request record, then close the pipe before the response record.
        let reader = std::thread::spawn(move || -> std::io::Result<()> {
            let mut lines = BufReader::new(File::open(pipe)?).lines();
            lines.find(|line| {
                let line = line.as_deref().unwrap_or_default();
                line.contains(r#""path":"auth/token/create""#)
            });
            Ok(())
        });
        configure(&mut cluster, 0, TO_PIPE)?;
        let root = cluster.root_at(0)?.with_retry_window(Duration::ZERO);
        until("the pipe device is active", SOON, async || {
            let devices = root.list_audit_devices().await.map_err(text)?;
            ensure(devices.iter().any(|device| device.path == "pipe"), || {
                "not yet".into()
            })
        })
        .await?;
        let request = CreateTokenRequest {
            request_id: "again".to_owned(),
            ..wish("unrecorded")
        };
        let made = root.create_token(request.clone()).await;
        let error = made.err().ok_or("a token was returned without an audit record")?;
        ensure(error.reason() == Some("NOT_AUDITED"), || error.to_string())?;
        let read = reader.join().map_err(|_| "the reader thread panicked".to_owned())?;
        read.map_err(text)?;

        configure(&mut cluster, 0, TO_FILE)?;
        cluster
            .node(0)?
            .wait_health("tenure.ready", Health::Serving)
            .await?;
        let named = async || {
            let mut http = Http::to(&cluster, 0, cluster.root().expose()).await?;
            let mut names = Vec::new();
            let listed = http
                .ask("LIST", "auth/token/accessors", "")
                .await?
                .must_be(200)?
                .json();
            for accessor in listed["data"]["keys"].as_array().into_iter().flatten() {
                let body = serde_json::json!({ "accessor": accessor }).to_string();
                let found = http
                    .ask("POST", "auth/token/lookup-accessor", &body)
                    .await?;
                names.push(found.text("/data/display_name")?);
            }
            Ok::<_, String>(names)
        };
        let names = named().await?;
        ensure(names == ["root"], || format!("valid tokens: {names:?}"))?;
        let (token, _) = make(&root, request).await?;
        cluster.node(0)?.accepts(&token).await
    });
}
