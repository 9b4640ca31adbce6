//! Retries of a credential request whose first attempt was interrupted by a change of leader.
//!
//! The retry's transaction also revokes the first attempt's lease, so that attempt can no longer
//! deliver its credential. However, its request to the external system may still be in flight, and
//! may create the credential after Tenure has tried to delete it. The revocation is therefore
//! complete only once the first attempt's creation deadline has passed.

use tenure_core::{
    dedupe::DedupeError,
    lease::credential::{self, ChangeOutcome, CreationDetails},
    state::IssueAttempt,
    token,
};
use tonic::Code;

use super::{CallResponse, Planned};
use crate::{error::Error, random::SystemRandom};

/// Adds the revocation of the `old` attempt's lease to the uncommitted writes of a retry. `new` is
/// the retry's own attempt to issue the credential.
///
/// # Errors
/// The retry's error, or [`DedupeError::Pending`] if it has to wait until the old attempt expires.
pub(super) fn replace(
    context: token::Context<'_>,
    old: &IssueAttempt,
    new: Option<&IssueAttempt>,
    retry: Result<Planned<CallResponse>, Error>,
) -> Result<Planned<CallResponse>, Error> {
    let retry = retry.map_err(|error| match error.code {
        // The old attempt counts against lease quotas until it has been cleaned up.
        Code::ResourceExhausted => DedupeError::Pending.into(),
        _ => error,
    })?;
    // Cleaning up the old attempt would drop a new user of the same name.
    if new.is_some_and(|new| new.username.eq_ignore_ascii_case(&old.username)) {
        return Err(DedupeError::Pending.into());
    }
    let outcome = ChangeOutcome::Interrupted;
    let mut txn = credential::abandon(
        context,
        &old.lease,
        outcome,
        &CreationDetails::default(),
        &mut SystemRandom,
    )?;
    txn.append(retry.txn);
    Ok(Planned { txn, ..retry })
}

#[cfg(test)]
mod tests {
    use tenure_core::{
        barrier::{Barrier, Keyring},
        cache::Cache,
        state::View,
        testing::{MemoryStore, TestRandom},
        token::{Revocations, TtlConfig},
        types::{Namespace, UnixMillis},
    };

    use super::*;

    #[test]
    fn retry_waits_if_it_needs_the_old_name_or_quota_slot() {
        let now = UnixMillis::new(0);
        let barrier = Barrier::new(&Keyring::generate(now, &mut TestRandom::new(1))).unwrap();
        let store = MemoryStore::default();
        let view = View::root(&store, &barrier);
        let context = token::Context {
            view: &view,
            revocations: &Revocations::default(),
            ttl: &TtlConfig::default(),
            cache: &Cache::default(),
            now,
            parameters: &(),
            remote: None,
            find_name: tenure_backends::find_name,
            client_certificates: &[],
            wrap_ttl: None,
        };
        let attempt = |username: &str| IssueAttempt {
            term: 1,
            lease: barrier.name_chain(&Namespace::ROOT, [username].into_iter()),
            username: username.to_owned(),
        };
        let reason = |username, error: Option<Error>| {
            let retry = error.map_or_else(|| Ok(Planned::read_only(CallResponse::new(()))), Err);
            let replaced = replace(context, &attempt("v-1"), Some(&attempt(username)), retry);
            replaced.err().map(|error| error.reason)
        };
        assert_eq!(reason("v-2", None), None);
        assert_eq!(reason("V-1", None), Some("REQUEST_PENDING"));
        let quota = Error::new(Code::ResourceExhausted, "QUOTA_EXCEEDED", "");
        assert_eq!(reason("v-2", Some(quota)), Some("REQUEST_PENDING"));
        assert_eq!(reason("v-2", Some(Error::sealed())), Some("SEALED"));
    }
}
