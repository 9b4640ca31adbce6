//! The streaming `LeaseService` calls: opening a `Watch`, executing a `KeepAlive` message, and
//! converting events to protobuf.

use std::collections::BTreeSet;

use prost::Message;
use tenure_core::{
    event::{self, WatchFilter, WatchLeases},
    lease::RenewMalformedLease,
    policy::Operation,
    state::{Event, EventKind, EventSubject, Txn},
    token::{self, Action, Authorizer, Permit, RequiredAccess},
    types::{
        Accessor, Namespace, NamespaceId, TokenId,
        limits::{LEASES_RENEWED_AT_ONCE_MAX, LEASES_RENEWED_BYTES_MAX, WATCH_TOKENS_MAX},
    },
};
use tenure_proto::v1;
use tonic::Code;
use zeroize::Zeroizing;

use super::{MethodHandler, Served, convert::timestamp, lease::prefix};
use crate::{
    error::Error,
    pipeline::{
        Access, AnyCall, AuthorizedCall, Call, CallKind, CallParameters, CallResponse, ListOptions,
        Planned, Scope,
    },
    reason,
};

impl Call for v1::WatchRequest {
    const ACCESS: Access = Access::Local;
    const IN_NAMESPACES: bool = true;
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
            let message = "tokens: cannot be combined with `accessor` or `payloads`";
            return Err(Error::invalid_argument(message));
        }
        if self.tokens.len() > WATCH_TOKENS_MAX {
            return Err(Error::invalid_argument(format!(
                "tokens: a watch may name at most {WATCH_TOKENS_MAX}"
            )));
        }
        if has_duplicates(&self.tokens) {
            // Watching a duplicate would cost as much as watching a distinct token.
            return Err(Error::invalid_argument(
                "tokens: must not contain duplicates",
            ));
        }

        WatchFilter::open(permit)?;
        let view = scope.context.view;
        let revision = match self.start_revision {
            None => view.revision(),
            Some(start) => start
                .checked_sub(1)
                .ok_or_else(|| Error::invalid_argument("start_revision: must be at least 1"))?,
        };

        let floor = event::resume_floor(view)?;
        if revision < floor {
            return Err(Error::compacted(floor + 1));
        }
        // This view includes every revision that a client can have seen, so a later one must be
        // from another cluster.
        if revision > view.revision() {
            return Err(Error::compacted(view.revision() + 1));
        }

        Ok(Planned::read_only(v1::WatchResponse {
            revision,
            ..v1::WatchResponse::default()
        }))
    }
}

fn has_duplicates(tokens: &[String]) -> bool {
    let distinct: BTreeSet<&str> = tokens.iter().map(String::as_str).collect();
    distinct.len() < tokens.len()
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
        CallKind {
            in_namespaces: true,
            ..CallKind::new::<Self>(Access::Write)
        }
    }

    /// Selects the namespace that each renewal would select alone. If they differ, the token's own
    /// namespace reaches all of its leases.
    fn select_namespace(
        &self,
        context: token::Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        let Some(token) = token else {
            return Ok(None);
        };

        let Some(own) = token::namespace_of(context, token)? else {
            return Ok(None);
        };

        // Start in the token's namespace. From an ancestor, an unreachable lease would select the
        // token's namespace as a fallback.
        let requested = context.namespace();
        let start = if requested.contains(&own) {
            &own
        } else {
            requested
        };

        let mut selected = BTreeSet::new();
        for renewal in self.renewals.iter().take(LEASES_RENEWED_AT_ONCE_MAX) {
            if NamespaceId::split_suffix(&renewal.lease_id).1 == own.id() {
                return Ok(Some(own));
            }

            let request = renewal_request(renewal);
            selected.extend(context.in_namespace(start, |context| {
                Call::select_namespace(&request, context, Some(token))
            })?);
        }

        let shared = selected.pop_first().filter(|_| selected.is_empty());
        Ok(Some(shared.unwrap_or(own)))
    }

    fn path(&self) -> String {
        RenewMalformedLease.required_access().path.into_owned()
    }

    fn operation(&self) -> Option<Operation> {
        Some(RenewMalformedLease.required_access().operation)
    }

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.encode_to_vec())
    }

    fn encoded_len(&self) -> usize {
        Message::encoded_len(self)
    }

    fn default_response(&self) -> CallResponse {
        CallResponse::new(v1::KeepAliveResponse::default())
    }

    fn authorize<'a>(&'a self, scope: Scope<'a>) -> Result<Box<dyn AuthorizedCall + 'a>, Error> {
        if self.renewals.is_empty() || self.renewals.len() > LEASES_RENEWED_AT_ONCE_MAX {
            return Err(Error::invalid_argument(format!(
                "renewals: a message must have 1 to {LEASES_RENEWED_AT_ONCE_MAX}"
            )));
        }
        Ok(Box::new(Renewals(self, scope)))
    }
}

impl Served for v1::KeepAliveRequest {
    fn method() -> MethodHandler {
        MethodHandler::Call(|body| Ok(Box::new(Self::decode(body)?)))
    }
}

struct Renewals<'a>(&'a v1::KeepAliveRequest, Scope<'a>);

impl AuthorizedCall for Renewals<'_> {
    fn access(&self) -> RequiredAccess<'_> {
        RenewMalformedLease.required_access()
    }

    fn plan(&self, _options: &ListOptions) -> Result<Planned<CallResponse>, Error> {
        let mut txn = Txn::default();
        let mut results = Vec::new();
        let mut seen = BTreeSet::new();
        let mut bytes = 0;
        let mut denied = None;
        let authorizer = Authorizer::new(self.1.context, self.1.caller)?;

        for renewal in &self.0.renewals {
            let id = renewal.lease_id.as_str();
            let renewed = if bytes >= LEASES_RENEWED_BYTES_MAX {
                let message = "not attempted because earlier leases in the message filled the commit; \
                     send it again";
                Err(Error::new(Code::ResourceExhausted, "NOT_TRIED", message))
            } else if seen.insert(id) {
                renew(&self.1, &authorizer, renewal)
            } else {
                Err(Error::invalid_argument(
                    "lease_id: appears more than once in the message",
                ))
            };

            match renewed {
                Ok(renewed) => {
                    bytes += renewed.txn.size_bytes();
                    txn.append(renewed.txn);
                    results.push(renewed.response);
                }
                Err(error) if is_lease_error(&error) => {
                    results.push(v1::LeaseRenewed {
                        lease_id: id.to_owned(),
                        reason: error.reason.to_owned(),
                        message: error.message.clone(),
                        ..v1::LeaseRenewed::default()
                    });
                    if denied.is_none() && error.denial.is_some() {
                        denied = Some(error);
                    }
                }
                Err(error) => return Err(error),
            }
        }

        if let Some(denied) = denied
            && results.iter().all(|result| result.reason == denied.reason)
        {
            return Err(denied);
        }

        let response = CallResponse::new(v1::KeepAliveResponse {
            results,
            tokens: Vec::new(),
        });
        Ok(Planned::new(txn, response))
    }
}

/// Returns whether an error concerns one lease, as opposed to the caller or the node.
fn is_lease_error(error: &Error) -> bool {
    // An unreachable external system fails only this lease, because the other leases' credentials
    // may be in a different system.
    error.reason == reason::SYSTEM_UNREACHABLE
        || matches!(
            error.code,
            Code::NotFound
                | Code::FailedPrecondition
                | Code::PermissionDenied
                | Code::InvalidArgument
                | Code::ResourceExhausted
        )
}

fn renewal_request(renewal: &v1::LeaseRenewal) -> v1::RenewLeaseRequest {
    v1::RenewLeaseRequest {
        lease_id: renewal.lease_id.clone(),
        increment: renewal.increment,
    }
}

fn renew(
    scope: &Scope<'_>,
    authorizer: &Authorizer<'_>,
    renewal: &v1::LeaseRenewal,
) -> Result<Planned<v1::LeaseRenewed>, Error> {
    let request = renewal_request(renewal);
    let parameters = CallParameters::for_stream(&request);
    let action = match request.action() {
        Ok(action) => action,
        Err(error) => {
            authorizer.authorize(RenewMalformedLease, &parameters)?;
            return Err(error);
        }
    };

    let permit = authorizer.authorize(action, &parameters)?;
    let scope = Scope {
        context: permit.context(),
        ..*scope
    };
    let renewed = request.plan(&permit, &scope)?;

    Ok(renewed.map(|response| v1::LeaseRenewed {
        lease_id: response.lease_id,
        lease_duration: response.lease_duration,
        expire_time: response.expire_time,
        token_expire_time: response.token_expire_time,
        warnings: response.warnings,
        ..v1::LeaseRenewed::default()
    }))
}

/// Converts an event to its protobuf form.
pub fn event_to_proto(event: &Event, revision: u64) -> v1::LeaseEvent {
    use v1::lease_event::Subject;

    let kind = match event.kind {
        EventKind::Granted => v1::LeaseEventKind::Granted,
        EventKind::Renewed => v1::LeaseEventKind::Renewed,
        EventKind::Expired => v1::LeaseEventKind::Expired,
        EventKind::Revoked => v1::LeaseEventKind::Revoked,
    };
    let subject = match &event.subject {
        EventSubject::Lease(id) => Subject::LeaseId(id.text()),
        EventSubject::Prefix(path) => Subject::Prefix(path.as_str().to_owned()),
        EventSubject::Token(accessor) => Subject::TokenAccessor(accessor.as_str().to_owned()),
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
    fn duplicate_tokens_are_detected() {
        for (tokens, expected) in [
            (&[][..], false),
            (&["a", "b", "c"], false),
            (&["a", "b", "a"], true),
        ] {
            let tokens: Vec<String> = tokens.iter().map(|&token| token.to_owned()).collect();
            assert_eq!(has_duplicates(&tokens), expected, "{tokens:?}");
        }
    }
}
