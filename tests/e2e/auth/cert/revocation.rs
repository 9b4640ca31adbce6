//! Revocation checks against OpenSSL's CRLs and its OCSP responder.

use std::path::PathBuf;

use tenure_tests::ports::free_address;
use tenure_tests::server_cluster::wait_until;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::{TestResult, run, single_node};

const CRL: &str = "openssl ca -config ca.cnf -gencrl | openssl crl -outform DER";
const OCSP: &str = "openssl ocsp -index index.txt -CA ca.crt -rsigner ca.crt -rkey ca.key \
                    -rmd sha1 -reqin request.der -respout response.der >&2; cat response.der";

/// Responds to a GET request with the CA's current CRL, and to a POST request as its responder,
/// which signs with SHA-1. The file `padding`, if it exists, is appended.
async fn respond(stream: TcpStream, dir: PathBuf) -> TestResult {
    let (mut stream, mut body) = (BufReader::new(stream), Vec::new());
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        match line.trim().strip_prefix("content-length: ") {
            Some(length) => body.resize(length.parse()?, 0),
            None if line.trim().is_empty() => break,
            None => {}
        }
    }
    stream.read_exact(&mut body).await?;
    std::fs::write(dir.join("request.der"), &body)?;
    let mut document = shell(&dir, if body.is_empty() { CRL } else { OCSP })?;
    document.extend(std::fs::read(dir.join("padding")).unwrap_or_default());
    let length = document.len();
    let head = format!("HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n");
    let response = [head.into_bytes(), document].concat();
    Ok(stream.write_all(&response).await?)
}

#[test]
#[ignore = "system: real time"]
fn a_revoked_certificate_can_neither_log_in_nor_renew() {
    run(async |scenario| {
        let cluster = single_node(scenario).await?;
        let certificates = Certificates::trusted_by(&cluster).await?;
        let listener = TcpListener::bind(free_address()).await?;
        let url = format!("http://{}/ca", listener.local_addr()?);
        let dir = certificates.dir.path().to_owned();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Err(problem) = respond(stream, dir.clone()).await {
                    eprintln!("the CA's server failed: {problem}");
                }
            }
        });
        let [orders, search] =
            ["orders", "search"].map(|name| certificates.present(&cluster.client()?, name));
        let (orders, search) = (orders?, search?);
        let log_in = async |client: &Client| client.login_cert(Default::default()).await;
        // A stall can exceed the time limit of an OCSP query, so each check is retried.
        let expect_revoked = async |token: &Client| {
            wait_until("only orders is revoked", CALL_TIMEOUT, async || {
                for error in [log_in(&orders).await.err(), token.renew_self(None).await.err()] {
                    let message = error.ok_or("accepted")?.to_string();
                    ensure!(message.contains("is revoked"), "{message}");
                }
                log_in(&search).await?;
                Ok(())
            })
            .await
        };

        let with_ocsp = json!({"ocsp_enabled": true, "ocsp_servers_override": url});
        write(&cluster, "auth/cert/certs/app", with_ocsp).await?;
        let login = wait_until("orders logs in", CALL_TIMEOUT, async || log_in(&orders).await);
        let token = login.await?.client;
        certificates.run("openssl ca -config ca.cnf -revoke orders.crt")?;
        expect_revoked(&token).await?;

        // `ocsp_fail_open` covers an unreachable responder, but not an oversized response.
        write(&cluster, "auth/cert/certs/app", json!({"ocsp_fail_open": true})).await?;
        expect_revoked(&token).await?;
        certificates.run("head -c 70000 /dev/zero > padding")?;
        wait_until("the response is too large", CALL_TIMEOUT, async || {
            let message = log_in(&orders).await.err().ok_or("accepted")?.to_string();
            ensure!(message.contains("too large"), "{message}");
            Ok(())
        })
        .await?;
        certificates.run("rm padding")?;
        let closed = format!("http://{}", free_address());
        let outage = json!({"ocsp_servers_override": closed, "ocsp_max_retries": 0});
        write(&cluster, "auth/cert/certs/app", outage).await?;
        log_in(&orders).await?;
        cluster.node(0)?.wait_for_log("ocsp_fail_open accepted a certificate").await?;

        write(&cluster, "auth/cert/certs/app", json!({"ocsp_enabled": false})).await?;
        token.renew_self(None).await?;
        write(&cluster, "auth/cert/crls/ca", json!({"url": url})).await?;
        expect_revoked(&token).await?;
        Ok(())
    });
}
