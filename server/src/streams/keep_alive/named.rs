//! Renews the "named" tokens: those that a keep-alive message carries in addition to the stream's
//! own token. Each gets one call that renews the token and one that renews its leases. Both go
//! through the pipeline authenticated as that token.
//!
//! **Invariant:** no token or lease can prevent the others from being renewed, or delay the
//! response beyond its timeout.

use std::time::Duration;

use futures_util::future::{join, join_all};
use tenure_core::types::limits::{KEEP_ALIVE_TOKENS_MAX, LEASES_RENEWED_AT_ONCE_MAX};
use tenure_edge::listen::{Deadline, RequestId};
use tenure_proto::{Rpc, v1};
use tokio::time::Instant;
use tonic::{
    Code, Extensions, Request, Status,
    metadata::{MetadataMap, MetadataValue},
};
use tonic_types::StatusExt;
use zeroize::Zeroizing;

use crate::{
    error::Error,
    limits::{KEEP_ALIVE_NAMED_MS_MAX, KEEP_ALIVE_TOKEN_MS_MAX},
    pipeline::{AnyCall, CallOptions, Pipeline},
    reason,
};

/// The deadlines for a message's calls.
#[derive(Clone, Copy)]
struct Deadlines {
    tokens: Instant,
    leases: Instant,
}

/// Renews the leases of the stream's own token, and the named tokens with their leases. Results are
/// in request order.
///
/// # Errors
/// The message is invalid, the stream's token is invalid, or this node cannot serve it. A failure
/// of a named token or a lease is reported in its result instead.
pub(super) async fn renew(
    pipeline: &Pipeline,
    caller: (&MetadataMap, &Extensions),
    stream_renewals: Vec<v1::LeaseRenewal>,
    tokens: Vec<v1::TokenRenewal>,
) -> Result<v1::KeepAliveResponse, Status> {
    let leases: usize = tokens.iter().map(|token| token.renewals.len()).sum();
    if tokens.len() > KEEP_ALIVE_TOKENS_MAX || leases > LEASES_RENEWED_AT_ONCE_MAX {
        let message = format!(
            "a message can name at most {KEEP_ALIVE_TOKENS_MAX} tokens, with at most \
             {LEASES_RENEWED_AT_ONCE_MAX} leases in total"
        );
        return Err(Error::invalid_argument(message).into());
    }

    let now = Instant::now();
    let deadlines = Deadlines {
        tokens: now + Duration::from_millis(KEEP_ALIVE_TOKEN_MS_MAX),
        leases: now + Duration::from_millis(KEEP_ALIVE_NAMED_MS_MAX),
    };
    let renewed = tokens
        .into_iter()
        .map(|token| renew_named_token(pipeline, caller, deadlines, token));

    // Run them concurrently, so that an auth method that waits for an external system does not
    // delay the others, and so that their commits share log entries. One call's error must not drop
    // the others before they are audited.
    let stream_renewals = renew_stream_leases(pipeline, caller, deadlines, stream_renewals);
    let (results, tokens) = join(stream_renewals, join_all(renewed)).await;

    Ok(v1::KeepAliveResponse {
        results: results?,
        tokens: tokens.into_iter().collect::<Result<_, _>>()?,
    })
}

async fn renew_stream_leases(
    pipeline: &Pipeline,
    caller: (&MetadataMap, &Extensions),
    deadlines: Deadlines,
    renewals: Vec<v1::LeaseRenewal>,
) -> Result<Vec<v1::LeaseRenewed>, Status> {
    if renewals.is_empty() {
        return Ok(Vec::new());
    }
    let ids = lease_ids(&renewals);
    let renew = v1::KeepAliveRequest {
        renewals,
        tokens: Vec::new(),
    };
    match call(pipeline, caller, deadlines.leases, renew).await? {
        Ok(renewed) => Ok(renewed.results),
        Err(error) => handle_stream_lease_error(error, ids),
    }
}

/// Handles a failure to renew the stream token's own leases. Only an invalid token or an invalid
/// message closes the stream. Other errors are reported per lease.
fn handle_stream_lease_error(
    error: Status,
    leases: Vec<String>,
) -> Result<Vec<v1::LeaseRenewed>, Status> {
    match error.code() {
        Code::Unauthenticated | Code::InvalidArgument => Err(error),
        _ => Ok(failed_renewal(&error, leases).results),
    }
}

fn lease_ids(renewals: &[v1::LeaseRenewal]) -> Vec<String> {
    renewals
        .iter()
        .map(|renewal| renewal.lease_id.clone())
        .collect()
}

async fn renew_named_token(
    pipeline: &Pipeline,
    (metadata, extensions): (&MetadataMap, &Extensions),
    deadlines: Deadlines,
    mut renewal: v1::TokenRenewal,
) -> Result<v1::TokenRenewed, Status> {
    let token = Zeroizing::new(std::mem::take(&mut renewal.token));
    let ids = lease_ids(&renewal.renewals);
    let Some(metadata) = with_token(metadata, &token) else {
        return Ok(failed_renewal(&Error::invalid_token().into(), ids));
    };
    let caller = (&metadata, extensions);

    let mut response = v1::TokenRenewed::default();
    if !renewal.leases_only {
        let renew = v1::RenewSelfRequest {
            increment: renewal.increment,
        };
        match call(pipeline, caller, deadlines.tokens, renew).await? {
            Ok(renewed) => {
                let auth = renewed.auth.unwrap_or_default();
                (response.lease_duration, response.warnings) = (auth.lease_duration, auth.warnings);
            }
            Err(error) => {
                response = failed_renewal(&error, Vec::new());
                if response.reason == reason::INVALID_TOKEN {
                    return Ok(failed_renewal(&error, ids));
                }
            }
        }
    }

    if ids.is_empty() {
        return Ok(response);
    }

    let renew = v1::KeepAliveRequest {
        renewals: renewal.renewals,
        tokens: Vec::new(),
    };
    match call(pipeline, caller, deadlines.leases, renew).await? {
        Ok(renewed) => response.results = renewed.results,
        Err(error) => {
            let failed = failed_renewal(&error, ids);
            if failed.reason == reason::INVALID_TOKEN {
                response = failed;
            } else {
                response.results = failed.results;
            }
        }
    }

    Ok(response)
}

/// Makes a pipeline call with the given metadata and deadline. The outer error means that this node
/// is unavailable, so another node may be able to serve the message.
async fn call<C>(
    pipeline: &Pipeline,
    (metadata, extensions): (&MetadataMap, &Extensions),
    deadline: Instant,
    call: C,
) -> Result<Result<C::Answer, Status>, Status>
where
    C: AnyCall + Rpc + 'static,
{
    let mut extensions = extensions.clone();
    extensions.insert(RequestId::next());
    extensions.insert(Deadline(deadline));
    let call: Box<dyn AnyCall> = Box::new(call);
    let request = Request::from_parts(metadata.clone(), extensions, call);
    match pipeline.call(request, CallOptions::default()).await {
        Ok(response) => Ok(Ok(response.into_inner().into_message()?)),
        Err(error) if is_node_unavailable(&error) => Err(error),
        Err(error) => Ok(Err(error)),
    }
}

/// Returns whether the error means that this node cannot serve the message. An unreachable external
/// system and an expiry that is not final yet affect only one token or lease.
fn is_node_unavailable(error: &Status) -> bool {
    let affects_only_one = [reason::SYSTEM_UNREACHABLE, reason::EXPIRY_PENDING];
    error.code() == Code::Unavailable && !affects_only_one.contains(&reason(error).as_str())
}

fn reason(error: &Status) -> String {
    let info = error.get_details_error_info();
    info.map_or_else(|| "UNKNOWN".to_owned(), |info| info.reason)
}

/// Returns a result that reports an error for a token and each of its leases.
fn failed_renewal(error: &Status, leases: Vec<String>) -> v1::TokenRenewed {
    let reason = reason(error);
    let message = error.message().to_owned();
    let failed_lease = |lease_id| v1::LeaseRenewed {
        lease_id,
        reason: reason.clone(),
        message: message.clone(),
        ..v1::LeaseRenewed::default()
    };
    v1::TokenRenewed {
        results: leases.into_iter().map(failed_lease).collect(),
        reason: reason.clone(),
        message: message.clone(),
        ..v1::TokenRenewed::default()
    }
}

/// Returns the stream's metadata with its token replaced, or `None` if the token is not a valid
/// header value.
fn with_token(metadata: &MetadataMap, token: &str) -> Option<MetadataMap> {
    let text = Zeroizing::new(format!("Bearer {token}"));
    let mut value = MetadataValue::try_from(text.as_str()).ok()?;
    value.set_sensitive(true);
    let mut metadata = metadata.clone();
    metadata.remove("x-vault-token");
    metadata.insert("authorization", value);
    Some(metadata)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A renewal may still commit, so the client must keep the token and its leases and try again.
    #[test]
    fn pending_expiry_is_reported_per_token_and_lease_and_not_as_invalid() {
        let pending = || Status::from(Error::expiry_pending());
        assert_eq!(pending().code(), Code::Unavailable);
        assert!(!is_node_unavailable(&pending()));
        assert!(is_node_unavailable(&Error::no_active_node().into()));

        let named = failed_renewal(&pending(), vec!["a".into()]);
        assert_eq!(named.reason, "EXPIRY_PENDING");
        let own = handle_stream_lease_error(pending(), vec!["a".into()]).unwrap();
        for leases in [named.results, own] {
            let results: Vec<_> = (leases.iter())
                .map(|lease| (lease.lease_id.as_str(), lease.reason.as_str()))
                .collect();
            assert_eq!(results, [("a", "EXPIRY_PENDING")]);
        }
    }

    #[test]
    fn own_lease_errors_close_the_stream_only_for_invalid_token_or_message() {
        let status = |code, reason| Status::from(Error::new(code, reason, "refused"));
        for (code, reason) in [
            (Code::PermissionDenied, "PERMISSION_DENIED"),
            (Code::ResourceExhausted, "RATE_LIMITED"),
            (Code::DeadlineExceeded, "DEADLINE_EXCEEDED"),
        ] {
            let results =
                handle_stream_lease_error(status(code, reason), vec!["a".into(), "b".into()]);
            let results = results.unwrap();
            let results: Vec<_> = (results.iter())
                .map(|lease| (lease.lease_id.as_str(), lease.reason.as_str()))
                .collect();
            assert_eq!(results, [("a", reason), ("b", reason)]);
        }
        for (code, reason) in [
            (Code::Unauthenticated, "INVALID_TOKEN"),
            (Code::InvalidArgument, "INVALID_ARGUMENT"),
        ] {
            let result = handle_stream_lease_error(status(code, reason), vec!["a".into()]);
            assert_eq!(result.unwrap_err().code(), code);
        }
    }
}
