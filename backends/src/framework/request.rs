//! The input of an endpoint handler: the resolved path, the request fields, and the transaction for
//! its writes.

use std::ops::Deref;

use tenure_core::{
    lease::{
        GrantedLease, LeaseInfo,
        credential::{self, LocalCredential, NewCredential},
    },
    policy::Identity,
    random::Random,
    request_error::RequestError,
    state::{MountRecord, Txn},
    token::{CallerToken, Context, ErrorKind, TokenError},
    types::{Path, Secret, Ttl, UnixMillis},
};
use zeroize::Zeroizing;

use super::{
    aws::{AwsCall, AwsOutcome, AwsValues},
    database::{DatabaseCall, DatabaseOutcome},
    errors::{UNREACHABLE, bad_page_token, external_rejection, external_unreachable},
    external_call::{
        Computation, ExternalCall, ExternalCalls, ExternalResult, HttpError, HttpMode,
        HttpResponse, HttpsRequest, KeyComputation, OutboundCall, Pending, ServiceAccount,
    },
    follow_up::{AfterCommit, CreateCredential, FollowUp, PendingCredential},
    node_access::{NodeAccess, NodeResource},
    pattern::Capture,
    values::Body,
};

/// A computation rejected its input. This is an internal error, because this crate built the input.
const NOT_COMPUTED: RequestError = RequestError::new(
    ErrorKind::Storage,
    "STORAGE",
    "failed to process the input of an internal computation",
);

/// A request's resolved path, and the state against which the request is evaluated.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The view of the stored state, the token revocations, the TTL limits and the current time.
    pub context: Context<'a>,
    /// The authenticated caller, or `None` for a login. It may belong to an ancestor of the mount's
    /// namespace, so use [`Self::caller_identity`] for its entity.
    pub caller: Option<&'a CallerToken>,
    /// The mount that serves the path.
    pub mount: &'a MountRecord,
    pub(crate) captures: &'a [Capture<'a>],
}

impl<'a> Scope<'a> {
    /// Returns the mount's access to the node's own identity and files, if it has any.
    pub fn node_access(&self) -> Option<NodeAccess> {
        NodeAccess::for_view(self.context.view)
    }

    /// Creates a scope without a caller or a path, for reading the mount's settings.
    pub(crate) fn for_mount(context: Context<'a>, mount: &'a MountRecord) -> Self {
        Self {
            context,
            caller: None,
            mount,
            captures: &[],
        }
    }

    /// Returns the caller's entity, if it has one in the mount's namespace. The names, groups and
    /// metadata of an ancestor's entity could equal those of a local one.
    pub fn caller_identity(&self) -> Option<Identity> {
        let entry = self.caller?.entry();

        if entry.record().namespace == *self.context.namespace() {
            entry.identity()
        } else {
            None
        }
    }

    /// Like [`Self::caller_identity`], but fails without an entity. `problem` is the message for a
    /// token of the mount's namespace.
    pub(crate) fn require_identity(&self, problem: &'static str) -> Result<Identity, RequestError> {
        let token = self.caller.map(|caller| caller.entry().record());
        if token.is_some_and(|token| token.namespace != *self.context.namespace()) {
            return Err(RequestError::invalid(
                "the token belongs to a parent namespace, and has no entity in this one; log in \
                 with an auth method of this namespace",
            ));
        }

        self.caller_identity()
            .ok_or_else(|| RequestError::invalid(problem))
    }

    /// Returns the caller's display name. That of an ancestor's token starts with its namespace, as
    /// in `/shop/userpass-ann`.
    pub(crate) fn caller_display_name(&self) -> String {
        let Some(token) = self.caller.map(|caller| caller.entry().record()) else {
            return String::new();
        };

        let name = token.display_name.as_str();
        if token.namespace == *self.context.namespace() {
            name.to_owned()
        } else {
            format!("/{}{name}", token.namespace.path())
        }
    }

    /// Returns the ID of the mount's namespace, as responses show it.
    pub(crate) fn namespace_id(&self) -> String {
        self.context.namespace().id().to_string()
    }

    /// Returns the mount's path from the root namespace.
    pub(crate) fn full_mount_path(&self) -> String {
        [self.context.namespace().path(), self.mount.path.as_str()].concat()
    }

    /// Returns the name that a variable captured, in the form that policies authorized.
    pub fn name(&self, variable: &str) -> String {
        let capture = self
            .captures
            .iter()
            .find(|capture| capture.name == variable);
        capture
            .and_then(|capture| capture.normalized.clone())
            .unwrap_or_else(|| self.segments(variable).join("/"))
    }

    /// Returns the segment that `{name}` captured.
    pub fn segment(&self, name: &str) -> &'a str {
        self.segments(name).first().copied().unwrap_or_default()
    }

    /// Returns the segments that `{name...}` captured.
    pub fn segments(&self, name: &str) -> &'a [&'a str] {
        let mut captures = self.captures.iter();
        let capture = captures.find(|capture| capture.name == name);
        capture.map_or(&[], |capture| &capture.segments)
    }
}

/// The requested page of a list.
#[derive(Clone, Copy, Default)]
pub struct Page<'a> {
    /// The token from the previous page. Empty for the first page.
    pub after: &'a str,
    /// Maximum number of rows.
    pub limit: usize,
}

impl Page<'_> {
    /// Decodes the page token with `read`. Returns `None` for the first page.
    ///
    /// # Errors
    /// Fails if the token is not valid for this list.
    pub fn start<T>(
        &self,
        read: impl FnOnce(&[u8]) -> Option<T>,
    ) -> Result<Option<T>, RequestError> {
        if self.after.is_empty() {
            return Ok(None);
        }
        let bytes = hex::decode(self.after).ok();
        let start = bytes.and_then(|bytes| read(&bytes));
        start.map(Some).ok_or_else(bad_page_token)
    }
}

/// An authorized request. Does not implement `Debug` because it may hold secrets.
pub struct Request<'a> {
    pub(crate) scope: Scope<'a>,
    /// The requested page, for a list.
    pub page: Page<'a>,
    /// The planned writes.
    pub txn: Txn,
    /// A source of randomness.
    pub random: &'a mut dyn Random,
    pub(crate) body: &'a Body<'a>,
    pub(crate) calls: &'a ExternalCalls,
    pub(crate) after_commit: AfterCommit,
}

impl<'a> Deref for Request<'a> {
    type Target = Scope<'a>;

    fn deref(&self) -> &Scope<'a> {
        &self.scope
    }
}

impl<'a> Request<'a> {
    /// Creates a request for the first page, with nothing planned yet.
    pub(crate) fn new(
        scope: Scope<'a>,
        body: &'a Body<'a>,
        random: &'a mut dyn Random,
        calls: &'a ExternalCalls,
    ) -> Self {
        Self {
            scope,
            page: Page::default(),
            txn: Txn::default(),
            random,
            body,
            calls,
            after_commit: AfterCommit::default(),
        }
    }

    /// Returns a copy of the request with another body and its own empty transaction.
    pub(crate) fn with_body<'b>(&'b mut self, body: &'b Body<'b>) -> Request<'b> {
        Request {
            scope: self.scope,
            page: self.page,
            txn: Txn::default(),
            random: &mut *self.random,
            body,
            calls: self.calls,
            after_commit: AfterCommit::default(),
        }
    }

    /// Returns the result of an external call.
    ///
    /// # Errors
    /// The call has not run yet. The handler returns this with `?`, and runs again once the result
    /// is available.
    pub fn call_external(&self, call: ExternalCall) -> Result<&'a ExternalResult, Pending> {
        self.calls.call(call)
    }

    /// Returns the output of a slow computation.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]), or if the input is invalid.
    pub fn compute(
        &self,
        work: Computation,
        input: Zeroizing<Vec<u8>>,
    ) -> Result<&'a [u8], RequestError> {
        match self.call_external(ExternalCall::Compute {
            computation: work,
            input,
        })? {
            ExternalResult::Computed(Some(output)) => Ok(output),
            _ => Err(NOT_COMPUTED),
        }
    }

    /// Call this before reading or encoding so much state that other requests would be delayed.
    ///
    /// # Errors
    /// Fails until the request is planned on a worker (see [`Self::call_external`]).
    pub fn begin_slow_plan(&self) -> Result<(), Pending> {
        self.call_external(ExternalCall::SlowPlan).map(drop)
    }

    /// Returns a revision that includes every write acknowledged before the request began, if one
    /// is known. It stays the same when the request is planned again on a newer state.
    pub fn confirmed_revision(&self) -> Option<u64> {
        self.calls.confirmed_revision
    }

    /// Returns the value that `create` returned when this request first asked for `name`. Use it
    /// for a time or a random value in the input of a computation, which must be the same each time
    /// the request is planned.
    pub fn remember(
        &self,
        name: &'static str,
        create: impl FnOnce() -> Option<Zeroizing<Vec<u8>>>,
    ) -> Option<Zeroizing<Vec<u8>>> {
        let remembered = &self.calls.remembered;
        if let Some((_, value)) = remembered.borrow().iter().find(|(known, _)| *known == name) {
            return Some(value.clone());
        }
        let value = create()?;
        remembered.borrow_mut().push((name, value.clone()));
        Some(value)
    }

    /// Returns the time at which this request first called this function. See [`Self::remember`].
    pub fn stable_now(&self) -> UnixMillis {
        let now = self.context.now;
        let bytes = self.remember("now", || Some(now.get().to_be_bytes().to_vec().into()));
        let bytes = bytes.and_then(|bytes| bytes.as_slice().try_into().ok());
        bytes.map_or(now, |bytes| UnixMillis::new(u64::from_be_bytes(bytes)))
    }

    /// Returns the outputs of a chunked computation, in input order.
    ///
    /// # Errors
    /// See [`Self::compute`].
    pub fn compute_parts(
        &self,
        work: KeyComputation,
        inputs: Vec<Zeroizing<Vec<u8>>>,
    ) -> Result<Vec<&'a [u8]>, RequestError> {
        let ExternalResult::ComputedParts(outputs) =
            self.call_external(ExternalCall::ComputeParts {
                computation: work,
                inputs,
            })?
        else {
            return Err(NOT_COMPUTED);
        };
        outputs
            .iter()
            .map(|output| output.as_ref())
            .map(|output| output.map(|output| output.as_slice()))
            .collect::<Option<_>>()
            .ok_or(NOT_COMPUTED)
    }

    /// Returns the response to an HTTP request, or why there is none.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]).
    pub fn call_http(
        &self,
        call: OutboundCall,
    ) -> Result<Result<&'a HttpResponse, HttpError>, Pending> {
        Ok(
            match self.call_external(ExternalCall::Http(Box::new(call)))? {
                ExternalResult::Http(result) => result.as_ref().map_err(HttpError::clone),
                _ => Err(HttpError::outage("the request has no response")),
            },
        )
    }

    /// Returns the status and body of the response to a [repeatable](HttpMode::Repeatable) request.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]), or with a retryable error
    /// if the server is unreachable.
    pub fn call_https(&self, request: HttpsRequest) -> Result<(u16, &'a [u8]), RequestError> {
        let mode = HttpMode::Repeatable;
        let response = self
            .call_http(OutboundCall { request, mode })?
            .map_err(|_| UNREACHABLE)?;
        Ok((response.status, response.body.as_slice()))
    }

    /// Returns the service account of this node's pod, if it has one.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]).
    pub fn service_account(&self, node: NodeAccess) -> Result<Option<&'a ServiceAccount>, Pending> {
        let call = ExternalCall::ServiceAccount(node);
        Ok(match self.call_external(call)? {
            ExternalResult::ServiceAccount(account) => account.as_ref(),
            _ => None,
        })
    }

    /// Returns the API address of the active node.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]), or if no node is active.
    pub fn active_api_address(&self) -> Result<&'a str, RequestError> {
        match self.call_external(ExternalCall::ActiveApiAddress)? {
            ExternalResult::ActiveApiAddress(Some(address)) => Ok(address),
            _ => Err(UNREACHABLE.with_message("the active node's address is not known; retry")),
        }
    }

    /// Returns the result of a database call.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]).
    pub fn call_database(&self, call: DatabaseCall) -> Result<&'a DatabaseOutcome, RequestError> {
        self.calls.call_database(call)
    }

    /// Returns the values in the response to an AWS call.
    ///
    /// # Errors
    /// Fails while the result is pending (see [`Self::call_external`]), or if AWS rejects the call
    /// or is unreachable.
    pub fn call_aws(&self, call: AwsCall) -> Result<&'a AwsValues, RequestError> {
        if call.account.keys.is_none() {
            NodeResource::AwsCredentials
                .require(call.account.node)
                .map_err(|problem| RequestError::argument("access_key", problem))?;
        }

        match self.call_external(ExternalCall::Aws(Box::new(call)))? {
            ExternalResult::Aws(AwsOutcome::Done(values)) => Ok(values),
            ExternalResult::Aws(AwsOutcome::Refused { code, message }) => {
                Err(external_rejection(&format!("{code}: {message}")))
            }
            ExternalResult::Aws(AwsOutcome::Unreachable(problem)) => {
                Err(external_unreachable(problem))
            }
            _ => Err(UNREACHABLE),
        }
    }

    /// Like [`Self::call_aws`], but returns `None` if AWS rejects the call with the error `code`.
    pub(crate) fn call_aws_unless(
        &self,
        code: &str,
        call: AwsCall,
    ) -> Result<Option<&'a AwsValues>, RequestError> {
        match self.call_external(ExternalCall::Aws(Box::new(call.clone())))? {
            ExternalResult::Aws(AwsOutcome::Refused { code: found, .. }) if found == code => {
                Ok(None)
            }
            _ => self.call_aws(call).map(Some),
        }
    }

    /// Creates a non-renewable lease for a credential that expires on its own after `ttl`.
    ///
    /// # Errors
    /// Fails if the caller's token cannot hold a lease, or a quota is exceeded.
    pub fn issue_fixed_lease(
        &mut self,
        path: Path,
        ttl: Ttl,
    ) -> Result<GrantedLease, RequestError> {
        let caller = self.caller.ok_or(TokenError::InvalidToken)?;
        let plan = credential::grant_self_expiring(self.context, caller, path, ttl, self.random)?;
        self.txn.append(plan.txn);
        Ok(plan.response)
    }

    /// Creates a non-renewable lease of exactly `ttl` for a credential that exists once this
    /// request commits. When the lease ends, the backend's revoke hook receives `data`.
    ///
    /// # Errors
    /// Fails if the caller's token cannot hold a lease, or a quota is exceeded.
    pub fn issue_local_lease(
        &mut self,
        path: Path,
        ttl: Ttl,
        data: Vec<u8>,
    ) -> Result<GrantedLease, RequestError> {
        let caller = self.caller.ok_or(TokenError::InvalidToken)?;
        let new = LocalCredential {
            path,
            mount: self.mount.id,
            data: Secret::new(data),
            ttl,
        };
        let plan = credential::issue_local(self.context, caller, new, self.random)?;
        self.txn.append(plan.txn);
        Ok(plan.response)
    }

    /// Creates a lease for the caller's token, and schedules the credential's creation for after
    /// the commit. The response is sent once the credential exists.
    ///
    /// # Errors
    /// Fails if the caller's token cannot hold a lease, or a quota is exceeded.
    pub fn issue<M: Into<CreateCredential>>(
        &mut self,
        new: NewCredential<'_>,
        create: impl FnOnce(&LeaseInfo) -> M,
    ) -> Result<GrantedLease, RequestError> {
        let caller = self.caller.ok_or(TokenError::InvalidToken)?;
        let plan = credential::issue(self.context, caller, new, self.random)?;
        self.txn.append(plan.txn);
        let lease = &plan.response.info.id;
        self.follow_up(FollowUp::Issue(Box::new(PendingCredential {
            lease: self.context.view.name_chain(lease.segments()),
            started_at: self.context.now,
            revision: self.context.view.revision(),
            create: create(&plan.response.info).into(),
            request: None,
        })));
        Ok(plan.response)
    }

    /// Schedules external work for after the commit. The response waits for it.
    pub fn follow_up(&mut self, follow_up: FollowUp) {
        self.after_commit.follow_up = Some(follow_up);
    }

    /// Writes a warning to the server's log if this plan succeeds. It must not contain a secret.
    pub fn log_warning(&mut self, message: String) {
        self.after_commit.log_warnings.push(message);
    }
}
