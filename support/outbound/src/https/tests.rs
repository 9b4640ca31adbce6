//! Tests of the HTTP client against local servers and proxies.

use std::{future::ready, io};

use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::{ServerConfig, crypto::aws_lc_rs::default_provider, pki_types::PrivateKeyDer};
use tenure_testing::time_limit;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

use super::*;

const TIME_LIMIT: Duration = Duration::from_secs(60);

/// Starts a server whose connections `serve` handles. Returns its address, and the task.
async fn server<F: Future<Output: Send> + Send + 'static>(
    serve: impl FnOnce(TcpListener) -> F,
) -> (String, tokio::task::JoinHandle<F::Output>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    (address, tokio::spawn(serve(listener)))
}

async fn accept(listener: &TcpListener) -> TcpStream {
    listener.accept().await.unwrap().0
}

/// Reads a request without a body, and returns it in lower case.
async fn read_head(stream: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(stream.read_u8().await?);
    }
    Ok(String::from_utf8_lossy(&head).to_lowercase())
}

async fn respond(stream: &mut (impl AsyncWrite + Unpin), status: &str, body: &str) {
    let response = format!(
        "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    // The client closes the connection if the body is too large.
    let _ = stream.write_all(response.as_bytes()).await;
    let _ = stream.flush().await;
}

fn get(url: &str) -> HttpsRequest {
    HttpsRequest {
        method: "GET",
        url: url.to_owned(),
        headers: Vec::new(),
        body: Zeroizing::default(),
        ca_certs: String::new(),
    }
}

async fn send(address: &str, delivery: Delivery) -> Result<StatusAndBody, SendError> {
    let outgoing = get(&format!("http://{address}/"));
    request(
        &outgoing,
        EgressPolicy::AllowHttp,
        delivery,
        time_limit(TIME_LIMIT),
    )
    .await
}

#[tokio::test]
async fn a_pooled_connection_is_reused_and_replaced_when_it_breaks() {
    // Each connection serves one request, and is closed when a second one arrives.
    let broken = Arc::new(Mutex::new(0));
    let count = Arc::clone(&broken);
    let (address, _) = server(|listener| async move {
        loop {
            let (mut stream, count) = (accept(&listener).await, Arc::clone(&count));
            tokio::spawn(async move {
                read_head(&mut stream).await?;
                respond(&mut stream, "200 OK", "").await;
                read_head(&mut stream).await?;
                *count.lock().unwrap() += 1;
                io::Result::Ok(())
            });
        }
    })
    .await;
    for _ in 0..10 {
        assert_eq!(send(&address, Delivery::AtMostOnce).await.unwrap().0, 200);
    }
    assert_eq!(*broken.lock().unwrap(), 0);
    for _ in 0..10 {
        assert_eq!(send(&address, Delivery::Repeatable).await.unwrap().0, 200);
    }
    assert!(*broken.lock().unwrap() > 0);
}

#[tokio::test]
async fn an_interrupted_request_is_reported_and_not_repeated() {
    let (address, _) = server(|listener| async move {
        read_head(&mut accept(&listener).await).await.unwrap();
        // A repeated request would succeed.
        let mut stream = accept(&listener).await;
        read_head(&mut stream).await.unwrap();
        respond(&mut stream, "200 OK", "").await;
    })
    .await;
    let error = send(&address, Delivery::AtMostOnce).await.unwrap_err();
    assert!(
        error.was_sent && error.problem.contains("connection closed"),
        "{error:?}"
    );
}

#[tokio::test]
async fn a_refused_connection_sent_nothing() {
    // A bound socket that does not listen refuses connections, and keeps its port.
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = socket.local_addr().unwrap().to_string();
    let error = send(&address, Delivery::Repeatable).await.unwrap_err();
    assert!(
        !error.was_sent && error.problem.contains("refused"),
        "{error:?}"
    );
    let plain = get(&format!("http://{address}/"));
    let result = request(
        &plain,
        EgressPolicy::HttpsOnly,
        Delivery::Repeatable,
        time_limit(TIME_LIMIT),
    )
    .await;
    assert!(result.unwrap_err().problem.contains("https://"));
}

#[tokio::test]
async fn redirects_are_not_followed_and_responses_are_bounded() {
    let (address, _) = server(|listener| async move {
        let large = "x".repeat(OUTBOUND_RESPONSE_BYTES_MAX + 1);
        for (status, body) in [("307 Moved\r\nlocation: /other", ""), ("200 OK", &large)] {
            let mut stream = accept(&listener).await;
            read_head(&mut stream).await.unwrap();
            respond(&mut stream, status, body).await;
        }
    })
    .await;
    assert_eq!(send(&address, Delivery::AtMostOnce).await.unwrap().0, 307);
    let error = send(&address, Delivery::AtMostOnce).await.unwrap_err();
    assert!(
        error.was_sent && error.problem.contains("limit exceeded"),
        "{error:?}"
    );
}

/// If each address had the whole connection timeout, two unresponsive addresses would exhaust the
/// request's timeout.
#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "system: real time"]
async fn silent_addresses_do_not_hide_a_working_one() {
    use std::net::{IpAddr, Ipv4Addr, SocketAddr};

    const SILENT: IpAddr = IpAddr::V4(Ipv4Addr::new(127, 0, 0, 2));
    const WORKING: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let (address, _) = server(|listener| async move {
        let mut stream = accept(&listener).await;
        read_head(&mut stream).await.unwrap();
        respond(&mut stream, "200 OK", "").await;
    })
    .await;
    let port = address.parse::<SocketAddr>().unwrap().port();
    // Linux ignores connection attempts while a listener's backlog is full.
    let silent = SocketAddr::new(SILENT, port);
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    socket.bind(silent).unwrap();
    let _listener = socket.listen(1).unwrap();
    let connect = || std::net::TcpStream::connect_timeout(&silent, Duration::from_millis(200)).ok();
    let _backlog: Vec<_> = std::iter::from_fn(connect).collect();

    let connector = Connector {
        policy: EgressPolicy::AllowHttp,
        proxy: None,
        tls: None,
        server_name: None,
        unix_socket: None,
        addresses: None,
        ack_timeout: None,
        resolve: |_| Box::pin(ready(Ok(vec![SILENT, SILENT, WORKING, WORKING, WORKING]))),
    };
    let url = format!("http://service.test:{port}/");
    let client = HttpClient::with_connector(&HttpUrl::parse(&url).unwrap(), connector);
    let response = client
        .request(
            &get(&url),
            Delivery::AtMostOnce,
            time_limit(Duration::from_secs(2)),
        )
        .await;
    assert_eq!(response.unwrap().0, 200);
}

#[tokio::test]
async fn an_unrestricted_client_leaves_name_resolution_to_its_proxy() {
    let (address, _) = server(|listener| async move {
        let mut stream = accept(&listener).await;
        read_head(&mut stream).await.unwrap();
        respond(&mut stream, "200 OK", "").await;
    })
    .await;

    let outgoing = get("http://service.test/");
    let url = HttpUrl::parse(&outgoing.url).unwrap();
    let proxy = proxy_for(&url, |name| {
        name.starts_with("HTTP")
            .then(|| format!("http://{address}"))
    });
    let connector = Connector {
        policy: EgressPolicy::Unrestricted,
        proxy: proxy.unwrap(),
        tls: None,
        server_name: None,
        unix_socket: None,
        addresses: None,
        ack_timeout: None,
        resolve: |host| panic!("{host} was resolved"),
    };

    let client = HttpClient::with_connector(&url, connector);
    let response = client.request(&outgoing, Delivery::AtMostOnce, time_limit(TIME_LIMIT));
    assert_eq!(response.await.unwrap().0, 200);
}

/// Sends a request through the proxy at `address`. Host names do not resolve.
async fn send_through(address: &str, url: &str, tls: Option<ClientConfig>) -> u16 {
    let parsed = HttpUrl::parse(url).unwrap();
    let env = |name: &str| {
        name.starts_with("HTTP")
            .then(|| format!("http://u:p@{address}"))
    };
    let connector = Connector {
        policy: EgressPolicy::AllowHttp,
        proxy: Some(proxy_for(&parsed, env).unwrap().unwrap()),
        tls: tls.map(Arc::new),
        server_name: None,
        unix_socket: None,
        addresses: None,
        ack_timeout: None,
        resolve: |_| Box::pin(ready(Err(io::ErrorKind::NotFound.into()))),
    };
    let client = HttpClient::with_connector(&parsed, connector);
    let response = client
        .request(&get(url), Delivery::AtMostOnce, time_limit(TIME_LIMIT))
        .await;
    response.unwrap().0
}

#[tokio::test]
async fn https_is_tunnelled_through_a_proxy_to_a_self_signed_server() {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(["service.test".to_owned()]).unwrap();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = params.self_signed(&key).unwrap();
    let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
    let config = ServerConfig::builder_with_provider(Arc::new(default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key)
        .unwrap();
    let (address, heads) = server(|listener| async move {
        let mut stream = accept(&listener).await;
        let connect = read_head(&mut stream).await.unwrap();
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.unwrap();
        let mut stream = TlsAcceptor::from(Arc::new(config))
            .accept(stream)
            .await
            .unwrap();
        let inner = read_head(&mut stream).await.unwrap();
        respond(&mut stream, "200 OK", "").await;
        (connect, inner)
    })
    .await;
    let verifier = ServerVerifier::new(certificate.pem().as_bytes()).unwrap();
    let tls = client_config_builder(verifier)
        .unwrap()
        .with_no_client_auth();
    assert_eq!(
        send_through(&address, "https://service.test/a", Some(tls)).await,
        200
    );
    let (connect, inner) = heads.await.unwrap();
    assert!(
        connect.starts_with("connect service.test:443 "),
        "{connect}"
    );
    assert!(
        connect.contains("proxy-authorization: basic dtpw"),
        "{connect}"
    );
    assert!(
        inner.starts_with("get /a ") && !inner.contains("proxy"),
        "{inner}"
    );
}

#[tokio::test]
async fn plain_http_is_sent_to_a_proxy_with_its_absolute_url() {
    let (address, head) = server(|listener| async move {
        let mut stream = accept(&listener).await;
        let head = read_head(&mut stream).await.unwrap();
        respond(&mut stream, "200 OK", "").await;
        head
    })
    .await;
    assert_eq!(
        send_through(&address, "http://service.test/a", None).await,
        200
    );
    let head = head.await.unwrap();
    assert!(head.starts_with("get http://service.test/a "), "{head}");
    assert!(head.contains("proxy-authorization: basic dtpw"), "{head}");
}
