//! A call's response, with its message type erased.

use std::any::Any;

use bytes::Bytes;
use prost::Message;
use tenure_proto::v1;
use zeroize::Zeroizing;

use crate::error::Error;

/// A call's response: a message, its encoded bytes, or a wrapping token. It has no `Debug`, because
/// it may hold secrets.
pub struct CallResponse(ResponseForm);

enum ResponseForm {
    Message(Box<dyn AnyMessage>),
    Encoded(Bytes),
    /// The wrapping token that holds the response.
    Wrapped(Box<v1::WrapInfo>),
}

trait AnyMessage: Any + Send + Sync {
    fn encode(&self) -> Vec<u8>;
}

impl<M: Message + 'static> AnyMessage for M {
    fn encode(&self) -> Vec<u8> {
        self.encode_to_vec()
    }
}

impl CallResponse {
    /// Creates a response from a message.
    pub fn new(message: impl Message + 'static) -> Self {
        Self(ResponseForm::Message(Box::new(message)))
    }

    /// Creates a response from bytes that came from another node or an idempotency record.
    pub fn encoded(bytes: Bytes) -> Self {
        Self(ResponseForm::Encoded(bytes))
    }

    /// Creates a wrapped response.
    pub fn wrapped(info: v1::WrapInfo) -> Self {
        Self(ResponseForm::Wrapped(Box::new(info)))
    }

    /// Returns the wrapping token's details, if the response is wrapped.
    pub fn wrap_info(&self) -> Option<&v1::WrapInfo> {
        match &self.0 {
            ResponseForm::Wrapped(info) => Some(info),
            ResponseForm::Message(_) | ResponseForm::Encoded(_) => None,
        }
    }

    /// Returns the message, if it is an `M` that has not been encoded.
    pub fn message<M: Any>(&self) -> Option<&M> {
        match &self.0 {
            ResponseForm::Message(message) => (&**message as &dyn Any).downcast_ref(),
            ResponseForm::Encoded(_) | ResponseForm::Wrapped(_) => None,
        }
    }

    /// Encodes the message, or the `WrapInfo` of a wrapped response.
    pub fn encode(&self) -> Vec<u8> {
        match &self.0 {
            ResponseForm::Message(message) => message.encode(),
            ResponseForm::Encoded(bytes) => bytes.to_vec(),
            ResponseForm::Wrapped(info) => info.encode_to_vec(),
        }
    }

    /// Like [`Self::encode`], but a buffer allocated here is zeroized when dropped.
    pub fn into_bytes(self) -> Bytes {
        match self.0 {
            ResponseForm::Encoded(bytes) => bytes,
            _ => Bytes::from_owner(Zeroizing::new(self.encode())),
        }
    }

    /// Returns the message.
    ///
    /// # Errors
    /// The response is wrapped, or is not an `M`.
    pub fn into_message<M: Message + Default + 'static>(self) -> Result<M, Error> {
        let type_mismatch = || Error::internal("response has an unexpected message type");
        match self.0 {
            ResponseForm::Message(message) => {
                let message: Box<dyn Any> = message;
                message
                    .downcast()
                    .map(|message| *message)
                    .map_err(|_| type_mismatch())
            }
            ResponseForm::Encoded(bytes) => M::decode(bytes).map_err(|_| type_mismatch()),
            ResponseForm::Wrapped(_) => Err(type_mismatch()),
        }
    }
}
