//! Decides whether a standby serves a call itself, and otherwise hands the call to the active node.
//! `forward.rs` is the transport.

use bytes::Bytes;
use tenure_proto::{Rpc, v1};
use tonic::Status;

use super::{
    Access, AnyCall, CallKind, CallResponse, Context, Pipeline, decide::Decision, forward,
    older_leader, self_removal,
};
use crate::{error::Error, state::ActiveNodeWait, telemetry::Stage};

/// Returns whether a withdrawn node accepts a call, because its repair may need it. It must also
/// be sealable, or it would serve again once the other nodes are sealed.
fn is_for_repair(kind: CallKind) -> bool {
    kind.method.starts_with("/tenure.v1.ClusterService/") || kind.method == v1::SealRequest::METHOD
}

impl Pipeline {
    /// Returns whether this node forwards a call because it is withdrawn. Its state then authorizes
    /// only sealing it and reading its metrics.
    ///
    /// # Errors
    /// This node is withdrawn, and its repair does not need the call.
    pub(super) fn forwards_while_withdrawn(&self, kind: CallKind) -> Result<bool, Error> {
        if !self.state.node.is_withdrawn() {
            Ok(false)
        } else if is_for_repair(kind) {
            Ok(kind.access != Access::Local)
        } else {
            Err(Error::withdrawn())
        }
    }

    /// Returns whether the call's endpoint can be served by a standby, according to this node's
    /// local state.
    pub(super) async fn runs_on_standby(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<bool, Error> {
        context.timeline.enter(Stage::Read);
        let pinned = self.state.pin_local(context.deadline).await?;

        self.state.read(&pinned, |root| {
            let found = context.requested_namespace.locate(root, "");
            Ok(found.is_some_and(|(namespace, _)| {
                root.in_namespace(&namespace, |context| call.runs_on_standby(context))
            }))
        })
    }

    /// Returns whether a standby must forward the call instead of auditing and acting on this
    /// decision.
    pub(super) fn must_forward(&self, decision: &Decision, access: Access) -> bool {
        let needs_active_node = match decision {
            // An external call made on a standby would have to be repeated on the active node.
            Decision::CallExternal(call) => access == Access::Write || call.is_for_active_node(),
            // Only the node that executes a call audits it, so a standby must forward before it
            // writes the request record. Without auditing, no check is needed here: submitting the
            // transaction fails on a standby, and the call is forwarded then.
            Decision::Commit(_) => self.audit.is_enabled(),
            Decision::Respond(_)
            | Decision::AwaitExpiry(_)
            | Decision::AwaitOriginal
            | Decision::Discarded
            | Decision::Forward => false,
        };
        needs_active_node && !self.state.node.is_active()
    }

    /// Forwards a call, and returns the active node's response. Returns `None`, after a wait, if no
    /// node started the call. It is then safe to repeat on the next active node, which may be this
    /// one.
    pub(super) async fn forward(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        active_node: &mut ActiveNodeWait<'_>,
    ) -> Result<Option<CallResponse>, Status> {
        self.state.check_not_frozen()?;

        let kind = call.kind();
        check_forwardable(kind.access, context)?;
        if context.options.no_forwarding {
            self.wait_to_become_active(context, active_node).await?;
            return Ok(None);
        }

        context.timeline.enter(Stage::Forward);
        if context.timeline.has_collector() {
            // The call may revoke its own token.
            self.authenticate_for_trace(context);
        }

        self.check_for_older_leader(call, context).await?;
        self.capture_audit_headers(context);

        let body = Bytes::from_owner(call.encode());
        let sent = if self_removal::is_requested(&self.state.node, kind, &body) {
            self_removal::forward(self, kind, body, context).await
        } else {
            forward::send(self, kind, body, context).await
        };
        older_leader::check_result(kind, &sent)?;

        let was_not_delivered = sent.as_ref().is_err_and(forward::is_no_active_node);
        if was_not_delivered && self.wait_for_active(context, active_node).await {
            return Ok(None);
        }

        self.instance.metrics.record_forwarded(kind.method);
        context.audit.set_forwarded(!was_not_delivered);
        sent.map(Some)
    }

    /// Waits before a call that forbids forwarding is repeated on this node, which leads but is not
    /// active yet. On any other node it fails, so that the client goes to the leader.
    async fn wait_to_become_active(
        &self,
        context: &Context,
        active_node: &mut ActiveNodeWait<'_>,
    ) -> Result<(), Error> {
        let node = &self.state.node;
        if !node.is_standalone() && !node.leadership().borrow().is_leader {
            return Err(Error::forwarding_disabled());
        }

        if self.wait_for_active(context, active_node).await {
            Ok(())
        } else {
            Err(Error::no_active_node())
        }
    }

    /// Waits for an active node, if the call may. Returns whether to repeat the call.
    async fn wait_for_active(
        &self,
        context: &Context,
        active_node: &mut ActiveNodeWait<'_>,
    ) -> bool {
        if !context.waits_for_active.applies(&self.state.node) {
            return false;
        }

        context.timeline.enter(Stage::Wait);
        active_node.wait().await
    }
}

/// Checks that a call which needs the active node may be sent there.
fn check_forwardable(access: Access, context: &Context) -> Result<(), Error> {
    if access == Access::Local {
        Err(Error::needs_active_node())
    } else if context.forwarded {
        Err(Error::no_active_node())
    } else {
        Ok(())
    }
}
