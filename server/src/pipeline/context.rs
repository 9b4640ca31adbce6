//! The context of a request: its token, origin, deadline and options. The token is the caller's
//! only identity, except that the cert auth method reads the TLS client certificates.

use std::{
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header::AUTHORIZATION};
use tenure_core::types::{Namespace, TokenId};
use tenure_edge::listen::{ConnInfo, Deadline, RequestId, WriteTicket};
use tenure_raft::node::{Node, Quorum};
use tokio::time::Instant;
use tonic::{Request, metadata::MetadataMap};

use super::{
    ExpectedMount, ListOptions, RawParameters, RequestedNamespace, UnauthenticatedEndpoint,
    WrapSettings,
};
use crate::{
    audit::AuditCollector, config::UnauthenticatedAccess, error::Error, seal::parse_client_ip,
    telemetry::Timeline,
};

/// A client sets this header to "false" to fail immediately when there is no active node, or to
/// "election" to wait only while this node has a quorum.
static WAIT_FOR_READY: HeaderName = HeaderName::from_static("x-tenure-wait-for-ready");
static MFA: HeaderName = HeaderName::from_static(tenure_proto::MFA_HEADER);
static RETRY: HeaderName = HeaderName::from_static(tenure_proto::RETRY_HEADER);
/// gRPC libraries add this header to the retries of a service config.
static PREVIOUS_ATTEMPTS: HeaderName = HeaderName::from_static("grpc-previous-rpc-attempts");
static TOKEN: HeaderName = HeaderName::from_static("x-vault-token");

/// Everything that a request carries besides its message.
pub struct Context {
    token: Option<TokenId>,
    /// The namespace that the request names.
    pub requested_namespace: RequestedNamespace,
    /// The namespace that was last selected for the request on this node.
    namespace: Mutex<Option<Namespace>>,
    /// The request's deadline.
    pub deadline: Instant,
    /// The client's address and port, even if a standby forwarded the request. Used for auditing
    /// and for CIDR-bound tokens.
    pub remote: String,
    /// The IP address in `remote`.
    address: Option<IpAddr>,
    /// The certificates from the client's TLS handshake, even if a standby forwarded the request.
    pub client_certificates: Option<Arc<[Bytes]>>,
    /// The values of the `X-Vault-MFA` headers, which only a login reads.
    pub mfa_headers: Vec<Bytes>,
    /// Whether the client is resending the request, so that an earlier attempt may have been applied.
    /// `None` if a standby of a release before 0.8.0 forwarded the request.
    pub is_retry: Option<bool>,
    /// The request ID, as it appears in logs.
    pub trace_id: String,
    /// Whether a standby forwarded the request. It is never forwarded a second time.
    pub forwarded: bool,
    /// The endpoints that the listener allows without a token.
    pub unauthenticated_access: UnauthenticatedAccess,
    /// Options for serving the request.
    pub options: CallOptions,
    /// The parameters as an HTTP client sent them, whose names and values may differ in form from
    /// the message's fields.
    pub raw_parameters: Option<RawParameters>,
    /// Whether the request waits on this node while there is no active node.
    pub waits_for_active: WaitForActive,
    /// The response wrapping settings, if requested.
    pub wrap: Option<WrapSettings>,
    /// The mount that the call requires, if it was translated from an engine-specific gRPC call.
    pub expected_mount: Option<ExpectedMount>,
    /// Counts the request against its listener's limit on writes.
    pub write_ticket: WriteTicket,
    /// Collects the details for the request's audit records.
    pub audit: AuditCollector,
    /// Records the request's stages, once [`Pipeline::start_timeline`](super::Pipeline::start_timeline)
    /// has set it. Snapshots and open streams have none.
    pub timeline: Timeline,
}

/// Options for serving a call that are not part of its message.
#[derive(Clone, Debug, Default)]
pub struct CallOptions {
    /// Options for a list response.
    pub list: ListOptions,
    /// Reject the call on a standby instead of forwarding it.
    pub no_forwarding: bool,
}

impl Context {
    /// Builds the context from a client's request.
    ///
    /// # Errors
    /// The token, the namespace or the wrapping TTL is malformed.
    pub fn from_request<T>(request: &Request<T>, mut options: CallOptions) -> Result<Self, Error> {
        let extensions = request.extensions();
        let address = request.remote_addr();
        let connection = extensions.get::<ConnInfo>();
        let remote = match connection.filter(|connection| connection.remote == address) {
            Some(connection) => connection.remote_text().map(str::to_owned),
            // A trusted proxy has reported the address.
            None => address.map(|address| address.to_string()),
        };
        let trace_id = extensions
            .get::<RequestId>()
            .map_or_else(String::new, ToString::to_string);

        let token = token_from_metadata(request.metadata())?;
        let wrap = WrapSettings::from_request(request.metadata(), extensions)?;

        // A wrapped list has no page token, so one page would pass for the whole list.
        if wrap.is_some() && !options.list.all_pages {
            options.list.all_pages = true;
            options.list.window.limit = None;
        }

        Ok(Self {
            token,
            requested_namespace: RequestedNamespace::from_request(request)?,
            namespace: Mutex::default(),
            // The listener sets a deadline on every request.
            deadline: extensions
                .get::<Deadline>()
                .map_or_else(Instant::now, |deadline| deadline.0),
            remote: remote.unwrap_or_default(),
            address: address.map(|address| address.ip().to_canonical()),
            client_certificates: connection
                .and_then(|connection| connection.client_certificates.clone()),
            mfa_headers: mfa_headers(request.metadata()),
            is_retry: Some(is_retry(request.metadata().as_ref())),
            trace_id,
            forwarded: false,
            options,
            waits_for_active: waits_for_active(request.metadata()),
            wrap,
            unauthenticated_access: extensions.get().copied().unwrap_or_default(),
            raw_parameters: extensions.get().cloned(),
            expected_mount: extensions.get().cloned(),
            write_ticket: extensions.get().cloned().unwrap_or_default(),
            audit: AuditCollector::new(extensions.get().cloned()),
            timeline: Timeline::default(),
        })
    }

    /// Builds the context of a request that a standby forwarded. The caller sets `wrap`,
    /// `requested_namespace`, `expected_mount`, `mfa_headers`, `is_retry` and `client_certificates`
    /// afterwards.
    ///
    /// # Errors
    /// The token is malformed.
    pub fn forwarded(
        token: &[u8],
        remote: String,
        trace_id: String,
        deadline: Instant,
        options: CallOptions,
        unauthenticated_access: UnauthenticatedAccess,
        raw_parameters: Option<RawParameters>,
    ) -> Result<Self, Error> {
        let token = match token {
            [] => None,
            bytes => Some(parse_token(
                std::str::from_utf8(bytes).map_err(|_| Error::invalid_token())?,
            )?),
        };

        Ok(Self {
            token,
            requested_namespace: RequestedNamespace::default(),
            namespace: Mutex::default(),
            deadline,
            address: parse_client_ip(&remote),
            remote,
            client_certificates: None,
            mfa_headers: Vec::new(),
            is_retry: None,
            trace_id,
            forwarded: true,
            options,
            // The forwarding node does the waiting.
            waits_for_active: WaitForActive::Never,
            wrap: None,
            expected_mount: None,
            unauthenticated_access,
            raw_parameters,
            // The forwarding node has counted the request.
            write_ticket: WriteTicket::default(),
            audit: AuditCollector::default(),
            timeline: Timeline::default(),
        })
    }

    /// Returns the context for auditing a value that this request's stream delivers. It has the
    /// same request ID, which links the records.
    pub fn for_delivery(&self) -> Self {
        Self {
            token: self.token.clone(),
            requested_namespace: self.requested_namespace.clone(),
            namespace: Mutex::new(self.namespace()),
            deadline: self.deadline,
            remote: self.remote.clone(),
            address: self.address,
            client_certificates: None,
            mfa_headers: Vec::new(),
            is_retry: None,
            trace_id: self.trace_id.clone(),
            forwarded: false,
            unauthenticated_access: self.unauthenticated_access,
            options: CallOptions::default(),
            raw_parameters: None,
            waits_for_active: self.waits_for_active,
            wrap: None,
            expected_mount: None,
            write_ticket: WriteTicket::default(),
            audit: self.audit.for_delivery(),
            timeline: Timeline::default(),
        }
    }

    /// Returns the namespace that the call runs in, once it has been selected on this node.
    pub fn namespace(&self) -> Option<Namespace> {
        self.namespace
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Stores the selected namespace.
    pub fn set_namespace(&self, namespace: Namespace) {
        *self
            .namespace
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = Some(namespace);
    }

    /// Returns the namespace for work that follows a successful plan.
    pub(super) fn planned_namespace(&self) -> Result<Namespace, Error> {
        self.namespace()
            .ok_or_else(|| Error::internal("the request's namespace was not selected"))
    }

    /// Returns the caller's token.
    ///
    /// # Errors
    /// The request has no token.
    pub fn token(&self) -> Result<&TokenId, Error> {
        self.token.as_ref().ok_or_else(Error::invalid_token)
    }

    /// Returns the client's IP address, for CIDR-bound tokens, or `None` if it has none.
    pub fn address(&self) -> Option<IpAddr> {
        self.address
    }

    /// Returns the client's DER certificates, its own first.
    pub fn client_certificates(&self) -> &[Bytes] {
        self.client_certificates.as_deref().unwrap_or_default()
    }

    /// Returns whether the listener allows this endpoint without a token. It never does in a namespace.
    pub fn allows_unauthenticated(&self, unauthenticated: Option<UnauthenticatedEndpoint>) -> bool {
        match unauthenticated {
            _ if !self.requested_namespace.is_root() => false,
            None => false,
            Some(UnauthenticatedEndpoint::Rekey) => self.unauthenticated_access.rekey,
            Some(UnauthenticatedEndpoint::GenerateRoot) => {
                self.unauthenticated_access.generate_root
            }
        }
    }

    /// Returns the token for forwarding, or empty bytes if there is none.
    pub fn token_bytes(&self) -> Bytes {
        self.token.as_ref().map_or_else(Bytes::new, |token| {
            Bytes::copy_from_slice(token.expose().as_bytes())
        })
    }
}

/// When a request waits on this node for an active node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitForActive {
    /// Always, until the request's time limit.
    Always,
    /// During an election, but not once this node has lost its quorum. The client will reconnect.
    DuringElection,
    /// Never. The client tries other nodes, because this node may be partitioned.
    Never,
}

impl WaitForActive {
    /// Returns whether the request should wait now.
    pub(super) fn applies(self, node: &Node) -> bool {
        match self {
            Self::Always => true,
            Self::DuringElection => node.quorum() == Quorum::Held,
            Self::Never => false,
        }
    }
}

fn waits_for_active(metadata: &MetadataMap) -> WaitForActive {
    match metadata
        .as_ref()
        .get(&WAIT_FOR_READY)
        .map(HeaderValue::as_bytes)
    {
        Some(b"false") => WaitForActive::Never,
        Some(b"election") => WaitForActive::DuringElection,
        _ => WaitForActive::Always,
    }
}

/// Returns whether the client has marked the request as a retry.
pub fn is_retry(headers: &HeaderMap) -> bool {
    headers.get(&RETRY).is_some_and(|value| value == "true")
        || headers
            .get(&PREVIOUS_ATTEMPTS)
            .is_some_and(|count| count != "0")
}

fn mfa_headers(metadata: &MetadataMap) -> Vec<Bytes> {
    let values = metadata.as_ref().get_all(&MFA).iter();
    values
        .filter(|value| !value.is_empty())
        .map(|value| Bytes::copy_from_slice(value.as_bytes()))
        .collect()
}

/// Reads the token from `x-vault-token` or `authorization: Bearer …`. Other schemes are ignored.
pub fn token_from_metadata(metadata: &MetadataMap) -> Result<Option<TokenId>, Error> {
    let text = |name: &HeaderName| metadata.as_ref().get(name).map(HeaderValue::to_str);
    if let Some(value) = text(&TOKEN) {
        let value = value.map_err(|_| Error::invalid_token())?;
        // Clients without a token send an empty header.
        if !value.is_empty() {
            return parse_token(value.trim()).map(Some);
        }
    }
    let Some(value) = text(&AUTHORIZATION) else {
        return Ok(None);
    };
    let value = value.map_err(|_| Error::invalid_token())?;
    match value.split_once(' ') {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => {
            parse_token(token.trim()).map(Some)
        }
        _ => Ok(None),
    }
}

fn parse_token(text: &str) -> Result<TokenId, Error> {
    TokenId::parse(text).map_err(|_| Error::invalid_token())
}
