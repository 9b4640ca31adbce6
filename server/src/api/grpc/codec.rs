//! A pass-through gRPC codec. Each operation decodes its own request, and responses are encoded
//! only once.

use bytes::{Buf, BufMut, Bytes};
use tonic::{
    Status,
    codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder},
};

use crate::pipeline::CallResponse;

/// Decodes requests as raw bytes and encodes pipeline responses.
pub struct PassthroughCodec;

impl Codec for PassthroughCodec {
    type Encode = CallResponse;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for PassthroughCodec {
    type Item = CallResponse;
    type Error = Status;

    fn encode(&mut self, response: CallResponse, to: &mut EncodeBuf<'_>) -> Result<(), Status> {
        to.put(response.into_bytes());
        Ok(())
    }
}

impl Decoder for PassthroughCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(from.copy_to_bytes(from.remaining())))
    }
}
