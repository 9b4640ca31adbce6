//! Bounds the repeated fields of a request before it is decoded. An empty list entry takes two bytes
//! on the wire and up to a hundred in memory, so the message size limit alone is not enough.

use std::sync::LazyLock;

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use prost_reflect::{DescriptorPool, Kind, MessageDescriptor};
use tenure_proto::v1;

use crate::{error::Error, limits::GRPC_ENTRIES_MAX};

/// The decoder's own limit for nested messages.
const DEPTH_MAX: usize = 100;

/// Checks the total number of list and map entries in a request to the gRPC method at `path`.
///
/// # Errors
/// INVALID_ARGUMENT if there are too many, or if the message is malformed.
pub(super) fn check(path: &str, message: &[u8]) -> Result<(), Error> {
    if message.len() <= GRPC_ENTRIES_MAX {
        return Ok(());
    }
    let descriptor = request_type(path);
    let descriptor = descriptor.ok_or_else(|| Error::internal("the method has no descriptor"))?;
    count_entries(&descriptor, message, 0, &mut 0)
}

fn request_type(path: &str) -> Option<MessageDescriptor> {
    static POOL: LazyLock<Option<DescriptorPool>> =
        LazyLock::new(|| DescriptorPool::decode(v1::FILE_DESCRIPTOR_SET).ok());
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let service = POOL.as_ref()?.get_service_by_name(service)?;
    let method = service.methods().find(|known| known.name() == method)?;
    Some(method.input())
}

fn count_entries(
    descriptor: &MessageDescriptor,
    mut message: &[u8],
    depth: usize,
    entries: &mut usize,
) -> Result<(), Error> {
    let malformed = || {
        Error::new(
            tonic::Code::InvalidArgument,
            "MALFORMED_MESSAGE",
            "failed to decode the request message",
        )
    };

    if depth > DEPTH_MAX {
        return Err(malformed());
    }

    while !message.is_empty() {
        let (number, value) = next_field(&mut message).ok_or_else(malformed)?;
        let Some(field) = descriptor.get_field(number) else {
            continue;
        };

        let kind = field.kind();
        if field.is_list() || field.is_map() {
            *entries += match kind {
                Kind::Message(_) | Kind::String | Kind::Bytes => 1,
                // Packed numbers take at least one byte each.
                _ => value.len().max(1),
            };
        }
        if *entries > GRPC_ENTRIES_MAX {
            return Err(Error::invalid_argument(format!(
                "{}: too many entries; the lists and maps of a request may hold at most \
                 {GRPC_ENTRIES_MAX} in total",
                field.name()
            )));
        }

        if let Kind::Message(nested) = kind {
            count_entries(&nested, value, depth + 1, entries)?;
        }
    }

    Ok(())
}

/// Consumes one field. Returns its number, and its value if that is length-delimited.
fn next_field<'a>(message: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (number, wire_type) = decode_key(message).ok()?;
    if wire_type != WireType::LengthDelimited {
        skip_field(wire_type, number, message, DecodeContext::default()).ok()?;
        return Some((number, &[]));
    }
    let length = usize::try_from(decode_varint(message).ok()?).ok()?;
    Some((number, message.split_off(..length)?))
}

#[cfg(test)]
mod tests {
    use prost::Message;
    use tenure_proto::Rpc;

    use super::*;

    fn checked<R: Rpc>(request: &R) -> Result<(), String> {
        check(R::METHOD, &request.encode_to_vec()).map_err(|error| error.message)
    }

    #[test]
    fn lists_maps_and_nested_lists_count_towards_one_limit() {
        let token = |policies, meta: usize| v1::CreateTokenRequest {
            policies: vec![String::new(); policies],
            meta: (0..meta).map(|n| (n.to_string(), String::new())).collect(),
            ..Default::default()
        };
        assert_eq!(checked(&token(GRPC_ENTRIES_MAX - 1, 1)), Ok(()));
        let error = checked(&token(GRPC_ENTRIES_MAX + 1, 0)).unwrap_err();
        assert!(error.starts_with("policies: too many"), "{error}");
        let error = checked(&token(GRPC_ENTRIES_MAX - 1, 2)).unwrap_err();
        assert!(error.starts_with("meta: too many"), "{error}");
        let nested = v1::TokenRenewal {
            renewals: vec![Default::default(); GRPC_ENTRIES_MAX / 2],
            ..Default::default()
        };
        let keep_alive = v1::KeepAliveRequest {
            tokens: vec![nested; 2],
            ..Default::default()
        };
        let error = checked(&keep_alive).unwrap_err();
        assert!(error.starts_with("renewals: too many"), "{error}");
    }

    #[test]
    fn opaque_values_are_not_counted() {
        let write = v1::WriteRequest {
            data: b"\x12\0".repeat(GRPC_ENTRIES_MAX * 2),
            ..Default::default()
        };
        assert_eq!(checked(&write), Ok(()));
        let truncated = &write.encode_to_vec()[..GRPC_ENTRIES_MAX * 2];
        assert!(check(v1::WriteRequest::METHOD, truncated).is_err());
    }
}
