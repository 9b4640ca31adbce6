//! Fetches the proof of an http-01 challenge. The client chooses the host and its redirects, so each
//! connection goes to a checked address and port, and no error quotes a response's body.

use std::net::IpAddr;

use http::{StatusCode, header::LOCATION};
use tenure_backends::{
    acme::{AddressRules, ChallengeCall, ChallengeError},
    external_call::HttpsRequest,
};
use tenure_outbound::https::{Delivery, FullResponse, HttpClient, is_allowed_address};
use tenure_url::HttpUrl;
use tokio::time::Instant;
use url::Url;

use super::dns::Resolver;
use crate::limits::{ACME_ADDRESSES_MAX, ACME_REDIRECTS_MAX, ACME_RESPONSE_BYTES_MAX};

/// The port of the first request, and the other one that a redirect can have.
pub(super) const PORTS: [u16; 2] = [80, 443];

pub(super) async fn find_proof(
    call: &ChallengeCall,
    resolver: &Resolver,
    ports: [u16; 2],
    deadline: Instant,
) -> Result<(), ChallengeError> {
    let ([port, _], domain) = (ports, &call.domain);
    let first = format!(
        "http://{domain}:{port}/.well-known/acme-challenge/{}",
        call.token
    );
    let mut next = Url::parse(&first).ok();

    for _ in 0..=ACME_REDIRECTS_MAX {
        let Some((url, target)) = next.and_then(|url| checked(url, ports)) else {
            return Err(ChallengeError::Connection(format!(
                "a redirect of {domain} is not an http:// or https:// URL with port 80 or 443"
            )));
        };
        let addresses = allowed_addresses(&target, &call.addresses, resolver).await?;
        let response = fetch(&target, addresses, deadline).await?;

        let problem = match (response.status(), response.headers().get(LOCATION)) {
            (status, Some(location)) if status.is_redirection() => {
                next = location.to_str().ok().and_then(|text| url.join(text).ok());
                continue;
            }
            (StatusCode::OK, _) if response.body().trim_ascii_end() == call.expected.as_bytes() => {
                return Ok(());
            }
            (StatusCode::OK, _) => "content other than the key authorization".to_owned(),
            (status, _) => format!("status {}", status.as_u16()),
        };
        let problem = format!(
            "{} returned {problem} for the challenge",
            target.authority()
        );
        return Err(ChallengeError::IncorrectResponse(problem));
    }

    let problem = format!("{domain} redirects more than {ACME_REDIRECTS_MAX} times");
    Err(ChallengeError::Connection(problem))
}

/// Returns a URL in both its forms, if it may be fetched.
fn checked(mut url: Url, ports: [u16; 2]) -> Option<(Url, HttpUrl)> {
    url.set_fragment(None);
    let target = HttpUrl::parse(url.as_str()).ok()?;
    ports.contains(&target.port()).then_some((url, target))
}

async fn allowed_addresses(
    url: &HttpUrl,
    rules: &AddressRules,
    resolver: &Resolver,
) -> Result<Vec<IpAddr>, ChallengeError> {
    let mut addresses = match url.ip() {
        Some(address) => vec![address],
        None => resolver.addresses(url.host()).await?,
    };
    addresses.retain(|address| is_allowed_address(*address) && rules.allows(*address));
    addresses.truncate(ACME_ADDRESSES_MAX);

    if addresses.is_empty() {
        return Err(ChallengeError::Connection(format!(
            "every address of {} is blocked; see challenge_permitted_ip_ranges, which loopback \
             needs, and challenge_excluded_ip_ranges in config/acme",
            url.host()
        )));
    }
    Ok(addresses)
}

async fn fetch(
    url: &HttpUrl,
    addresses: Vec<IpAddr>,
    deadline: Instant,
) -> Result<FullResponse, ChallengeError> {
    let request = HttpsRequest {
        method: "GET",
        url: url.uri().to_string(),
        // Some firewalls reject requests without a user agent.
        headers: vec![("user-agent".to_owned(), "tenure".to_owned().into())],
        body: Vec::new().into(),
        ca_certs: String::new(),
    };
    let client = HttpClient::unverified(url, addresses).map_err(ChallengeError::Connection)?;
    let time_limit = deadline.saturating_duration_since(Instant::now());

    let sent = client.request_with_headers(
        &request,
        Delivery::AtMostOnce,
        ACME_RESPONSE_BYTES_MAX,
        time_limit,
    );
    sent.await.map_err(|error| {
        if error.is_too_large {
            ChallengeError::IncorrectResponse(error.problem)
        } else {
            ChallengeError::Connection(error.problem)
        }
    })
}
