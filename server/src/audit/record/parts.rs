//! The `request` and `response` parts of an audit record.

use std::{borrow::Cow, collections::BTreeMap, net::SocketAddr};

use serde::Serialize;
use tenure_backends::MountKind;
use tenure_core::state::MountRecord;
use tenure_json::Verbatim;
use tenure_proto::v1;

use super::{
    auth::Auth,
    clip::clip_text,
    hashes::DeviceHasher,
    input::{AuditedHeader, AuditedRequest},
    namespace::NamespacePart,
};

#[derive(Serialize)]
pub(super) struct MountPart<'a> {
    pub(super) mount_point: String,
    pub(super) mount_type: &'a str,
    pub(super) mount_accessor: &'a str,
    pub(super) mount_class: &'static str,
}

impl<'a> MountPart<'a> {
    pub(super) fn new(mount: &'a MountRecord) -> Self {
        Self {
            mount_point: format!("{}/", mount.path.as_str()),
            mount_type: &mount.backend,
            mount_accessor: &mount.accessor,
            mount_class: match mount.kind() {
                MountKind::Auth => "auth",
                MountKind::Secrets => "secret",
            },
        }
    }
}

#[derive(Serialize)]
pub(super) struct RequestPart<'a> {
    #[serde(skip_serializing_if = "str::is_empty")]
    pub(super) id: &'a str,
    pub(super) operation: &'static str,
    #[serde(flatten)]
    pub(super) mount: Option<MountPart<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) client_token: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) client_token_accessor: Option<&'a str>,
    pub(super) namespace: NamespacePart<'a>,
    pub(super) path: Cow<'a, str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data: Option<Verbatim>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) remote_address: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) remote_port: Option<u16>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) wrap_ttl: Option<u64>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) headers: BTreeMap<&'a str, Vec<String>>,
}

impl<'a> RequestPart<'a> {
    pub(super) fn new(
        hasher: Option<&DeviceHasher>,
        request: &AuditedRequest<'a>,
        token: Option<&'a str>,
        accessor: Option<&'a str>,
    ) -> Self {
        let address: Option<SocketAddr> = request.remote.parse().ok();
        let header_value = |header: &AuditedHeader| match hasher {
            Some(hasher) if header.hashed => hasher.key.hash(&header.value),
            _ => header.value.clone(),
        };

        let mut headers: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for header in request.headers.iter().filter(|_| hasher.is_some()) {
            let values = headers.entry(&header.name).or_default();
            values.push(header_value(header));
        }

        let non_hmac_keys = request.mount.map_or(&[][..], |mount| &mount.audit.request);
        Self {
            id: request.id,
            operation: request
                .operation
                .map_or("read", |operation| operation.required_capability().as_str()),
            mount: request.mount.map(MountPart::new),
            client_token: token,
            client_token_accessor: accessor,
            namespace: request.namespace.to_part(),
            path: clip_text(DeviceHasher::redact_tokens(hasher, request.path)),
            data: hasher.and_then(|hasher| {
                hasher.hash_data((request.data?, false), request.fields, non_hmac_keys)
            }),
            remote_address: match address {
                Some(address) => address.ip().to_string(),
                None => request.remote.to_owned(),
            },
            remote_port: address.map(|address| address.port()),
            wrap_ttl: request.wrap_ttl,
            headers,
        }
    }
}

#[derive(Serialize)]
pub(super) struct ResponsePart<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) auth: Option<&'a Auth<'a>>,
    #[serde(flatten)]
    pub(super) mount: Option<MountPart<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) secret: Option<Lease<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) data: Option<Verbatim>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) summary: Option<&'a Verbatim>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) warnings: Vec<Cow<'a, str>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) wrap_info: Option<WrapPart<'a>>,
}

#[derive(Serialize)]
pub(super) struct Lease<'a> {
    pub(super) lease_id: &'a str,
}

#[derive(Serialize)]
pub(super) struct WrapPart<'a> {
    pub(super) ttl: i64,
    pub(super) token: String,
    pub(super) accessor: String,
    pub(super) creation_time: String,
    pub(super) creation_path: Cow<'a, str>,
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) wrapped_accessor: String,
}

impl<'a> WrapPart<'a> {
    pub(super) fn new(hasher: &DeviceHasher, info: &'a v1::WrapInfo) -> Self {
        Self {
            ttl: info.ttl.as_ref().map_or(0, |ttl| ttl.seconds),
            token: hasher.key.hash(&info.token),
            accessor: hasher.hash_accessor(&info.accessor),
            creation_time: info
                .creation_time
                .map_or_else(String::new, |at| at.to_string()),
            creation_path: DeviceHasher::redact_tokens(Some(hasher), &info.creation_path),
            wrapped_accessor: hasher.hash_accessor(&info.wrapped_accessor),
        }
    }
}
