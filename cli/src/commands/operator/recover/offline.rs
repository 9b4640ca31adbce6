//! `tenure operator raft recover`: works offline on the data directory of a stopped server.

use std::io::{self, BufRead, IsTerminal, Write};

use tenure_server::recover::{SurvivingNode, recover};

use super::RecoverArgs;
use crate::{
    commands::common::Context,
    failure::Failure,
    output::{key_values, time},
    progress,
};

pub(crate) async fn run(args: RecoverArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::local(format!("Error: {error}"));
    let survivor = SurvivingNode::open(&args.data_dir)
        .await
        .map_err(|e| failed(&e))?;
    context.console.line(&describe(&survivor))?;
    if !args.yes && !is_confirmed(survivor.name()).await? {
        return Err(Failure::local("Nothing was changed."));
    }
    let name = survivor.name().to_owned();
    progress::wait("Recovering", recover(survivor))
        .await
        .map_err(|e| failed(&e))?;
    context.console.line(&format!(
        "Success! {name} is now the only member of its cluster. Start and unseal it, then \
         rejoin the other nodes, each with a new, empty data directory. Keep their old ones."
    ))
}

fn describe(survivor: &SurvivingNode) -> String {
    let last_write = survivor.last_write_ms().map_or_else(
        || "none".to_owned(),
        |ms| {
            let seconds = ms / 1_000;
            let subsec_millis = ms % 1_000;
            time(&tenure_client::proto::Timestamp {
                seconds: i64::try_from(seconds).unwrap_or(i64::MAX),
                nanos: i32::try_from(subsec_millis * 1_000_000).unwrap_or(0),
            })
        },
    );
    let others: Vec<String> = survivor
        .others()
        .map(|member| format!("{} ({})", member.name, member.peer_address))
        .collect();

    let facts = key_values(&[
        ("This server".to_owned(), survivor.name().to_owned()),
        ("Last write".to_owned(), last_write),
        ("Last log entry".to_owned(), {
            let term = survivor.last_term();
            let index = survivor.last_index();
            format!("term {term}, index {index}")
        }),
        ("Members to remove".to_owned(), others.join(", ")),
    ]);

    format!(
        "{facts}\nThis server will become the only member of its cluster, with its current \
         data.\n- Writes that the cluster acknowledged after the last write above will be \
         LOST permanently.\n- Continue only if a majority of the members will never return. \
         If several servers survive, choose\n  the one whose log has the highest term, and \
         then the highest index.\n- Never start the other members with their current data: a \
         majority of them would form a second\n  cluster. Move their data directories aside, then \
         rejoin them.\n- Keep those directories and their volumes: they may hold the only copy of \
         a lost write, such as\n  a rotated key.\n"
    )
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
