//! Determines the client's address behind a proxy, from a connection's PROXY protocol header or a
//! request's `X-Forwarded-For`. Only the configured proxies are trusted.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http::HeaderMap;
use proxy_header::{ParseConfig, ProxyHeader};
use tenure_platform::net::TcpStream;
use tokio::io::AsyncReadExt;

use crate::config::{ForwardedFor, ProxyProtocol, ProxyTrust};
use crate::limits::{PROXY_HEADER_BYTES_MAX, PROXY_HEADER_POLL_MS};

const FORWARDED_FOR: &str = "x-forwarded-for";
/// The signatures of PROXY protocol versions 1 and 2.
const SIGNATURES: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0\r\nQUIT\n"];

impl ProxyTrust {
    /// Returns whether `remote` is a trusted proxy, which carries connections for many clients.
    pub(super) fn is_trusted_proxy(&self, remote: IpAddr) -> bool {
        let forwards = self.forwarded_for.as_ref();
        forwards.is_some_and(|rule| rule.authorized.allows(Some(remote)))
            || match &self.protocol {
                // With `use_always`, anyone can send a header, so the peer counts as one client
                // until it does.
                ProxyProtocol::Off | ProxyProtocol::UseAlways => false,
                ProxyProtocol::AllowAuthorized(proxies)
                | ProxyProtocol::DenyUnauthorized(proxies) => proxies.allows(Some(remote)),
            }
    }
}

/// How to treat a connection's PROXY header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HeaderPolicy {
    /// The protocol is disabled, so no header is read.
    Disabled,
    Trusted,
    /// The header is read and discarded.
    Ignored,
    /// The connection is rejected, whether or not it has a header.
    Rejected,
}

impl ProxyProtocol {
    fn header_policy(&self, remote: IpAddr) -> HeaderPolicy {
        let is_trusted = |proxies: &tenure_core::types::Cidrs| proxies.allows(Some(remote));
        match self {
            Self::Off => HeaderPolicy::Disabled,
            Self::UseAlways => HeaderPolicy::Trusted,
            Self::AllowAuthorized(proxies) if !is_trusted(proxies) => HeaderPolicy::Ignored,
            Self::DenyUnauthorized(proxies) if !is_trusted(proxies) => HeaderPolicy::Rejected,
            Self::AllowAuthorized(_) | Self::DenyUnauthorized(_) => HeaderPolicy::Trusted,
        }
    }
}

/// Consumes the PROXY header, if there is one, and returns the client's address. It waits for the
/// first bytes, so the caller must apply a timeout.
pub(super) async fn read_client_address(
    stream: &mut TcpStream,
    remote: SocketAddr,
    protocol: &ProxyProtocol,
) -> io::Result<SocketAddr> {
    let policy = protocol.header_policy(remote.ip());
    match policy {
        HeaderPolicy::Disabled => return Ok(remote),
        HeaderPolicy::Rejected => {
            return Err(io::Error::other(
                "the peer is not in proxy_protocol_authorized_addrs",
            ));
        }
        HeaderPolicy::Trusted | HeaderPolicy::Ignored => {}
    }

    let mut buffer = vec![0; PROXY_HEADER_BYTES_MAX];
    loop {
        let length = stream.peek(&mut buffer).await?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }

        match parse_header(&buffer[..length]) {
            ParsedHeader::None => return Ok(remote),
            ParsedHeader::Complete { client, length } => {
                stream.read_exact(&mut buffer[..length]).await?;
                // A header without an address is the proxy's own connection, such as a health
                // check.
                return Ok(client
                    .filter(|_| policy == HeaderPolicy::Trusted)
                    .unwrap_or(remote));
            }
            ParsedHeader::Incomplete if length < PROXY_HEADER_BYTES_MAX => {
                // Peeked bytes keep the socket readable, so poll on a timer instead of waiting for
                // readiness.
                tokio::time::sleep(Duration::from_millis(PROXY_HEADER_POLL_MS)).await;
            }
            ParsedHeader::Incomplete | ParsedHeader::Invalid => {
                return Err(io::Error::other("invalid PROXY protocol header"));
            }
        }
    }
}

/// The result of parsing a connection's first bytes as a PROXY header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParsedHeader {
    /// The bytes are not a PROXY header.
    None,
    /// The bytes are the start of a header.
    Incomplete,
    /// A complete header.
    Complete {
        /// The client's address, or `None` for the proxy's own connection.
        client: Option<SocketAddr>,
        /// The header's length in bytes.
        length: usize,
    },
    /// The bytes have a PROXY signature but are malformed.
    Invalid,
}

/// Parses a connection's first bytes as a PROXY header.
pub fn parse_header(bytes: &[u8]) -> ParsedHeader {
    let matches_start = |signature: &&[u8]| {
        let common = signature.len().min(bytes.len());
        signature[..common] == bytes[..common]
    };
    let Some(signature) = SIGNATURES.iter().find(|signature| matches_start(signature)) else {
        return ParsedHeader::None;
    };
    if bytes.len() < signature.len() {
        return ParsedHeader::Incomplete;
    }

    let config = ParseConfig {
        include_tlvs: false,
        ..ParseConfig::default()
    };
    match ProxyHeader::parse(bytes, config) {
        Ok((header, length)) => ParsedHeader::Complete {
            client: header.proxied_address().map(|address| address.source),
            length,
        },
        Err(proxy_header::Error::BufferTooShort) => ParsedHeader::Incomplete,
        Err(_) => ParsedHeader::Invalid,
    }
}

impl ForwardedFor {
    /// Returns the client's address for a request received from `remote`. The port is always that
    /// of `remote`.
    ///
    /// # Errors
    /// The configuration rejects the request, or a trusted proxy's header is invalid.
    pub(super) fn client_address(
        &self,
        headers: &HeaderMap,
        remote: SocketAddr,
    ) -> Result<SocketAddr, &'static str> {
        if !headers.contains_key(FORWARDED_FOR) {
            if self.reject_not_present {
                return Err(
                    "missing x-forwarded-for header and configured to reject when not present",
                );
            }
            return Ok(remote);
        }

        if !self.authorized.allows(Some(remote.ip())) {
            if self.reject_not_authorized {
                return Err(
                    "client address not authorized for x-forwarded-for and configured to reject connection",
                );
            }
            return Ok(remote);
        }

        // The nearest hop is last, whether there is one header line or several.
        let mut hops = headers
            .get_all(FORWARDED_FOR)
            .iter()
            .rev()
            .flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let hop = hops.nth(self.hop_skips).ok_or(
            "malformed x-forwarded-for configuration or request: there are fewer hops than \
             are to be skipped",
        )?;

        let address = std::str::from_utf8(hop)
            .ok()
            .and_then(|hop| parse_address(hop.trim()));
        let address = address.ok_or("x-forwarded-for does not contain a valid IP address")?;
        Ok(SocketAddr::new(address, remote.port()))
    }
}

/// Parses an IP address, ignoring the port that some proxies add.
fn parse_address(text: &str) -> Option<IpAddr> {
    let with_port = || text.parse::<SocketAddr>().map(|address| address.ip());
    text.parse().or_else(|_| with_port()).ok()
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Cidrs;

    use super::*;

    fn cidrs(texts: &[&str]) -> Cidrs {
        Cidrs::parse(texts.iter().copied()).unwrap()
    }

    #[test]
    fn proxy_headers_are_distinguished_from_client_data() {
        for client in [
            &b"GET / HTTP/1.1\r\n"[..],
            b"PRI * HTTP/2.0",
            b"PUT /",
            b"\x16\x03\x01",
            b"\r\nx",
        ] {
            assert_eq!(parse_header(client), ParsedHeader::None, "{client:?}");
        }
        let whole = b"PROXY TCP4 192.0.2.1 10.0.0.1 5000 8200\r\nGET / HTTP/1.1\r\n";
        let length = 41;
        let client = Some("192.0.2.1:5000".parse().unwrap());
        assert_eq!(
            parse_header(whole),
            ParsedHeader::Complete { client, length }
        );
        for prefix_len in 1..length {
            assert_eq!(
                parse_header(&whole[..prefix_len]),
                ParsedHeader::Incomplete,
                "{prefix_len}"
            );
        }
        let without_address = parse_header(b"PROXY UNKNOWN\r\n");
        assert_eq!(
            without_address,
            ParsedHeader::Complete {
                client: None,
                length: 15
            }
        );
        for broken in [
            "PROXY TCP4 192.0.2.1 10.0.0.1 5000 x\r\n",
            "PROXY TCP5 a b 1 2\r\n",
        ] {
            assert_eq!(
                parse_header(broken.as_bytes()),
                ParsedHeader::Invalid,
                "{broken}"
            );
        }
        // An unterminated version 1 line is invalid.
        assert_eq!(
            parse_header(&[&b"PROXY TCP4 "[..], &[b'1'; 200]].concat()),
            ParsedHeader::Invalid
        );
        // Version 2, with a 4-byte no-op extension.
        let mut binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x10".to_vec();
        binary.extend([
            192, 0, 2, 1, 10, 0, 0, 1, 0x13, 0x88, 0x20, 0x08, 4, 0, 1, 0,
        ]);
        let length = binary.len();
        assert_eq!(
            parse_header(&binary),
            ParsedHeader::Complete { client, length }
        );
        for prefix_len in 1..length {
            assert_eq!(
                parse_header(&binary[..prefix_len]),
                ParsedHeader::Incomplete,
                "{prefix_len}"
            );
        }
    }

    #[test]
    fn header_policy_depends_on_the_peer() {
        let (trusted, other) = ("10.0.0.1".parse().unwrap(), "10.0.1.1".parse().unwrap());
        let proxies = || cidrs(&["10.0.0.0/24"]);
        for (protocol, trusted_policy, other_policy) in [
            (
                ProxyProtocol::Off,
                HeaderPolicy::Disabled,
                HeaderPolicy::Disabled,
            ),
            (
                ProxyProtocol::UseAlways,
                HeaderPolicy::Trusted,
                HeaderPolicy::Trusted,
            ),
            (
                ProxyProtocol::AllowAuthorized(proxies()),
                HeaderPolicy::Trusted,
                HeaderPolicy::Ignored,
            ),
            (
                ProxyProtocol::DenyUnauthorized(proxies()),
                HeaderPolicy::Trusted,
                HeaderPolicy::Rejected,
            ),
        ] {
            assert_eq!(
                protocol.header_policy(trusted),
                trusted_policy,
                "{protocol:?}"
            );
            assert_eq!(protocol.header_policy(other), other_policy, "{protocol:?}");
        }
    }

    #[test]
    fn forwarded_for_is_handled_as_in_vault() {
        let rule = |hop_skips, reject| ForwardedFor {
            authorized: cidrs(&["10.0.0.0/24"]),
            hop_skips,
            reject_not_present: reject,
            reject_not_authorized: reject,
        };
        let client = |rule: &ForwardedFor, remote: &str, lines: &[&str]| {
            let mut headers = HeaderMap::new();
            for line in lines {
                headers.append(FORWARDED_FOR, line.parse().unwrap());
            }
            let client = rule.client_address(&headers, remote.parse().unwrap());
            client.map(|client| client.to_string()).map_err(|_| ())
        };
        let ok = |text: &str| Ok(text.to_owned());
        let (proxy, untrusted) = ("10.0.0.9:77", "10.0.1.9:77");
        let (lax, strict) = (rule(0, false), rule(0, true));
        assert_eq!(client(&lax, proxy, &[]), ok(proxy));
        assert_eq!(client(&strict, proxy, &[]), Err(()));
        // The header is ignored or rejected from an untrusted peer.
        assert_eq!(client(&lax, untrusted, &["192.0.2.1"]), ok(untrusted));
        assert_eq!(client(&strict, untrusted, &["192.0.2.1"]), Err(()));
        // The last address counts, because the client can forge the earlier ones.
        let chain = ["192.0.2.1, 192.0.2.2", "192.0.2.3,192.0.2.4"];
        assert_eq!(client(&lax, proxy, &chain), ok("192.0.2.4:77"));
        assert_eq!(client(&rule(1, false), proxy, &chain), ok("192.0.2.3:77"));
        assert_eq!(client(&rule(3, false), proxy, &chain), ok("192.0.2.1:77"));
        assert_eq!(client(&rule(4, false), proxy, &chain), Err(()));
        assert_eq!(client(&lax, proxy, &["192.0.2.1:5000"]), ok("192.0.2.1:77"));
        assert_eq!(
            client(&lax, proxy, &["2001:db8::1"]),
            ok("[2001:db8::1]:77")
        );
        assert_eq!(client(&lax, proxy, &["unknown"]), Err(()));
        assert_eq!(client(&lax, proxy, &["192.0.2.1,"]), Err(()));
    }
}
