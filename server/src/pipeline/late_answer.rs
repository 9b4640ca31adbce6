//! Responses that can only be completed once a credential exists, because the external system
//! generates its secret. Such a response is wrapped, or saved under its request ID, in the
//! transaction that extends the lease to its full TTL.

use bytes::Bytes;
use tenure_core::{dedupe::RecordedAnswer, state::Txn, token, types::Secret};
use zeroize::Zeroizing;

use super::{Answer, AnyCall, Context, Pipeline, any_call::Complete, wrap::Wrapping};
use crate::error::Error;

/// A response that is waiting for its externally generated secret.
pub(super) struct LateAnswer {
    planned: Bytes,
    complete: Complete,
    wrapping: Option<Wrapping>,
}

impl Pipeline {
    /// Defers a call's planned response.
    pub(super) fn late(&self, call: &dyn AnyCall, context: &Context, answer: Answer) -> LateAnswer {
        LateAnswer {
            planned: answer.into_bytes(),
            complete: call.completion(),
            wrapping: self.wrapping(call, context),
        }
    }
}

impl LateAnswer {
    /// Completes the response with the generated secret. If wrapping was requested, adds the
    /// wrapping token to `txn`.
    pub(super) fn finish(
        &self,
        context: token::Context<'_>,
        drawn: &Zeroizing<Vec<u8>>,
        txn: &mut Txn,
    ) -> Result<RecordedAnswer, Error> {
        let answer = (self.complete)(self.planned.clone(), drawn.to_vec())?;
        let answer = match &self.wrapping {
            None => answer,
            Some(wrapping) => {
                let wrapped = wrapping.wrap(context, answer)?;
                txn.append(wrapped.txn);
                wrapped.answer
            }
        };
        Ok(RecordedAnswer {
            wrapped: answer.wrap_info().is_some(),
            bytes: Secret::new(answer.encode()),
        })
    }
}

impl Answer {
    /// Restores a response from its idempotency record.
    ///
    /// # Errors
    /// The saved wrapping details cannot be decoded.
    pub(super) fn recorded(kept: &RecordedAnswer) -> Result<Self, Error> {
        let bytes = Bytes::from_owner(Zeroizing::new(kept.bytes.expose().clone()));
        match kept.wrapped {
            true => Self::of(Bytes::new(), bytes),
            false => Ok(Self::encoded(bytes)),
        }
    }
}
