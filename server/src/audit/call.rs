//! Collects audit details while a request is served: the caller, the path and mount, the deciding
//! policy rule, and what the request created. The pipeline records each as it learns it, and later
//! values replace earlier ones.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use http::HeaderMap;
use tenure_backends::{AuditedFields, LoginUser};
use tenure_core::{
    audit::CreatedRecords,
    barrier::Barrier,
    mount::mount_for_path,
    policy::{DecidingRule, Operation},
    state::MountRecord,
    token::{self, CallerToken, RequiredAccess},
    types::{Namespace, Path},
};

use super::{incoming::IncomingRequest, record::AuditedHeader};
use crate::error::Error;

/// Collects the audit details of one request.
#[derive(Default)]
pub struct AuditCollector {
    incoming: Option<Arc<IncomingRequest>>,
    details: Mutex<AuditDetails>,
}

/// The audit details collected so far.
#[derive(Clone, Default)]
pub struct AuditDetails {
    /// The barrier used to hash values. It stays available even if this request seals the node.
    pub barrier: Option<Arc<Barrier>>,
    /// The authenticated caller.
    pub caller: Option<CallerToken>,
    /// The user of a login that gets its token or waits for its codes.
    pub login_user: Option<Arc<LoginUser>>,
    /// The logical path.
    pub path: String,
    /// The operation on that path.
    pub operation: Option<Operation>,
    /// The mount that serves the path.
    pub mount: Option<Arc<MountRecord>>,
    /// The endpoint's settings for which fields are hashed. Set only once authorization has
    /// determined the operation; while it is `None`, all values are hashed.
    pub fields: Option<AuditedFields>,
    /// Whether the request was authorized.
    pub allowed: Option<bool>,
    /// The policy rule that decided.
    pub rule: Option<DecidingRule>,
    /// The headers to include in records.
    pub headers: Vec<AuditedHeader>,
    /// Whether the request record has been written.
    pub is_request_recorded: bool,
    /// Whether the request was forwarded, so that another node records its response.
    pub is_forwarded: bool,
    /// Whether the request was rejected for lack of capacity before it started.
    pub is_shed: bool,
    /// What the request's transaction created.
    pub created: CreatedRecords,
}

impl AuditCollector {
    /// Creates the collector for a request that arrived on a client listener.
    pub fn new(incoming: Option<Arc<IncomingRequest>>) -> Self {
        Self {
            incoming,
            ..Self::default()
        }
    }

    /// Creates the collector for a forwarded request, with the headers that the standby received.
    pub fn forwarded(headers: Vec<AuditedHeader>) -> Self {
        let collector = Self::default();
        collector.lock_details().headers = headers;
        collector
    }

    /// Creates an empty collector for auditing a value that this request's stream delivers.
    pub fn for_delivery(&self) -> Self {
        Self::new(self.incoming.clone())
    }

    fn lock_details(&self) -> MutexGuard<'_, AuditDetails> {
        self.details.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns whether the request record has been written.
    pub fn is_request_recorded(&self) -> bool {
        self.lock_details().is_request_recorded
    }

    /// Returns a copy of the details collected so far.
    pub fn details(&self) -> AuditDetails {
        self.lock_details().clone()
    }

    /// Returns the incoming request, if it arrived on this node's listener.
    pub fn incoming(&self) -> Option<&IncomingRequest> {
        self.incoming.as_deref()
    }

    /// Returns the operation implied by the incoming request's method.
    pub fn operation(&self) -> Option<Operation> {
        self.incoming().map(|incoming| incoming.operation)
    }

    /// Sets the path and resolves its mount in the state used for authorization. Resets the details
    /// from any earlier attempt.
    pub fn set_path(&self, path: String, auth_context: token::Context<'_>, barrier: &Arc<Barrier>) {
        // Use a separate view, so that reads for auditing do not enter the request's read set.
        let view = auth_context.view.fork();
        let context = token::Context {
            view: &view,
            ..auth_context
        };

        let mount = Path::parse_logical(path.trim_end_matches('/'))
            .ok()
            .and_then(|path| mount_for_path(context, &path).ok()?);
        // Copy the record, so that a long-lived stream does not retain the whole mount table.
        let mount = mount.map(|mount| Arc::new(MountRecord::clone(&mount)));
        let headers = self.collect_headers(context);

        let mut details = self.lock_details();
        details.headers.extend(headers);
        *details = AuditDetails {
            barrier: Some(Arc::clone(barrier)),
            path,
            mount,
            headers: std::mem::take(&mut details.headers),
            is_request_recorded: details.is_request_recorded,
            ..AuditDetails::default()
        };
    }

    /// Returns the incoming headers to audit, or none if they have been collected already.
    fn collect_headers(&self, context: token::Context<'_>) -> Vec<AuditedHeader> {
        let received = self.incoming().map(|incoming| &incoming.headers);
        match received.filter(|_| self.lock_details().headers.is_empty()) {
            Some(received) => audited_headers(received, context),
            None => Vec::new(),
        }
    }

    /// Collects only the headers, for a request that another node authorizes.
    pub fn capture_headers(&self, context: token::Context<'_>) {
        let headers = self.collect_headers(context);
        self.lock_details().headers.extend(headers);
    }

    /// Forgets the mount, because the request's namespace does not exist.
    pub fn clear_mount(&self) {
        self.lock_details().mount = None;
    }

    /// Records that the caller cannot make the request in its namespace.
    pub fn set_denied(&self) {
        self.lock_details().allowed = Some(false);
    }

    /// Sets the authenticated caller.
    pub fn set_caller(&self, caller: &CallerToken) {
        self.lock_details().caller = Some(caller.clone());
    }

    /// Sets the user of a login.
    pub fn set_login_user(&self, user: Option<LoginUser>) {
        self.lock_details().login_user = user.map(Arc::new);
    }

    /// Records the authorization result and the deciding rule.
    pub fn set_authorization(
        &self,
        context: token::Context<'_>,
        caller: &CallerToken,
        access: Result<RequiredAccess<'_>, &Error>,
    ) {
        let is_allowed = access.is_ok();
        let (operation, rule) = match access {
            Ok(access) => {
                let suffix = if access.operation.is_list() && !access.path.ends_with('/') {
                    "/"
                } else {
                    ""
                };
                let path = [&access.path, suffix].concat();

                let view = context.view.fork();
                let context = token::Context {
                    view: &view,
                    ..context
                };
                let acl = caller.entry().acl(context).ok();
                let rule = acl
                    .as_ref()
                    .and_then(|acl| acl.normalize(context, &path).ok())
                    .map(|found| found.acl.unbounded().deciding_rule(&found.path));
                (Some(access.operation), rule)
            }
            Err(error) => match &error.denial {
                Some(denial) => (Some(denial.operation), Some(denial.rule.clone())),
                None => return,
            },
        };

        let mut details = self.lock_details();
        (details.allowed, details.operation, details.rule) = (Some(is_allowed), operation, rule);
        details.fields = operation.and_then(|operation| details.fields_for(operation));
    }

    /// Records that the request needs no token on this listener.
    pub fn set_unauthenticated(&self, operation: Operation) {
        let mut details = self.lock_details();
        (details.allowed, details.operation, details.rule) = (Some(true), Some(operation), None);
        details.caller = None;
        details.fields = details.fields_for(operation);
    }

    /// Marks the request record as written, and stores what the transaction is about to create.
    pub fn mark_request_recorded(&self, created: CreatedRecords) {
        let mut details = self.lock_details();
        (details.is_request_recorded, details.created) = (true, created);
        self.mark_recorded();
    }

    /// Sets whether another node serves the request and records its response.
    pub fn set_forwarded(&self, forwarded: bool) {
        self.lock_details().is_forwarded = forwarded;
        if forwarded {
            self.mark_recorded();
        }
    }

    /// Leaves the request out of the log, like those that the listener sheds. Waiting for a device
    /// would use the capacity that the rejection protects.
    pub fn set_shed(&self) {
        self.lock_details().is_shed = true;
        self.mark_recorded();
    }

    /// Marks the incoming request as audited by the pipeline, so that it is not recorded twice.
    pub fn mark_recorded(&self) {
        if let Some(incoming) = &self.incoming {
            incoming.mark_recorded();
        }
    }
}

impl AuditDetails {
    /// Returns the endpoint's audit field settings. Returns `None` under `sys/wrapping/`, so that
    /// all values are hashed: a wrapped response comes from another path, whose settings are
    /// unknown here.
    fn fields_for(&self, operation: Operation) -> Option<AuditedFields> {
        if self.path.starts_with("sys/wrapping/") {
            return None;
        }
        let fields_for_mount = |mount| AuditedFields::for_request(mount, &self.path, operation);
        Some(
            self.mount
                .as_deref()
                .map(fields_for_mount)
                .unwrap_or_default(),
        )
    }
}

/// Returns the received headers that are configured for auditing.
fn audited_headers(received: &HeaderMap, context: token::Context<'_>) -> Vec<AuditedHeader> {
    let audited = context
        .cache
        .audited_headers
        .singleton(&context.view.in_namespace(&Namespace::ROOT))
        .ok()
        .flatten();
    let audited = audited.iter().flat_map(|audited| audited.iter());
    let headers = audited.flat_map(|(name, hashed)| {
        let values = received.get_all(name.as_str()).iter();
        values.map(move |value| AuditedHeader {
            name: name.clone(),
            value: String::from_utf8_lossy(value.as_bytes()).into_owned(),
            // A one-time code is still valid if the login fails for another reason.
            hashed: *hashed || name == tenure_proto::MFA_HEADER,
        })
    });
    headers.collect()
}
