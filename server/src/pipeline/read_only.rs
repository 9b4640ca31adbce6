//! Limits an open snapshot to calls that only read and compute. Its node has no writer, so this
//! stage exists for the actions that need no commit: external calls, follow-ups and node-local
//! effects. A new kind of any of these is rejected until it is listed here.

use tenure_backends::external_call::ExternalCall;
use tenure_proto::{Rpc, v1};

use super::{AnyCall, Context, Pipeline, decide::Decision};

/// The calls whose node-local effect changes nothing and needs no cluster.
const READ_ONLY_EFFECTS: [&str; 3] = [
    v1::GetMetricsRequest::METHOD,
    v1::HashAuditInputRequest::METHOD,
    v1::ListAuditDevicesRequest::METHOD,
];

impl Pipeline {
    /// Returns whether an open snapshot may act on this decision.
    pub(super) fn snapshot_allows(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        decision: &Decision,
    ) -> bool {
        let method = call.kind().method;

        match decision {
            // The file would contain the session's root token, which a restore would make valid.
            _ if method == v1::SaveSnapshotRequest::METHOD => false,
            Decision::Respond(Ok(success)) => {
                success.after_commit.follow_up.is_none()
                    && (READ_ONLY_EFFECTS.contains(&method) || !self.has_effect(call, context))
            }
            Decision::Respond(Err(_)) | Decision::Discarded => true,
            Decision::CallExternal(external) => matches!(
                external,
                ExternalCall::Compute { .. }
                    | ExternalCall::ComputeParts { .. }
                    | ExternalCall::SlowPlan
            ),
            // These commit, or wait for a commit.
            Decision::Commit(_)
            | Decision::Forward
            | Decision::AwaitExpiry(_)
            | Decision::AwaitOriginal => false,
        }
    }
}
