//! Encodes messages and tokens for gRPC, and sends a request on one transport.

use http::uri::PathAndQuery;
use prost::{Message, bytes::Bytes};
use tenure_proto::BytesCodec;
use tonic::{
    Response, Status,
    client::Grpc,
    metadata::{Ascii, MetadataValue},
};
use zeroize::Zeroizing;

use crate::{error::Error, limits::RESPONSE_BYTES_MAX, secret::Secret, transport::Transport};

/// Encodes a message into a buffer that is zeroized on drop.
pub(crate) fn encode(message: &impl Message) -> Bytes {
    Bytes::from_owner(Zeroizing::new(message.encode_to_vec()))
}

/// Decodes a response.
pub(crate) fn decode<A: Message + Default>(response: Bytes) -> Result<A, Error> {
    A::decode(response).map_err(|_| Error::protocol("failed to decode the server's response"))
}

/// Sends one encoded request.
pub(crate) async fn unary(
    transport: Transport,
    method: &'static str,
    request: tonic::Request<Bytes>,
) -> Result<Response<Bytes>, Status> {
    let path = PathAndQuery::from_static(method);
    grpc_client(transport)
        .unary(request, path, BytesCodec)
        .await
}

/// Returns a gRPC client, which is always ready for a call.
pub(crate) fn grpc_client(transport: Transport) -> Grpc<Transport> {
    Grpc::new(transport).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

/// Returns the `authorization` value for a token. It is marked sensitive, so that the transport
/// neither logs it nor stores it in a header compression table.
pub(crate) fn authorization(token: &Secret) -> Result<MetadataValue<Ascii>, Error> {
    let printable = token.expose().bytes().all(|byte| byte.is_ascii_graphic());
    if token.is_empty() || !printable {
        return Err(Error::config(
            "the token is empty or contains invalid characters",
        ));
    }
    let text = Zeroizing::new(format!("Bearer {}", token.expose()));
    let mut value = MetadataValue::try_from(text.as_str())
        .map_err(|_| Error::config("the token is not a valid header value"))?;
    value.set_sensitive(true);
    Ok(value)
}

/// Returns the `x-vault-mfa` value for a one-time code. It is marked sensitive, like a token.
pub(crate) fn mfa_code(method: &str, code: &Secret) -> Result<MetadataValue<Ascii>, Error> {
    let invalid =
        || Error::config("the MFA method or code is empty or contains invalid characters");
    let is_valid = |part: &str| !part.is_empty() && !part.contains([':', ',']);
    if !is_valid(method) || !is_valid(code.expose()) {
        return Err(invalid());
    }

    let text = Zeroizing::new(format!("{method}:{}", code.expose()));
    let mut value = MetadataValue::try_from(text.as_str()).map_err(|_| invalid())?;
    value.set_sensitive(true);
    Ok(value)
}
