//! Keeps some of a listener's request slots for revocations, renewals and reads, on every node.
//!
//! A write is classified only when ordinary writes have filled their share. The classification may
//! use a stale state, and decides only whether the call starts: it never produces the response.

use tenure_core::state::Urgency;
use tenure_edge::{listen::WriteShare, telemetry::ShedReason};
use tenure_raft::batch::SubmitError;

use super::{AnyCall, Context, Pipeline, decide::Decision};
use crate::error::Error;

impl Pipeline {
    /// Counts a call that is about to wait for a commit, on this node or on the active one.
    /// `decision` is the result of its plan, if it has been planned.
    ///
    /// # Errors
    /// OVERLOADED, if too many of the listener's requests are writes.
    pub(super) fn admit_write(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        decision: Option<&Decision>,
    ) -> Result<(), Error> {
        let ticket = &context.write_ticket;
        if ticket.admit(WriteShare::Ordinary)
            || ticket.admit(self.write_share(call, context, decision))
        {
            return Ok(());
        }
        tenure_platform::reached("write rejected for lack of request slots");
        self.instance.metrics.edge.shed(ShedReason::Writes);
        context.audit.set_shed();
        Err(SubmitError::Overloaded.into())
    }

    fn write_share(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        decision: Option<&Decision>,
    ) -> WriteShare {
        let caller = self.identify_locally(context);
        let declared = call.kind().urgency;
        match (caller, decision) {
            (Some(caller), _) if caller.is_root() => WriteShare::Operator,
            _ if declared != Urgency::Ordinary => share_for(declared),
            // A rejection is not audited, so it must not depend on a login's credentials.
            (None, _) => WriteShare::Ordinary,
            (Some(_), Some(decision)) => planned_share(decision),
            // Only its plan shows that a policy change or a backend's endpoint withdraws access.
            (Some(_), None) => self
                .plan_locally(call, context)
                .as_ref()
                .map_or(WriteShare::Ordinary, planned_share),
        }
    }

    fn plan_locally(&self, call: &dyn AnyCall, context: &Context) -> Option<Decision> {
        let (pinned, keys) = self.state.try_pin_local()?;
        let mut external_results = self.external_work.new_results();
        self.decide(call, context, (&pinned, &keys), &mut external_results)
            .ok()
    }
}

fn planned_share(decision: &Decision) -> WriteShare {
    match decision {
        Decision::Commit(commit) => share_for(commit.txn.urgency()),
        _ => WriteShare::Ordinary,
    }
}

fn share_for(urgency: Urgency) -> WriteShare {
    match urgency {
        Urgency::Ordinary => WriteShare::Ordinary,
        Urgency::Renewal => WriteShare::Renewal,
        Urgency::Revocation => WriteShare::Revocation,
    }
}
