//! Tests of determining client addresses behind proxies.

use tenure_core::types::Cidrs;

use super::*;
use crate::config::{ForwardedFor, ProxyProtocol};

fn cidrs(text: &str) -> Cidrs {
    Cidrs::parse([text]).unwrap()
}

/// Returns the IP address that the service saw for the last request.
fn seen(server: &Server) -> String {
    let client = *server.play.client.lock().unwrap();
    client.unwrap().ip().to_string()
}

#[tokio::test]
async fn a_named_proxy_says_whose_request_it_is() {
    let rule = |authorized: &str, reject| ProxyTrust {
        forwarded_for: Some(ForwardedFor {
            authorized: cidrs(authorized),
            hop_skips: 0,
            reject_not_present: reject,
            reject_not_authorized: reject,
        }),
        ..ProxyTrust::default()
    };
    let forwarded = || {
        let mut request = ask("");
        let metadata = request.metadata_mut();
        metadata.insert("x-forwarded-for", "192.0.2.1, 192.0.2.2".parse().unwrap());
        request
    };
    for (authorized, sees) in [("127.0.0.0/8", "192.0.2.2"), ("10.0.0.1", "127.0.0.1")] {
        let (tls, limits) = (ListenerTls::Disabled, EdgeLimits::default());
        let server = serve_behind(rule(authorized, false), tls, limits).await;
        let channel = server.channel().await;
        call_path(channel.clone(), "/test.Play/Check", forwarded())
            .await
            .unwrap();
        assert_eq!(seen(&server), sees);
        // The header is not passed on to the service.
        let headers = server.play.headers.lock().unwrap().join(" ");
        assert!(!headers.contains("forwarded"), "{headers}");
        call(channel, "").await.unwrap();
        assert_eq!(seen(&server), "127.0.0.1");
    }
    let strict = rule("127.0.0.1", true);
    let server = serve_behind(strict, ListenerTls::Disabled, EdgeLimits::default()).await;
    let refused = call(server.channel().await, "").await.unwrap_err();
    assert_refused(&refused, Code::InvalidArgument, "INVALID_ARGUMENT", "no");
    let answer = http1(
        server.address,
        b"GET /a HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n",
    )
    .await;
    assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    assert!(
        answer.contains("missing x-forwarded-for header"),
        "{answer}"
    );
}

/// Clients behind the same proxy have separate shares.
#[tokio::test]
async fn clients_behind_a_proxy_are_told_apart() {
    let proxies = ProxyTrust {
        forwarded_for: Some(ForwardedFor {
            authorized: cidrs("127.0.0.1"),
            hop_skips: 0,
            reject_not_present: false,
            reject_not_authorized: false,
        }),
        ..ProxyTrust::default()
    };
    let limits = EdgeLimits {
        inflight_requests_max: 64,
        ..EdgeLimits::default()
    };
    let server = serve_behind(proxies, ListenerTls::Disabled, limits).await;
    let channel = server.channel().await;
    let of = |client: &str, what: &str| {
        let mut request = ask(what);
        let metadata = request.metadata_mut();
        metadata.insert("x-forwarded-for", client.parse().unwrap());
        call_path(channel.clone(), "/test.Play/Check", request)
    };
    let greedy: Vec<_> = (0..16)
        .map(|_| tokio::spawn(of("192.0.2.1", "wait")))
        .collect();
    until("the client's share to fill", || {
        server.play.running.load(Ordering::SeqCst) == 16
    })
    .await;
    assert!(of("192.0.2.1", "").await.is_err());
    of("192.0.2.2", "").await.unwrap();
    greedy.iter().for_each(tokio::task::JoinHandle::abort);
}

/// Sends a PROXY header followed by a request, and returns the response.
async fn proxied(server: &Server, header: &[u8]) -> String {
    let body = "\0\0\0\0\0";
    let request = format!(
        "POST /test.Play/Check HTTP/1.1\r\nhost: a\r\ncontent-type: application/grpc\r\n\
         content-length: 5\r\nconnection: close\r\n\r\n{body}"
    );
    http1(server.address, &[header, request.as_bytes()].concat()).await
}

#[tokio::test]
async fn a_connection_says_whose_it_is_before_anything_else() {
    let header = b"PROXY TCP4 192.0.2.1 10.0.0.1 5000 8200\r\n";
    let (named, others) = (|| cidrs("127.0.0.1"), || cidrs("10.0.0.1"));
    for (protocol, sees) in [
        (ProxyProtocol::UseAlways, Some("192.0.2.1")),
        (ProxyProtocol::AllowAuthorized(named()), Some("192.0.2.1")),
        (ProxyProtocol::DenyUnauthorized(named()), Some("192.0.2.1")),
        (ProxyProtocol::AllowAuthorized(others()), Some("127.0.0.1")),
        (ProxyProtocol::DenyUnauthorized(others()), None),
        // With the protocol disabled, the header is invalid HTTP.
        (ProxyProtocol::Off, None),
    ] {
        let proxies = ProxyTrust {
            protocol: protocol.clone(),
            ..ProxyTrust::default()
        };
        let server = serve_behind(proxies, ListenerTls::Disabled, EdgeLimits::default()).await;
        let answer = proxied(&server, header).await;
        let client = server.play.client.lock().unwrap().take();
        let client = client.map(|client| client.ip().to_string());
        assert_eq!(client.as_deref(), sees, "{protocol:?}: {answer}");
        // Repeat without a header, and with a header that has no client address.
        let refuses =
            matches!(&protocol, ProxyProtocol::DenyUnauthorized(named) if *named == others());
        for header in [&b""[..], b"PROXY UNKNOWN\r\n"] {
            if protocol == ProxyProtocol::Off && !header.is_empty() {
                continue;
            }
            proxied(&server, header).await;
            let client = server.play.client.lock().unwrap().take();
            assert_eq!(client.is_none(), refuses, "{protocol:?}");
            assert!(client.is_none_or(|client| client.ip().is_loopback()));
        }
        let broken = proxied(&server, b"PROXY TCP4 192.0.2.1\r\n").await;
        assert!(server.play.client.lock().unwrap().is_none(), "{broken}");
    }
}

#[tokio::test]
async fn the_header_of_a_proxy_comes_before_tls() {
    let dir = tempfile::tempdir().unwrap();
    let (files, trusted) = certificate(dir.path());
    let proxies = ProxyTrust {
        protocol: ProxyProtocol::UseAlways,
        ..ProxyTrust::default()
    };
    let server = serve_behind(proxies, ListenerTls::Files(files), EdgeLimits::default()).await;
    let header = b"PROXY TCP6 2001:db8::1 ::1 5000 8200\r\n";
    call_tls_after(header, server.address, &trusted)
        .await
        .unwrap();
    assert_eq!(seen(&server), "2001:db8::1");
    call_tls(server.address, &trusted).await.unwrap();
    assert_eq!(seen(&server), "127.0.0.1");
}
