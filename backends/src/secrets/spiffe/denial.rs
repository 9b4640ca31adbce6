//! The denied names and entities. They are stored in the order of their sequences, so that a watcher
//! reads only what is new.

use serde_json::{Value, json};
use tenure_core::{
    identity::ended_entities,
    request_error::RequestError,
    state::Urgency,
    token::ErrorKind,
    types::{EntityId, UnixMillis},
};

use super::{config::Config, name::Pattern, role, trust::Trust};
use crate::{
    backend::{Endpoint, Reply, Verb},
    errors::NOT_FOUND,
    json,
    limits::SPIFFE_DENIED_NAMES_MAX,
    records::Record,
    request::{Request, Scope},
    restore::MountRestore,
};

const PAGE_DENIALS: usize = 1_000;
/// More denials than this are read on a worker.
const QUICK_DENIALS: usize = 64;

/// A lifted denial is kept for at least this long, so that every watcher that can still resume
/// learns of it.
const LIFTED_MS_MIN: u64 = 24 * 3_600_000;

const DENIED: RequestError = RequestError::new(ErrorKind::PermissionDenied, "IDENTITY_DENIED", "");

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::List,
        "denied",
        list,
        "List the paths of the denied SPIFFE IDs.",
    ),
    Endpoint::new(
        Verb::Read,
        "denied/{path...}",
        read,
        "Read when a SPIFFE ID was denied.",
    ),
    Endpoint::new(
        Verb::Write,
        "denied/{path...}",
        deny,
        "Deny the SPIFFE ID with this path, also on open connections.",
    ),
    Endpoint::new(
        Verb::Delete,
        "denied/{path...}",
        lift,
        "Allow new identities with this path again. Earlier ones stay denied.",
    ),
];

/// An entry of the watched list, stored under its sequence. It replaces earlier entries for its ID.
#[derive(prost::Message)]
pub(super) struct Denial {
    #[prost(uint64, tag = "1")]
    sequence: u64,
    /// A SPIFFE ID or an entity ID.
    #[prost(string, tag = "2")]
    id: String,
    /// If set, only identities with a lower sequence are denied, and none is valid after this time.
    #[prost(uint64, optional, tag = "3")]
    expires_ms: Option<u64>,
}

impl Record for Denial {
    const KIND: u8 = 3;
}

/// A denied SPIFFE ID, stored under its path.
#[derive(prost::Message)]
pub(super) struct DeniedName {
    /// The sequence of its [`Denial`].
    #[prost(uint64, tag = "1")]
    sequence: u64,
    #[prost(uint64, tag = "2")]
    denied_ms: u64,
}

impl Record for DeniedName {
    const KIND: u8 = 4;
}

impl Denial {
    fn to_json(&self) -> Value {
        match self.expires_ms {
            None => json!({"id": self.id}),
            Some(ms) => {
                json!({"id": self.id, "before": self.sequence, "expires": ms.div_ceil(1_000)})
            }
        }
    }
}

/// Adds an entry that is kept for `kept_ms`, or until it is lifted. Returns its sequence.
fn append(
    request: &mut Request<'_>,
    trust: &mut Trust,
    id: String,
    kept_ms: Option<u64>,
) -> Result<u64, RequestError> {
    let denial = Denial {
        sequence: trust.advance(request),
        id,
        expires_ms: kept_ms.map(|ms| request.context.now.get().saturating_add(ms)),
    };
    request.put_numbered(denial.sequence, &denial)?;
    Ok(denial.sequence)
}

/// Returns a page of the entries after `since`, and its last sequence if more may follow.
pub(super) fn page(
    request: &Request<'_>,
    since: u64,
) -> Result<(Vec<Value>, Option<u64>), RequestError> {
    let mut entries = Vec::new();
    let mut after = since;

    while entries.len() < PAGE_DENIALS {
        let rows = if entries.len() < QUICK_DENIALS {
            QUICK_DENIALS
        } else {
            request.begin_slow_plan()?;
            PAGE_DENIALS - entries.len()
        };

        let denials = request.peek_numbered::<Denial>(after, rows)?;
        let Some(last) = denials.last() else {
            return Ok((entries, None));
        };
        after = last.sequence;
        entries.extend(denials.iter().map(Denial::to_json));
    }
    Ok((entries, Some(after)))
}

/// Fails if the SPIFFE ID with this path is denied.
pub(super) fn check(scope: &Scope<'_>, config: &Config, path: &str) -> Result<(), RequestError> {
    if scope.contains::<DeniedName>(path)? {
        let id = config.id(path);
        return Err(DENIED.with_message(format!("permission denied: the identity {id} is denied")));
    }
    Ok(())
}

/// Denies the identities that the entities have now.
pub(super) fn deny_entities(
    request: &mut Request<'_>,
    ids: &[EntityId],
) -> Result<(), RequestError> {
    let mut trust = Trust::load(request)?;
    if trust.sequence == 0 {
        return Ok(());
    }

    append_entities(request, &mut trust, ids)?;
    trust.publish(request)
}

/// Denies the identities of the entities that a restore removes or disables. It continues the live
/// list.
pub(super) fn deny_ended_entities(mount: &mut MountRestore<'_, '_>) -> Result<(), RequestError> {
    let mut trust = Trust::load(&mount.live)?;
    if trust.sequence == 0 {
        return Ok(());
    }
    let ids = ended_entities(mount.states())?;
    if ids.is_empty() {
        return Ok(());
    }

    mount.write(|snapshot| {
        append_entities(snapshot, &mut trust, &ids)?;
        trust.save(snapshot)
    })
}

fn append_entities(
    request: &mut Request<'_>,
    trust: &mut Trust,
    ids: &[EntityId],
) -> Result<(), RequestError> {
    let kept_ms = trust.denial_ms(request.context.now);
    for id in ids {
        append(request, trust, id.to_string(), Some(kept_ms))?;
    }
    Ok(())
}

/// Deletes the expired entries of one page. Watchers forget them on their own.
pub(super) fn delete_expired(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let after = request
        .page
        .start(|bytes| bytes.try_into().ok().map(u64::from_be_bytes))?;
    let denials = request.peek_numbered::<Denial>(after.unwrap_or(0), request.page.limit.max(1))?;

    let now_ms = request.context.now.get();
    for denial in &denials {
        if denial.expires_ms.is_some_and(|ms| ms <= now_ms) {
            request.delete_numbered::<Denial>(denial.sequence)?;
        }
    }

    let last = denials
        .last()
        .map(|last| hex::encode(last.sequence.to_be_bytes()));
    Ok(Reply {
        next_page: last.unwrap_or_default(),
        ..Reply::default()
    })
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<DeniedName>()
}

fn to_reply(config: &Config, path: &str, denied: &DeniedName) -> Reply {
    let time = json::time(UnixMillis::new(denied.denied_ms));
    Reply::json(json!({"spiffe_id": config.id(path), "denied_time": time}).to_string())
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let path = request.name("path");
    let denied = request.get(&path)?.ok_or(NOT_FOUND)?;
    Ok(to_reply(&Config::load(request)?, &path, &denied))
}

fn deny(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let config = Config::load(request)?;
    let path = request.name("path");
    let name =
        Pattern::literal_path(&path).map_err(|problem| RequestError::argument("path", problem))?;

    let denied = match request.get(&path)? {
        Some(denied) => denied,
        None => add_name(request, &config, &path)?,
    };

    let mut reply = to_reply(&config, &path, &denied);
    let has_domain = request.segments("path").first() == Some(&config.trust_domain.as_str());
    if has_domain || !role::any_can_mint(request, &name)? {
        let warning = "this SPIFFE ID may belong to no service; check its spelling, and give only \
                       its path, without the trust domain";
        reply.warnings.push(warning.to_owned());
    }
    Ok(reply)
}

fn add_name(
    request: &mut Request<'_>,
    config: &Config,
    path: &str,
) -> Result<DeniedName, RequestError> {
    let mut trust = Trust::load(request)?;
    if trust.denied_names >= SPIFFE_DENIED_NAMES_MAX {
        return Err(RequestError::invalid(format!(
            "a mount can deny at most {SPIFFE_DENIED_NAMES_MAX} names; delete the denials of \
             services that can no longer log in, or disable this service's entity"
        )));
    }
    trust.denied_names += 1;

    let denied = DeniedName {
        sequence: append(request, &mut trust, config.id(path), None)?,
        denied_ms: request.context.now.get(),
    };
    request.txn.mark_urgent(Urgency::Revocation);
    request.put(path, &denied)?;
    trust.publish(request)?;
    Ok(denied)
}

fn lift(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let path = request.name("path");
    let Some(denied) = request.get::<DeniedName>(&path)? else {
        return Ok(Reply::default());
    };
    request.delete::<DeniedName>(&path);
    request.delete_numbered::<Denial>(denied.sequence)?;

    let mut trust = Trust::load(request)?;
    trust.denied_names = trust.denied_names.saturating_sub(1);
    let kept_ms = trust.denial_ms(request.context.now).max(LIFTED_MS_MIN);
    append(
        request,
        &mut trust,
        Config::load(request)?.id(&path),
        Some(kept_ms),
    )?;
    trust.publish(request)?;
    Ok(Reply::default())
}
