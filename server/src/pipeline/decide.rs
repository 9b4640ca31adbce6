//! Decides a call on one pinned state: identifies the token, authorizes and plans the call, and
//! spends a token use. Nothing here writes or waits.

use tenure_backends::question::Answers;
use tenure_core::{
    dedupe::{PendingRequest, RecordedAnswer, RequestKey},
    policy::Operation,
    quota,
    state::{Reads, Txn, View},
    token,
    types::{Secret, limits::CREDENTIAL_ISSUE_MS_MAX},
};
use tonic::Code;
use zeroize::Zeroizing;

use super::{
    Access, Answer, AnyCall, Context, Pipeline, Planned, Scope, UnauthenticatedScope,
    parameters::CallParameters, wrap::not_wrapped,
};
use crate::{
    error::Error,
    random::SystemRandom,
    state::{Pinned, Unsealed},
};

/// The result of planning a call on one pinned state.
pub(super) enum Decision {
    /// The call must run on the active node.
    Elsewhere,
    /// A transaction to commit, and the result to return afterwards. The result can be an error
    /// that still spends a token use.
    Commit(Reads, Txn, Result<Answer, Error>),
    /// A result that needs no commit.
    Answer(Result<Answer, Error>),
}

impl Pipeline {
    /// Identifies the caller, then routes, authorizes and plans the call, all on one state.
    pub(super) fn decide(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        (pinned, keys): (&Pinned, &Unsealed),
        answers: &Answers,
    ) -> Result<Decision, Error> {
        let view = View::new(&pinned.state, &keys.barrier);
        let sent = CallParameters::new(call, context.raw_parameters.as_ref());
        let bounds = self.state.ttl.load();
        let judged_by = token::Context {
            wrap_ttl: context.wrap.as_ref().map(|wrap| wrap.ttl),
            ..pinned.context(&view, keys, &bounds, &sent, context.address())
        };
        let decided = |mut planned: Planned<Answer>| -> Result<_, Error> {
            quota::settle(&view, &mut planned.txn, &mut SystemRandom)?;
            Ok(planned)
        };
        let done = |view: View<'_>, planned: Result<Planned<Answer>, Error>| match planned {
            Ok(planned) if !planned.txn.is_empty() => {
                Decision::Commit(view.into_reads(), planned.txn, Ok(planned.answer))
            }
            planned => Decision::Answer(planned.map(|planned| planned.answer)),
        };
        let is_audited = self.audit.is_on();
        if is_audited {
            let path = call.path();
            context.audit.leads_to(path, judged_by, &keys.barrier);
        }
        let open = UnauthenticatedScope {
            context: judged_by,
            token: context.token().ok(),
            answers,
        };
        if let Some(planned) = call.plan_unauthenticated(&open) {
            if is_audited {
                context.audit.set_unauthenticated(Operation::Update);
            }
            // Otherwise a wrapping token could keep creating new ones, without ever being spent.
            let reads = call.kind().access == Access::Read && context.wrap.is_some();
            let planned = match reads {
                true => Err(not_wrapped()),
                false => planned,
            };
            let planned = planned.and_then(|planned| self.wrap(call, context, judged_by, planned));
            let planned = planned.and_then(decided);
            return Ok(done(view, planned));
        }
        let caller = match token::identify(judged_by, context.token()?) {
            Ok(caller) => caller,
            Err(error) => return Ok(Decision::Answer(Err(error.into()))),
        };
        if is_audited {
            context.audit.set_caller(&caller);
        }
        let scope = Scope {
            context: judged_by,
            caller: &caller,
            deadline: context.deadline,
            answers,
        };
        if !caller.is_use_limited() {
            let planned = self.plan(call, scope, context).and_then(decided);
            return Ok(done(view, planned));
        }
        if !self.state.node.is_active() {
            return Ok(Decision::Elsewhere);
        }
        // The call spends a use whether it succeeds or fails, in the same transaction.
        let spend = token::spend_use(judged_by, &caller, &mut SystemRandom)?;
        let mut txn = spend.txn;
        let scope = Scope {
            caller: &spend.response,
            ..scope
        };
        let answer = self.plan(call, scope, context).map(|planned| {
            txn.append(planned.txn);
            planned.answer
        });
        quota::settle(&view, &mut txn, &mut SystemRandom)?;
        Ok(Decision::Commit(view.into_reads(), txn, answer))
    }

    /// Authorizes and plans the call of an identified caller. If the call has a request ID, replays
    /// or writes its idempotency record.
    fn plan(
        &self,
        call: &dyn AnyCall,
        scope: Scope<'_>,
        context: &Context,
    ) -> Result<Planned<Answer>, Error> {
        let (view, now) = (scope.context.view, scope.context.now);
        let plan = || {
            let permitted = call.authorize(scope);
            if self.audit.is_on() {
                let access = permitted.as_ref().map(|permitted| permitted.access());
                (context.audit).judged(scope.context, scope.caller, access);
            }
            let planned = permitted?.plan(&context.options.list)?;
            // An incomplete response is wrapped later, when it is complete.
            match scope.answers.is_completed_later() {
                true => Ok(planned),
                false => self.wrap(call, context, scope.context, planned),
            }
        };
        let Some(key) = request_key(call, &scope)? else {
            return plan();
        };
        if let Some(kept) = key.answer(view, now)? {
            // A caller that has lost permission must not receive the saved response.
            let still_allowed = call.still_allowed(scope);
            // The original request has already run the follow-up.
            scope.answers.take_follow_up();
            return match still_allowed {
                Err(error) if error.code == Code::PermissionDenied => Err(error),
                _ => Ok(Planned::answer(Answer::recorded(&kept)?)),
            };
        }
        let mut planned = plan()?;
        if !planned.txn.is_empty() {
            let answer = RecordedAnswer {
                bytes: Secret::new(planned.answer.encode()),
                // Requesting wrapping does not guarantee it, because some calls have an empty
                // response.
                wrapped: planned.answer.wrap_info().is_some(),
            };
            // The record stays pending until the external system has created the credential.
            let until = now.saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
            let pending = PendingRequest::new(key.clone(), answer.clone(), until);
            match (scope.answers).keep_later(|| pending.clone()) {
                true => pending.begin(view, &mut planned.txn, &mut SystemRandom)?,
                false => key.record(view, &mut planned.txn, answer, now, &mut SystemRandom)?,
            }
        }
        Ok(planned)
    }
}

/// Returns the key of the call's idempotency record, if it has a request ID.
fn request_key(call: &dyn AnyCall, scope: &Scope<'_>) -> Result<Option<RequestKey>, Error> {
    let id = call.request_id();
    if id.is_empty() {
        return Ok(None);
    }
    let entry = scope.caller.entry();
    // A new token that reuses an old token's ID is a different caller.
    let created = entry.created_revision().to_be_bytes();
    // The same request with wrapping has a different response, so it gets a different key.
    let wrap_ttl = scope
        .context
        .wrap_ttl
        .map(|ttl| ttl.as_seconds().to_be_bytes());
    let wrap_ttl = wrap_ttl.as_ref().map_or(&[][..], |ttl| &ttl[..]);
    // The request may hold secrets, so concatenate it in one allocation that is zeroized.
    let body = Zeroizing::new([&*call.encode(), &created[..], wrap_ttl].concat());
    let method = call.kind().method;
    let key = RequestKey::new(scope.context.view, entry.hash(), id, method, &body)?;
    Ok(Some(key))
}
