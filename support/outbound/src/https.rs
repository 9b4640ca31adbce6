//! Sends requests to external services, with time and size limits. Requests that unauthenticated
//! clients can trigger must use HTTPS. Cloud metadata addresses are blocked to prevent SSRF.

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
    sync::{Mutex, PoisonError},
    time::Duration,
};

use bytes::Bytes;
use http::{Request, Uri, header::HOST};
use http_body_util::Full;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tenure_core::outbound::HttpsRequest;
use tokio::{net::lookup_host, time::Instant};

use crate::http_client::{HttpError, HttpTarget, client_config_builder, exchange, system_roots};
use crate::limits::OUTBOUND_RESPONSE_BYTES_MAX;

/// How long the system's CA certificates are cached.
const SYSTEM_ROOTS_CACHE_TTL: Duration = Duration::from_secs(60);
const HTTPS_PORT: u16 = 443;
const HTTP_PORT: u16 = 80;

/// Restricts where a request may be sent.
#[derive(Clone, Copy)]
pub struct EgressPolicy {
    /// Whether plain HTTP is allowed.
    allow_http: bool,
    /// Whether link-local and cloud metadata addresses are allowed.
    allow_metadata: bool,
}

impl EgressPolicy {
    /// HTTPS only, and no metadata addresses.
    pub const HTTPS_ONLY: Self = Self {
        allow_http: false,
        allow_metadata: false,
    };
    /// Also allows plain HTTP, for URLs that an operator configured.
    pub const ALLOW_HTTP: Self = Self {
        allow_http: true,
        allow_metadata: false,
    };
    /// Allows plain HTTP and metadata addresses, for fetching the node's own credentials.
    pub const ALLOW_METADATA: Self = Self {
        allow_http: true,
        allow_metadata: true,
    };
}

/// A request failed without a response.
pub struct SendError {
    /// The error message. It never quotes the request.
    pub problem: String,
    /// Whether the request may have reached the server.
    pub was_sent: bool,
}

impl From<String> for SendError {
    fn from(problem: String) -> Self {
        Self {
            problem,
            was_sent: false,
        }
    }
}

impl From<&str> for SendError {
    fn from(problem: &str) -> Self {
        problem.to_owned().into()
    }
}

/// Sends a request and returns the response's status and body, whatever the status. A `Host` header
/// in the request overrides the one derived from the URL.
///
/// # Errors
/// The URL is invalid or not allowed by `policy`, or no complete response arrived.
pub async fn request(
    outgoing: &HttpsRequest,
    policy: EgressPolicy,
    time_limit: Duration,
) -> Result<(u16, zeroize::Zeroizing<Vec<u8>>), SendError> {
    let Resolved { target, host, path } =
        resolve(&outgoing.url, &outgoing.ca_certs, policy, time_limit).await?;
    let mut request = Request::builder().method(outgoing.method).uri(path);
    let is_host = |(name, _): &(String, _)| name.eq_ignore_ascii_case(HOST.as_str());
    if !outgoing.headers.iter().any(is_host) {
        request = request.header(HOST, host);
    }
    for (header, value) in &outgoing.headers {
        request = request.header(header, value.as_str());
    }
    let body = Full::new(Bytes::from_owner(outgoing.body.clone()));
    let request = request
        .body(body)
        .map_err(|_| "failed to build the request: invalid method, path or header")?;
    let response = exchange(target, request, OUTBOUND_RESPONSE_BYTES_MAX, time_limit).await;
    let (status, body) = response.map_err(|error| SendError {
        problem: error.to_string(),
        was_sent: !matches!(error, HttpError::Connect(..)),
    })?;
    Ok((status.as_u16(), body))
}

/// Where and how to send a request for a URL.
pub(crate) struct Resolved {
    pub target: HttpTarget,
    /// The value of the `Host` header.
    pub host: String,
    /// The path and query.
    pub path: String,
}

/// Resolves a URL to the addresses that `policy` allows.
pub(crate) async fn resolve(
    url: &str,
    ca_certs: &str,
    policy: EgressPolicy,
    time_limit: Duration,
) -> Result<Resolved, SendError> {
    let uri: Uri = url.parse().map_err(|_| "the address is not a valid URL")?;
    let (is_tls, default_port) = match uri.scheme_str() {
        Some("https") => (true, HTTPS_PORT),
        Some("http") if policy.allow_http => (false, HTTP_PORT),
        _ => return Err("the URL must start with https://".into()),
    };
    let url_host = uri.host().ok_or("the URL has no host")?;
    let port = uri.port_u16().unwrap_or(default_port);
    let host_header = match port == default_port {
        true => url_host.to_owned(),
        false => format!("{url_host}:{port}"),
    };
    let host = url_host.trim_matches(['[', ']']).to_owned();
    let name = format!("{host}:{port}");
    let resolved = tokio::time::timeout(time_limit, lookup_host((host.as_str(), port))).await;
    let resolved = resolved.map_err(|_| "DNS lookup timed out")?;
    let resolved = resolved.map_err(|error| format!("failed to resolve {name}: {error}"))?;
    let addresses: Vec<_> = resolved
        .filter(|resolved| policy.allow_metadata || is_allowed_address(resolved.ip()))
        .collect();
    if addresses.is_empty() {
        return Err(format!(
            "{name} has no permitted address: link-local, unspecified and cloud metadata \
             addresses are blocked"
        )
        .into());
    }
    let tls = match is_tls {
        true => {
            let server = ServerName::try_from(host)
                .map_err(|_| "the host is not a valid TLS server name")?;
            Some((tls_config(ca_certs)?, server))
        }
        false => None,
    };
    let target = HttpTarget {
        name,
        addresses,
        tls,
    };
    let path = uri.path_and_query().map_or("/", |path| path.as_str());
    Ok(Resolved {
        target,
        host: host_header,
        path: path.to_owned(),
    })
}

/// Returns a TLS configuration that trusts the CA certificates in `pem`, or the system's if it is
/// empty. The system's are cached, because unauthenticated clients can trigger requests.
fn tls_config(pem: &str) -> Result<ClientConfig, String> {
    static SYSTEM: Mutex<Option<(Instant, ClientConfig)>> = Mutex::new(None);
    let build = || Ok::<_, String>(client_config_builder(root_store(pem)?)?.with_no_client_auth());
    if !pem.is_empty() {
        return build();
    }
    let mut cached = SYSTEM.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((loaded_at, config)) = cached.as_ref()
        && loaded_at.elapsed() < SYSTEM_ROOTS_CACHE_TTL
    {
        return Ok(config.clone());
    }
    let config = build()?;
    *cached = Some((Instant::now(), config.clone()));
    Ok(config)
}

/// Parses the CA certificates in `pem`, or loads the system's if it is empty.
///
/// # Errors
/// A certificate is invalid.
pub fn root_store(pem: &str) -> Result<RootCertStore, String> {
    if pem.is_empty() {
        return Ok(system_roots());
    }
    let mut roots = RootCertStore::empty();
    for certificate in CertificateDer::pem_slice_iter(pem.as_bytes()) {
        let certificate =
            certificate.map_err(|error| format!("invalid CA certificate: {error}"))?;
        let added = roots.add(certificate);
        added.map_err(|error| format!("invalid CA certificate: {error}"))?;
    }
    Ok(roots)
}

/// Cloud metadata addresses that are not link-local: AWS and Google over IPv6, Azure, and Alibaba.
const METADATA_ADDRESSES: [IpAddr; 4] = [
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
];

/// Returns whether external requests may go to `address`. Loopback is allowed, because the service
/// may run on the same host.
pub fn is_allowed_address(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !is_link_local && !address.is_unspecified() && !METADATA_ADDRESSES.contains(&address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_addresses_are_blocked() {
        for (address, allowed) in [
            ("169.254.169.254", false),
            ("::ffff:169.254.169.254", false),
            ("fe80::1", false),
            ("fd00:ec2::254", false),
            ("168.63.129.16", false),
            ("0.0.0.0", false),
            ("10.0.0.1", true),
            ("127.0.0.1", true),
            ("2001:db8::1", true),
        ] {
            assert_eq!(
                is_allowed_address(address.parse().unwrap()),
                allowed,
                "{address}"
            );
        }
    }
}
