//! `tenure operator raft recover`: works on the data directory of a stopped server.

use std::io::{self, BufRead, IsTerminal, Write};

use tenure_server::recover::{LogFault, SurvivingNode, holds_expiration, recover};

use super::RecoverArgs;
use crate::{
    commands::common::Context,
    failure::Failure,
    output::{key_values, time},
    progress,
};

const VOTER_WARNINGS: &str = "\
- Writes that the cluster acknowledged after the last write above will be LOST permanently.
- Continue only if a majority of the members will never return.
- Never start the other members with their current data: a majority of them would form a second
  cluster.
";

const NON_VOTER_WARNINGS: &str = "\
- Writes that the voters acknowledged after the \"Complete up to\" time may be LOST, including
  revocations, and so is every write that they acknowledge from now on.
- Recovery does not stop the voters. If they still run, or return, they form a second cluster.
  Redirect the clients and stop the voters first, if you can.
";

const COMMON_WARNINGS: &str = "\
- If several servers survive with the same history, choose the one whose log has the highest term,
  and then the highest index.
- Move the other members' data directories aside before you rejoin them. Keep those directories and
  their volumes: they may hold the only copy of a lost write, such as a rotated key.
- For a drill on a copied disk, isolate the copy from production's peers, databases, AWS and
  snapshot storage. It has production's identity and credentials.
";

const FENCED_WARNING: &str = "\
- This server is FENCED: another cluster has replaced its cluster. Recovery removes the fence, so
  isolate this server as for a drill.
";

const REMOVED_WARNING: &str = "\
- This server was REMOVED from its cluster, or was being removed. That cluster may still be running,
  with later writes, and this server will not be able to fence it. Isolate it as for a drill.
";

const SUSPECT_WARNING: &str = "\
- This server's state is DAMAGED or has diverged, and recovery does not repair it. Prefer another
  survivor with the same last log entry. See docs/operations/damaged-nodes.md.
";

const FORKED_WARNING: &str = "\
- This server STOPPED because its leader contradicted it. That leader may still be running, with
  other writes, and this server will not be able to fence it. Stop the leader's side first, or isolate
  this server as for a drill.
";

const REFUSED_WARNING: &str = "\
- Other members STOPPED because this server's log contradicts theirs. The writes that only they have
  will be LOST, including revocations, whatever their term and index are.
";

const LOST_ENTRIES_WARNINGS: &str = "\
- The writes in the lost entries are LOST permanently, including revocations. Repeat them.
- The lost entries may have added members. If this server has peers or read replicas, do not
  continue: it would form a second cluster. Recover one of those instead, or rejoin them.
";

pub(crate) async fn run(args: RecoverArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::local(format!("Error: {error}"));
    let mut survivor = SurvivingNode::open(&args.data_dir)
        .await
        .map_err(|e| failed(&e))?;

    if let Err(error) = survivor.check_removal_with_peers().await {
        context.console.error(&format!(
            "Warning: failed to ask the other members whether this server was removed: {error}"
        ));
    }

    context.console.line(&describe(&survivor))?;
    if args.keep_this_history {
        survivor.choose_history();
    }
    survivor.check_history().map_err(|e| failed(&e))?;

    if !args.yes && !is_confirmed(survivor.name()).await? {
        return Err(Failure::local("Nothing was changed."));
    }

    let next_steps = next_steps(&survivor, args.hold_expiration);
    progress::wait("Recovering", recover(survivor, args.hold_expiration))
        .await
        .map_err(|e| failed(&e))?;

    context.console.line(&next_steps)
}

fn describe(survivor: &SurvivingNode) -> String {
    let others: Vec<String> = survivor
        .others()
        .map(|member| format!("{} ({})", member.name, member.peer_address))
        .collect();
    let last_entry = format!(
        "term {}, index {}",
        survivor.last_term(),
        survivor.last_index()
    );

    let mut facts = vec![
        ("This server".to_owned(), survivor.name().to_owned()),
        (
            "Last write".to_owned(),
            time_or(survivor.last_write_ms(), "none"),
        ),
        ("Last log entry".to_owned(), last_entry),
    ];
    if let Some(lost) = lost_entries(survivor) {
        facts.push(("Lost log entries".to_owned(), lost));
    }
    if survivor.rebuilds_state() {
        let state = "damaged; it will be rebuilt from the Raft snapshot and the log";
        facts.push(("State".to_owned(), state.to_owned()));
    }
    if survivor.copies_state_aside() {
        let state = "has files that its manifest does not list; a copy stays in damaged-state/";
        facts.push(("State".to_owned(), state.to_owned()));
    }
    if let Some(last) = survivor.lost_state_index() {
        let lost = format!("index {} to {last}", survivor.last_index() + 1);
        facts.push(("Lost with the state".to_owned(), lost));
    }
    if has_lost_its_log(survivor) {
        return format!("{}\n{}", key_values(&facts), describe_lost_log(survivor));
    }

    facts.push(("Members to remove".to_owned(), others.join(", ")));
    if survivor.is_non_voter() {
        let until = time_or(survivor.complete_until_ms(), "unknown");
        facts.push(("Complete up to".to_owned(), until));
    }

    let role_warnings = if survivor.is_non_voter() {
        NON_VOTER_WARNINGS
    } else {
        VOTER_WARNINGS
    };
    let state_warnings: String = [
        (survivor.is_fenced(), FENCED_WARNING),
        (survivor.is_removed(), REMOVED_WARNING),
        (survivor.is_forked(), FORKED_WARNING),
        (!survivor.refused_by().is_empty(), REFUSED_WARNING),
        (survivor.is_suspect(), SUSPECT_WARNING),
    ]
    .into_iter()
    .filter_map(|(applies, warning)| applies.then_some(warning))
    .collect();

    format!(
        "{}\nThis server will become the only member of its cluster, with its current data.\n\
         {state_warnings}{role_warnings}{COMMON_WARNINGS}",
        key_values(&facts)
    )
}

/// Returns whether the server is the only member of its cluster, and no start accepts its log.
fn has_lost_its_log(survivor: &SurvivingNode) -> bool {
    survivor.log_fault().is_some() && !survivor.is_forked()
}

/// Names the entries that the recovery loses, if it replaces the log.
fn lost_entries(survivor: &SurvivingNode) -> Option<String> {
    Some(match survivor.log_fault()? {
        LogFault::LostEntries(lost) => format!("index {} to {}", lost.start(), lost.end()),
        LogFault::UnknownLoss(first) => format!("unknown; any from index {first} on"),
        LogFault::NoEntryLost => "none".to_owned(),
    })
}

fn describe_lost_log(survivor: &SurvivingNode) -> String {
    let mut text =
        "This server's Raft log is damaged, and its data shows no other member. It will keep \
                    its state, and\nthe entries that follow it without a gap. The old log stays in \
                    damaged-log/ in the data directory.\n"
            .to_owned();

    if survivor.is_suspect() {
        text += SUSPECT_WARNING;
    }
    if survivor.log_fault() != Some(LogFault::NoEntryLost) {
        text += LOST_ENTRIES_WARNINGS;
    }
    text
}

fn next_steps(survivor: &SurvivingNode, hold_expiration: bool) -> String {
    let name = survivor.name();
    let mut text = if has_lost_its_log(survivor) {
        format!("Success! {name} has a new Raft log. Start and unseal it, and check its disk.")
    } else {
        format!(
            "Success! {name} is now the only member of its cluster. Start and unseal it, then rejoin \
             the other nodes, each with a new, empty data directory. Keep their old ones."
        )
    };

    if survivor.is_fenced() || survivor.is_removed() || survivor.is_forked() {
        text += " Leave the other nodes alone if their cluster is still in use.";
    }
    if let Some(id) = survivor.recovery_id() {
        text = format!("{text}\n\nRecovery ID: {id}");

        if survivor.can_fence() && !survivor.is_fenced() {
            text = format!(
                "{text}\n\nUnless this is a drill, stop the old members from forming a second \
                 cluster:\n  tenure operator raft fence {id}"
            );
        }
    }
    if holds_expiration(survivor, hold_expiration) {
        text += "\n\nExpiration is held. Once the old cluster has stopped, resume it:\n  \
                 tenure operator expiration resume";
    }

    text
}

fn time_or(ms: Option<u64>, fallback: &str) -> String {
    let Some(ms) = ms else {
        return fallback.to_owned();
    };

    time(&tenure_client::proto::Timestamp {
        seconds: i64::try_from(ms / 1_000).unwrap_or(i64::MAX),
        nanos: i32::try_from(ms % 1_000 * 1_000_000).unwrap_or(0),
    })
}

/// Prompts for the server's name as confirmation.
async fn is_confirmed(name: &str) -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::local(
            "Error: cannot prompt for confirmation: standard input is not a terminal. Use \
             -yes to confirm. Nothing was changed.",
        ));
    }

    let mut stderr = io::stderr().lock();
    let _ = write!(
        stderr,
        "Type the name of this server ({name}) to continue: "
    );
    let _ = stderr.flush();
    drop(stderr);

    let read = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = read
        .await
        .map_err(io::Error::other)
        .and_then(|line| line)
        .map_err(|error| Failure::local(format!("Error reading the confirmation: {error}")))?;
    Ok(line.trim() == name)
}
