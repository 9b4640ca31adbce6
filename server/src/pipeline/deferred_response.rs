//! Responses that can only be completed once a credential exists, because the external system
//! generates its secret. Such a response is wrapped, or saved under its request ID, in the
//! transaction that confirms the credential by extending its short initial lease to the full TTL.

use bytes::Bytes;
use tenure_core::{
    dedupe::SavedResponse,
    state::Txn,
    token,
    types::{Secret, Ttl},
};
use zeroize::Zeroizing;

use super::{
    AnyCall, CallResponse, Context, Pipeline, any_call::CompleteResponse, wrap::ResponseWrapper,
};
use crate::error::Error;

/// What an external system returned for a new credential.
pub struct Generated {
    /// The response's data, as a JSON object.
    pub data: Vec<u8>,
    /// The credential's lifetime, if the system has limited it.
    pub ttl_max: Option<Ttl>,
}

impl Generated {
    /// Limits the TTL that a planned response reports, and adds a warning if that shortens it.
    pub fn limit(
        &self,
        lease_duration: &mut Option<prost_types::Duration>,
        warnings: &mut Vec<String>,
    ) {
        let seconds = self
            .ttl_max
            .and_then(|ttl| i64::try_from(ttl.as_seconds()).ok());

        if let Some((planned, seconds)) = lease_duration.as_mut().zip(seconds)
            && seconds < planned.seconds
        {
            planned.seconds = seconds;
            warnings.push(format!("the external system limits the credential to {seconds} seconds, so the lease is shortened"));
        }
    }
}

/// A response that is waiting for its externally generated secret.
pub(super) struct DeferredResponse {
    planned: Bytes,
    complete: CompleteResponse,
    wrapping: Option<ResponseWrapper>,
}

impl Pipeline {
    /// Defers the response that was computed before the commit, which still lacks the secret.
    pub(super) fn defer_response(
        &self,
        call: &dyn AnyCall,
        context: &Context,
        response: CallResponse,
    ) -> DeferredResponse {
        DeferredResponse {
            planned: response.into_bytes(),
            complete: call.completion(),
            wrapping: self.wrapping(call, context),
        }
    }
}

impl DeferredResponse {
    /// Completes the response with the generated secret. If wrapping was requested, adds the
    /// wrapping token to `txn`.
    pub(super) fn finish(
        &self,
        context: token::Context<'_>,
        generated: Generated,
        txn: &mut Txn,
    ) -> Result<SavedResponse, Error> {
        let response = (self.complete)(self.planned.clone(), generated)?;
        let response = match &self.wrapping {
            None => response,
            Some(wrapping) => {
                let wrapped = wrapping.wrap(context, response)?;
                txn.append(wrapped.txn);
                wrapped.response
            }
        };
        Ok(SavedResponse {
            wrapped: response.wrap_info().is_some(),
            bytes: Secret::new(response.encode()),
        })
    }
}

impl CallResponse {
    /// Restores a response from its idempotency record.
    ///
    /// # Errors
    /// The saved wrapping details cannot be decoded.
    pub(super) fn from_saved(saved: &SavedResponse) -> Result<Self, Error> {
        let bytes = Bytes::from_owner(Zeroizing::new(saved.bytes.expose().clone()));
        if saved.wrapped {
            Self::from_parts(Bytes::new(), bytes)
        } else {
            Ok(Self::encoded(bytes))
        }
    }
}
