//! External calls: how a backend obtains anything outside the state, such as a slow computation or
//! an external system's response. A handler only plans a request: it computes the writes and
//! response without committing them. It stops at the first call without a result. The pipeline
//! executes that call while it holds no snapshot of the state, then runs the handler again.
//!
//! A stopped plan has no result. [`ExternalCalls::plan`] discards whatever its handler returns, so
//! the handler can neither turn [`Pending`] into a failure nor continue without the call.

mod http;

use std::{any::Any, cell::RefCell, sync::Arc};

pub use tenure_core::outbound::HttpsRequest;
use tenure_core::{
    cache::PrivateKeyCache, request_error::RequestError, token::ErrorKind, types::Secret,
};
use zeroize::Zeroizing;

pub use self::http::{Download, HttpError, HttpMode, HttpResponse, HttpResult, OutboundCall};
use super::{
    acme::{ChallengeCall, ChallengeError, NonceExchange},
    aws::{AwsCall, AwsOutcome},
    database::{DatabaseCall, DatabaseOutcome},
    errors::UNREACHABLE,
    failed_logins::FailedLogins,
    google::GoogleIdentity,
    intent::IntentRecord,
    ldap::{LdapCall, LdapOutcome},
    lockout::LoginTracker,
    node_access::NodeAccess,
};

/// An operation that runs outside planning. Does not implement `Debug` because it may hold secrets.
#[derive(Clone, PartialEq, Eq)]
pub enum ExternalCall {
    /// A computation that takes milliseconds or longer. It may use its own randomness.
    Compute {
        /// The function to run.
        computation: Computation,
        /// The input.
        input: Zeroizing<Vec<u8>>,
    },
    /// A computation in short chunks, between which other requests can run. It has its own queue,
    /// so it does not wait behind slow computations.
    ComputeParts {
        /// The function to run on each input.
        computation: KeyComputation,
        /// The inputs.
        inputs: Vec<Zeroizing<Vec<u8>>>,
    },
    /// Announces that the handler itself is slow. The request's later plans wait for a worker, and
    /// do not block other requests.
    SlowPlan,
    /// An HTTP request.
    Http(Box<OutboundCall>),
    /// Read-only queries to a rate-limited web API. They run concurrently, and are retried while the
    /// API throttles them or fails. Plain HTTP is allowed. Runs only on the active node.
    ApiQueries(Vec<HttpsRequest>),
    /// Obtains a token with these scopes for the node's Google Cloud identity. Runs only on the
    /// active node.
    GoogleIdentity(NodeAccess, &'static [&'static str]),
    /// A database call. Runs only on the active node.
    Database(Box<DatabaseCall>),
    /// Reads the Kubernetes service account of the node's pod.
    ServiceAccount(NodeAccess),
    /// Looks up the URL of the Kubernetes API in the environment of this node.
    KubernetesAddress(NodeAccess),
    /// Looks up the API address of the active node.
    ActiveApiAddress,
    /// An AWS call. Runs only on the active node.
    Aws(Box<AwsCall>),
    /// An LDAP login or renewal. Runs only on the active node.
    Ldap(Box<LdapCall>),
    /// Spends an ACME nonce, which may be empty, and obtains a new one. Runs only on the active node.
    AcmeNonce(String),
    /// Validates an ACME challenge. Runs only on the active node.
    AcmeChallenge(Box<ChallengeCall>),
    /// Commits an intent record before the request continues. The record holds the information
    /// needed to clean up if the request is interrupted.
    WriteIntent(IntentRecord),
}

impl ExternalCall {
    /// Returns whether only the active node may execute this call, because it acts for the whole
    /// cluster.
    pub fn is_for_active_node(&self) -> bool {
        match self {
            Self::ApiQueries(_) | Self::GoogleIdentity(..) => true,
            Self::AcmeNonce(_) | Self::AcmeChallenge(_) => true,
            Self::Database(_) | Self::Aws(_) | Self::Ldap(_) | Self::WriteIntent(_) => true,
            Self::Http(call) => match call.mode {
                HttpMode::AtMostOnce | HttpMode::Document(_) => true,
                HttpMode::Kubernetes => call.request.method != "GET",
                HttpMode::Repeatable | HttpMode::Download(_) => false,
            },
            Self::Compute { .. }
            | Self::ComputeParts { .. }
            | Self::SlowPlan
            | Self::ActiveApiAddress
            | Self::KubernetesAddress(_)
            | Self::ServiceAccount(_) => false,
        }
    }

    /// Returns whether this call's result also serves as the result of `other`.
    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Database(completed_call), Self::Database(requested)) => {
                completed_call.covers(requested)
            }
            _ => self == other,
        }
    }
}

/// A named function. The name lets two external calls be compared.
#[derive(Clone, Copy)]
pub struct Computation<F = fn(&[u8]) -> Output> {
    /// The name, which must be unique.
    pub name: &'static str,
    /// The function. Returns `None` if the input is invalid.
    pub run: F,
}

/// A computation that can use the node's parsed private keys.
pub type KeyComputation = Computation<fn(&[u8], &PrivateKeyCache) -> Output>;

impl<F> PartialEq for Computation<F> {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

impl<F> Eq for Computation<F> {}

/// A pod's service account. Does not implement `Debug` because it holds a secret.
#[derive(Clone)]
pub struct ServiceAccount {
    /// The token that authenticates the pod to the Kubernetes API. It is rotated periodically.
    pub token: Zeroizing<String>,
    /// The PEM-encoded CA certificates of the Kubernetes API server.
    pub ca_certificates: String,
}

/// The output of a computation, or `None` if the input was invalid.
pub type Output = Option<Zeroizing<Vec<u8>>>;

/// The result of an external call.
#[derive(Clone)]
pub enum ExternalResult {
    /// The output of a computation.
    Computed(Output),
    /// The output for each chunk of a computation.
    ComputedParts(Vec<Output>),
    /// The handler may do its slow work.
    SlowPlanAllowed,
    /// The response to an HTTP request, or why there is none.
    Http(HttpResult),
    /// The response to each query, or why one of them has none.
    ApiQueries(Result<Vec<HttpResponse>, HttpError>),
    /// The node's Google Cloud identity, if it has one.
    GoogleIdentity(Option<GoogleIdentity>),
    /// The result of a database call.
    Database(DatabaseOutcome),
    /// The service account, if the node runs in a pod that has one.
    ServiceAccount(Option<ServiceAccount>),
    /// The URL of the Kubernetes API, or why the environment has none.
    KubernetesAddress(Result<String, String>),
    /// The active node's API address, if an active node is known.
    ActiveApiAddress(Option<String>),
    /// The result of an AWS call.
    Aws(AwsOutcome),
    /// The result of an LDAP call.
    Ldap(LdapOutcome),
    /// Whether the nonce was valid, and the next one.
    AcmeNonce(NonceExchange),
    /// Whether the challenge was met.
    AcmeChallenge(Result<(), ChallengeError>),
    /// The intent record's data, as committed.
    IntentWritten(Secret<Vec<u8>>),
}

impl IntentRecord {
    /// Returns the result to give the request once the record is committed.
    pub fn committed_result(&self) -> ExternalResult {
        ExternalResult::IntentWritten(self.data.clone())
    }
}

/// An external call has not run yet. This is not a failure: the handler returns it with `?`, and runs
/// again once the result is available.
#[derive(Debug)]
#[must_use]
pub struct Pending(());

/// Lets `?` unwind a handler. [`ExternalCalls::plan`] discards the value, so it is visible only if a
/// handler is run where no external call can be executed.
impl From<Pending> for RequestError {
    fn from(_: Pending) -> Self {
        let message = "the request needs an external call, which is not possible here";
        Self::new(ErrorKind::Unavailable, "INTERNAL", message)
    }
}

/// How far a plan got.
#[must_use]
pub enum Planning<T> {
    /// The plan had every external result that it needed, and returned this.
    Finished(T),
    /// The plan stopped at this call. Execute it, [add](ExternalCalls::add) its result, and plan
    /// again.
    Suspended(ExternalCall),
}

/// The name and content of a value that a request computes only once.
type RememberedValue = (&'static str, Zeroizing<Vec<u8>>);

/// The external calls of one request, with their results. When the request is planned again, after
/// a conflict or another external call, no call is repeated.
#[derive(Default)]
pub struct ExternalCalls {
    completed: Vec<(ExternalCall, ExternalResult)>,
    pending: RefCell<Option<ExternalCall>>,
    /// The values that stay the same across plans, by name.
    pub(crate) remembered: RefCell<Vec<RememberedValue>>,
    /// See [`Self::confirm_revision`].
    pub(crate) confirmed_revision: Option<u64>,
    /// What the executor of the calls keeps until the request ends.
    pub guard: Option<Arc<dyn Any + Send + Sync>>,
    /// The request's login state, which decides how its calls are queued.
    pub login: LoginTracker,
}

impl ExternalCalls {
    /// Creates an empty set that uses the node's table of failed logins.
    pub fn new(failed_logins: Arc<FailedLogins>) -> Self {
        Self {
            login: LoginTracker::new(failed_logins),
            ..Self::default()
        }
    }

    /// Plans the request once, with the results obtained so far. Returns the plan's value only if it
    /// did not stop at an external call.
    pub fn plan<T>(&mut self, plan: impl FnOnce(&Self) -> T) -> Planning<T> {
        *self.pending.get_mut() = None;
        let value = plan(self);
        match self.pending.get_mut().take() {
            Some(call) => Planning::Suspended(call),
            None => Planning::Finished(value),
        }
    }

    /// Returns the result of an external call.
    ///
    /// # Errors
    /// The call has not run yet.
    pub fn call(&self, call: ExternalCall) -> Result<&ExternalResult, Pending> {
        if let Some((_, result)) = self
            .completed
            .iter()
            .find(|(completed_call, _)| completed_call.covers(&call))
        {
            return Ok(result);
        }
        // A handler that continues past a pending call acts on a result that it does not have, so
        // its later calls must not be executed.
        self.pending.borrow_mut().get_or_insert(call);
        Err(Pending(()))
    }

    /// Returns the result of a database call.
    pub(crate) fn call_database(
        &self,
        call: DatabaseCall,
    ) -> Result<&DatabaseOutcome, RequestError> {
        match self.call(ExternalCall::Database(Box::new(call)))? {
            ExternalResult::Database(outcome) => Ok(outcome),
            _ => Err(UNREACHABLE),
        }
    }

    /// Returns the database calls that earlier plans of this request made.
    pub(crate) fn completed_database_calls(&self) -> impl Iterator<Item = &DatabaseCall> {
        self.completed.iter().filter_map(|(call, _)| match call {
            ExternalCall::Database(call) => Some(&**call),
            _ => None,
        })
    }

    /// Returns whether an earlier plan stopped at [`ExternalCall::SlowPlan`].
    pub fn has_slow_plan(&self) -> bool {
        let mut completed = self.completed.iter();
        completed.any(|(call, _)| matches!(call, ExternalCall::SlowPlan))
    }

    /// Records that the state at `revision` has every write that was acknowledged before the
    /// request began. Only the first such revision is kept.
    pub fn confirm_revision(&mut self, revision: u64) {
        self.confirmed_revision.get_or_insert(revision);
    }

    /// Stores the result of an external call.
    pub fn add(&mut self, call: ExternalCall, result: ExternalResult) {
        self.completed.push((call, result));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        document::{DocumentKind, DocumentOptions},
        errors::LOGIN_DENIED,
    };

    #[test]
    fn handler_cannot_replace_or_ignore_a_pending_call() {
        type Handler = fn(&ExternalCalls) -> Result<(), RequestError>;
        const CALL: ExternalCall = ExternalCall::ActiveApiAddress;
        let returns: Handler = |calls| Ok(calls.call(CALL).map(drop)?);
        let replaces: Handler = |calls| calls.call(CALL).map(drop).map_err(|_| LOGIN_DENIED);
        let ignores: Handler = |calls| calls.call(CALL).map(drop).or(Ok(()));
        let falls_back: Handler = |calls| {
            let result = calls.call(CALL);
            result.or_else(|_| calls.call(ExternalCall::SlowPlan))?;
            Ok(())
        };
        for handler in [returns, replaces, ignores, falls_back] {
            let mut calls = ExternalCalls::default();
            assert!(matches!(
                calls.plan(handler),
                Planning::Suspended(ExternalCall::ActiveApiAddress)
            ));
            calls.add(CALL, ExternalResult::ActiveApiAddress(None));
            assert!(matches!(calls.plan(handler), Planning::Finished(Ok(()))));
        }
    }

    #[test]
    fn standby_sends_only_repeatable_requests_and_downloads() {
        let document = DocumentOptions {
            kind: DocumentKind {
                name: "any",
                check: |_, _| Ok(()),
            },
            cache: None,
            refresh: false,
        };
        let download = Download {
            description: "a CRL",
            bytes_max: 1,
            retries: 0,
            time_limit_ms: 1,
        };
        for (mode, is_for_active_node) in [
            (HttpMode::Repeatable, false),
            (HttpMode::Download(download), false),
            (HttpMode::AtMostOnce, true),
            (HttpMode::Document(document), true),
        ] {
            let request = OutboundCall::document(String::new(), "", document).request;
            let call = ExternalCall::Http(Box::new(OutboundCall { request, mode }));
            assert_eq!(call.is_for_active_node(), is_for_active_node);
        }
    }
}
