//! `tenure operator raft verify`: compares the members' states.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use tenure_client::{
    Client, Error,
    proto::{CheckedMember, StateCheck},
};
use tokio::time::sleep;

use super::super::common::Context;
use crate::{
    connection::ConnectionArgs,
    failure::{Failure, code},
    output::{OutputArgs, Report, columns, key_values, or_na, time},
    progress::{Progress, Unit},
};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The table shows this many digits of a digest.
const DIGEST_DIGITS: usize = 12;

/// Flags of `tenure operator raft verify`.
#[derive(Args, Clone, Debug)]
pub(crate) struct VerifyArgs {
    /// Only print the progress of the running check, or else the last result
    #[arg(long)]
    status: bool,

    #[command(flatten)]
    connection: ConnectionArgs,

    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) async fn run(args: VerifyArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let output = &args.output;
    output.check(&report(&StateCheck::default())?, context.env)?;

    let client = args.connection.client(context.env, context.console)?;
    let check = if args.status {
        let checks = client.state_check().await.map_err(failed)?;
        checks.running.or(checks.last).ok_or_else(|| {
            Failure::local(
                "No state check has run yet. Start one with: tenure operator raft verify",
            )
        })?
    } else {
        run_check(&client).await?
    };

    output.show(&report(&check)?, context.env, context.console)?;

    Ok(match check.verdict.as_str() {
        "passed" => code::OK,
        "failed" => code::REJECTED,
        _ => code::LOCAL,
    })
}

/// Exits with 1 even if the server rejected the call, because 2 means that a state is faulty.
fn failed(error: Error) -> Failure {
    Failure::local(format!("Error verifying the state: {error}")).with_hint(&error)
}

async fn run_check(client: &Client) -> Result<StateCheck, Failure> {
    let progress = Progress::start("Verifying", Unit::Scan("rows"));
    let id = client.start_state_check().await.map_err(failed)?;

    loop {
        sleep(POLL_INTERVAL).await;
        let checks = client.state_check().await.map_err(|error| {
            failed(error).with_note("The check continues. See: tenure operator raft verify -status")
        })?;

        if let Some(last) = checks.last.filter(|last| last.id >= id) {
            return Ok(last);
        }
        let running = checks.running.ok_or_else(|| {
            Failure::local(
                "Error verifying the state: the cluster has no record of this check any more",
            )
        })?;

        // A member that has not begun may be down.
        let started = running
            .members
            .iter()
            .filter(|member| member.result == "running" && member.rows > 0);
        if let Some(slowest) = started.min_by_key(|member| member.rows) {
            let share = slowest.bytes as f64 / slowest.expected_bytes.max(1) as f64;
            progress
                .counter()
                .set_scanned(slowest.rows, share.min(0.99));
        }
    }
}

fn report(check: &StateCheck) -> Result<Report<Value>, Failure> {
    let started = check.start_time.as_ref().map(time);
    let facts = key_values(&[
        ("Verdict".to_owned(), check.verdict.clone()),
        ("Started".to_owned(), started.clone().unwrap_or_default()),
        ("Log Index".to_owned(), check.log_index.to_string()),
    ]);

    let rows: Vec<_> = check.members.iter().map(member_row).collect();
    let members = columns(&["Node", "Result", "Rows", "Digest", "Detail"], &rows);

    let document = json!({
        "id": check.id,
        "verdict": check.verdict,
        "log_index": check.log_index,
        "start_time": started,
        "finish_time": check.finish_time.as_ref().map(time),
        "last_complete_time": check.last_complete_time.as_ref().map(time),
        "members": check.members.iter().map(member_json).collect::<Value>(),
    });
    Report::flat(
        format!("{facts}\n{members}\n{}\n", summary(check)),
        document,
    )
}

fn summary(check: &StateCheck) -> String {
    match check.verdict.as_str() {
        "passed" => "Success! Every member has the same, undamaged state.".to_owned(),
        "incomplete" => format!(
            "The state is NOT verified: there is no result from {}. Verify again once all members \
             are running and have caught up.",
            names_with(check, &["missing"])
        ),
        "failed" => format!(
            "The check FAILED on {}. Keep all data directories, and follow \
             docs/operations/damaged-nodes.md. After a repair, verify again.",
            names_with(check, &["damaged", "differs", "diverged"])
        ),
        _ => "The check has not finished.".to_owned(),
    }
}

fn names_with(check: &StateCheck, results: &[&str]) -> String {
    let members = check
        .members
        .iter()
        .filter(|member| results.contains(&member.result.as_str()));
    let names: Vec<_> = members.map(|member| member.name.as_str()).collect();

    names.join(", ")
}

fn member_row(member: &CheckedMember) -> Vec<String> {
    vec![
        member.name.clone(),
        member.result.clone(),
        member.rows.to_string(),
        or_na(member.digest.get(..DIGEST_DIGITS).unwrap_or_default()),
        or_na(&member.detail),
    ]
}

fn member_json(member: &CheckedMember) -> Value {
    json!({
        "node_id": member.node_id,
        "name": member.name,
        "result": member.result,
        "detail": member.detail,
        "digest": member.digest,
        "rows": member.rows,
        "bytes": member.bytes,
        "expected_bytes": member.expected_bytes,
    })
}
