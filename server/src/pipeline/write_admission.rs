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
    ///
    /// # Errors
    /// OVERLOADED, if too many of the listener's requests are writes.
    pub(super) fn admit_write(&self, call: &dyn AnyCall, context: &Context) -> Result<(), Error> {
        let ticket = &context.write_ticket;
        if ticket.admit(WriteShare::Ordinary) || ticket.admit(self.write_share(call, context)) {
            return Ok(());
        }
        tenure_platform::reached("write rejected for lack of request slots");
        self.instance.metrics.edge.shed(ShedReason::Writes);
        context.audit.set_shed();
        Err(SubmitError::Overloaded.into())
    }

    fn write_share(&self, call: &dyn AnyCall, context: &Context) -> WriteShare {
        if (self.identify_locally(context)).is_some_and(|caller| caller.is_root()) {
            return WriteShare::Unlimited;
        }
        match call.kind().urgency {
            Urgency::Ordinary => self.planned_share(call, context),
            declared => share_for(declared),
        }
    }

    /// Plans the call on this node's state, because only the plan shows that a policy change, or a
    /// backend's endpoint, withdraws access.
    fn planned_share(&self, call: &dyn AnyCall, context: &Context) -> WriteShare {
        let Some((pinned, keys)) = self.state.try_pin_local() else {
            return WriteShare::Ordinary;
        };
        let mut external_results = self.external_work.new_results();
        match self.decide(call, context, (&pinned, &keys), &mut external_results) {
            Ok(Decision::Commit(commit)) => share_for(commit.txn.urgency()),
            // The call will not wait for a commit. A failed login must be audited and counted, or
            // overload would let a client guess credentials unnoticed.
            Ok(Decision::Respond(_) | Decision::AwaitExpiry(_)) | Err(_) => WriteShare::Preferred,
            Ok(
                Decision::CallExternal(_)
                | Decision::AwaitOriginal
                | Decision::Discarded
                | Decision::Forward,
            ) => WriteShare::Ordinary,
        }
    }
}

fn share_for(urgency: Urgency) -> WriteShare {
    match urgency {
        Urgency::Ordinary => WriteShare::Ordinary,
        Urgency::Renewal => WriteShare::Preferred,
        Urgency::Revocation => WriteShare::Unlimited,
    }
}
