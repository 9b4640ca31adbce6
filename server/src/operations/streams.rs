//! The streaming `LeaseService` calls: opening a `Watch`, executing a `KeepAlive` message, and
//! converting events to protobuf.

use std::collections::BTreeSet;

use prost::Message;
use tenure_core::{
    event::{self, WatchLeases, Watched},
    lease::RenewNothing,
    policy::Operation,
    state::{About, Event, EventKind, Txn},
    token::{self, Action, Permit, RequiredAccess, authorize},
    types::{
        Accessor,
        limits::{LEASES_RENEWED_AT_ONCE_MAX, LEASES_RENEWED_BYTES_MAX, WATCH_TOKENS_MAX},
    },
};
use tenure_proto::v1;
use tonic::Code;
use zeroize::Zeroizing;

use super::{Method, Served, convert::timestamp, lease::prefix};
use crate::{
    error::Error,
    pipeline::{
        Access, Answer, AnyCall, Call, CallKind, CallParameters, ListOptions, Permitted, Planned,
        Scope,
    },
};

impl Call for v1::WatchRequest {
    const ACCESS: Access = Access::Here;
    type Action = WatchLeases;

    fn action(&self) -> Result<WatchLeases, Error> {
        watch_action(self)
    }

    fn plan(
        &self,
        permit: &Permit<'_, WatchLeases>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        if !self.tokens.is_empty() && (self.payloads || !self.accessor.is_empty()) {
            let problem = "tokens: cannot be combined with `accessor` or `payloads`";
            return Err(Error::invalid_argument(problem));
        }
        if self.tokens.len() > WATCH_TOKENS_MAX {
            return Err(Error::invalid_argument(format!(
                "tokens: a watch may name at most {WATCH_TOKENS_MAX}"
            )));
        }
        if has_twice(&self.tokens) {
            // A duplicate costs as much as a distinct token.
            return Err(Error::invalid_argument(
                "tokens: must not contain duplicates",
            ));
        }
        Watched::open(permit)?;
        let view = scope.context.view;
        let revision = match self.start_revision {
            None => view.revision(),
            Some(start) => start
                .checked_sub(1)
                .ok_or_else(|| Error::invalid_argument("start_revision: must be at least 1"))?,
        };
        let floor = event::floor(view)?;
        if revision < floor {
            return Err(Error::compacted(floor + 1));
        }
        // This view includes every revision that a client can have seen, so a later one must be
        // from another cluster.
        if revision > view.revision() {
            return Err(Error::compacted(view.revision() + 1));
        }
        Ok(Planned::answer(v1::WatchResponse {
            revision,
            ..v1::WatchResponse::default()
        }))
    }
}

fn has_twice(tokens: &[String]) -> bool {
    let different: BTreeSet<&str> = tokens.iter().map(String::as_str).collect();
    different.len() < tokens.len()
}

/// Returns the action that a watch request needs.
pub fn watch_action(request: &v1::WatchRequest) -> Result<WatchLeases, Error> {
    let accessor = match request.accessor.as_str() {
        "" => None,
        text => Some(
            Accessor::parse(text)
                .ok_or_else(|| Error::invalid_argument("accessor: invalid accessor"))?,
        ),
    };
    Ok(WatchLeases {
        prefix: prefix(&request.prefix)?,
        accessor,
        readable: request.payloads,
        names_tokens: !request.tokens.is_empty(),
        ends_only: request.ends_only,
    })
}

/// Each renewal in a message is authorized as if it had been sent alone. The message's `tokens`
/// never reach this code, because they are executed as separate calls.
impl AnyCall for v1::KeepAliveRequest {
    fn kind(&self) -> CallKind {
        CallKind::new::<Self>(Access::Write)
    }

    fn path(&self) -> String {
        RenewNothing.required_access().path.into_owned()
    }

    fn operation(&self) -> Option<Operation> {
        Some(RenewNothing.required_access().operation)
    }

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.encode_to_vec())
    }

    fn encoded_len(&self) -> usize {
        Message::encoded_len(self)
    }

    fn no_answer(&self) -> Answer {
        Answer::new(v1::KeepAliveResponse::default())
    }

    fn authorize<'a>(&'a self, scope: Scope<'a>) -> Result<Box<dyn Permitted + 'a>, Error> {
        if self.renewals.is_empty() || self.renewals.len() > LEASES_RENEWED_AT_ONCE_MAX {
            return Err(Error::invalid_argument(format!(
                "renewals: a message must have 1 to {LEASES_RENEWED_AT_ONCE_MAX}"
            )));
        }
        Ok(Box::new(Renewals(self, scope)))
    }
}

impl Served for v1::KeepAliveRequest {
    fn method() -> Method {
        Method::Call(|body| Ok(Box::new(Self::decode(body)?)))
    }
}

struct Renewals<'a>(&'a v1::KeepAliveRequest, Scope<'a>);

impl Permitted for Renewals<'_> {
    fn access(&self) -> RequiredAccess<'_> {
        RenewNothing.required_access()
    }

    fn plan(&self, _options: &ListOptions) -> Result<Planned<Answer>, Error> {
        let (mut txn, mut results, mut named) = (Txn::default(), Vec::new(), BTreeSet::new());
        let (mut bytes, mut denied) = (0, None);
        for renewal in &self.0.renewals {
            let id = renewal.lease_id.as_str();
            let renewed = if bytes >= LEASES_RENEWED_BYTES_MAX {
                let message = "not attempted because earlier leases in the message filled the commit; \
                     send it again";
                Err(Error::new(Code::ResourceExhausted, "NOT_TRIED", message))
            } else if named.insert(id) {
                renew(&self.1, renewal)
            } else {
                Err(Error::invalid_argument(
                    "lease_id: appears more than once in the message",
                ))
            };
            results.push(match renewed {
                Ok(renewed) => {
                    bytes += renewed.txn.size_bytes();
                    txn.append(renewed.txn);
                    renewed.answer
                }
                Err(error) if is_of_the_lease(&error) => {
                    let result = v1::LeaseRenewed {
                        lease_id: id.to_owned(),
                        reason: error.reason.to_owned(),
                        message: error.message.clone(),
                        ..v1::LeaseRenewed::default()
                    };
                    denied = denied.or(Some(error).filter(|error| error.denial.is_some()));
                    result
                }
                Err(error) => return Err(error),
            });
        }
        if let Some(denied) = denied
            && results.iter().all(|result| result.reason == denied.reason)
        {
            return Err(denied);
        }
        let answer = Answer::new(v1::KeepAliveResponse {
            results,
            tokens: Vec::new(),
        });
        Ok(Planned { txn, answer })
    }
}

/// Returns whether an error concerns one lease, as opposed to the caller or the node.
fn is_of_the_lease(error: &Error) -> bool {
    // The other leases' credentials may be in a different external system.
    error.reason == "SYSTEM_UNREACHABLE"
        || matches!(
            error.code,
            Code::NotFound
                | Code::FailedPrecondition
                | Code::PermissionDenied
                | Code::InvalidArgument
                | Code::ResourceExhausted
        )
}

fn renew(
    scope: &Scope<'_>,
    renewal: &v1::LeaseRenewal,
) -> Result<Planned<v1::LeaseRenewed>, Error> {
    let alone = v1::RenewLeaseRequest {
        lease_id: renewal.lease_id.clone(),
        increment: renewal.increment,
    };
    let sent = CallParameters::new(&alone, None);
    let context = token::Context {
        sent: &sent,
        ..scope.context
    };
    let scope = Scope { context, ..*scope };
    if let Err(error) = alone.action() {
        authorize(context, scope.caller, RenewNothing)?;
        return Err(error);
    }
    let permit = Call::authorize(&alone, &scope)?;
    let renewed = alone.plan(&permit, &scope)?;
    Ok(Planned {
        txn: renewed.txn,
        answer: v1::LeaseRenewed {
            lease_id: renewed.answer.lease_id,
            lease_duration: renewed.answer.lease_duration,
            expire_time: renewed.answer.expire_time,
            warnings: renewed.answer.warnings,
            ..v1::LeaseRenewed::default()
        },
    })
}

/// Converts an event to its protobuf form.
pub fn event_on_wire(event: &Event, revision: u64) -> v1::LeaseEvent {
    use v1::lease_event::Subject;
    let kind = match event.kind {
        EventKind::Granted => v1::LeaseEventKind::Granted,
        EventKind::Renewed => v1::LeaseEventKind::Renewed,
        EventKind::Expired => v1::LeaseEventKind::Expired,
        EventKind::Revoked => v1::LeaseEventKind::Revoked,
    };
    let subject = match &event.about {
        About::Lease(id) => Subject::LeaseId(id.text()),
        About::Prefix(path) => Subject::Prefix(path.as_str().to_owned()),
        About::Token(accessor) => Subject::TokenAccessor(accessor.as_str().to_owned()),
    };
    v1::LeaseEvent {
        kind: kind.into(),
        revision,
        time: Some(timestamp(event.at)),
        expire_time: event.expires.map(timestamp),
        owner_accessor: event
            .owner
            .as_ref()
            .map_or_else(String::new, |owner| owner.as_str().to_owned()),
        subject: Some(subject),
        payload: None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_that_is_named_twice_is_found() {
        for (tokens, is_refused) in [
            (&[][..], false),
            (&["a", "b", "c"], false),
            (&["a", "b", "a"], true),
        ] {
            let tokens: Vec<String> = tokens.iter().map(|&token| token.to_owned()).collect();
            assert_eq!(has_twice(&tokens), is_refused, "{tokens:?}");
        }
    }
}
