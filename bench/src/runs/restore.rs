//! Restores a snapshot into the cluster that saved it, and measures how long a client cannot renew
//! its token. The token never has more time left than `snapshot verify` takes, and must survive.

use std::{
    cell::Cell,
    convert::Infallible,
    path::Path,
    time::{Duration, Instant},
};

use base64::{Engine, prelude::BASE64_STANDARD};
use http::Method;
use serde_json::{Value, json};
use tenure_tests::server_cluster::{Outcome, wait_until};
use tokio::time::sleep;

use super::{format_millis, growth::fill, temp_dir};
use crate::{
    http_client::HttpEndpoint, limits::HOUR, metrics, operation::TargetNode, report::Report,
    tenure::Tenure, workload::Fixture,
};

const RENEWAL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the nodes may take to apply a restore, or to delete the revoked tokens.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(1_800);
/// The tokens of the fixtures, which the revocation leaves.
const OTHER_TOKENS_MAX: f64 = 2_000.0;

/// Options of the restore benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Number of tokens to create
    #[arg(long, default_value_t = 1_000_000)]
    tokens: u32,
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    nodes: usize,
}

/// A saved snapshot, and a token that it has.
struct Snapshot<'a> {
    file: &'a str,
    verify_time: Duration,
    token: &'a str,
}

/// Runs the benchmark.
///
/// # Errors
/// Fails if a command fails, the token expires, or a pause misses its target.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let temp = temp_dir(dir)?;
    let mut tenure = Tenure::start(temp.path(), arguments.nodes, false).await?;
    let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
    let fixture = Fixture::create(&endpoint, tenure.keys.root.expose()).await?;
    fill(&mut tenure, &fixture, arguments.tokens).await?;

    let create = [
        "token",
        "create",
        "-policy=default",
        "-ttl=24h",
        "-field=token",
    ];
    let (token, _) = tenure.run_cli(&create, "").await?;
    let file = temp.path().join("tenure.snap");
    let file = file.to_str().ok_or("the directory is not valid UTF-8")?;
    run_snapshot_command(&mut tenure, &["save", file], "").await?;

    let shares = tenure.keys.shares.iter().take(tenure.keys.threshold);
    let shares: String = shares
        .map(|share| BASE64_STANDARD.encode(share) + "\n")
        .collect();
    let snapshot = Snapshot {
        file,
        verify_time: run_snapshot_command(&mut tenure, &["verify", file], &shares).await?,
        token: token.trim(),
    };

    let mut report = Report::default();
    report.start_table(
        "restore",
        &["Command", "Total", "Longest time without a renewal"],
    );
    report.add_row(&["`verify`", &format_seconds(snapshot.verify_time), "–"]);

    for (name, flag, revokes) in [
        ("`restore -exact`", "-exact", false),
        ("`restore`, with no token revoked", "-exact=false", false),
        ("`restore`, with all tokens revoked", "-exact=false", true),
    ] {
        if revokes {
            revoke_logins(&mut tenure).await?;
        }

        let (total, pause) = restore(&mut tenure, &snapshot, flag).await?;
        report.check_target(
            name,
            "a pause shorter than `verify`",
            pause < snapshot.verify_time,
        );
        report.add_row(&[name, &format_seconds(total), &format_millis(pause)]);
    }

    report.finish(None)
}

async fn run_snapshot_command(
    tenure: &mut Tenure,
    arguments: &[&str],
    input: &str,
) -> Outcome<Duration> {
    let arguments = [&["operator", "raft", "snapshot"], arguments].concat();
    Ok(tenure.run_cli(&arguments, input).await?.1)
}

/// Returns how long the command took, and the longest time without a renewal until all nodes had
/// applied the restore.
async fn restore(
    tenure: &mut Tenure,
    snapshot: &Snapshot<'_>,
    flag: &str,
) -> Outcome<(Duration, Duration)> {
    let endpoint = tenure.http_endpoint(TargetNode::Active).await?;
    let (renewed_at, pause) = (Cell::new(Instant::now()), Cell::default());

    let restoring = async {
        let total = run_snapshot_command(tenure, &["restore", flag, snapshot.file], "").await?;
        let converged = async || tenure.cluster.wait_converged().await;
        wait_until("all nodes have restored", SETTLE_TIMEOUT, converged).await?;
        Outcome::Ok(total)
    };
    let total = tokio::select! {
        total = restoring => total?,
        never = keep_renewing(&endpoint, snapshot, &renewed_at, &pause) => match never {},
    };

    let pause = pause.get().max(renewed_at.get().elapsed());
    let renewed = renew(&endpoint, snapshot.token, HOUR).await;
    renewed.map_err(|error| format!("the token did not survive the restore: {error}"))?;
    Ok((total, pause))
}

/// Renews the token until cancelled, and tracks the longest time between two successes.
async fn keep_renewing(
    endpoint: &HttpEndpoint,
    snapshot: &Snapshot<'_>,
    renewed_at: &Cell<Instant>,
    pause: &Cell<Duration>,
) -> Infallible {
    loop {
        if renew(endpoint, snapshot.token, snapshot.verify_time)
            .await
            .is_ok()
        {
            pause.set(
                pause
                    .get()
                    .max(renewed_at.replace(Instant::now()).elapsed()),
            );
        }
        sleep(RENEWAL_INTERVAL).await;
    }
}

async fn renew(endpoint: &HttpEndpoint, token: &str, ttl: Duration) -> Outcome<Value> {
    let body = json!({ "increment": ttl.as_secs().max(1) });
    let mut http = endpoint.connect().await?;
    http.json(Method::POST, "/v1/auth/token/renew-self", token, &body)
        .await
}

/// Revokes the tokens of the logins, and waits until they are deleted.
async fn revoke_logins(tenure: &mut Tenure) -> Outcome<()> {
    let revoke = ["lease", "revoke", "-prefix", "auth/approle/login"];
    tenure.run_cli(&revoke, "").await?;

    let active = tenure.node_index(TargetNode::Active).await?;
    let address = tenure.cluster.node(active)?.metrics;
    wait_until("the tokens are deleted", SETTLE_TIMEOUT, async || {
        sleep(Duration::from_secs(1)).await;
        match metrics::value(&metrics::scrape(address).await?, "tenure_tokens")? {
            ..OTHER_TOKENS_MAX => Ok(()),
            tokens => Err(format!("{tokens} remain")),
        }
    })
    .await
}

fn format_seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}
