//! Keeps web pages from using the agent. A browser on the agent's machine can reach a listener on
//! loopback, and the agent would add its token to the page's requests.

use http::{HeaderMap, Request, Version, header};
use tenure_edge::config::{ListenerConfig, ListenerTls};
use tenure_edge::listen::is_cross_origin;
use tenure_url::HttpUrl;

/// The SSRF protection header, which redirects and pages of another origin cannot set.
pub(super) const REQUEST_HEADER: &str = "x-vault-request";

/// As in Vault, the header must appear exactly once, with the value `true`.
pub(super) fn has_request_header(headers: &HeaderMap) -> bool {
    let mut values = headers.get_all(REQUEST_HEADER).iter();
    values.next().is_some_and(|value| value == "true") && values.next().is_none()
}

/// Returns whether a listener's clients must name it by a loopback address. A page whose own name
/// resolves to loopback (DNS rebinding) is of the same origin, so only `Host` reveals it. With TLS,
/// the browser would reject the certificate.
pub(super) fn requires_local_host(listener: &ListenerConfig) -> bool {
    let address = listener.address.tcp();
    matches!(listener.tls, ListenerTls::Disabled)
        && address.is_some_and(|address| address.ip().to_canonical().is_loopback())
}

/// Returns the reason to reject a request that a web page may have sent.
pub(super) fn rejection<T>(
    request: &Request<T>,
    requires_local_host: bool,
) -> Option<&'static str> {
    let headers = request.headers();

    // CORS does not apply to WebSockets.
    if headers.contains_key(header::UPGRADE) && headers.contains_key(header::ORIGIN) {
        return Some("the agent does not accept connection upgrades from web pages");
    }

    if is_cross_origin(request) && !has_request_header(headers) {
        return Some("the agent does not accept requests from web pages");
    }

    // Browsers never use HTTP/2 without TLS, and gRPC clients may send any authority.
    if requires_local_host && request.version() < Version::HTTP_2 && has_foreign_host(headers) {
        return Some(
            "the Host header must be localhost or a loopback address, because a web page could use \
             another name; connect to the listener's own address",
        );
    }

    None
}

fn has_foreign_host(headers: &HeaderMap) -> bool {
    headers.get_all(header::HOST).iter().any(|host| {
        let host = String::from_utf8_lossy(host.as_bytes());
        !HttpUrl::parse(&format!("http://{host}")).is_ok_and(|url| url.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(headers: &str) -> Request<()> {
        let headers = headers.split(", ").filter_map(|line| line.split_once(": "));
        let request = headers.fold(Request::post("/v1/secret/a"), |request, (name, value)| {
            request.header(name, value)
        });
        request.body(()).unwrap()
    }

    #[test]
    fn only_requests_that_a_page_could_send_are_rejected() {
        for (headers, is_rejected) in [
            ("", false),
            ("host: 127.0.0.1:8100", false),
            ("host: LOCALHOST", false),
            ("host: [::1]:8100", false),
            ("host: localhost, sec-fetch-site: none", false),
            ("origin: https://a.test, x-vault-request: true", false),
            ("host: localhost, origin: https://a.test", true),
            ("host: localhost:8100, origin: http://localhost:3000", true),
            ("host: localhost, origin: null", true),
            ("host: localhost, sec-fetch-site: cross-site", true),
            ("host: localhost, sec-fetch-site: same-site", true),
            ("host: a.test:8100", true),
            ("host: a.test:8100, x-vault-request: true", true),
            ("host: localhost.a.test", true),
            ("host: 0.0.0.0:8100", true),
        ] {
            let reason = rejection(&request(headers), true);
            assert_eq!(reason.is_some(), is_rejected, "{headers}");
        }
    }

    #[test]
    fn the_host_is_free_where_no_page_can_choose_it() {
        let mut request = request("host: agent.test");
        assert_eq!(rejection(&request, false), None);

        *request.version_mut() = Version::HTTP_2;
        assert_eq!(rejection(&request, true), None);
    }
}
