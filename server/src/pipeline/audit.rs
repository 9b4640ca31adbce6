//! Audits calls. The request is recorded before it has any effect on this node: before a commit, an
//! external call or a node-local effect. A request without side effects is recorded together with
//! its response. No response is returned before it is recorded.

use std::{borrow::Cow, sync::Arc, time::Duration};

use tenure_core::{
    audit::Made,
    policy::Operation,
    quota,
    state::{Txn, View},
    types::UnixMillis,
};
use tenure_edge::listen::Applied;
use tokio::time::Instant;
use tonic::Status;

use super::{
    Answer, AnyCall, Context, Pipeline, decide::Decision, forward::has_reason,
    wrap::ResponseToRender,
};
use crate::{
    audit::{Noted, Outcome, Record, Request, fields_of, lines},
    error::Error,
    limits::AUDIT_UNDO_MS_MAX,
    random::SystemRandom,
    state::{Pinned, State, StateView},
};

impl Pipeline {
    /// Writes a call's request record, only once however often the call is planned. `txn` is the
    /// transaction that is about to be committed.
    ///
    /// # Errors
    /// The record cannot be written, so the call must not proceed.
    pub async fn audit_request(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        txn: Option<&Txn>,
    ) -> Result<(), Error> {
        if !self.audit.is_on() {
            return Ok(());
        }
        if !context.audit.is_begun() {
            let noted = context.audit.noted();
            self.record(Record::Request, (call, context, noted), &Outcome::default())
                .await?;
        }
        context.audit.begins(txn.map(Made::by).unwrap_or_default());
        Ok(())
    }

    /// Writes the request record if the decision leads to an external call, a commit, a node-local
    /// effect or a follow-up. Returns false if the call needs a commit and this node is not active.
    ///
    /// # Errors
    /// The record cannot be written, so the call must not proceed.
    pub(super) async fn audit_step(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (asks, follows): (bool, bool),
        decision: &Result<Decision, Error>,
    ) -> Result<bool, Error> {
        let reads = || matches!(call.operation(), Some(Operation::Read | Operation::List));
        let txn = match decision {
            _ if !self.audit.is_on() => return Ok(true),
            _ if asks => None,
            Ok(Decision::Commit(_, txn, _)) if self.state.node.is_active() => Some(txn),
            Ok(Decision::Commit(..)) => return Ok(false),
            Ok(Decision::Answer(Ok(_)))
                if follows || !reads() && self.has_effect(call, context) =>
            {
                None
            }
            _ => return Ok(true),
        };
        self.audit_request(call, context, txn).await.map(|()| true)
    }

    /// Collects the audited headers of a call that will be forwarded.
    pub(super) fn note_headers(&self, context: &Context) {
        if !self.audit.is_on() {
            return;
        }
        let (Some(keys), Ok(view)) = (self.state.keys.get(), self.state.node.view()) else {
            return;
        };
        let pinned = Pinned {
            now: UnixMillis::new(view.time_ms()),
            state: StateView(view),
            revocations: self.state.revoked.now(),
            is_proven: false,
        };
        let (view, bounds) = (
            View::new(&pinned.state, &keys.barrier),
            self.state.ttl.load(),
        );
        (context.audit).shows_headers(pinned.context(&view, &keys, &bounds, &(), None));
    }

    /// Writes the response record for a call that this node served, and returns the result.
    ///
    /// # Errors
    /// The call's own error, or that the response could not be recorded. In the latter case, the
    /// tokens and leases that the call created are revoked.
    pub async fn audit_answer(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        answer: Result<Answer, Status>,
    ) -> Result<Answer, Status> {
        if !self.audit.is_on() {
            return answer;
        }
        let mut noted = context.audit.noted();
        // For these errors, the forwarding node tries another node or reports that none is active.
        let nobody = ["NO_ACTIVE_NODE", "SEALED", "NOT_INITIALIZED"];
        let is_nobody = |refusal: &Status| has_reason(refusal, &nobody);
        let is_passed_back =
            context.forwarded && !noted.is_begun && answer.as_ref().is_err_and(is_nobody);
        if is_passed_back || noted.is_elsewhere && !noted.is_begun {
            return answer;
        }
        context.audit.mark_recorded();
        let record = match noted.is_begun {
            true => Record::Response,
            false => Record::Both,
        };
        let rendered = match &answer {
            Ok(answer) if answer.wrap_info().is_none() && !noted.is_elsewhere => {
                self.rendered(call, context, answer)
            }
            _ => None,
        };
        let error = match &answer {
            _ if noted.is_elsewhere => {
                Some("this node is no longer the active node; the request was forwarded")
            }
            // As in Vault, a missing secret is not recorded as an error.
            Err(status) if has_reason(status, &["SECRET_NOT_FOUND"]) => None,
            Err(status) => Some(status.message()),
            Ok(_) => None,
        };
        let outcome = Outcome {
            answer: rendered.as_ref().map(|rendered| &rendered[..]),
            wrap_info: answer.as_ref().ok().and_then(Answer::wrap_info),
            error,
        };
        let (is_elsewhere, made) = (noted.is_elsewhere, std::mem::take(&mut noted.made));
        let written = self.record(record, (call, context, noted), &outcome);
        let recorded = match made.is_empty() {
            true => written.await,
            false => written_or_ended(self.state.clone(), written, made).await,
        };
        match recorded {
            Err(_) if is_elsewhere => answer,
            Err(error) if record == Record::Response => Err(error.behind_a_record().into()),
            Err(error) => Err(error.into()),
            Ok(()) => answer,
        }
    }

    /// Writes a further response record, for a call that failed after it was audited or whose
    /// stream has closed.
    pub async fn audit_end(&self, call: &dyn AnyCall, context: &Context, end: Result<(), Status>) {
        context.audit.begins(Made::default());
        // It is too late to reject the call if this fails.
        let _ = self.audit_answer(call, context, end.map(Answer::new)).await;
    }

    /// Renders a response as HTTP JSON, if it has such a form.
    fn rendered(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        answer: &Answer,
    ) -> Option<zeroize::Zeroizing<Vec<u8>>> {
        let rendered = (self.render)(ResponseToRender {
            method: call.kind().method,
            path: &call.path(),
            window: &context.options.list.window,
            answer: Answer::encoded(answer.encode().into()),
        });
        Some(rendered.ok()??.json)
    }

    /// Queues a record on every device, and returns a future that waits for one of them.
    fn record(
        &self,
        record: Record,
        (call, context, mut noted): (&dyn AnyCall, &Context, Noted),
        outcome: &Outcome<'_>,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        if noted.barrier.is_none() {
            noted.barrier = self.state.keys.get().map(|keys| Arc::clone(&keys.barrier));
        }
        if noted.path.is_empty() {
            noted.path = call.path();
        }
        let token = context.token_bytes();
        let data = data_of(call, context);
        let request = Request {
            id: &context.trace_id,
            remote: &context.remote,
            token: std::str::from_utf8(&token)
                .ok()
                .filter(|token| !token.is_empty()),
            caller: noted.caller.as_ref(),
            operation: (noted.operation)
                .or_else(|| call.operation())
                .or_else(|| context.audit.operation()),
            path: &noted.path,
            data: data.as_deref(),
            wrap_ttl: context.wrap.as_ref().map(|wrap| wrap.ttl.as_seconds()),
            headers: &noted.headers,
            mount: noted.mount.as_ref(),
            fields: noted.fields,
            allowed: noted.allowed,
            rule: noted.rule.as_ref(),
        };
        let barrier = noted.barrier.as_deref();
        (self.audit).write(&|device| lines(record, device, barrier, &request, outcome))
    }
}

/// Waits for the response record. If it cannot be written, the response is withheld, so the call's
/// tokens and leases are revoked in one commit. This runs in its own task, so that it completes
/// even if the caller disconnects.
async fn written_or_ended(
    state: State,
    written: impl Future<Output = Result<(), Error>> + Send + 'static,
    made: Made,
) -> Result<(), Error> {
    let task = tokio::spawn(async move {
        let unwritten = written.await;
        if unwritten.is_ok() {
            return unwritten;
        }
        match end(&state, &made).await {
            Ok(()) => tracing::warn!(
                "failed to audit a response; revoked the tokens and leases that the request \
                 created"
            ),
            Err(error) => tracing::error!(
                reason = error.reason,
                "failed to audit a response and to revoke what the request created; it \
                 remains valid, but was not returned to any client"
            ),
        }
        unwritten
    });
    task.await.unwrap_or_else(|_| Err(Error::not_audited()))
}

async fn end(state: &State, made: &Made) -> Result<(), Error> {
    let deadline = Instant::now() + Duration::from_millis(AUDIT_UNDO_MS_MAX);
    let bounds = state.ttl.load_full();
    let ended = state.commit(deadline, |pinned, view, keys| {
        let context = pinned.context(view, keys, &bounds, &(), None);
        let mut txn = made.end(context, &mut SystemRandom)?;
        if txn.is_empty() {
            return Ok(None);
        }
        quota::settle(view, &mut txn, &mut SystemRandom)?;
        Ok(Some(txn))
    });
    ended.await.map(drop)
}

/// Returns the request data as the client sent it, or else the message's fields as JSON.
fn data_of<'a>(call: &'a dyn AnyCall, context: &'a Context) -> Option<Cow<'a, str>> {
    let sent = context.raw_parameters.as_ref().map(|sent| &*sent.0);
    match call.data().or(sent) {
        Some([]) => None,
        Some(text) => std::str::from_utf8(text).ok().map(Cow::Borrowed),
        None => fields_of(call).map(Cow::Owned),
    }
}

impl Error {
    /// Adjusts the error for a call that was executed before its response record failed.
    fn behind_a_record(self) -> Self {
        let message = "failed to write to any audit device: the request may have been applied, and \
             its response is withheld";
        Self {
            message: message.to_owned(),
            applied: Applied::Maybe,
            ..self
        }
    }
}
