//! Responses that can only be completed once a credential exists, because the external system
//! generates its secret. Such a response is wrapped, or saved under its request ID, in the
//! transaction that confirms the credential by extending its short initial lease to the full TTL.

use bytes::Bytes;
use tenure_core::{dedupe::SavedResponse, state::Txn, token, types::Secret};
use zeroize::Zeroizing;

use super::{
    AnyCall, CallResponse, Context, Pipeline, any_call::CompleteResponse, wrap::ResponseWrapper,
};
use crate::error::Error;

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
        generated: &Zeroizing<Vec<u8>>,
        txn: &mut Txn,
    ) -> Result<SavedResponse, Error> {
        let response = (self.complete)(self.planned.clone(), generated.to_vec())?;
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
