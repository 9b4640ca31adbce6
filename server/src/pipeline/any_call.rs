//! Type-erased calls, so that the pipeline is compiled once instead of once per message type.
//!
//! To plan a call is to compute its writes and response without committing them. Its effect is work
//! on this node after any commit, such as sealing. A `Permit` proves authorization, and a `Scope`
//! is the caller and the state that the call reads.

use bytes::Bytes;
use prost::Message;
use tenure_core::{
    policy::Operation,
    state::Urgency,
    token::{self, Action, Permit, RequiredAccess},
    types::{Namespace, TokenId},
};
use tenure_proto::Rpc;
use zeroize::Zeroizing;

use super::{
    Access, Call, CallResponse, Effect, EffectContext, Generated, ListOptions, Planned, Scope,
    ShareCharge, UnauthenticatedEndpoint, UnauthenticatedPlan, UnauthenticatedScope,
};
use crate::error::Error;

/// Adds the secrets that an external system generated to an encoded, planned response.
pub type CompleteResponse = fn(Bytes, Generated) -> Result<CallResponse, Error>;

fn complete<C: Call>(planned: Bytes, generated: Generated) -> Result<CallResponse, Error> {
    let mut response: C::Answer = CallResponse::encoded(planned).into_message()?;
    C::complete(&mut response, generated);
    Ok(CallResponse::new(response))
}

/// The static properties of a call type.
#[derive(Clone, Copy, Debug)]
pub struct CallKind {
    /// The gRPC method path.
    pub method: &'static str,
    /// The full name of the request message.
    pub message: &'static str,
    /// Where the call is executed.
    pub access: Access,
    /// See [`Call::UNAUTHENTICATED`].
    pub unauthenticated: Option<UnauthenticatedEndpoint>,
    /// See [`Call::ALLOWS_STALE_STATE`].
    pub allows_stale_state: bool,
    /// See [`Call::IN_NAMESPACES`].
    pub in_namespaces: bool,
    /// Whether [`Call::LIST`] is set.
    pub is_list: bool,
    /// See [`Call::URGENCY`].
    pub urgency: Urgency,
}

impl CallKind {
    /// Returns the default properties for a request type with this access.
    pub const fn new<R: Rpc>(access: Access) -> Self {
        Self {
            method: R::METHOD,
            message: R::MESSAGE,
            access,
            unauthenticated: None,
            allows_stale_state: false,
            in_namespaces: false,
            is_list: false,
            urgency: Urgency::Ordinary,
        }
    }
}

/// A call with its message type erased.
pub trait AnyCall: Send + Sync {
    /// Returns the call's static properties.
    fn kind(&self) -> CallKind;
    /// Returns the logical path used for policies and rate limits, or an empty string if there is
    /// none.
    fn path(&self) -> String;
    /// Returns the operation that policies must allow, if any.
    fn operation(&self) -> Option<Operation> {
        None
    }
    /// Encodes the request message.
    fn encode(&self) -> Zeroizing<Vec<u8>>;
    /// Returns the encoded size of the request message.
    fn encoded_len(&self) -> usize;
    /// See [`Call::select_namespace`].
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
    /// See [`Call::revokes_caller`].
    fn revokes_caller(&self) -> bool {
        false
    }
    /// See [`Call::runs_in_closing_namespace`].
    fn runs_in_closing_namespace(&self, _context: token::Context<'_>) -> bool {
        false
    }
    /// See [`Call::routed_path`].
    fn routed_path(&self) -> Option<&str> {
        None
    }
    /// See [`Call::routed_path_mut`].
    fn routed_path_mut(&mut self) -> Option<&mut String> {
        None
    }
    /// See [`Call::runs_on_standby`].
    fn runs_on_standby(&self, _context: token::Context<'_>) -> bool {
        false
    }
    /// See [`Call::is_mount_lookup`].
    fn is_mount_lookup(&self) -> bool {
        false
    }
    /// See [`Rpc::request_id`].
    fn request_id(&self) -> &str {
        ""
    }
    /// See [`Call::data`].
    fn data(&self) -> Option<&[u8]> {
        None
    }
    /// See [`Call::share_charge`].
    fn share_charge(&self) -> Option<ShareCharge<'_>> {
        None
    }
    /// Routes the call and checks that the caller is allowed to make it.
    ///
    /// # Errors
    /// The error to return to the caller.
    fn authorize<'a>(&'a self, scope: Scope<'a>) -> Result<Box<dyn AuthorizedCall + 'a>, Error>;
    /// See [`Call::reauthorize`].
    ///
    /// # Errors
    /// The error to return to the caller.
    fn reauthorize(&self, scope: Scope<'_>) -> Result<(), Error> {
        self.authorize(scope).map(drop)
    }
    /// See [`Call::plan_unauthenticated`].
    fn plan_unauthenticated(
        &self,
        _scope: &UnauthenticatedScope<'_>,
    ) -> Option<UnauthenticatedPlan<CallResponse>> {
        None
    }
    /// Returns the default response, for a call that was not planned.
    fn default_response(&self) -> CallResponse;
    /// See [`Call::effect`].
    fn effect<'a>(&'a self, _context: &'a EffectContext<'a>) -> Option<Effect<'a, CallResponse>> {
        None
    }
    /// See [`Call::complete`].
    fn completion(&self) -> CompleteResponse {
        |planned, _| Ok(CallResponse::encoded(planned))
    }
}

/// A call that has been authorized, with the state that it was authorized on.
pub trait AuthorizedCall {
    /// Returns the path and operation that were authorized.
    fn access(&self) -> RequiredAccess<'_>;
    /// Plans the call.
    ///
    /// # Errors
    /// The error to return to the caller.
    fn plan(&self, options: &ListOptions) -> Result<Planned<CallResponse>, Error>;
}

struct TypedAuthorizedCall<'a, C: Call> {
    call: &'a C,
    permit: Permit<'a, C::Action>,
    scope: Scope<'a>,
}

impl<C: Call> AuthorizedCall for TypedAuthorizedCall<'_, C> {
    fn access(&self) -> RequiredAccess<'_> {
        self.permit.action().required_access()
    }

    fn plan(&self, options: &ListOptions) -> Result<Planned<CallResponse>, Error> {
        let planned = match C::LIST {
            Some(list) => (list.plan)(self.call, &self.permit, &self.scope, options),
            None => self.call.plan(&self.permit, &self.scope),
        };
        let planned = planned.map_err(|error| error.at_path(&AnyCall::path(self.call)))?;
        Ok(planned.map(CallResponse::new))
    }
}

impl<C: Call> AnyCall for C {
    fn kind(&self) -> CallKind {
        CallKind {
            unauthenticated: C::UNAUTHENTICATED,
            allows_stale_state: C::ALLOWS_STALE_STATE,
            in_namespaces: C::IN_NAMESPACES,
            is_list: C::LIST.is_some(),
            urgency: C::URGENCY,
            ..CallKind::new::<C>(C::ACCESS)
        }
    }

    fn path(&self) -> String {
        let action = self.action();
        action.map_or_else(
            |_| self.fallback_path().to_owned(),
            |action| action.required_access().path.into_owned(),
        )
    }

    fn operation(&self) -> Option<Operation> {
        Some(self.action().ok()?.required_access().operation)
    }

    fn encode(&self) -> Zeroizing<Vec<u8>> {
        Zeroizing::new(self.encode_to_vec())
    }

    fn encoded_len(&self) -> usize {
        Message::encoded_len(self)
    }

    fn select_namespace(
        &self,
        context: token::Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        Call::select_namespace(self, context, token)
    }

    fn revokes_caller(&self) -> bool {
        Call::revokes_caller(self)
    }

    fn runs_in_closing_namespace(&self, context: token::Context<'_>) -> bool {
        Call::runs_in_closing_namespace(self, context)
    }

    fn routed_path(&self) -> Option<&str> {
        Call::routed_path(self)
    }

    fn routed_path_mut(&mut self) -> Option<&mut String> {
        Call::routed_path_mut(self)
    }

    fn runs_on_standby(&self, context: token::Context<'_>) -> bool {
        Call::runs_on_standby(self, context)
    }

    fn is_mount_lookup(&self) -> bool {
        Call::is_mount_lookup(self)
    }

    fn request_id(&self) -> &str {
        Rpc::request_id(self)
    }

    fn data(&self) -> Option<&[u8]> {
        Call::data(self)
    }

    fn share_charge(&self) -> Option<ShareCharge<'_>> {
        Call::share_charge(self)
    }

    fn authorize<'a>(&'a self, scope: Scope<'a>) -> Result<Box<dyn AuthorizedCall + 'a>, Error> {
        Ok(Box::new(TypedAuthorizedCall {
            call: self,
            permit: Call::authorize(self, &scope)?,
            scope,
        }))
    }

    fn reauthorize(&self, scope: Scope<'_>) -> Result<(), Error> {
        Call::reauthorize(self, &scope)
    }

    fn plan_unauthenticated(
        &self,
        scope: &UnauthenticatedScope<'_>,
    ) -> Option<UnauthenticatedPlan<CallResponse>> {
        let mut plan = Call::plan_unauthenticated(self, scope)?;
        plan.result = plan
            .result
            .map_err(|error| error.at_path(&AnyCall::path(self)));
        Some(plan.map(CallResponse::new))
    }

    fn default_response(&self) -> CallResponse {
        CallResponse::new(C::Answer::default())
    }

    fn completion(&self) -> CompleteResponse {
        complete::<C>
    }

    fn effect<'a>(&'a self, context: &'a EffectContext<'a>) -> Option<Effect<'a, CallResponse>> {
        let effect = Call::effect(self, context)?;
        Some(Box::pin(async move {
            effect.await.map(|response| response.map(CallResponse::new))
        }))
    }
}
