//! Forwarding during a rolling upgrade, while the active node still runs an older release.
//!
//! Some request fields require a minimum cluster version. An active node on an older release cannot
//! enforce that requirement: it would drop the unknown fields and report success. The upgraded
//! standby therefore checks the cluster version itself before it forwards the call.

use std::time::Duration;

use prost::Message;
use tenure_backends::secrets::kv;
use tenure_core::{
    cluster_version::{ClusterVersion, RAISE_COMMAND, VersionTooLow},
    state::View,
    token,
};
use tenure_proto::{Rpc, v1};
use tokio::time::Instant;
use tonic::{Code, Status};

use super::{
    AnyCall, CallKind, CallParameters, CallResponse, Context, Pipeline, Scope,
    UnauthenticatedScope, decide::identify_caller, namespace::Selection,
};
use crate::error::Error;

/// How long the standby waits for a current state before it falls back to its local state.
const READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The response of every release to a forwarded method that it does not know.
pub const UNKNOWN_FORWARDED_METHOD: &str = "no call of this name is forwarded";

impl Pipeline {
    /// Evaluates the call as a dry run, committing nothing, if the leader runs an older release.
    ///
    /// # Errors
    /// The call needs a higher cluster version, or is a revocation, an unlock or a check-and-set that
    /// only this release rejects. Every other outcome is left to the active node.
    pub(super) async fn check_for_older_leader(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<(), Error> {
        if !self.state.node.leader_runs_older_release() {
            return Ok(());
        }
        if self.would_revoke_others(call, context).await {
            return Err(unsupported_by_leader());
        }

        match self.plan_and_discard(call, context).await {
            Err(error) if error.reason == VersionTooLow::REASON => Err(error),
            Err(error) if is_false_revocation(call, &error) => Err(error),
            Err(error) if is_false_unlock(call, &error) => Err(error),
            Err(error) if error.message == kv::REPLACED_ERROR.message => Err(error),
            _ => Ok(()),
        }
    }

    /// An older release ignores `own_leases_only`, and revokes every lease if the caller has `sudo`.
    async fn would_revoke_others(&self, call: &dyn AnyCall, context: &Context) -> bool {
        if call.kind().method != v1::RevokePrefixRequest::METHOD {
            return false;
        }
        let mut request =
            v1::RevokePrefixRequest::decode(call.encode().as_slice()).unwrap_or_default();

        std::mem::take(&mut request.own_leases_only)
            && !Box::pin(self.plan_and_discard(&request, context))
                .await
                .is_err_and(|error| is_denial(&error))
    }

    async fn plan_and_discard(&self, call: &dyn AnyCall, context: &Context) -> Result<(), Error> {
        let read_deadline = context.deadline.min(Instant::now() + READ_TIMEOUT);
        let pinned = match self.state.pin_confirmed(read_deadline).await {
            Ok(pinned) => pinned,
            Err(_) => self.state.pin_local(context.deadline).await?,
        };
        let keys = self.state.keys.get().ok_or_else(Error::sealed)?;
        let view = View::root(&pinned.state, &keys.barrier);

        let parameters =
            CallParameters::new(call, context.raw_parameters.as_ref(), self.declared_fields);
        let ttl_config = self.state.ttl.load();
        let root = token::Context {
            wrap_ttl: context.wrap.as_ref().map(|wrap| wrap.ttl),
            ..pinned.context(&view, &keys, &ttl_config, &parameters, context.address())
        };

        let selection = Selection::new(root, context, Some(call))?;
        let view = view.in_namespace(&selection.namespace);
        let token_context = token::Context {
            view: &view,
            ..root
        };

        let external_results = self.external_work.new_results();
        let unauthenticated = UnauthenticatedScope {
            context: token_context,
            requested_path: context.requested_namespace.path(),
            token: context.token().ok(),
            mfa_headers: &context.mfa_headers,
            external_results: &external_results,
        };
        if selection.is_available()
            && let Some(planned) = call.plan_unauthenticated(&unauthenticated)
        {
            return planned.result.map(drop);
        }

        let caller = identify_caller(call, context, token_context)?;
        let scope = Scope {
            requested: &selection.requested,
            context: token_context,
            caller: &caller,
            deadline: context.deadline,
            is_retry: context.is_retry,
            external_results: &external_results,
        };
        selection.check_caller(&scope, || Ok(()))?;

        let permitted = call.authorize(scope)?;
        if let Some(expected) = &context.expected_mount {
            expected.check(token_context)?;
        }

        permitted.plan(&context.options.list).map(drop)
    }
}

/// Checks the result of a forwarded call for signs that the active node runs an older release.
///
/// # Errors
/// The active node does not know the method, or cannot raise the cluster version as far as this
/// node can.
pub(super) fn check_result(
    kind: CallKind,
    result: &Result<CallResponse, Status>,
) -> Result<(), Error> {
    match result {
        Ok(response) => check_raise(kind, response),
        Err(status) => check_method_is_known(status),
    }
}

fn is_denial(error: &Error) -> bool {
    matches!(error.code, Code::Unauthenticated | Code::PermissionDenied)
}

/// Returns whether an older release would report this failed revocation as done.
fn is_false_revocation(call: &dyn AnyCall, error: &Error) -> bool {
    let revocations = [
        v1::RevokePrefixRequest::METHOD,
        v1::RevokeTokenRequest::METHOD,
        v1::RevokeOrphanRequest::METHOD,
    ];
    let may_be_valid = matches!(error.metadata, Some((tenure_proto::TOKEN_MAY_BE_VALID, _)));

    may_be_valid
        || revocations.contains(&call.kind().method)
            && matches!(error.code, Code::InvalidArgument | Code::PermissionDenied)
}

/// Returns whether an older release would report this unlock for an unknown mount as done.
fn is_false_unlock(call: &dyn AnyCall, error: &Error) -> bool {
    call.kind().method == v1::UnlockUserRequest::METHOD && error.code == Code::InvalidArgument
}

fn check_method_is_known(status: &Status) -> Result<(), Error> {
    if status.code() != Code::InvalidArgument || status.message() != UNKNOWN_FORWARDED_METHOD {
        return Ok(());
    }
    Err(unsupported_by_leader())
}

fn unsupported_by_leader() -> Error {
    let message = format!(
        "the active node runs an older release that does not support this request: upgrade every \
         node, then run `{RAISE_COMMAND}`"
    );
    Error::new(Code::FailedPrecondition, VersionTooLow::REASON, message)
}

/// Checks the response to a forwarded raise of the cluster version. An active node on an older
/// release reports success if the cluster is at the highest version that it knows.
fn check_raise(kind: CallKind, response: &CallResponse) -> Result<(), Error> {
    if kind.method != v1::RaiseClusterVersionRequest::METHOD || response.wrap_info().is_some() {
        return Ok(());
    }
    match v1::RaiseClusterVersionResponse::decode(response.encode().as_ref()) {
        Ok(raised) if raised.cluster_version < ClusterVersion::CURRENT.get() => {
            let message = format!(
                "the active node runs an older release that supports only cluster version {}: \
                 upgrade every node, then run `{RAISE_COMMAND}`",
                raised.cluster_version
            );
            Err(Error::new(
                Code::FailedPrecondition,
                "MEMBERS_NOT_READY",
                message,
            ))
        }
        _ => Ok(()),
    }
}
