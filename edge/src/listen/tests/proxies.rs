//! Tests of determining client addresses behind proxies.

use tenure_core::types::Cidrs;

use super::*;
use crate::config::{ForwardedFor, ProxyProtocol};

fn cidrs(text: &str) -> Cidrs {
    Cidrs::parse([text]).unwrap()
}

/// Returns the IP address that the service saw for the last request.
fn last_client_ip(server: &Server) -> String {
    let client = *server.test_service.client.lock().unwrap();
    client.unwrap().ip().to_string()
}

#[tokio::test]
async fn trusted_proxy_sets_the_client_address() {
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
        let mut request = check_request("");
        let metadata = request.metadata_mut();
        metadata.insert("x-forwarded-for", "192.0.2.1, 192.0.2.2".parse().unwrap());
        request
    };
    for (authorized, expected) in [("127.0.0.0/8", "192.0.2.2"), ("10.0.0.1", "127.0.0.1")] {
        let (tls, limits) = (ListenerTls::Disabled, EdgeLimits::default());
        let server = serve_behind(rule(authorized, false), tls, limits).await;
        let channel = server.channel().await;
        call_path(channel.clone(), "/test.Play/Check", forwarded())
            .await
            .unwrap();
        assert_eq!(last_client_ip(&server), expected);
        // The header is not passed on to the service.
        let headers = server.test_service.headers.lock().unwrap().join(" ");
        assert!(!headers.contains("forwarded"), "{headers}");
        call(channel, "").await.unwrap();
        assert_eq!(last_client_ip(&server), "127.0.0.1");
    }
    let strict = rule("127.0.0.1", true);
    let server = serve_behind(strict, ListenerTls::Disabled, EdgeLimits::default()).await;
    let error = call(server.channel().await, "").await.unwrap_err();
    assert_rejected(&error, Code::InvalidArgument, "INVALID_ARGUMENT", "no");
    let response = http1(
        server.address,
        b"GET /a HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n",
    )
    .await;
    assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
    assert!(
        response.contains("missing x-forwarded-for header"),
        "{response}"
    );
}

/// Clients behind the same proxy have separate shares.
#[tokio::test]
async fn clients_behind_a_proxy_have_separate_shares() {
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
    let call_as = |client: &str, behaviour: &str| {
        let mut request = check_request(behaviour);
        let metadata = request.metadata_mut();
        metadata.insert("x-forwarded-for", client.parse().unwrap());
        call_path(channel.clone(), "/test.Play/Check", request)
    };
    let greedy: Vec<_> = (0..16)
        .map(|_| tokio::spawn(call_as("192.0.2.1", "wait")))
        .collect();
    wait_until("the client's share to fill", || {
        server.test_service.running.load(Ordering::SeqCst) == 16
    })
    .await;
    assert!(call_as("192.0.2.1", "").await.is_err());
    call_as("192.0.2.2", "").await.unwrap();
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
async fn proxy_protocol_header_sets_the_client_address() {
    let header = b"PROXY TCP4 192.0.2.1 10.0.0.1 5000 8200\r\n";
    let (trusted_cidrs, others) = (|| cidrs("127.0.0.1"), || cidrs("10.0.0.1"));
    for (protocol, expected) in [
        (ProxyProtocol::UseAlways, Some("192.0.2.1")),
        (
            ProxyProtocol::AllowAuthorized(trusted_cidrs()),
            Some("192.0.2.1"),
        ),
        (
            ProxyProtocol::DenyUnauthorized(trusted_cidrs()),
            Some("192.0.2.1"),
        ),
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
        let response = proxied(&server, header).await;
        let client = server.test_service.client.lock().unwrap().take();
        let client = client.map(|client| client.ip().to_string());
        assert_eq!(client.as_deref(), expected, "{protocol:?}: {response}");
        // Repeat without a header, and with a header that has no client address.
        let is_rejected = matches!(&protocol, ProxyProtocol::DenyUnauthorized(trusted_cidrs) if *trusted_cidrs == others());
        for header in [&b""[..], b"PROXY UNKNOWN\r\n"] {
            if protocol == ProxyProtocol::Off && !header.is_empty() {
                continue;
            }
            proxied(&server, header).await;
            let client = server.test_service.client.lock().unwrap().take();
            assert_eq!(client.is_none(), is_rejected, "{protocol:?}");
            assert!(client.is_none_or(|client| client.ip().is_loopback()));
        }
        let broken = proxied(&server, b"PROXY TCP4 192.0.2.1\r\n").await;
        assert!(
            server.test_service.client.lock().unwrap().is_none(),
            "{broken}"
        );
    }
}

#[tokio::test]
async fn proxy_protocol_header_precedes_tls() {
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
    assert_eq!(last_client_ip(&server), "2001:db8::1");
    call_tls(server.address, &trusted).await.unwrap();
    assert_eq!(last_client_ip(&server), "127.0.0.1");
}
