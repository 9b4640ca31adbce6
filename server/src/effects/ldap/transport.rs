//! Connects to an LDAP server, negotiates TLS, and relays the connection to `ldap3` through a socket
//! pair. That crate cannot use another stream, and must see only [checked messages](super::message).

use std::{
    io::{self, ErrorKind},
    net::SocketAddr,
    sync::Arc,
    time::Duration,
};

use futures_util::future::select_ok;
use ldap3::asn1::{TagClass, parse_tag};
use rustls::{
    ClientConfig,
    pki_types::ServerName,
    sign::SingleCertAndKey,
    version::{TLS12, TLS13},
};
use tenure_backends::ldap::{LdapServer, url::LdapUrl};
use tenure_tls::{ServerVerifier, client_config_builder_with_versions};
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader},
    net::{TcpStream, UnixStream, lookup_host},
    time::sleep,
};
use tokio_rustls::TlsConnector;
use tokio_util::{either::Either, task::AbortOnDropHandle};

use super::{connection::Failure, message::MessageReader};
use crate::effects::{client_certificate, https::is_allowed_address};

/// The delay between the connection attempts to a host's addresses (RFC 8305).
const NEXT_ADDRESS_DELAY: Duration = Duration::from_millis(250);
/// The StartTLS request, with message ID 1 (RFC 4511, section 4.14.1).
const START_TLS: &[u8] = b"\x30\x1d\x02\x01\x01\x77\x18\x80\x161.3.6.1.4.1.1466.20037";
/// The tag number of the response to that request.
const EXTENDED_RESPONSE: u64 = 24;

/// Connects, and completes the TLS handshake if TLS is configured. Returns the socket for `ldap3`,
/// and the task that relays it.
pub(super) async fn open(
    server: &LdapServer,
    url: &LdapUrl,
) -> Result<(std::os::unix::net::UnixStream, AbortOnDropHandle<()>), Failure> {
    let tls = (url.is_tls || server.start_tls)
        .then(|| tls_config(server))
        .transpose()
        .map_err(Failure::permanent)?;

    let mut socket = connect(url).await?;
    let remote = match tls {
        None => Either::Left(socket),
        Some(config) => {
            if !url.is_tls {
                start_tls(&mut socket).await?;
            }
            let name = ServerName::try_from(url.host.clone()).map_err(Failure::outage)?;
            let connector = TlsConnector::from(Arc::new(config));
            Either::Right(connector.connect(name, socket).await?)
        }
    };

    let (local, for_ldap3) = UnixStream::pair()?;
    let url = url.to_string();
    let task = tokio::spawn(async move {
        // The pending operation fails too, but without this cause.
        if let Err(error) = relay(local, remote).await
            && error.kind() == ErrorKind::InvalidData
        {
            tracing::warn!(url, problem = %error, "closed an LDAP connection");
        }
    });
    let task = AbortOnDropHandle::new(task);

    Ok((for_ldap3.into_std()?, task))
}

/// Copies requests and checked responses until either side closes its connection.
async fn relay(mut local: UnixStream, remote: impl AsyncRead + AsyncWrite) -> io::Result<()> {
    let (mut from_local, mut to_local) = local.split();
    let (from_remote, mut to_remote) = tokio::io::split(remote);
    let requests = async {
        tokio::io::copy(&mut from_local, &mut to_remote).await?;
        to_remote.shutdown().await
    };
    let responses = async {
        let mut reader = MessageReader::default();
        let mut stream = BufReader::new(from_remote);
        loop {
            let message = reader.read(&mut stream).await?;
            to_local.write_all(&message).await?;
        }
    };
    tokio::select! {
        result = requests => result,
        result = responses => result,
    }
}

/// Asks the server to start TLS. It reads without a buffer, so that no plaintext that follows the
/// response can be taken for encrypted data.
async fn start_tls(socket: &mut TcpStream) -> Result<(), Failure> {
    socket.write_all(START_TLS).await?;
    let failed = |problem: String| Failure::outage(format!("StartTLS failed: {problem}"));
    let response = MessageReader::default().read(socket).await;
    match result_code(&response.map_err(|error| failed(error.to_string()))?) {
        Some(0) => Ok(()),
        Some(code) => Err(failed(format!("result code {code}"))),
        None => Err(failed("the response is malformed".to_owned())),
    }
}

/// Returns the result code of an extended response.
fn result_code(message: &[u8]) -> Option<u8> {
    let (_, message) = parse_tag(message).ok()?;
    let operation = message.expect_constructed()?.into_iter().nth(1)?;
    let operation = operation.match_class(TagClass::Application)?;
    let fields = operation
        .match_id(EXTENDED_RESPONSE)?
        .expect_constructed()?;
    let [code] = <[u8; 1]>::try_from(fields.into_iter().next()?.expect_primitive()?).ok()?;
    Some(code)
}

/// Connects to whichever of the host's allowed addresses responds first.
async fn connect(url: &LdapUrl) -> io::Result<TcpStream> {
    let mut addresses: Vec<SocketAddr> = lookup_host((&*url.host, url.port)).await?.collect();
    addresses.retain(|address| is_allowed_address(address.ip()));
    if addresses.is_empty() {
        let problem = "link-local, unspecified and cloud metadata addresses are blocked";
        return Err(io::Error::other(problem));
    }
    let attempts = (0u32..).zip(addresses).map(|(index, address)| {
        Box::pin(async move {
            sleep(NEXT_ADDRESS_DELAY * index).await;
            TcpStream::connect(address).await
        })
    });
    let (socket, _) = select_ok(attempts.collect::<Vec<_>>()).await?;
    socket.set_nodelay(true)?;
    Ok(socket)
}

fn tls_config(server: &LdapServer) -> Result<ClientConfig, String> {
    let versions = [(server.allows_tls12, &TLS12), (server.allows_tls13, &TLS13)];
    let versions: Vec<_> = versions
        .map(|(is_allowed, version)| is_allowed.then_some(version))
        .into_iter()
        .flatten()
        .collect();
    let verifier = ServerVerifier::from_stored(&server.ca_certificates)?;
    let builder = client_config_builder_with_versions(verifier, &versions)?;
    if server.client_identity.is_empty() {
        return Ok(builder.with_no_client_auth());
    }
    let identity = client_certificate::parse(&server.client_identity)
        .map_err(|problem| format!("client_tls_cert: {problem}"))?;
    Ok(builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity))))
}
