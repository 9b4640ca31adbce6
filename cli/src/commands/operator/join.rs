//! `tenure operator raft join`.

use std::time::Duration;

use clap::Args;
use serde_json::{Value, json};
use tenure_client::{Client, Error, ErrorKind, Secret};

use super::super::common::Context;
use crate::{
    connection::ConnectionArgs,
    failure::Failure,
    output::{OutputArgs, Report},
    progress,
    secret_input::Source,
};

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Flags of `tenure operator raft join`.
#[derive(Args, Clone, Debug)]
pub(crate) struct JoinArgs {
    /// Existing members, tried in order: API URLs (https://host:8200) or peer addresses (host:8201)
    #[arg(value_name = "ADDRESS", required = true)]
    peers: Vec<String>,

    /// Join token: - for standard input, or @file. Without it, the server authenticates with the
    /// unseal keys, so run `tenure operator unseal` next
    #[arg(long, value_name = "-|@FILE", allow_hyphen_values = true)]
    join_token: Option<String>,

    /// Join as a non-voter (a read replica), which serves reads but does not count for the quorum
    #[arg(long)]
    non_voter: bool,

    /// Keep trying while no member is available. The command waits until one is
    #[arg(long)]
    retry: bool,

    #[command(flatten)]
    connection: ConnectionArgs,

    #[command(flatten)]
    output: OutputArgs,
}

pub(super) async fn run(args: JoinArgs, context: &mut Context<'_>) -> Result<(), Failure> {
    args.output.check(&report(Some(0))?, context.env)?;

    let token = match &args.join_token {
        None => None,
        Some(source) => {
            let source = Source::parse(source, "Join token")?;
            Some(source.read("Join token", context.console).await?)
        }
    };

    let client = args.connection.anonymous(context.env)?;
    let node_id = loop {
        match progress::wait("Joining cluster", join(&args, &client, token.as_ref())).await {
            Ok(node_id) => break node_id,
            Err(error) if args.retry && is_cluster_unavailable(&error) => {
                context
                    .console
                    .error(&format!("Failed to join; retrying: {error}"));
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            Err(error) => return Err(Failure::call("joining", &error)),
        }
    };

    args.output
        .show(&report(node_id)?, context.env, context.console)
}

async fn join(
    args: &JoinArgs,
    client: &Client,
    token: Option<&Secret>,
) -> Result<Option<u64>, Error> {
    if args.non_voter {
        client.join_as_non_voter(&args.peers, token).await
    } else {
        client.join(&args.peers, token).await
    }
}

/// Returns whether the joining node is reachable, but no member could admit it yet.
fn is_cluster_unavailable(error: &Error) -> bool {
    matches!(error.kind(), ErrorKind::Server | ErrorKind::Deadline) && error.is_transient()
}

fn report(node_id: Option<u64>) -> Result<Report<Value>, Failure> {
    let text = match node_id {
        Some(id) => format!("Success! The server has joined as node {id}.\n"),
        None => "The server will join once it has the unseal keys. Run: tenure operator unseal\n"
            .to_owned(),
    };

    // As in Vault, `joined` is also true while the node waits for the unseal keys.
    Report::flat(text, json!({ "joined": true, "node_id": node_id }))
}
