//! Reads a snapshot's keys and the operator's token, and hands them to the server crate.

use std::{
    fs::File,
    io::{self, IsTerminal, Read, Write},
    thread,
};

use tenure_core::types::TokenId;
use tenure_server::{OpenSnapshot, SnapshotReady, open_snapshot};

use super::{
    super::{
        format_time_ms,
        offline::{Quorum, SnapshotFile},
    },
    OpenArgs,
};
use crate::{console::Console, failure::Failure, secret_input::Source};

const AUDIT_LOG_START: &[u8] = br#"{"time":""#;
const TOKEN_LABEL: &str = "Token";
const TOKEN_HINT: &str = "With -config, a snapshot opens with a quorum of its recovery keys, or with \
     -token=- and one of its tokens. The seal alone allows only `snapshot verify`.";

pub(crate) async fn run(args: &OpenArgs, console: &mut Console) -> Result<(), Failure> {
    tenure_edge::process::harden();
    check_audit_file(args)?;

    let file = SnapshotFile::read(&args.file).await?;
    let token = read_token(args, &file, console).await?;

    let quorum = match token {
        Some(_) => Quorum::IfNeeded,
        None => Quorum::Required,
    };
    let keys = match file.unseal(&args.seal, quorum, console).await {
        Err(failure) if token.is_none() && !args.seal.config.is_empty() => {
            return Err(failure.with_note(TOKEN_HINT));
        }
        keys => keys?,
    };

    let time = format_time_ms(file.summary.time_ms);
    console.error(&format!("Loading the snapshot of {time}."));

    let mut cursor = file.cursor.clone();
    let snapshot = OpenSnapshot {
        file: &mut cursor,
        summary: &file.summary,
        keys,
        token,
        audit_file: args.audit_file.as_deref(),
        on_ready: print_banner,
    };

    // The server has its own runtimes and handles signals. Blocking this runtime keeps Ctrl-C from
    // ending the process before the server has removed its files.
    thread::scope(|scope| scope.spawn(move || open_snapshot(snapshot)).join())
        .map_err(|_| Failure::local("Error: the snapshot's server failed unexpectedly"))?
        .map_err(|error| Failure::local(format!("Error: {error}")))
}

/// Rejects an existing file that is not an audit log, such as a snapshot. Appending would corrupt it.
fn check_audit_file(args: &OpenArgs) -> Result<(), Failure> {
    let Some(path) = args.audit_file.as_deref().filter(|path| path.is_file()) else {
        return Ok(());
    };

    let mut start = Vec::new();
    File::open(path)
        .and_then(|file| {
            file.take(AUDIT_LOG_START.len() as u64)
                .read_to_end(&mut start)
        })
        .map_err(|error| Failure::local(format!("Error reading -audit-file: {error}")))?;

    if !AUDIT_LOG_START.starts_with(&start) {
        return Err(Failure::local(format!(
            "Error: {} exists and does not start like an audit log; pass a new file as -audit-file",
            path.display()
        )));
    }

    Ok(())
}

async fn read_token(
    args: &OpenArgs,
    file: &SnapshotFile,
    console: &mut Console,
) -> Result<Option<TokenId>, Failure> {
    let Some(argument) = &args.token else {
        return Ok(None);
    };

    let source = Source::parse(argument, TOKEN_LABEL)?;
    if matches!(source, Source::Stdin) {
        file.check_stdin_is_free()?;

        if args.seal.config.is_empty() && !io::stdin().is_terminal() {
            return Err(Failure::local(
                "Error: a token alone cannot decrypt a snapshot. Add -config, or use -token=@file \
                 and pass key shares on standard input",
            ));
        }
    }

    let token = source.read(TOKEN_LABEL, console).await?;
    TokenId::parse(token.expose())
        .map(Some)
        .map_err(|error| Failure::local(format!("Error: invalid -token: {error}")))
}

/// Prints the variables to standard output, in one write so that a script never reads half of them.
fn print_banner(ready: &SnapshotReady<'_>) -> io::Result<()> {
    let address = ready.address;
    Console::new().error(&format!(
        "The snapshot is open read-only until you press Ctrl-C.\nThe web console is at \
         {address}/ui/\nIn another terminal:\n"
    ));

    let mut variables = format!("export TENURE_ADDR={address}\n");
    if let Some(token) = ready.root_token {
        variables += &format!("export TENURE_TOKEN={token}\n");
    }

    let mut stdout = io::stdout().lock();
    stdout.write_all(variables.as_bytes())?;
    stdout.flush()
}
