//! The certificate of a login or renewal is the one that the client proved in its TLS handshake.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::crypto::aws_lc_rs::default_provider;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore, SupportedProtocolVersion};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use tenure_tests::server_cluster::ServerOptions;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::*;
use crate::{TestResult, run, start};

/// Issues `card`, with extensions that some parsers reject, and `weak`, with a small RSA key.
/// curl loads that key only with the OpenSSL settings in `weak.cnf`.
const UNUSUAL_CERTIFICATES: &str = r"
issue='openssl req -x509 -nodes -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE'
$issue -newkey ec -pkeyopt ec_paramgen_curve:P-256 -subj /CN=card -keyout card.key -out card.crt \
  -addext certificatePolicies=critical,2.999.2 -addext 2.999.1=ASN1:UTF8String:blue
$issue -newkey rsa:1024 -subj /CN=weak -keyout weak.key -out weak.crt
printf 'openssl_conf=a\n[a]\nssl_conf=b\n[b]\nsystem_default=c\n[c]\n' > weak.cnf
echo CipherString=DEFAULT@SECLEVEL=0 >> weak.cnf
";

/// Presents the certificate `orders`, signs the handshake with `key_file`, and logs in. Returns the
/// HTTP response.
async fn log_in_with_key(
    certificates: &Certificates,
    address: SocketAddr,
    version: &'static SupportedProtocolVersion,
    key_file: &str,
) -> TestResult<String> {
    let file = |name: &str| certificates.dir.path().join(name);
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(file("cluster.crt"))?;
    roots.add(ca)?;
    let provider = Arc::new(default_provider());
    let key = PrivateKeyDer::from_pem_file(file(key_file))?;
    let identity = CertifiedKey::new(
        vec![CertificateDer::from_pem_file(file("orders.crt"))?],
        provider.key_provider.load_private_key(key)?,
    );
    let config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])?
        .with_root_certificates(roots)
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    let tcp = TcpStream::connect(address).await?;
    let connector = TlsConnector::from(Arc::new(config));
    let mut stream = connector.connect(address.ip().into(), tcp).await?;
    let request = "POST /v1/auth/cert/login HTTP/1.1\r\nhost: tenure\r\ncontent-length: 0\r\n\r\n";
    stream.write_all(request.as_bytes()).await?;
    let mut status = [0; "HTTP/1.1 200".len()];
    stream.read_exact(&mut status).await?;
    Ok(String::from_utf8_lossy(&status).into_owned())
}

/// All calls go to the standby, so that the chain is forwarded.
#[test]
#[ignore = "system: real time"]
fn logins_and_renewals_need_the_certificate_and_its_key() {
    run(async |scenario| {
        let mut cluster = start(scenario, ServerOptions::new(2)?).await?;
        let certificates = Certificates::trusted_by(&cluster).await?;
        let standby = cluster.standby().await?;
        let node = cluster.node(standby)?;
        let anonymous = node.client().with_deadline(CALL_TIMEOUT);
        let request = proto::LoginCertRequest::default;

        let orders = certificates.present(&anonymous, "orders")?;
        let login = orders.login_cert(request()).await?;
        assert_eq!(login.auth.meta["common_name"], "orders");
        login.client.renew_self(None).await?;
        for other in [anonymous.clone(), certificates.present(&anonymous, "search")?] {
            let other = other.with_token(Secret::new(login.auth.client_token.as_str()));
            let error = other?.renew_self(None).await.unwrap_err();
            assert_eq!(error.reason(), Some("NOT_RENEWABLE"), "{error}");
        }
        let error = anonymous.login_cert(request()).await.unwrap_err();
        assert!(error.to_string().contains("no TLS client certificate"), "{error}");

        for flags in ["--http1.1 --tls-max 1.2", "--tlsv1.3"] {
            let response = certificates.curl_login(&node.url(), "legacy", flags)?;
            assert_eq!(response["auth"]["metadata"]["common_name"], "legacy", "{response}");
        }
        certificates.run(UNUSUAL_CERTIFICATES)?;
        for flags in ["--tls-max 1.2", "--tlsv1.3"] {
            let response = certificates.curl_login(&node.url(), "card", flags)?;
            assert_eq!(response["auth"]["metadata"]["common_name"], "card", "{response}");
            // The handshake succeeds, but the certificate does not count.
            let response = certificates.run(&format!(
                "OPENSSL_CONF=weak.cnf curl -sS {flags} --cacert cluster.crt --cert weak.crt \
                 --key weak.key -X POST {}/v1/auth/cert/login",
                node.url()
            ))?;
            let response = String::from_utf8_lossy(&response);
            assert!(response.contains("no TLS client certificate"), "{response}");
        }
        for version in rustls::ALL_VERSIONS.iter().copied() {
            let log_in = |key_file| log_in_with_key(&certificates, node.api, version, key_file);
            assert_eq!(log_in("orders.key").await?, "HTTP/1.1 200");
            let with_other_key = log_in("search.key").await;
            assert!(with_other_key.is_err(), "{version:?}: {with_other_key:?}");
        }
        Ok(())
    });
}

#[test]
#[ignore = "system: real time"]
fn a_listener_can_decline_client_certificates() {
    run(async |scenario| {
        let mut options = ServerOptions::new(1)?;
        options.listener.push_str("  tls_disable_client_certs = true\n");
        let cluster = start(scenario, options).await?;
        let certificates = Certificates::trusted_by(&cluster).await?;
        let response = certificates.curl_login(&cluster.node(0)?.url(), "orders", "")?;
        ensure!(response["errors"].to_string().contains("tls_disable_client_certs"), "{response}");
        Ok(())
    });
}
