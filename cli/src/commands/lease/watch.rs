//! `tenure lease watch`.

use base64::{Engine, engine::general_purpose::STANDARD};
use clap::Args;
use serde_json::{Map, json};
use tenure_client::{
    Error,
    proto::{LeaseEvent, LeaseEventKind, WatchRequest, lease_event::Subject},
};

use super::super::{
    common::{Context, trim_slashes},
    reconnect::{OPEN_TIMEOUT, Reconnect},
};
use crate::{
    connection::ConnectionArgs,
    failure::Failure,
    output::{Format, LineArgs, show_line, time},
};

/// Flags of `tenure lease watch`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WatchArgs {
    /// Path prefix of the leases. Default: all leases
    #[arg(value_name = "PREFIX", default_value = "", hide_default_value = true)]
    prefix: String,

    /// Watch only the token with this accessor and its leases
    #[arg(
        long,
        value_name = "ACCESSOR",
        default_value = "",
        hide_default_value = true
    )]
    accessor: String,

    /// Watch the leases of any token whose payload you may read, instead of your own. Grant events
    /// include the payload
    #[arg(long, conflicts_with = "accessor")]
    payloads: bool,

    /// Start at this revision. Default: only new events
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(u64).range(1..))]
    since: Option<u64>,

    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    lines: LineArgs,
}

/// Help text.
pub(super) const HELP: &str = "Prints events for your own leases. With sudo on sys/leases/watch/PREFIX, prints events \
     for the leases of all tokens, and for revoked tokens and prefixes. Each event is \
     printed once, in commit order. If a server fails, the watch resumes on another. Press \
     Ctrl-C to stop.";

pub(crate) async fn run(args: WatchArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let format = args.lines.format(context.env)?;
    let client = args.connection.client(context.env, context.console)?;
    let request = WatchRequest {
        prefix: trim_slashes(&args.prefix).to_owned(),
        accessor: args.accessor.clone(),
        start_revision: args.since,
        payloads: args.payloads,
        ..WatchRequest::default()
    };
    let mut watch = client.with_deadline(OPEN_TIMEOUT).watch(request);
    let mut reconnect = Reconnect::default();
    loop {
        let message = reconnect
            .message(watch.next().await, context.console)
            .await
            .map_err(|error| watch_failure(&error, client.namespace()))?;
        for event in message.iter().flat_map(|message| &message.events) {
            print_event(event, format, context)?;
        }
    }
}

/// Converts the error that stopped a watch, adding recovery steps if events were compacted.
fn watch_failure(error: &Error, namespace: &str) -> Failure {
    let failure = Failure::call("watching leases", error);
    if !error.is_compacted() {
        return failure;
    }

    let flag = crate::namespace::flag(namespace);
    let oldest = error.metadata().get("oldest_revision");
    let since = oldest.map_or(String::new(), |oldest| {
        format!("\n`tenure lease watch{flag} -since={oldest}` prints the remaining events.")
    });
    failure.with_note(&format!(
        "Some of the requested events have been deleted. Events are retained for at most an \
         hour.\nStart a new watch without -since, then run `tenure lease list{flag}` to get the \
         current leases.{since}"
    ))
}

fn print_event(
    event: &LeaseEvent,
    format: Format,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    let kind = match event.kind() {
        LeaseEventKind::Granted => "granted",
        LeaseEventKind::Renewed => "renewed",
        LeaseEventKind::Expired => "expired",
        LeaseEventKind::Revoked => "revoked",
        LeaseEventKind::Unspecified => "unknown",
    };
    let (subject_key, subject) = match &event.subject {
        Some(Subject::LeaseId(id)) => ("lease_id", id.as_str()),
        Some(Subject::Prefix(prefix)) => ("prefix", prefix.as_str()),
        Some(Subject::TokenAccessor(accessor)) => ("token_accessor", accessor.as_str()),
        None => ("lease_id", ""),
    };

    let timestamp = event.time.as_ref().map(time);
    let expires = event.expire_time.as_ref().map(time);
    let payload = event.payload.as_ref().map(|bytes| STANDARD.encode(bytes));

    let mut fields = Map::new();
    for (key, value) in [
        ("revision", json!(event.revision)),
        ("time", json!(timestamp)),
        ("event", json!(kind)),
        (subject_key, json!(subject)),
        ("expire_time", json!(expires)),
        ("owner_accessor", json!(event.owner_accessor)),
        ("payload_base64", json!(payload)),
    ] {
        let absent = value.is_null() || value == "";
        if !absent {
            fields.insert(key.to_owned(), value);
        }
    }

    let subject = match subject_key {
        "lease_id" => subject.to_owned(),
        "prefix" => format!("prefix {subject}"),
        _ => format!("token {subject}"),
    };
    let expires = expires.map_or(String::new(), |at| format!("  expires {at}"));
    let payload = payload.map_or(String::new(), |payload| format!("  payload {payload}"));
    let line = format!(
        "{}  {kind}  {subject}{expires}{payload}  (revision {})",
        timestamp.unwrap_or_default(),
        event.revision
    );

    show_line(format, &line, &fields, context.console)
}
