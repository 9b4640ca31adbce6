//! Predicts which row a call will contend for, from the conflicts of similar calls. The call can
//! then wait for its turn before it is planned, and is planned only once.
//!
//! Calls are similar only if they have the same token, so that a caller cannot tell from response
//! times which paths others are writing.

use std::hash::Hash;

use bytes::Bytes;
use tenure_core::state::{TAG, Table, Tokens};

use super::{Access, AnyCall, Context, Pipeline};

impl Pipeline {
    /// Returns the storage key of the row that a call is likely to contend for.
    pub(super) fn predict_contention(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        access: Access,
    ) -> Option<Bytes> {
        let contention = &self.state.contention;
        if !contention.has_hints() {
            return None;
        }
        let on_any_path = contention.hint(similar_calls(call, context, None));
        if on_any_path.is_some() || access != Access::Write {
            return on_any_path;
        }
        contention.hint(similar_calls(call, context, Some(call.path())))
    }

    /// Records that a call contends for the row with this storage key.
    pub(super) fn record_contention(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        access: Access,
        key: &Bytes,
    ) {
        // A use-limited token's calls conflict on its row, whatever their path.
        let is_token_row = key.starts_with(&[TAG, Tokens::ID]) && context.token().is_ok();
        // Other reads, such as a fetch that signs a new CRL, write only occasionally. A hint would
        // make all reads with this token queue, and be planned before a quorum confirms the state.
        if access != Access::Write && !is_token_row && context.wrap.is_none() {
            return;
        }
        let path = (access == Access::Write && !is_token_row).then(|| call.path());
        let calls = similar_calls(call, context, path);
        self.state.contention.set_hint(calls, key.clone());
    }
}

/// Identifies the calls with this call's method and token, and optionally a path.
fn similar_calls<'a>(
    call: &dyn AnyCall,
    context: &'a Context,
    path: Option<String>,
) -> impl Hash + use<'a> {
    let token = context.token().ok().map(|token| token.expose());
    let namespace = path.as_ref().map(|_| context.requested_namespace.path());
    (
        call.kind().method,
        token,
        namespace,
        context.wrap.is_some(),
        path,
    )
}
