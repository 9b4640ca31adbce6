//! Type-erased calls, so that the pipeline is compiled once instead of once per message type.

use bytes::Bytes;
use prost::Message;
use tenure_core::{
    policy::Operation,
    token::{self, Action, Permit, RequiredAccess},
};
use tenure_proto::Rpc;
use zeroize::Zeroizing;

use super::{
    Access, Answer, Call, Effect, EffectContext, ListOptions, Planned, Ration, Scope,
    UnauthenticatedEndpoint, UnauthenticatedScope, lists,
};
use crate::error::Error;

/// Adds the secrets that an external system generated to an encoded, planned response.
pub type Complete = fn(Bytes, Vec<u8>) -> Result<Answer, Error>;

fn complete<C: Call>(planned: Bytes, drawn: Vec<u8>) -> Result<Answer, Error> {
    let mut answer: C::Answer = Answer::encoded(planned).into_message()?;
    C::complete(&mut answer, drawn);
    Ok(Answer::new(answer))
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
    /// See [`Call::SHOWS_LAST_STATE`].
    pub shows_last_state: bool,
    /// See [`Call::IS_LIST`].
    pub is_list: bool,
}

impl CallKind {
    /// Returns the default properties for a request type with this access.
    pub const fn new<R: Rpc>(access: Access) -> Self {
        Self {
            method: R::METHOD,
            message: R::MESSAGE,
            access,
            unauthenticated: None,
            shows_last_state: false,
            is_list: false,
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
    /// See [`Call::runs_on_standby`].
    fn is_anywhere(&self, _context: token::Context<'_>) -> bool {
        false
    }
    /// See [`Call::request_id`].
    fn request_id(&self) -> &str {
        ""
    }
    /// See [`Call::data`].
    fn data(&self) -> Option<&[u8]> {
        None
    }
    /// See [`Call::share_charge`].
    fn ration(&self) -> Option<Ration<'_>> {
        None
    }
    /// Routes the call and checks that the caller is allowed to make it.
    ///
    /// # Errors
    /// The error to return to the caller.
    fn authorize<'a>(&'a self, scope: Scope<'a>) -> Result<Box<dyn Permitted + 'a>, Error>;
    /// See [`Call::still_allowed`].
    ///
    /// # Errors
    /// The error to return to the caller.
    fn still_allowed(&self, scope: Scope<'_>) -> Result<(), Error> {
        self.authorize(scope).map(drop)
    }
    /// See [`Call::plan_unauthenticated`].
    fn plan_unauthenticated(
        &self,
        _scope: &UnauthenticatedScope<'_>,
    ) -> Option<Result<Planned<Answer>, Error>> {
        None
    }
    /// Returns the default response, for a call that was not planned.
    fn no_answer(&self) -> Answer;
    /// See [`Call::effect`].
    fn effect<'a>(&'a self, _on: &'a EffectContext<'a>) -> Option<Effect<'a, Answer>> {
        None
    }
    /// See [`Call::complete`].
    fn completion(&self) -> Complete {
        |planned, _| Ok(Answer::encoded(planned))
    }
}

/// A call that has been authorized, with the state that it was authorized on.
pub trait Permitted {
    /// Returns the path and operation that were authorized.
    fn access(&self) -> RequiredAccess<'_>;
    /// Plans the call.
    ///
    /// # Errors
    /// The error to return to the caller.
    fn plan(&self, options: &ListOptions) -> Result<Planned<Answer>, Error>;
}

struct PermittedCall<'a, C: Call> {
    call: &'a C,
    permit: Permit<'a, C::Action>,
    scope: Scope<'a>,
}

impl<C: Call> Permitted for PermittedCall<'_, C> {
    fn access(&self) -> RequiredAccess<'_> {
        self.permit.action().required_access()
    }

    fn plan(&self, options: &ListOptions) -> Result<Planned<Answer>, Error> {
        let planned = match C::IS_LIST {
            true => lists::plan(self.call, &self.permit, &self.scope, options)?,
            false => self.call.plan(&self.permit, &self.scope)?,
        };
        Ok(planned.into())
    }
}

impl<M: Message + 'static> From<Planned<M>> for Planned<Answer> {
    fn from(planned: Planned<M>) -> Self {
        Self {
            txn: planned.txn,
            answer: Answer::new(planned.answer),
        }
    }
}

impl<C: Call> AnyCall for C {
    fn kind(&self) -> CallKind {
        CallKind {
            unauthenticated: C::UNAUTHENTICATED,
            shows_last_state: C::SHOWS_LAST_STATE,
            is_list: C::IS_LIST,
            ..CallKind::new::<C>(C::ACCESS)
        }
    }

    fn path(&self) -> String {
        let action = self.action();
        action.map_or_else(
            |_| self.unread_path().to_owned(),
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

    fn is_anywhere(&self, context: token::Context<'_>) -> bool {
        Call::is_anywhere(self, context)
    }

    fn request_id(&self) -> &str {
        Call::request_id(self)
    }

    fn data(&self) -> Option<&[u8]> {
        Call::data(self)
    }

    fn ration(&self) -> Option<Ration<'_>> {
        Call::ration(self)
    }

    fn authorize<'a>(&'a self, scope: Scope<'a>) -> Result<Box<dyn Permitted + 'a>, Error> {
        Ok(Box::new(PermittedCall {
            call: self,
            permit: Call::authorize(self, &scope)?,
            scope,
        }))
    }

    fn still_allowed(&self, scope: Scope<'_>) -> Result<(), Error> {
        Call::still_allowed(self, &scope)
    }

    fn plan_unauthenticated(
        &self,
        scope: &UnauthenticatedScope<'_>,
    ) -> Option<Result<Planned<Answer>, Error>> {
        Some(Call::plan_unauthenticated(self, scope)?.map(Planned::into))
    }

    fn no_answer(&self) -> Answer {
        Answer::new(C::Answer::default())
    }

    fn completion(&self) -> Complete {
        complete::<C>
    }

    fn effect<'a>(&'a self, on: &'a EffectContext<'a>) -> Option<Effect<'a, Answer>> {
        let effect = Call::effect(self, on)?;
        Some(Box::pin(async move {
            effect.await.map(|answer| answer.map(Answer::new))
        }))
    }
}
