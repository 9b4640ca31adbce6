//! The [`Call`] trait. A call is a request message that declares the access it needs and has a
//! plan: a function that computes its writes and response without committing them. It may also have
//! a node-local effect: work on this node after the commit, such as sealing. A plan must read state
//! only through its permit: the proof of authorization, which carries the state that was checked.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use tenure_backends::external_call::ExternalCalls;
use tenure_core::{
    state::Urgency,
    token::{self, Action, CallerToken, Permit, authorize},
    types::{Namespace, TokenId},
};
use tenure_proto::Rpc;
use tokio::time::Instant;

use super::{Generated, ListHooks, ListWindow, Planned, UnauthenticatedPlan};
use crate::{error::Error, instance::Instance, requester::Requester};

/// Where a call is executed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// On any unsealed node, against a state that includes every acknowledged write.
    Read,
    /// On the active node.
    Write,
    /// On the active node, unless its endpoint [runs on standbys](Call::runs_on_standby).
    Routed,
    /// On the node that received it. It is never forwarded.
    Local,
}

/// The endpoints that a listener can allow without a token. See `config::UnauthenticatedAccess`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UnauthenticatedEndpoint {
    /// Generating new key shares.
    Rekey,
    /// Generating a root token.
    GenerateRoot,
}

/// How a call counts against the rate limit on submitting unseal and recovery key shares.
#[derive(Clone, Copy)]
pub enum ShareCharge<'a> {
    /// It starts a rekey or generate-root attempt.
    Attempt,
    /// It submits this key share.
    Share(&'a [u8]),
}

/// An API call. Each has one `impl` in `operations/`.
pub trait Call: Rpc {
    /// Where the call is executed.
    const ACCESS: Access;
    /// The action that policies must allow.
    type Action: Action;

    /// Returns the action to authorize. Other validation belongs in the plan, so that only
    /// authorized callers see its errors.
    ///
    /// # Errors
    /// A name that forms part of the logical path is invalid.
    fn action(&self) -> Result<Self::Action, Error>;

    /// Returns the path used for rate limits if [`action`](Self::action) fails, so that an invalid
    /// field cannot bypass them.
    fn fallback_path(&self) -> &str {
        service_prefix(Self::METHOD)
    }

    /// Returns whether the call revokes the caller's token. See [`token::identify_for_revocation`].
    fn revokes_caller(&self) -> bool {
        false
    }

    /// Checks that the caller is allowed to make the call. Calls on mount paths override this to
    /// route the path first.
    ///
    /// # Errors
    /// The error to return to the caller.
    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, Self::Action>, Error> {
        Ok(authorize(scope.context, scope.caller, self.action()?)?)
    }

    /// Plans the call on the permit's state. It must be pure apart from randomness, because it may
    /// run again. A call that has only a node-local effect keeps this default.
    ///
    /// # Errors
    /// The error to return to the caller.
    fn plan(
        &self,
        _permit: &Permit<'_, Self::Action>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        Ok(Planned::read_only(Self::Answer::default()))
    }

    /// Plans a call that needs no token, such as a login. Returns `None` if the call needs one.
    fn plan_unauthenticated(
        &self,
        _scope: &UnauthenticatedScope<'_>,
    ) -> Option<UnauthenticatedPlan<Self::Answer>> {
        None
    }

    /// Whether the call is available outside the root namespace.
    const IN_NAMESPACES: bool = false;

    /// Returns the namespace to run in instead of the requested one, which is the context's. The caller
    /// is authenticated and authorized afterwards, in that namespace.
    ///
    /// # Errors
    /// The state cannot be read.
    fn select_namespace(
        &self,
        _context: token::Context<'_>,
        _token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        Ok(None)
    }

    /// Returns whether the call is available in a namespace that is being deleted.
    fn runs_in_closing_namespace(&self, _context: token::Context<'_>) -> bool {
        false
    }

    /// Returns the request's path, if a client may start it with namespaces.
    fn routed_path(&self) -> Option<&str> {
        None
    }

    /// Like [`routed_path`](Self::routed_path), for removing those namespaces.
    fn routed_path_mut(&mut self) -> Option<&mut String> {
        None
    }

    /// Returns whether any unsealed node can serve the call, like a read.
    fn runs_on_standby(&self, _context: token::Context<'_>) -> bool {
        false
    }

    /// Returns whether the call only finds the mounts that the caller can use. Clients do that
    /// before the request that they were given a token for, so it spends no token use.
    fn is_mount_lookup(&self) -> bool {
        false
    }

    /// Checks that the caller is still allowed to make a call that has already been executed,
    /// before a retry receives the saved response. Only PERMISSION_DENIED is meaningful: other
    /// errors can result from the first attempt's changes.
    ///
    /// # Errors
    /// The error to return to the caller.
    fn reauthorize(&self, scope: &Scope<'_>) -> Result<(), Error> {
        let permit = self.authorize(scope)?;
        self.plan(&permit, scope).map(drop)
    }

    /// The group of endpoints that the call belongs to, if a listener can allow it without a token.
    const UNAUTHENTICATED: Option<UnauthenticatedEndpoint> = None;

    /// Whether the call is served without a quorum, from this node's last known state. The token is
    /// validated against that state, and the response reports that it may be stale. This is for
    /// calls that operators use to diagnose an outage.
    const ALLOWS_STALE_STATE: bool = false;

    /// Set for a [`ListCall`](super::ListCall): its response is a page of names and metadata, which
    /// may be long and holds no secrets.
    const LIST: Option<ListHooks<Self>> = None;

    /// Whether the call is always a renewal or a revocation. An overloaded node admits it as one
    /// even if its own state is too old to plan it.
    const URGENCY: Urgency = Urgency::Ordinary;

    /// Returns the request data, if it is the text of a JSON object. Audit records include it in
    /// that form.
    fn data(&self) -> Option<&[u8]> {
        None
    }

    /// Returns how the call counts against the key share rate limit, if it does.
    fn share_charge(&self) -> Option<ShareCharge<'_>> {
        None
    }

    /// Returns the node-local effect to run after the plan has committed, if any.
    fn effect<'a>(&'a self, _context: &'a EffectContext<'a>) -> Option<Effect<'a, Self::Answer>> {
        None
    }

    /// Adds the secrets that an external system generated to a planned response.
    fn complete(_response: &mut Self::Answer, _generated: Generated) {}
}

/// Returns the logical path prefix of a method's service.
fn service_prefix(method: &str) -> &'static str {
    match method.split(['.', '/']).nth(3) {
        Some("TokenService") => "auth/token",
        Some("AuthService") => "auth",
        Some("LeaseService") => "sys/leases",
        Some("PolicyService") => "sys/policies",
        Some("QuotaService") => "sys/quotas",
        Some("MountService") => "sys/mounts",
        Some("NamespaceService") => "sys/namespaces",
        Some("WrappingService") => "sys/wrapping",
        _ => "sys",
    }
}

/// A call's running node-local effect. It yields the response, or `None` to keep the planned one.
pub type Effect<'a, A> = BoxFuture<'a, Result<Option<A>, Error>>;

/// The node that an effect acts on, and its caller.
pub struct EffectContext<'a> {
    /// This node.
    pub instance: &'a Instance,
    /// The caller.
    pub requester: Requester<'a>,
}

/// Options for a list response.
#[derive(Clone, Debug, Default)]
pub struct ListOptions {
    /// Return all pages as one response, from one state and for one use of the token.
    pub all_pages: bool,
    /// The requested range of names. Unless `all_pages` is set, a limit above a policy's maximum is
    /// lowered instead of denied.
    pub window: ListWindow,
}

/// The state that a call is authorized and planned on, and its caller.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    /// The state, revocations, TTL limits and cluster time.
    pub context: token::Context<'a>,
    /// The namespace that the request names. The context's differs if the call has selected another.
    pub requested: &'a Namespace,
    /// The authenticated caller.
    pub caller: &'a CallerToken,
    /// The request's deadline.
    pub deadline: Instant,
    /// Whether an earlier attempt of this request may have been applied. `None` if an older
    /// standby forwarded it, which would change its HTTP status for a warning that it does not know.
    pub is_retry: Option<bool>,
    /// The results of external calls so far.
    pub external_results: &'a ExternalCalls,
}

/// The state that a call without a token is planned on.
#[derive(Clone, Copy)]
pub struct UnauthenticatedScope<'a> {
    /// The state, revocations, TTL limits and cluster time.
    pub context: token::Context<'a>,
    /// The path of the namespace that the request names, such as `shop/`. The call may select another.
    pub requested_path: &'a str,
    /// The token that the client presented, if any. It has not been validated.
    pub token: Option<&'a TokenId>,
    /// The values of the `X-Vault-MFA` headers.
    pub mfa_headers: &'a [Bytes],
    /// The results of external calls so far.
    pub external_results: &'a ExternalCalls,
}
