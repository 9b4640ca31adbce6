//! The gRPC methods that the proxy inspects, and the framing of their messages.

use std::collections::HashSet;

use bytes::Bytes;
use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use prost_types::FileDescriptorSet;
use tenure_client::proto::{self, Rpc};

use crate::cache::response::PREFIX_BYTES;

pub(super) const LOGIN: &str = proto::LoginRequest::METHOD;
pub(super) const ISSUE_DATABASE: &str = proto::IssueDatabaseCredentialRequest::METHOD;
pub(super) const ISSUE_AWS: &str = proto::IssueAwsCredentialRequest::METHOD;
pub(super) const CREATE_TOKEN: &str = proto::CreateTokenRequest::METHOD;
pub(super) const GRANT: &str = proto::GrantLeaseRequest::METHOD;
pub(super) const READ: &str = proto::ReadRequest::METHOD;
pub(super) const WRITE: &str = proto::WriteRequest::METHOD;
pub(super) const PATCH: &str = proto::PatchRequest::METHOD;
pub(super) const MOUNT: &str = proto::MountRequest::METHOD;
pub(super) const LOOKUP_SELF: &str = proto::LookupSelfRequest::METHOD;
pub(super) const RENEW_LEASE: &str = proto::RenewLeaseRequest::METHOD;
pub(super) const RENEW_SELF: &str = proto::RenewSelfRequest::METHOD;
pub(super) const REVOKE_SELF: &str = proto::RevokeSelfRequest::METHOD;
pub(super) const REVOKE_TOKEN: &str = proto::RevokeTokenRequest::METHOD;
pub(super) const REVOKE_ORPHAN: &str = proto::RevokeOrphanRequest::METHOD;
pub(super) const REVOKE_ACCESSOR: &str = proto::RevokeAccessorRequest::METHOD;
pub(super) const REVOKE_LEASE: &str = proto::RevokeLeaseRequest::METHOD;
pub(super) const REVOKE_PREFIX: &str = proto::RevokePrefixRequest::METHOD;
pub(super) const DELETE: &str = proto::DeleteRequest::METHOD;
pub(super) const DELETE_NAMESPACE: &str = proto::DeleteNamespaceRequest::METHOD;
/// The call that clients make before their first one in a namespace.
pub const CHECK_NAMESPACE_SUPPORT: &str = proto::CheckNamespaceSupportRequest::METHOD;

/// Returns the API's unary methods. Any other method is treated as a stream.
pub fn unary_methods() -> HashSet<String> {
    let files = FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).unwrap_or_default();
    let mut unary = HashSet::new();
    for file in &files.file {
        for service in &file.service {
            let methods = service
                .method
                .iter()
                .filter(|method| !method.client_streaming() && !method.server_streaming())
                .map(|method| format!("/{}.{}/{}", file.package(), service.name(), method.name()));
            unary.extend(methods);
        }
    }
    unary
}

/// Returns the body's single message, unless it is compressed.
pub(super) fn single_message(body: &Bytes) -> Option<&[u8]> {
    let (prefix, message) = body.split_at_checked(PREFIX_BYTES)?;
    let [0, length @ ..] = prefix else {
        return None;
    };
    let length = u32::from_be_bytes(length.try_into().ok()?);
    (length as usize == message.len()).then_some(message)
}

/// Returns `message` without one field, leaving the other bytes unchanged.
pub(super) fn without_field(message: &[u8], number: u32) -> Option<Bytes> {
    let mut rest = message;
    let mut remaining_fields = Vec::with_capacity(message.len());
    while !rest.is_empty() {
        let before = rest;
        let (field_number, kind) = decode_key(&mut rest).ok()?;
        skip_field(kind, field_number, &mut rest, DecodeContext::default()).ok()?;
        let field = before.get(..before.len() - rest.len())?;
        if field_number != number {
            remaining_fields.extend_from_slice(field);
        }
    }
    Some(remaining_fields.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn streams_are_not_unary_methods() {
        let unary = unary_methods();
        assert!(unary.contains(READ) && unary.contains(LOGIN));
        assert!(!unary.contains(proto::WatchRequest::METHOD));
        assert!(!unary.contains(proto::KvServiceWatchRequest::METHOD));
        assert!(!unary.contains(proto::KeepAliveRequest::METHOD));
    }
}
