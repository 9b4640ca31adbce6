//! Audits calls. The request is recorded before it has any side effect: before a commit, an
//! external call, or an action on this node such as sealing it. A request without side effects is
//! recorded together with its response. No response is returned before it is recorded.

use std::{borrow::Cow, sync::Arc, time::Duration};

use tenure_backends::{LoginUser, external_call::ExternalCall};
use tenure_core::{
    audit::CreatedRecords, policy::Operation, quota, state::Txn, token::RequiredAccess,
    types::Namespace,
};
use tenure_edge::listen::Applied;
use tenure_proto::{Rpc, v1};
use tokio::{sync::oneshot, time::Instant};
use tonic::Status;

use super::{
    AnyCall, CallResponse, Context, Pipeline, Scope, decide::Decision, forward::has_reason,
    is_misrouted, wrap::ResponseToRender,
};
use crate::{
    audit::{
        AuditDetails, AuditedNamespace, AuditedOutcome, AuditedRequest, AuditedResponse,
        RecordKind, format_records, request_fields_json,
    },
    error::Error,
    limits::AUDIT_UNDO_MS_MAX,
    random::SystemRandom,
    reason,
    state::State,
    telemetry::Stage,
};

impl Pipeline {
    /// Writes a call's request record, only once however often the call is re-evaluated. `txn` is
    /// the transaction that is about to be committed.
    ///
    /// # Errors
    /// The record cannot be written, so the call must not proceed.
    pub async fn audit_request(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        txn: Option<&Txn>,
    ) -> Result<(), Error> {
        if !self.audit.is_enabled() {
            return Ok(());
        }
        if !context.audit.is_request_recorded() {
            context.timeline.enter(Stage::Audit);
            let write = || {
                let request = (call, context, context.audit.details());
                self.record(RecordKind::Request, request, &AuditedOutcome::default())
            };

            let generation = self.audit.generation();
            if write().await.is_err() {
                Box::pin(self.audit.retry_if_reloaded(generation, write)).await?;
            }
        }
        context
            .audit
            .mark_request_recorded(txn.map(CreatedRecords::from_txn).unwrap_or_default());
        Ok(())
    }

    /// Writes the request record if the decision leads to an external call, a commit, an effect (an
    /// action on this node, such as sealing it) or a follow-up (work in an external system after
    /// any commit, such as creating a credential).
    ///
    /// # Errors
    /// The record cannot be written, so the call must not proceed.
    pub(super) async fn audit_step(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        decision: &Decision,
    ) -> Result<(), Error> {
        let is_read = || matches!(call.operation(), Some(Operation::Read | Operation::List));
        let txn = match decision {
            _ if !self.audit.is_enabled() => return Ok(()),
            Decision::CallExternal(ExternalCall::SlowPlan) => return Ok(()),
            Decision::CallExternal(_) => None,
            Decision::Commit(commit) => Some(&commit.txn),
            Decision::Respond(Ok(success))
                if success.after_commit.follow_up.is_some()
                    || !is_read() && self.has_effect(call, context) =>
            {
                None
            }
            Decision::Respond(_)
            | Decision::AwaitExpiry(_)
            | Decision::AwaitOriginal
            | Decision::Discarded
            | Decision::Forward => return Ok(()),
        };
        Box::pin(self.audit_request(call, context, txn)).await
    }

    /// Collects the audit details of an access that a stream has authorized itself.
    pub fn collect_audit_details(
        &self,
        context: &Context,
        scope: &Scope<'_>,
        path: String,
        access: Result<RequiredAccess<'_>, &Error>,
    ) {
        if let Some(keys) = self.state.keys.get().filter(|_| self.audit.is_enabled()) {
            context.audit.set_path(path, scope.context, &keys.barrier);
            context.audit.set_caller(scope.caller);
            context
                .audit
                .set_authorization(scope.context, scope.caller, access);
        }
    }

    /// Collects the audited headers of a call that will be forwarded.
    pub(super) fn capture_audit_headers(&self, context: &Context) {
        if !self.audit.is_enabled() {
            return;
        }
        self.state.try_read_local(|root| {
            context.audit.capture_headers(root);
            Some(())
        });
    }

    /// Writes the response record for a call that this node served, and returns the result.
    ///
    /// # Errors
    /// The call's own error, or that the response could not be recorded. In the latter case, the
    /// tokens and leases that the call created are revoked.
    pub async fn audit_response(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        response: Result<CallResponse, Status>,
    ) -> Result<CallResponse, Status> {
        if !self.audit.is_enabled() {
            return response;
        }

        let mut details = context.audit.details();
        // A forwarded call that fails with one of these errors before its request is recorded is
        // not audited here. The standby that sent it tries another node or reports that none is
        // active.
        let not_active_reasons = [
            reason::NO_ACTIVE_NODE,
            reason::SEALED,
            reason::NOT_INITIALIZED,
        ];
        let is_not_active = |refusal: &Status| has_reason(refusal, &not_active_reasons);
        let is_returned_to_standby = context.forwarded
            && !details.is_request_recorded
            && response.as_ref().is_err_and(is_not_active);
        // A misrouted request is recorded when it is routed again, or else as an early rejection.
        let is_not_served_here =
            details.is_forwarded || details.is_shed || response.as_ref().is_err_and(is_misrouted);
        if is_returned_to_standby || is_not_served_here && !details.is_request_recorded {
            return response;
        }

        context.timeline.enter(Stage::Audit);
        context.audit.mark_recorded();
        let record = if details.is_request_recorded {
            RecordKind::Response
        } else {
            RecordKind::Both
        };

        let served = response.as_ref().ok();
        let served = served.filter(|served| served.wrap_info().is_none() && !details.is_forwarded);
        let borrowed =
            served.and_then(|served| AuditedResponse::from_backend(call.kind().method, served));
        let rendered = served
            .filter(|_| borrowed.is_none())
            .and_then(|served| self.render_response(call, context, served));
        let parsed = rendered
            .as_ref()
            .zip(served)
            .map(|(json, served)| AuditedResponse::from_json(json).with_summary(served));

        let user = details.login_user.take();
        let outcome = if details.is_forwarded {
            AuditedOutcome {
                wrap_info: response.as_ref().ok().and_then(CallResponse::wrap_info),
                error: Some("this node is no longer the active node; the request was forwarded"),
                ..AuditedOutcome::default()
            }
        } else {
            served_outcome(&response, borrowed.or(parsed), user.as_deref())
        };
        let is_forwarded = details.is_forwarded;
        let created = std::mem::take(&mut details.created);

        let generation = self.audit.generation();
        let write = |details| self.record(record, (call, context, details), &outcome);
        let written = write(details);
        let retry = || {
            self.audit
                .retry_if_reloaded(generation, || write(context.audit.details()))
        };

        let recorded = if !created.is_empty() {
            Box::pin(write_or_revoke(
                self.state.clone(),
                written,
                retry(),
                (context.planned_namespace()?, created),
            ))
            .await
        } else if written.await.is_ok() {
            Ok(())
        } else {
            Box::pin(retry()).await
        };

        match recorded {
            Err(_) if is_forwarded => response,
            Err(error) if record == RecordKind::Response => Err(error.after_execution().into()),
            Err(error) => Err(error.into()),
            Ok(()) => response,
        }
    }

    /// Writes a further response record, for a call that failed after it was audited or whose
    /// stream has closed.
    pub async fn audit_final_response(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        result: Result<(), Status>,
    ) {
        context
            .audit
            .mark_request_recorded(CreatedRecords::default());
        // It is too late to reject the call if this fails.
        let _ = self
            .audit_response(call, context, result.map(CallResponse::new))
            .await;
    }

    /// Renders a response as HTTP JSON, if it has such a form.
    fn render_response(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        response: &CallResponse,
    ) -> Option<zeroize::Zeroizing<Vec<u8>>> {
        let rendered = (self.render)(ResponseToRender {
            method: call.kind().method,
            path: &call.path(),
            window: &context.options.list.window,
            response: CallResponse::encoded(response.encode().into()),
        });
        Some(rendered.ok()??.json)
    }

    /// Queues a record on every device, and returns a future that waits for one of them.
    fn record(
        &self,
        record: RecordKind,
        (call, context, mut details): (&dyn AnyCall, &Context, AuditDetails),
        outcome: &AuditedOutcome<'_>,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        if details.barrier.is_none() {
            details.barrier = self.state.keys.get().map(|keys| Arc::clone(&keys.barrier));
        }
        if details.path.is_empty() {
            details.path = call.path();
        }

        let token = context.token_bytes();
        let data = request_data(call, context);
        let namespace = context.namespace();
        let request = AuditedRequest {
            id: &context.trace_id,
            remote: &context.remote,
            token: std::str::from_utf8(&token)
                .ok()
                .filter(|token| !token.is_empty()),
            caller: details.caller.as_ref(),
            operation: details
                .operation
                .or_else(|| call.operation())
                .or_else(|| context.audit.operation()),
            namespace: match &namespace {
                Some(namespace) => namespace.into(),
                None => AuditedNamespace::unresolved(context.requested_namespace.path()),
            },
            path: &details.path,
            data: data.as_deref(),
            wrap_ttl: context.wrap.as_ref().map(|wrap| wrap.ttl.as_seconds()),
            headers: &details.headers,
            mount: details.mount.as_deref(),
            fields: details.fields,
            allowed: details.allowed,
            rule: details.rule.as_ref(),
        };

        let barrier = details.barrier.as_deref();
        self.audit
            .write(&|device| format_records(record, device, barrier, &request, outcome))
    }
}

/// Describes the result of a call that this node served. `content` holds the response's fields.
fn served_outcome<'a>(
    result: &'a Result<CallResponse, Status>,
    content: Option<AuditedResponse<'a>>,
    user: Option<&'a LoginUser>,
) -> AuditedOutcome<'a> {
    let mut outcome = AuditedOutcome {
        response: content.unwrap_or_default(),
        wrap_info: result.as_ref().ok().and_then(CallResponse::wrap_info),
        error: None,
    };

    match (result, user) {
        (Ok(_), Some(user)) => outcome.response.set_login_user(user),
        (Ok(_), None) => {}
        // As in Vault, neither an MFA requirement nor a missing secret is recorded as an error.
        (Err(status), Some(user)) if has_reason(status, &[reason::MFA_REQUIRED]) => {
            outcome.response = AuditedResponse::for_mfa_requirement(user, status.message());
        }
        (Err(status), _) if has_reason(status, &[reason::SECRET_NOT_FOUND]) => {}
        (Err(status), _) => outcome.error = Some(status.message()),
    }

    outcome
}

/// Waits for the response record. If it cannot be written, the response is withheld, so the call's
/// tokens and leases are revoked in one commit. This runs in its own task, so that it completes
/// even if the caller disconnects.
///
/// `retry` runs only if `written` fails. It borrows the call, so it runs outside that task, and
/// counts as failed if the caller disconnects.
async fn write_or_revoke(
    state: State,
    written: impl Future<Output = Result<(), Error>> + Send + 'static,
    retry: impl Future<Output = Result<(), Error>>,
    (namespace, created): (Namespace, CreatedRecords),
) -> Result<(), Error> {
    let (request_retry, retry_requested) = oneshot::channel();
    let task = tokio::spawn(async move {
        if written.await.is_ok() {
            return Ok(());
        }

        let (report_retry, retried) = oneshot::channel();
        let _ = request_retry.send(report_retry);
        let result = retried.await.unwrap_or_else(|_| Err(Error::not_audited()));
        if result.is_ok() {
            return result;
        }

        match revoke_created(&state, &namespace, &created).await {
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
        result
    });

    if let Ok(report_retry) = retry_requested.await {
        let _ = report_retry.send(retry.await);
    }

    task.await.unwrap_or_else(|_| Err(Error::not_audited()))
}

async fn revoke_created(
    state: &State,
    namespace: &Namespace,
    created: &CreatedRecords,
) -> Result<(), Error> {
    let deadline = Instant::now() + Duration::from_millis(AUDIT_UNDO_MS_MAX);
    let committed = state.commit(deadline, |root| {
        root.in_namespace(namespace, |context| {
            let mut txn = created.roll_back(context, &mut SystemRandom)?;
            if txn.is_empty() {
                return Ok(None);
            }
            quota::update_lease_counts(context, &mut txn, &mut SystemRandom)?;
            Ok(Some(txn))
        })
    });
    committed.await.map(drop)
}

/// Returns the request data as the client sent it, or else the message's fields as JSON.
fn request_data<'a>(call: &'a dyn AnyCall, context: &'a Context) -> Option<Cow<'a, str>> {
    let sent = context.raw_parameters.as_ref().map(|sent| &*sent.0);
    if let Some(data) = sent.and_then(|sent| add_lease_id(call, sent)) {
        return Some(Cow::Owned(data));
    }

    match call.data().or(sent) {
        Some([]) => None,
        Some(text) => std::str::from_utf8(text).ok().map(Cow::Borrowed),
        None => request_fields_json(call).map(Cow::Owned),
    }
}

/// Returns the body with the call's lease ID, if that came from the URL. The audited path omits it.
fn add_lease_id(call: &dyn AnyCall, body: &[u8]) -> Option<String> {
    let methods = [
        v1::RenewLeaseRequest::METHOD,
        v1::RevokeLeaseRequest::METHOD,
    ];
    if !methods.contains(&call.kind().method) {
        return None;
    }

    let body = str::from_utf8(body).unwrap_or_default();
    let mut data = tenure_json::object(body).unwrap_or_default();
    if data
        .get("lease_id")
        .is_some_and(|id| !matches!(*id, "null" | r#""""#))
    {
        return None;
    }

    let fields = request_fields_json(call)?;
    let mut fields = tenure_json::object(&fields)?;
    data.insert("lease_id".to_owned(), fields.remove("lease_id")?);

    Some(tenure_json::join_object(data))
}

impl Error {
    /// Adjusts the error for a call that was executed before its response record failed.
    fn after_execution(self) -> Self {
        let message = "failed to write to any audit device: the request may have been applied, and \
             its response is withheld";
        Self {
            message: message.to_owned(),
            applied: Applied::Maybe,
            ..self
        }
    }
}
