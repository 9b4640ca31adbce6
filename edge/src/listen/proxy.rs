//! Determines the client's address behind a proxy, from a connection's PROXY protocol header or a
//! request's `X-Forwarded-For`. Only the configured proxies are trusted.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use http::HeaderMap;
use proxy_header::{ParseConfig, ProxyHeader};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

use crate::config::{ForwardedFor, ProxyProtocol, ProxyTrust};
use crate::limits::{PROXY_HEADER_BYTES_MAX, PROXY_HEADER_LOOK_MS};

const FORWARDED_FOR: &str = "x-forwarded-for";
/// The signatures of PROXY protocol versions 1 and 2.
const GREETINGS: [&[u8]; 2] = [b"PROXY ", b"\r\n\r\n\0\r\nQUIT\n"];

impl ProxyTrust {
    /// Returns whether `remote` is a trusted proxy, which carries connections for many clients.
    pub(super) fn speaks_for_many(&self, remote: IpAddr) -> bool {
        let forwards = self.forwarded_for.as_ref();
        forwards.is_some_and(|rule| rule.authorized.admit(Some(remote)))
            || match &self.protocol {
                // With `use_always`, anyone can send a header, so the peer counts as one client
                // until it does.
                ProxyProtocol::Off | ProxyProtocol::UseAlways => false,
                ProxyProtocol::AllowAuthorized(proxies)
                | ProxyProtocol::DenyUnauthorized(proxies) => proxies.admit(Some(remote)),
            }
    }
}

/// How to treat a connection's PROXY header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Header {
    /// The protocol is disabled, so no header is read.
    Unread,
    Believed,
    /// The header is read and discarded.
    Ignored,
    /// The connection is rejected, whether or not it has a header.
    Refused,
}

impl ProxyProtocol {
    fn header_of(&self, remote: IpAddr) -> Header {
        let is_named = |proxies: &tenure_core::types::Cidrs| proxies.admit(Some(remote));
        match self {
            Self::Off => Header::Unread,
            Self::UseAlways => Header::Believed,
            Self::AllowAuthorized(proxies) if !is_named(proxies) => Header::Ignored,
            Self::DenyUnauthorized(proxies) if !is_named(proxies) => Header::Refused,
            Self::AllowAuthorized(_) | Self::DenyUnauthorized(_) => Header::Believed,
        }
    }
}

/// Consumes the PROXY header, if there is one, and returns the client's address. It waits for the
/// first bytes, so the caller must apply a timeout.
pub(super) async fn client_of(
    stream: &mut TcpStream,
    remote: SocketAddr,
    protocol: &ProxyProtocol,
) -> io::Result<SocketAddr> {
    let policy = protocol.header_of(remote.ip());
    match policy {
        Header::Unread => return Ok(remote),
        Header::Refused => {
            return Err(io::Error::other(
                "the peer is not in proxy_protocol_authorized_addrs",
            ));
        }
        Header::Believed | Header::Ignored => {}
    }
    let mut seen = vec![0; PROXY_HEADER_BYTES_MAX];
    loop {
        let length = stream.peek(&mut seen).await?;
        if length == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        match read(&seen[..length]) {
            Read::None => return Ok(remote),
            Read::Whole { client, length } => {
                stream.read_exact(&mut seen[..length]).await?;
                // A header without an address is the proxy's own connection, such as a health
                // check.
                return Ok(client
                    .filter(|_| policy == Header::Believed)
                    .unwrap_or(remote));
            }
            Read::Part if length < PROXY_HEADER_BYTES_MAX => {
                // Peeked bytes keep the socket readable, so poll on a timer instead of waiting for
                // readiness.
                tokio::time::sleep(Duration::from_millis(PROXY_HEADER_LOOK_MS)).await;
            }
            Read::Part | Read::Broken => {
                return Err(io::Error::other("invalid PROXY protocol header"));
            }
        }
    }
}

/// The result of parsing a connection's first bytes as a PROXY header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// The bytes are not a PROXY header.
    None,
    /// The bytes are the start of a header.
    Part,
    /// A complete header.
    Whole {
        /// The client's address, or `None` for the proxy's own connection.
        client: Option<SocketAddr>,
        /// The header's length in bytes.
        length: usize,
    },
    /// The bytes have a PROXY signature but are malformed.
    Broken,
}

/// Parses a connection's first bytes as a PROXY header.
pub fn read(bytes: &[u8]) -> Read {
    let begins = |greeting: &&[u8]| {
        let common = greeting.len().min(bytes.len());
        greeting[..common] == bytes[..common]
    };
    let Some(greeting) = GREETINGS.iter().find(|greeting| begins(greeting)) else {
        return Read::None;
    };
    if bytes.len() < greeting.len() {
        return Read::Part;
    }
    let config = ParseConfig {
        include_tlvs: false,
        ..ParseConfig::default()
    };
    match ProxyHeader::parse(bytes, config) {
        Ok((header, length)) => Read::Whole {
            client: header.proxied_address().map(|address| address.source),
            length,
        },
        Err(proxy_header::Error::BufferTooShort) => Read::Part,
        Err(_) => Read::Broken,
    }
}

impl ForwardedFor {
    /// Returns the client's address for a request received from `remote`. The port is always the
    /// connection's.
    ///
    /// # Errors
    /// The configuration rejects the request, or a trusted proxy's header is invalid.
    pub(super) fn client_of(
        &self,
        headers: &HeaderMap,
        remote: SocketAddr,
    ) -> Result<SocketAddr, &'static str> {
        if !headers.contains_key(FORWARDED_FOR) {
            return match self.reject_not_present {
                true => {
                    Err("missing x-forwarded-for header and configured to reject when not present")
                }
                false => Ok(remote),
            };
        }
        if !self.authorized.admit(Some(remote.ip())) {
            return match self.reject_not_authorized {
                true => Err(
                    "client address not authorized for x-forwarded-for and configured to reject connection",
                ),
                false => Ok(remote),
            };
        }
        // The nearest hop is last, whether there is one header line or several.
        let lines = headers.get_all(FORWARDED_FOR).iter().rev();
        let mut hops = lines.flat_map(|line| line.as_bytes().rsplit(|byte| *byte == b','));
        let hop = hops.nth(self.hop_skips).ok_or(
            "malformed x-forwarded-for configuration or request: there are fewer hops than \
             are to be skipped",
        )?;
        let address = std::str::from_utf8(hop)
            .ok()
            .and_then(|hop| address(hop.trim()));
        let address = address.ok_or("x-forwarded-for does not contain a valid IP address")?;
        Ok(SocketAddr::new(address, remote.port()))
    }
}

/// Parses an IP address, ignoring the port that some proxies add.
fn address(text: &str) -> Option<IpAddr> {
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
    fn a_header_is_told_from_what_clients_say() {
        for client in [
            &b"GET / HTTP/1.1\r\n"[..],
            b"PRI * HTTP/2.0",
            b"PUT /",
            b"\x16\x03\x01",
            b"\r\nx",
        ] {
            assert_eq!(read(client), Read::None, "{client:?}");
        }
        let whole = b"PROXY TCP4 192.0.2.1 10.0.0.1 5000 8200\r\nGET / HTTP/1.1\r\n";
        let length = 41;
        let client = Some("192.0.2.1:5000".parse().unwrap());
        assert_eq!(read(whole), Read::Whole { client, length });
        for cut in 1..length {
            assert_eq!(read(&whole[..cut]), Read::Part, "{cut}");
        }
        let own = read(b"PROXY UNKNOWN\r\n");
        assert_eq!(
            own,
            Read::Whole {
                client: None,
                length: 15
            }
        );
        for broken in [
            "PROXY TCP4 192.0.2.1 10.0.0.1 5000 x\r\n",
            "PROXY TCP5 a b 1 2\r\n",
        ] {
            assert_eq!(read(broken.as_bytes()), Read::Broken, "{broken}");
        }
        // An unterminated version 1 line is invalid.
        assert_eq!(
            read(&[&b"PROXY TCP4 "[..], &[b'1'; 200]].concat()),
            Read::Broken
        );
        // Version 2, with a 4-byte no-op extension.
        let mut binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x10".to_vec();
        binary.extend([
            192, 0, 2, 1, 10, 0, 0, 1, 0x13, 0x88, 0x20, 0x08, 4, 0, 1, 0,
        ]);
        let length = binary.len();
        assert_eq!(read(&binary), Read::Whole { client, length });
        for cut in 1..length {
            assert_eq!(read(&binary[..cut]), Read::Part, "{cut}");
        }
    }

    #[test]
    fn headers_are_believed_from_those_who_are_named() {
        let (named, other) = ("10.0.0.1".parse().unwrap(), "10.0.1.1".parse().unwrap());
        let proxies = || cidrs(&["10.0.0.0/24"]);
        for (protocol, of_named, of_other) in [
            (ProxyProtocol::Off, Header::Unread, Header::Unread),
            (ProxyProtocol::UseAlways, Header::Believed, Header::Believed),
            (
                ProxyProtocol::AllowAuthorized(proxies()),
                Header::Believed,
                Header::Ignored,
            ),
            (
                ProxyProtocol::DenyUnauthorized(proxies()),
                Header::Believed,
                Header::Refused,
            ),
        ] {
            assert_eq!(protocol.header_of(named), of_named, "{protocol:?}");
            assert_eq!(protocol.header_of(other), of_other, "{protocol:?}");
        }
    }

    #[test]
    fn forwarded_addresses_are_read_as_vault_read_them() {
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
            let client = rule.client_of(&headers, remote.parse().unwrap());
            client.map(|client| client.to_string()).map_err(|_| ())
        };
        let ok = |text: &str| Ok(text.to_owned());
        let (proxy, stranger) = ("10.0.0.9:77", "10.0.1.9:77");
        let (lax, strict) = (rule(0, false), rule(0, true));
        assert_eq!(client(&lax, proxy, &[]), ok(proxy));
        assert_eq!(client(&strict, proxy, &[]), Err(()));
        // The header is ignored or rejected from an untrusted peer.
        assert_eq!(client(&lax, stranger, &["192.0.2.1"]), ok(stranger));
        assert_eq!(client(&strict, stranger, &["192.0.2.1"]), Err(()));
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
