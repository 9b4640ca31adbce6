//! The request pipeline, which authorizes every call, plans it (computes its writes and response)
//! and commits it. The API adapters and forwarding all go through it; there is no other path.
//!
//! | Stage | Runs in | Code |
//! |---|---|---|
//! | rate limit | `call` | `rate_limit.rs` |
//! | admit a write | `execute` | `write_admission.rs` |
//! | select the namespace | `execute_authorized` | `namespace/` |
//! | authenticate, route, authorize, plan | `execute_authorized` in `execution.rs` | `decide.rs` |
//! | restrict an open snapshot | `execute_authorized` | `read_only.rs` |
//! | audit the request | `execute_authorized` | `audit.rs` |
//! | commit | `execute_authorized` | `state/submitter.rs` |
//! | external call | `execute_authorized` | `follow_up.rs`, then `effect.rs` |
//! | audit the response, respond | `serve` | `audit.rs` |
//!
//! A plan that needs the result of an external call stops, and runs again once `external_work.rs`
//! has the result. A standby forwards a call as soon as it finds that the active node is needed
//! (`standby.rs`).
//!
//! A call is planned on a pinned view: a snapshot of the state that records everything the call
//! reads. If any of that changes before the transaction is sequenced, the call is planned again,
//! until its deadline. A write's view includes the uncommitted writes of earlier calls. A plan that
//! read any of those has an effect only through its own commit; otherwise it is discarded.
//!
//! After the commit, a call may have a follow-up (work in an external system, such as creating a
//! credential) and a node-local effect (work on this node, such as sealing it).
//!
//! Each stage that can take time enters itself in the call's timeline (`timing.rs`).
//!
//! The futures of stages that most calls skip are boxed. Every call would otherwise allocate and
//! copy their state.

mod all_pages;
mod any_call;
mod attempt;
mod audit;
mod bind_turns;
mod call;
mod call_pool;
mod challenge_queue;
mod contention;
mod context;
mod cpu_queues;
mod decide;
mod deferred_response;
mod effect;
mod execution;
mod expected_mount;
mod external_work;
mod follow_up;
pub mod forward;
mod interrupted_issue;
mod list_window;
mod lists;
mod lockout;
mod namespace;
pub mod older_leader;
mod parameters;
mod planned;
mod rate_limit;
mod read_only;
mod recheck;
mod response;
mod self_removal;
mod standby;
mod timing;
mod unauthenticated_access;
pub mod wrap;
mod write_admission;

use std::sync::Arc;

use tenure_proto::{Rpc, v1};
use tonic::{Request, Response, Status};

use self::timing::TimedCall;
pub use self::{
    any_call::{AnyCall, AuthorizedCall, CallKind},
    call::{
        Access, Call, Effect, EffectContext, ListOptions, Scope, ShareCharge,
        UnauthenticatedEndpoint, UnauthenticatedScope,
    },
    context::{CallOptions, Context, is_retry, token_from_metadata},
    deferred_response::Generated,
    expected_mount::ExpectedMount,
    external_work::ExternalWork,
    list_window::ListWindow,
    lists::{ListCall, ListHooks},
    namespace::{RequestedNamespace, is_misrouted},
    parameters::{CallParameters, RawParameters},
    planned::{Planned, UnauthenticatedPlan},
    rate_limit::RateLimitExempt,
    response::CallResponse,
    wrap::WrapSettings,
};
use crate::{
    audit::Audit,
    error::Error,
    instance::Instance,
    state::{RateLimiter, State},
    telemetry::TraceContext,
};

/// The result of executing a call on this node.
#[must_use]
pub enum Execution {
    /// The call is complete.
    Done(CallResponse),
    /// The call must run on the active node. Nothing was committed.
    Forward,
}

/// A node's request pipeline.
pub struct Pipeline {
    /// The replicated state.
    pub state: State,
    /// The node components that effects act on.
    pub instance: Arc<Instance>,
    /// The rate limiter.
    pub rates: Arc<RateLimiter>,
    /// Executes external calls and slow computations.
    pub external_work: ExternalWork,
    /// Renders a response as HTTP JSON, for response wrapping and audit records.
    pub render: wrap::Render,
    /// Finds the declarations of a call's fields, which determine how policies compare values.
    pub declared_fields: parameters::DeclaredFields,
    /// The stream over which a standby forwards calls.
    pub forwarder: forward::Forwarder,
    /// The audit devices.
    pub audit: Arc<Audit>,
}

impl Pipeline {
    /// Serves a call that arrived on a client listener.
    ///
    /// # Errors
    /// The status to return to the client.
    pub async fn call(
        &self,
        request: Request<Box<dyn AnyCall>>,
        options: CallOptions,
    ) -> Result<Response<CallResponse>, Status> {
        // A sealed node reports that it is sealed, even if the token is malformed.
        self.check_serves(request.get_ref().kind())?;
        let rate_limits = self.check_rate_limit(&request, &**request.get_ref())?;
        self.mark_authenticated(&request);

        let mut context = Context::from_request(&request, options)?;
        let parent = TraceContext::from_headers(request.metadata().as_ref());
        self.start_timeline(&**request.get_ref(), &mut context, parent);

        match self.serve(&**request.get_ref(), &context).await {
            Ok(response) => {
                let mut response = Response::new(response);
                rate_limits.write_to(response.metadata_mut());
                Ok(response)
            }
            Err(mut status) => {
                rate_limits.write_to(status.metadata_mut());
                Err(status)
            }
        }
    }

    /// Serves and audits a call whose context has been built, forwarding it to the active node if
    /// necessary.
    ///
    /// # Errors
    /// The status to return to the client.
    pub async fn serve(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<CallResponse, Status> {
        let timed = TimedCall::new(self, call, context);
        let response = self.execute_or_forward(call, context).await;
        let response = self.audit_response(call, context, response).await;

        timed.finish(&response);
        response
    }

    /// Executes the call locally or forwards it, without auditing the response.
    async fn execute_or_forward(
        &self,
        call: &dyn AnyCall,
        context: &Context,
    ) -> Result<CallResponse, Status> {
        let mut active_node = self
            .state
            .active_node_wait(context.deadline, call.encoded_len());
        loop {
            let execution = self.execute(call, context).await;
            if let Execution::Done(response) = execution.inspect_err(Error::log_denial)? {
                return Ok(response);
            }
            if let Some(response) = Box::pin(self.forward(call, context, &mut active_node)).await? {
                return Ok(response);
            }
        }
    }

    /// An operator can seal a node that waits for the raise, since it holds the keys.
    fn check_serves(&self, kind: CallKind) -> Result<(), Error> {
        if kind.method == v1::SealRequest::METHOD {
            self.state.check_unsealed()
        } else {
            self.state.check_serving()
        }
    }

    /// Executes a call on this node.
    ///
    /// # Errors
    /// The error to return to the caller.
    pub async fn execute(&self, call: &dyn AnyCall, context: &Context) -> Result<Execution, Error> {
        let kind = call.kind();
        self.check_serves(kind)?;
        if self.forwards_while_withdrawn(kind)? {
            return Ok(Execution::Forward);
        }

        let access = match kind.access {
            Access::Routed if self.runs_on_standby(call, context).await? => Access::Read,
            Access::Routed => Access::Write,
            access => access,
        };

        // Wrapping a response is a write.
        let writes = access == Access::Write || access == Access::Read && context.wrap.is_some();
        if writes {
            self.admit_write(call, context, None)?;
            if !self.state.node.is_active() {
                return Ok(Execution::Forward);
            }
        }

        if context.allows_unauthenticated(kind.unauthenticated) {
            return Box::pin(self.execute_unauthenticated(call, context)).await;
        }
        self.execute_authorized(call, context, access).await
    }
}
