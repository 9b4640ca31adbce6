//! `tenure lease keep-alive`.

use std::{
    collections::BTreeSet,
    io::{self, IsTerminal, Read},
    time::{Duration, Instant},
};

use clap::Args;
use serde_json::{Map, Value, json};
use tenure_client::{ErrorKind, Renewable, RenewalEvent, Renewer};

use super::{super::Context, path};
use crate::{
    connection::ConnectionArgs,
    duration,
    failure::Failure,
    output::{Format, LineArgs, show_line},
};

/// The maximum size of the lease IDs read from standard input.
const IDS_BYTES_MAX: u64 = 32 << 20;
/// How long to retry interrupted requests before any server has responded.
const FIRST_RESPONSE_WITHIN: Duration = Duration::from_secs(15);

/// Flags of `tenure lease keep-alive`.
#[derive(Args, Clone, Debug)]
pub(crate) struct KeepAliveArgs {
    /// Lease IDs; - reads whitespace-separated IDs from standard input
    #[arg(value_name = "ID|-", required_unless_present = "and_token")]
    ids: Vec<String>,

    /// Also renew the current token. Its leases are revoked when it expires
    #[arg(long)]
    and_token: bool,

    /// TTL to request on each renewal; the server may grant less. If 0 or omitted, the original TTL
    /// is requested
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
    let ids = ids(&args.ids).await?;
    if ids.is_empty() && !args.and_token {
        return Err(Failure::local("Error: no lease IDs were specified"));
    }
    let client = args.connection.client(context.env, context.console)?;
    let mut renewer = client.renewer();
    if args.and_token {
        renewer = renewer.and_token(increment);
    }
    let mut left: BTreeSet<Renewable> = args
        .and_token
        .then_some(Renewable::Token)
        .into_iter()
        .collect();
    for id in ids {
        renewer
            .keep(id.clone(), increment)
            .map_err(|error| Failure::local(format!("Error: {error}")))?;
        left.insert(Renewable::Lease(id));
    }
    keep(&renewer, left, format, context).await
}

/// Prints renewal events until nothing remains to be renewed.
async fn keep(
    renewer: &Renewer,
    mut left: BTreeSet<Renewable>,
    format: Format,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let (began, mut answered) = (Instant::now(), false);
    while !left.is_empty() {
        let (kept, news) = renewer.next().await;
        match &news {
            RenewalEvent::Failing { error, .. }
                if !answered && error.kind() != ErrorKind::Server =>
            {
                if is_misconfigured(error.kind(), began.elapsed()) {
                    return Err(Failure::call("renewing", error));
                }
                show(&kept, &news, format, context)?;
                continue;
            }
            RenewalEvent::Gone { .. } => drop(left.remove(&kept)),
            RenewalEvent::NotRenewable { ends_at: None } => drop(left.remove(&kept)),
            _ => {}
        }
        answered = true;
        show(&kept, &news, format, context)?;
    }
    Err(Failure::nothing("No leases or tokens remain to be renewed"))
}

/// Returns whether a failure before the first response points to a wrong address or certificate.
/// A request that was sent and then interrupted may only have met a node that just failed.
fn is_misconfigured(kind: ErrorKind, waited: Duration) -> bool {
    !matches!(kind, ErrorKind::Transport | ErrorKind::Deadline) || waited >= FIRST_RESPONSE_WITHIN
}

fn show(
    kept: &Renewable,
    news: &RenewalEvent,
    format: Format,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    let (event, ends_at, detail) = match news {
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
    let (what, id) = match kept {
        Renewable::Token => ("token", "your token"),
        Renewable::NamedToken(name) => ("token", name.as_str()),
        Renewable::Lease(id) => ("lease_id", id.as_str()),
    };
    let mut fields = Map::new();
    fields.insert("event".to_owned(), json!(event.replace(' ', "_")));
    let subject = match kept {
        Renewable::Token => Value::from("self"),
        Renewable::NamedToken(name) | Renewable::Lease(name) => json!(name),
    };
    fields.insert(what.to_owned(), subject);
    if let Some(seconds) = seconds {
        fields.insert("ttl".to_owned(), json!(seconds));
    }
    if !detail.is_empty() {
        fields.insert("detail".to_owned(), json!(detail));
    }
    let mut words = format!("{event}  {id}");
    if let Some(seconds) = seconds {
        let left = duration::show(i64::try_from(seconds).unwrap_or(i64::MAX));
        words.push_str(&format!("  ends in {left}"));
    }
    if !detail.is_empty() {
        words.push_str(&format!("  ({detail})"));
    }
    show_line(format, &words, &fields, context.console)
}

/// Returns the distinct lease IDs from the arguments and standard input.
async fn ids(arguments: &[String]) -> Result<BTreeSet<String>, Failure> {
    let mut ids = BTreeSet::new();
    for argument in arguments {
        if argument != "-" {
            ids.insert(path(argument).to_owned());
            continue;
        }
        if io::stdin().is_terminal() {
            return Err(Failure::local(
                "Error: cannot read lease IDs from standard input, because it is a \
                 terminal; pass them as arguments",
            ));
        }
        let read = tokio::task::spawn_blocking(|| {
            let mut text = String::new();
            io::stdin()
                .lock()
                .take(IDS_BYTES_MAX)
                .read_to_string(&mut text)?;
            Ok(text)
        });
        let text = read
            .await
            .unwrap_or_else(|error| Err(io::Error::other(error)))
            .map_err(|error| Failure::local(format!("Error reading standard input: {error}")))?;
        ids.extend(text.split_whitespace().map(|id| path(id).to_owned()));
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
            assert!(is_misconfigured(kind, FIRST_RESPONSE_WITHIN));
        }
        assert!(is_misconfigured(ErrorKind::Connect, Duration::ZERO));
    }
}
