//! A client that completes one order after another, from `newOrder` to the certificate's download.

use std::{
    num::NonZeroUsize,
    rc::Rc,
    time::{Duration, Instant},
};

use rcgen::{CertificateParams, DnType, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls_pki_types::{CertificateDer, pem::PemObject};
use serde_json::{Value, json};
use tenure_tests::server_cluster::Outcome;
use tokio::time::sleep;

use super::{
    account::{Account, encode, header, parse},
    dns::Zone,
};
use crate::{closed_loop::Worker, request::string_at};

/// Time limit for polling one authorization or order. OpenBao queues the challenges of all clients.
const POLL_TIMEOUT: Duration = Duration::from_secs(300);

/// A client whose operation is a complete order for new names.
pub struct Client {
    account: Account,
    zone: Rc<Zone>,
    names: NonZeroUsize,
    poll_interval: Duration,
    certificate_key: KeyPair,
}

impl Worker for Client {
    async fn step(&mut self) -> Outcome<()> {
        let names = (0..self.names.get()).map(|_| self.zone.new_name());
        let names: Vec<String> = names.collect();

        let result = self.order(&names).await;
        for name in &names {
            self.zone.delete(name);
        }
        result
    }
}

impl Client {
    /// Creates a client whose orders each have `names` names.
    pub fn new(
        account: Account,
        zone: Rc<Zone>,
        names: NonZeroUsize,
        poll_interval: Duration,
    ) -> Outcome<Self> {
        Ok(Self {
            account,
            zone,
            names,
            poll_interval,
            certificate_key: KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
                .map_err(|error| format!("failed to generate a certificate key: {error}"))?,
        })
    }

    async fn order(&mut self, names: &[String]) -> Outcome<()> {
        let identifier = |name| json!({ "type": "dns", "value": name });
        let payload = json!({ "identifiers": Vec::from_iter(names.iter().map(identifier)) });
        let url = self.account.url("newOrder")?;
        let created = self.account.post(&url, Some(&payload)).await?;
        let order = parse(&created)?;

        // All challenges are submitted before any is polled, so that they can run concurrently.
        let mut pending = Vec::new();
        for index in 0..names.len() {
            let url = string_at(&order, &format!("/authorizations/{index}"))?;
            if !is_valid(&self.submit_challenge(&url).await?)? {
                pending.push(url);
            }
        }
        if !pending.is_empty() {
            sleep(self.poll_interval).await;
        }
        for url in &pending {
            self.poll_until_valid(url).await?;
        }

        let csr = self.csr(names);
        let csr = csr.map_err(|error| format!("failed to create a CSR: {error}"))?;
        let (url, payload) = (string_at(&order, "/finalize")?, json!({ "csr": csr }));
        let mut order = self.account.post_json(&url, Some(&payload)).await?;
        if !is_valid(&order)? {
            let url = header(&created, "location")?;
            order = self.poll_until_valid(&url).await?;
        }

        let url = string_at(&order, "/certificate")?;
        check_certificate(self.account.post(&url, None).await?.body(), names)
    }

    /// Publishes the dns-01 record of an authorization, and returns the submitted challenge.
    async fn submit_challenge(&mut self, url: &str) -> Outcome<Value> {
        let authorization = self.account.post_json(url, None).await?;
        let mut challenges = authorization["challenges"].as_array().into_iter().flatten();
        let challenge = challenges
            .find(|challenge| challenge["type"] == "dns-01")
            .ok_or("the authorization has no dns-01 challenge")?;

        let name = string_at(&authorization, "/identifier/value")?;
        let proof = self.account.proof(&string_at(challenge, "/token")?);
        self.zone.publish(&name, proof);

        let url = string_at(challenge, "/url")?;
        self.account.post_json(&url, Some(&json!({}))).await
    }

    /// Polls an authorization or order, and returns it once it is valid.
    async fn poll_until_valid(&mut self, url: &str) -> Outcome<Value> {
        let started = Instant::now();
        while started.elapsed() < POLL_TIMEOUT {
            let object = self.account.post_json(url, None).await?;
            if is_valid(&object)? {
                return Ok(object);
            }
            sleep(self.poll_interval).await;
        }
        Err(format!("{url} is still pending after {POLL_TIMEOUT:?}"))
    }

    /// Returns a CSR in base64url.
    fn csr(&self, names: &[String]) -> Result<String, rcgen::Error> {
        let mut params = CertificateParams::new(names)?;
        let subject = &mut params.distinguished_name;
        subject.push(DnType::CommonName, &names[0]);
        let csr = params.serialize_request(&self.certificate_key)?;
        Ok(encode(csr.der()))
    }
}

/// Returns whether a challenge, authorization or order is valid. Fails if it cannot become valid.
fn is_valid(object: &Value) -> Outcome<bool> {
    match object["status"].as_str() {
        Some("valid") => Ok(true),
        Some("pending" | "processing") => Ok(false),
        _ => Err(format!("validation failed: {:.400}", object.to_string())),
    }
}

/// Checks that the first certificate of a chain contains every name.
fn check_certificate(chain: &[u8], names: &[String]) -> Outcome<()> {
    let der = CertificateDer::from_pem_slice(chain)
        .map_err(|error| format!("the download is not a PEM certificate: {error}"))?;
    let text = String::from_utf8_lossy(&der);

    match names.iter().find(|name| !text.contains(*name)) {
        Some(name) => Err(format!("the certificate lacks the name {name}")),
        None => Ok(()),
    }
}
