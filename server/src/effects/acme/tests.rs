//! Validates challenges against a DNS server and web servers on loopback.

use std::net::{Ipv4Addr, SocketAddr};

use hickory_resolver::proto::{
    op::Message,
    rr::{
        Name, RData, Record, RecordType,
        rdata::{A, CNAME, TXT},
    },
};
use tenure_backends::{NodeAccess, acme::AddressRules};
use tenure_core::{
    barrier::{Barrier, Keyring},
    state::View,
    testing::{MemoryStore, TestRandom},
    types::{Cidrs, MountId, UnixMillis},
};
use tokio::net::{TcpListener, UdpSocket};

use super::*;
use crate::effects::mock_server::{mock_server_with_status, scripted_server};

const PROOF: &str = "token.thumbprint";

fn records(name: &str, kind: RecordType) -> Vec<RData> {
    let text = |parts: &[&str]| {
        RData::TXT(TXT::try_new(parts.iter().map(|part| part.as_bytes())).unwrap())
    };
    match (name, kind) {
        ("_acme-challenge.shop.test.", RecordType::TXT) => {
            vec![text(&["other"]), text(&["token.", "thumbprint"])]
        }
        ("_acme-challenge.stale.test.", RecordType::TXT) => vec![text(&["private"])],
        ("_acme-challenge.delegated.test.", _) => {
            vec![RData::CNAME(CNAME(
                Name::from_ascii("_acme-challenge.shop.test.").unwrap(),
            ))]
        }
        ("shop.test.", RecordType::A) => vec![RData::A(A(Ipv4Addr::LOCALHOST))],
        ("excluded.test.", RecordType::A) => vec![RData::A(A::new(127, 0, 0, 2))],
        _ => Vec::new(),
    }
}

async fn dns_server() -> SocketAddr {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();

    tokio::spawn(async move {
        let mut buffer = [0; 2_048];
        while let Ok((length, client)) = socket.recv_from(&mut buffer).await {
            let mut message = Message::from_vec(&buffer[..length])
                .unwrap()
                .into_response();
            let query = message.queries[0].clone();
            for data in records(&query.name().to_ascii(), query.query_type()) {
                message.add_answer(Record::from_rdata(query.name().clone(), 60, data));
            }
            socket
                .send_to(&message.to_vec().unwrap(), client)
                .await
                .unwrap();
        }
    });
    address
}

/// Returns a challenge of a mount that permits loopback, except for 127.0.0.2.
async fn challenge(kind: ChallengeKind, domain: &str) -> ChallengeCall {
    let mut random = TestRandom::new(1);
    let barrier = Barrier::new(&Keyring::generate(UnixMillis::new(0), &mut random)).unwrap();
    ChallengeCall {
        mount: MountId::issue(&mut random),
        account: String::new(),
        kind,
        domain: domain.to_owned(),
        token: "token".to_owned(),
        expected: PROOF.to_owned(),
        resolver: Some(dns_server().await),
        addresses: AddressRules {
            permitted: Cidrs::parse(["127.0.0.0/8"]).unwrap(),
            excluded: Cidrs::parse(["127.0.0.2"]).unwrap(),
            node: NodeAccess::for_view(&View::root(&MemoryStore::default(), &barrier)),
        },
    }
}

fn port_of(url: &str) -> u16 {
    url.rsplit(':').next().unwrap().parse().unwrap()
}

/// Validates an http-01 challenge on other ports, and formats the result.
async fn fetch(call: &ChallengeCall, ports: [u16; 2]) -> String {
    let deadline = Instant::now() + Duration::from_secs(60);
    let resolver = Resolver::new(call.resolver, deadline).await.unwrap();
    format!(
        "{:?}",
        http::find_proof(call, &resolver, ports, deadline).await
    )
}

/// Starts a web server that redirects every request, and returns its port.
async fn redirect_to(location: &str) -> u16 {
    let status = &*format!("302 Found\r\nlocation: {location}").leak();
    port_of(&scripted_server(&[(status, "")]).await.0)
}

#[tokio::test]
async fn dns_challenge_needs_the_expected_record() {
    for (domain, expected) in [
        ("shop.test", "Ok"),
        ("delegated.test", "Ok"),
        ("stale.test", "Err(IncorrectResponse"),
        (
            "missing.test",
            "Err(Dns(\"_acme-challenge.missing.test has no TXT record",
        ),
    ] {
        let result = format!(
            "{:?}",
            validate(&challenge(ChallengeKind::Dns, domain).await).await
        );
        assert!(
            result.starts_with(expected) && !result.contains("private"),
            "{result}"
        );
    }
}

#[tokio::test]
async fn http_challenge_needs_the_expected_file_and_never_quotes_another() {
    let call = challenge(ChallengeKind::Http, "shop.test").await;
    for (response, expected) in [
        (("200 OK", "token.thumbprint\r\n"), "Ok"),
        (
            ("200 OK", "token.thumbprint.private"),
            "Err(IncorrectResponse",
        ),
        (("404 Not Found", PROOF), "Err(IncorrectResponse"),
        (("302 Found", PROOF), "Err(IncorrectResponse"),
    ] {
        let (url, requests) = scripted_server(&[response]).await;
        let result = fetch(&call, [port_of(&url); 2]).await;
        assert!(
            result.starts_with(expected) && !result.contains("thumbprint"),
            "{result}"
        );

        let request = requests.lock().await.remove(0);
        assert!(request.starts_with("get /.well-known/acme-challenge/token http/1.1\r\n"));
        assert!(request.contains("\r\nhost: shop.test:"), "{request}");
    }
}

#[tokio::test]
async fn ten_redirects_are_followed() {
    let call = challenge(ChallengeKind::Http, "shop.test").await;
    for (count, expected) in [(10, "Ok"), (11, "more than 10 times")] {
        let mut remaining = 0..count;
        let (url, _) = mock_server_with_status(move |_| match remaining.next() {
            Some(_) => (
                "307 Temporary Redirect\r\nlocation: ../next#part",
                String::new(),
            ),
            None => ("200 OK", PROOF.to_owned()),
        })
        .await;
        let result = fetch(&call, [port_of(&url); 2]).await;
        assert!(result.contains(expected), "{result}");
    }
}

#[tokio::test]
async fn redirect_reaches_only_allowed_addresses_and_ports() {
    let call = challenge(ChallengeKind::Http, "shop.test").await;
    let (url, requests) = scripted_server(&[("200 OK", PROOF)]).await;
    let port = port_of(&url);
    let excluded = TcpListener::bind(("127.0.0.2", 0)).await.unwrap();
    let excluded = excluded.local_addr().unwrap().port();

    for (location, second_port, expected) in [
        (
            format!("http://excluded.test:{excluded}/"),
            excluded,
            "is blocked",
        ),
        (
            format!("http://127.0.0.2:{excluded}/"),
            excluded,
            "is blocked",
        ),
        (format!("http://0x7f.2:{excluded}/"), excluded, "is blocked"),
        (
            format!("http://[::ffff:127.0.0.2]:{excluded}/"),
            excluded,
            "is blocked",
        ),
        (
            format!("http://shop.test:{port}/"),
            excluded,
            "port 80 or 443",
        ),
        (format!("ftp://shop.test:{port}/"), port, "port 80 or 443"),
        (format!("http://shop.test:{port}/"), port, "Ok"),
    ] {
        assert!(requests.lock().await.is_empty());
        let result = fetch(&call, [redirect_to(&location).await, second_port]).await;
        assert!(result.contains(expected), "{location}: {result}");
    }
}

#[tokio::test]
async fn loopback_is_blocked_by_default() {
    let (url, requests) = scripted_server(&[("200 OK", PROOF)]).await;
    let mut call = challenge(ChallengeKind::Http, "shop.test").await;
    call.addresses.permitted = Cidrs::default();

    let result = fetch(&call, [port_of(&url); 2]).await;
    assert!(result.contains("challenge_permitted_ip_ranges"), "{result}");
    assert!(requests.lock().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn silent_dns_server_fails_the_challenge_in_time() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let mut call = challenge(ChallengeKind::Dns, "shop.test").await;
    call.resolver = silent.local_addr().ok();

    let started = Instant::now();
    assert!(matches!(validate(&call).await, Err(ChallengeError::Dns(_))));
    assert!(started.elapsed() <= Duration::from_millis(ACME_CHALLENGE_MS_MAX));
}
