//! `tenure lease keep-alive`.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal, Read},
    time::{Duration, Instant},
};

use clap::Args;
use serde_json::{Map, Value, json};
use tenure_client::{ErrorKind, Renewable, RenewalEvent, Renewer};

use super::super::common::{Context, trim_slashes};
use crate::{
    connection::ConnectionArgs,
    duration,
    failure::Failure,
    output::{Format, LineArgs, show_line},
};

/// The maximum size of the lease IDs read from standard input.
const IDS_BYTES_MAX: u64 = 32 << 20;
/// How long to retry interrupted requests before any server has responded.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(15);

/// Flags of `tenure lease keep-alive`.
#[derive(Args, Clone, Debug)]
pub(crate) struct KeepAliveArgs {
    /// Lease IDs; - reads whitespace-separated IDs from standard input
    #[arg(value_name = "ID|-", required_unless_present = "and_token")]
    ids: Vec<String>,

    /// Also renew the current token. Its leases are revoked when it expires
    #[arg(long)]
    and_token: bool,

    /// TTL to request on each renewal; the server may grant less. If 0 or omitted, the last
    /// increment is requested, or else the role's TTL or the original TTL
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    increment: Option<Duration>,

    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    lines: LineArgs,
}

/// Help text.
pub(super) const HELP: &str = "Renews each lease immediately, and again before two thirds of its TTL have passed. One \
     stream can renew thousands of leases. A failed renewal is retried on every server until \
     the lease expires. The command runs until Ctrl-C, or exits with code 2 when no \
     renewable leases remain.";

pub(crate) async fn run(args: KeepAliveArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let format = args.lines.format(context.env)?;
    let increment = args.increment.filter(|increment| !increment.is_zero());
    let ids = collect_lease_ids(&args.ids).await?;
    if ids.is_empty() && !args.and_token {
        return Err(Failure::local("Error: no lease IDs were specified"));
    }

    let client = args.connection.client(context.env, context.console)?;
    let mut renewer = client.renewer();
    if args.and_token {
        renewer = renewer.and_token(increment);
    }

    let mut remaining: BTreeSet<Renewable> = args
        .and_token
        .then_some(Renewable::Token)
        .into_iter()
        .collect();
    for id in ids {
        renewer
            .add_lease(id.clone(), increment)
            .map_err(|error| Failure::local(format!("Error: {error}")))?;
        remaining.insert(Renewable::Lease(id));
    }

    print_events(&renewer, remaining, format, context).await
}

/// Prints renewal events until nothing remains to be renewed.
async fn print_events(
    renewer: &Renewer,
    mut remaining: BTreeSet<Renewable>,
    format: Format,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let started = Instant::now();
    let mut has_response = false;
    while !remaining.is_empty() {
        let (target, renewal) = renewer.next().await;
        match &renewal {
            RenewalEvent::Failing { error, .. }
                if !has_response && error.kind() != ErrorKind::Server =>
            {
                if is_misconfigured(error.kind(), started.elapsed()) {
                    return Err(Failure::call("renewing", error));
                }
                print_event(&target, &renewal, format, context)?;
                continue;
            }
            RenewalEvent::Gone { .. } => drop(remaining.remove(&target)),
            RenewalEvent::NotRenewable { ends_at: None } => drop(remaining.remove(&target)),
            _ => {}
        }

        has_response = true;
        print_event(&target, &renewal, format, context)?;
    }

    Err(Failure::not_found(
        "No leases or tokens remain to be renewed",
    ))
}

/// Returns whether a failure before the first response indicates a wrong address or certificate. A
/// transport error or timeout may instead mean that the node has just failed, so those are retried
/// until `FIRST_RESPONSE_TIMEOUT` has passed.
fn is_misconfigured(kind: ErrorKind, waited: Duration) -> bool {
    !matches!(kind, ErrorKind::Transport | ErrorKind::Deadline) || waited >= FIRST_RESPONSE_TIMEOUT
}

fn print_event(
    target: &Renewable,
    renewal: &RenewalEvent,
    format: Format,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    let (event, ends_at, detail) = match renewal {
        RenewalEvent::Renewed { ends_at, warnings } => {
            ("renewed", Some(*ends_at), warnings.join("; "))
        }
        RenewalEvent::ReachedMax { ends_at } => {
            let detail = "the maximum TTL has been reached";
            ("at its maximum", Some(*ends_at), detail.to_owned())
        }
        RenewalEvent::NotRenewable { ends_at } => ("not renewable", *ends_at, String::new()),
        RenewalEvent::Failing { error, ends_at } => ("failing", *ends_at, error.to_string()),
        RenewalEvent::Gone { reason } => ("gone", None, reason.clone()),
        _ => return Ok(()),
    };

    let seconds = ends_at.map(|end| end.saturating_duration_since(Instant::now()).as_secs());
    let (subject_key, id) = match target {
        Renewable::Token => ("token", "your token"),
        Renewable::NamedToken(name) => ("token", name.as_str()),
        Renewable::Lease(id) => ("lease_id", id.as_str()),
    };

    let mut fields = Map::new();
    fields.insert("event".to_owned(), json!(event.replace(' ', "_")));
    let subject = match target {
        Renewable::Token => Value::from("self"),
        Renewable::NamedToken(name) | Renewable::Lease(name) => json!(name),
    };
    fields.insert(subject_key.to_owned(), subject);
    if let Some(seconds) = seconds {
        fields.insert("ttl".to_owned(), json!(seconds));
    }
    if !detail.is_empty() {
        fields.insert("detail".to_owned(), json!(detail));
    }

    let mut line = format!("{event}  {id}");
    if let Some(seconds) = seconds {
        let remaining = duration::format_seconds(i64::try_from(seconds).unwrap_or(i64::MAX));
        line.push_str(&format!("  ends in {remaining}"));
    }
    if !detail.is_empty() {
        line.push_str(&format!("  ({detail})"));
    }

    show_line(format, &line, &fields, context.console)
}

/// Returns the distinct lease IDs from the arguments and standard input.
async fn collect_lease_ids(arguments: &[String]) -> Result<BTreeSet<String>, Failure> {
    let mut ids = BTreeSet::new();
    for argument in arguments {
        if argument != "-" {
            ids.insert(trim_slashes(argument).to_owned());
            continue;
        }
        if io::stdin().is_terminal() {
            return Err(Failure::local(
                "Error: cannot read lease IDs from standard input, because it is a \
                 terminal; pass them as arguments",
            ));
        }

        let read = tokio::task::spawn_blocking(|| {
            let mut bytes = Vec::new();
            io::stdin()
                .lock()
                .take(IDS_BYTES_MAX + 1)
                .read_to_end(&mut bytes)?;

            if bytes.len() as u64 > IDS_BYTES_MAX {
                return Err(io::Error::other(format!(
                    "it exceeds {} MiB",
                    IDS_BYTES_MAX >> 20
                )));
            }
            tenure_core::types::text::decode(&bytes).map_err(io::Error::other)
        });
        let text = read
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
            .map_err(|error| Failure::local(format!("Error reading standard input: {error}")))?;

        ids.extend(
            text.split_whitespace()
                .map(|id| trim_slashes(id).to_owned()),
        );
    }

    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failover_during_the_first_renewal_is_retried_for_a_limited_time() {
        for kind in [ErrorKind::Transport, ErrorKind::Deadline] {
            assert!(!is_misconfigured(kind, Duration::from_secs(3)));
            assert!(is_misconfigured(kind, FIRST_RESPONSE_TIMEOUT));
        }
        assert!(is_misconfigured(ErrorKind::Connect, Duration::ZERO));
    }
}
