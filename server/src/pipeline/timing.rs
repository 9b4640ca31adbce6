//! Starts and finishes a call's timeline, and finds what its trace needs to know about the caller.
//! The stages themselves are entered where they run.

use std::thread;

use prost::Message;
use tenure_proto::{Rpc, v1};
use tokio::time::Instant;
use tonic::{Code, Status};
use zeroize::Zeroizing;

use super::{AnyCall, CallResponse, Context, Pipeline};
use crate::telemetry::{Timeline, TraceContext};

impl Pipeline {
    /// Starts recording a call's stages, as a child of `parent` if there is one.
    pub fn start_timeline(
        &self,
        call: &dyn AnyCall,
        context: &mut Context,
        parent: Option<TraceContext>,
    ) {
        let tracer = &self.instance.tracer;
        context.timeline = Timeline::start(tracer, call.kind().method, &context.trace_id, parent);
    }

    /// Marks a call that this node has not planned as authenticated, if its token is valid here.
    pub(super) fn authenticate_for_trace(&self, context: &Context) {
        if !context.timeline.is_authenticated() && self.identify_locally(context).is_some() {
            context.timeline.set_authenticated();
        }
    }
}

/// Finishes a call's timeline when it is dropped, even if the caller has abandoned the call.
pub(super) struct TimedCall<'a> {
    pipeline: &'a Pipeline,
    call: &'a dyn AnyCall,
    context: &'a Context,
    code: Option<Code>,
}

impl<'a> TimedCall<'a> {
    pub fn new(pipeline: &'a Pipeline, call: &'a dyn AnyCall, context: &'a Context) -> Self {
        Self {
            pipeline,
            call,
            context,
            code: None,
        }
    }

    pub fn finish(mut self, result: &Result<CallResponse, Status>) {
        self.code = Some(result.as_ref().map_or_else(Status::code, |_| Code::Ok));

        let timeline = &self.context.timeline;
        if let Ok(response) = result
            && !timeline.is_authenticated()
            && timeline.may_be_reported()
            && is_login(self.call, response)
        {
            timeline.set_authenticated();
        }
    }
}

impl Drop for TimedCall<'_> {
    fn drop(&mut self) {
        let timeline = &self.context.timeline;
        if thread::panicking() {
            return timeline.finish(Code::Internal);
        }

        if timeline.may_be_reported() {
            self.pipeline.authenticate_for_trace(self.context);

            if timeline.has_collector() && timeline.is_authenticated() {
                let namespace = &self.context.requested_namespace;
                let backend = namespace.mount_type(&self.pipeline.state, &self.call.path());
                timeline.set_backend(backend);
            }
        }

        timeline.finish(match self.code {
            Some(code) => code,
            None if Instant::now() >= self.context.deadline => Code::DeadlineExceeded,
            None => Code::Cancelled,
        });
    }
}

/// Returns whether a successful call has logged its caller in, without wrapping the response.
fn is_login(call: &dyn AnyCall, response: &CallResponse) -> bool {
    let encoded = || Zeroizing::new(response.encode());

    match call.kind().method {
        _ if response.wrap_info().is_some() => false,
        v1::LoginRequest::METHOD => true,
        v1::ReadRequest::METHOD => {
            v1::ReadResponse::decode(encoded().as_slice()).is_ok_and(|read| read.auth.is_some())
        }
        v1::WriteRequest::METHOD => {
            v1::WriteResponse::decode(encoded().as_slice()).is_ok_and(|write| write.auth.is_some())
        }
        _ => false,
    }
}
