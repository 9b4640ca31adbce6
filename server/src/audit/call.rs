//! Collects audit details while a request is served: the caller, the path and mount, the deciding
//! rule, and what the request created. The pipeline records each as it learns it, and later values
//! replace earlier ones.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::HeaderMap;
use tenure_backends::AuditedFields;
use tenure_core::{
    audit::Made,
    barrier::Barrier,
    mount::answering,
    policy::{DecidingRule, Operation},
    state::MountRecord,
    token::{self, Caller, RequiredAccess},
    types::Path,
};

use super::incoming::Incoming;
use crate::error::Error;

/// A request header that is included in audit records. It has no `Debug`, because it may be secret.
#[derive(Clone)]
pub struct AuditedHeader {
    /// The header name, in lower case.
    pub name: String,
    /// The header value.
    pub value: String,
    /// Whether the value is recorded as an HMAC.
    pub hashed: bool,
}

/// Collects the audit details of one request.
#[derive(Default)]
pub struct CallRecord {
    incoming: Option<Arc<Incoming>>,
    noted: Mutex<Noted>,
}

/// The audit details collected so far.
#[derive(Clone, Default)]
pub struct Noted {
    /// The barrier used to hash values. It stays available even if this request seals the node.
    pub barrier: Option<Arc<Barrier>>,
    /// The authenticated caller.
    pub caller: Option<Caller>,
    /// The logical path.
    pub path: String,
    /// The operation on that path.
    pub operation: Option<Operation>,
    /// The mount that serves the path.
    pub mount: Option<MountRecord>,
    /// The endpoint's audit field settings. Set only once it is known that the record may use them.
    pub fields: Option<AuditedFields>,
    /// Whether the request was authorized.
    pub allowed: Option<bool>,
    /// The policy rule that decided.
    pub rule: Option<DecidingRule>,
    /// The headers to include in records.
    pub headers: Vec<AuditedHeader>,
    /// Whether the request record has been written.
    pub is_begun: bool,
    /// Whether the request was forwarded, so that another node records its response.
    pub is_elsewhere: bool,
    /// What the request's transaction created.
    pub made: Made,
}

impl CallRecord {
    /// Creates the collector for a request that arrived on a client listener.
    pub fn of(incoming: Option<Arc<Incoming>>) -> Self {
        Self {
            incoming,
            ..Self::default()
        }
    }

    /// Creates the collector for a forwarded request, with the headers that the standby received.
    pub fn passed_on(headers: Vec<AuditedHeader>) -> Self {
        let record = Self::default();
        record.now().headers = headers;
        record
    }

    fn now(&self) -> MutexGuard<'_, Noted> {
        self.noted.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the request record has been written.
    pub fn is_begun(&self) -> bool {
        self.now().is_begun
    }

    /// Returns a copy of the details collected so far.
    pub fn noted(&self) -> Noted {
        self.now().clone()
    }

    /// Returns the incoming request, if it arrived on this node's listener.
    pub fn incoming(&self) -> Option<&Incoming> {
        self.incoming.as_deref()
    }

    /// Returns the operation implied by the incoming request's method.
    pub fn operation(&self) -> Option<Operation> {
        self.incoming().map(|incoming| incoming.operation)
    }

    /// Sets the path and resolves its mount in the state used for authorization. Resets the details
    /// from any earlier attempt.
    pub fn leads_to(&self, path: String, judged_by: token::Context<'_>, barrier: &Arc<Barrier>) {
        // Use a separate view, so that reads for auditing do not enter the request's read set.
        let view = judged_by.view.again();
        let context = token::Context {
            view: &view,
            ..judged_by
        };
        let logical = Path::parse_logical(path.trim_end_matches('/')).ok();
        let mount = logical.and_then(|path| answering(context, &path).ok()?);
        let headers = self.headers_in(context);
        let mut now = self.now();
        now.headers.extend(headers);
        *now = Noted {
            barrier: Some(Arc::clone(barrier)),
            path,
            mount,
            headers: std::mem::take(&mut now.headers),
            is_begun: now.is_begun,
            ..Noted::default()
        };
    }

    /// Returns the incoming headers to audit, or none if they have been collected already.
    fn headers_in(&self, context: token::Context<'_>) -> Vec<AuditedHeader> {
        let sent = self.incoming().map(|incoming| &incoming.headers);
        match sent.filter(|_| self.now().headers.is_empty()) {
            Some(sent) => audited_headers(sent, context),
            None => Vec::new(),
        }
    }

    /// Collects only the headers, for a request that another node authorizes.
    pub fn shows_headers(&self, context: token::Context<'_>) {
        let headers = self.headers_in(context);
        self.now().headers.extend(headers);
    }

    /// Sets the authenticated caller.
    pub fn set_caller(&self, caller: &Caller) {
        self.now().caller = Some(caller.clone());
    }

    /// Records the authorization result and the deciding rule.
    pub fn judged(
        &self,
        context: token::Context<'_>,
        caller: &Caller,
        access: Result<RequiredAccess<'_>, &Error>,
    ) {
        let is_allowed = access.is_ok();
        let (operation, rule) = match access {
            Ok(access) => {
                let folder = match access.operation.lists() && !access.path.ends_with('/') {
                    true => "/",
                    false => "",
                };
                let path = [&access.path, folder].concat();
                let view = context.view.again();
                let context = token::Context {
                    view: &view,
                    ..context
                };
                let acl = caller.entry().acl(context).ok();
                let rule = acl.map(|acl| acl.deciding_rule(&path));
                (Some(access.operation), rule)
            }
            Err(error) => match &error.denial {
                Some(denial) => (Some(denial.operation), Some(denial.rule.clone())),
                None => return,
            },
        };
        let mut now = self.now();
        (now.allowed, now.operation, now.rule) = (Some(is_allowed), operation, rule);
        now.fields = operation.and_then(|operation| now.fields_for(operation));
    }

    /// Records that the request needs no token on this listener.
    pub fn set_unauthenticated(&self, operation: Operation) {
        let mut now = self.now();
        (now.allowed, now.operation, now.rule) = (Some(true), Some(operation), None);
        now.caller = None;
        now.fields = now.fields_for(operation);
    }

    /// Marks the request record as written, and stores what the transaction is about to create.
    pub fn begins(&self, made: Made) {
        let mut now = self.now();
        (now.is_begun, now.made) = (true, made);
        self.mark_recorded();
    }

    /// Sets whether another node serves the request and records its response.
    pub fn set_forwarded(&self, elsewhere: bool) {
        self.now().is_elsewhere = elsewhere;
        if elsewhere {
            self.mark_recorded();
        }
    }

    /// Marks the incoming request as audited by the pipeline, so that it is not recorded twice.
    pub fn mark_recorded(&self) {
        if let Some(incoming) = &self.incoming {
            incoming.mark_recorded();
        }
    }
}

impl Noted {
    /// Returns the endpoint's audit field settings. A wrapped response comes from another path,
    /// whose fields are unknown here.
    fn fields_for(&self, operation: Operation) -> Option<AuditedFields> {
        if self.path.starts_with("sys/wrapping/") {
            return None;
        }
        let of_mount = |mount| AuditedFields::of(mount, &self.path, operation);
        Some(self.mount.as_ref().map(of_mount).unwrap_or_default())
    }
}

/// Returns the received headers that are configured for auditing.
fn audited_headers(sent: &HeaderMap, context: token::Context<'_>) -> Vec<AuditedHeader> {
    let shown = context
        .cache
        .audited_headers
        .of(context.view)
        .ok()
        .flatten();
    let shown = shown.iter().flat_map(|shown| shown.iter());
    let headers = shown.flat_map(|(name, hashed)| {
        let values = sent.get_all(name.as_str()).iter();
        values.map(|value| AuditedHeader {
            name: name.clone(),
            value: String::from_utf8_lossy(value.as_bytes()).into_owned(),
            hashed: *hashed,
        })
    });
    headers.collect()
}
