//! `tenure operator raft recover`: on a server that is stopped, without asking any server.

use std::{
    io::{self, BufRead, IsTerminal, Write},
    path::PathBuf,
};

use clap::Args;
use tenure_server::recover::{Survivor, recover};

use super::super::Context;
use crate::{
    failure::Failure,
    output::{key_values, time},
};

/// Flags of `tenure operator raft recover`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RecoverArgs {
    /// Data folder of the server: `path` of storage "raft" in its configuration
    #[arg(value_name = "DATA_FOLDER")]
    folder: PathBuf,

    /// Go on without being asked
    #[arg(long)]
    yes: bool,
}

pub(crate) async fn run(args: RecoverArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    let failed = |error: &dyn std::fmt::Display| Failure::local(format!("Error: {error}"));
    let survivor = Survivor::open(&args.folder).await.map_err(|e| failed(&e))?;
    context.console.line(&describe(&survivor))?;
    if !args.yes && !is_confirmed(survivor.name()).await? {
        return Err(Failure::local("Nothing was changed."));
    }
    let name = survivor.name().to_owned();
    recover(survivor).await.map_err(|e| failed(&e))?;
    context.console.line(&format!(
        "Success! {name} is the only member of its cluster now. Start it and unseal it; then bring the \
         others back, each with an empty data folder."
    ))
}

fn describe(survivor: &Survivor) -> String {
    let last = survivor.last_write_ms().map_or_else(
        || "none".to_owned(),
        |ms| {
            let (seconds, rest) = (ms / 1_000, ms % 1_000);
            time(&tenure_client::proto::Timestamp {
                seconds: i64::try_from(seconds).unwrap_or(i64::MAX),
                nanos: i32::try_from(rest * 1_000_000).unwrap_or(0),
            })
        },
    );
    let others: Vec<String> = survivor
        .others()
        .map(|member| format!("{} ({})", member.name, member.peer_address))
        .collect();
    let facts = key_values(&[
        ("This server".to_owned(), survivor.name().to_owned()),
        ("Last write that it has".to_owned(), last),
        ("Its log ends at".to_owned(), {
            let (term, index) = (survivor.last_term(), survivor.last_index());
            format!("term {term}, index {index}")
        }),
        ("Members to be dropped".to_owned(), others.join(", ")),
    ]);
    format!(
        "{facts}\n\
         This server becomes the only member of its cluster, with the data that it has.\n\
         - What the cluster acknowledged after that last write is LOST for good.\n\
         - Do this only if a majority of the members will never come back. Of several survivors take \
         the one\n  whose log ends at the highest term, and with the same term at the highest index.\n\
         - The others must never run again with the data that they have: a majority of them would go \
         on as a\n  second cluster. Empty their data folders; then they join anew.\n"
    )
}

/// Asks for the name of the server on the terminal.
async fn is_confirmed(name: &str) -> Result<bool, Failure> {
    if !io::stdin().is_terminal() {
        return Err(Failure::local(
            "Error: standard input isn't a terminal, so nobody can be asked. Give -yes if you are sure; \
             nothing was changed.",
        ));
    }
    let mut shown = io::stderr().lock();
    let _ = write!(shown, "Type the name of this server ({name}) to go on: ");
    let _ = shown.flush();
    drop(shown);
    let read = tokio::task::spawn_blocking(|| {
        let mut line = String::new();
        io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = read.await.map_err(io::Error::other).and_then(|line| line);
    let line =
        line.map_err(|error| Failure::local(format!("Error reading the answer: {error}")))?;
    Ok(line.trim() == name)
}
