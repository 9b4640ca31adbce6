//! The trust domain's authorities and denials, as `trust/current` returns them.

use std::collections::HashMap;
use std::time::{Duration, SystemTime};

use serde::Deserialize;
use serde_json::Value;
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::SubjectKeyIdentifier;

/// The fields of an X.509 or JWT identity that decide whether it is denied.
#[derive(Clone)]
pub(super) struct Subject {
    pub spiffe_id: String,
    pub entity_id: String,
    /// The trust domain's sequence when the identity was issued.
    pub sequence: u64,
}

/// One response of `trust/current`.
#[derive(Deserialize)]
pub(super) struct Page {
    trust_domain: String,
    sequence: u64,
    pub has_more: bool,
    x509_authorities: Vec<String>,
    jwt_authorities: Vec<Value>,
    denials: Vec<Denial>,
}

#[derive(Clone, Deserialize)]
struct Denial {
    /// A SPIFFE ID or an entity ID.
    id: String,
    /// If set, only identities with a lower sequence are denied.
    before: Option<u64>,
    expires: Option<u64>,
}

/// The authorities, and all denials up to `sequence`.
#[derive(Clone, Default)]
pub(super) struct Trust {
    /// The trust domain's SPIFFE ID, such as `spiffe://example.org`.
    pub id: String,
    pub sequence: u64,
    /// The CA certificates in DER.
    pub x509_authorities: Vec<Vec<u8>>,
    pub jwt_authorities: Vec<Value>,
    issuer_key_ids: Vec<Vec<u8>>,
    denials: HashMap<String, Denial>,
}

impl Trust {
    /// Applies the page that follows `self.sequence`.
    pub fn apply(&mut self, page: Page) -> Result<(), String> {
        if page.has_more && page.sequence <= self.sequence {
            return Err("the next page of denials has no higher sequence".to_owned());
        }
        // A restored mount may have no authorities yet, and then the old ones must not stay.
        let mut cas = Vec::new();
        for pem in &page.x509_authorities {
            let parsed = tenure_pem::certificates(pem.as_bytes());
            cas.extend(parsed.map_err(|error| error.to_string())?);
        }

        self.id = format!("spiffe://{}", page.trust_domain);
        self.sequence = page.sequence;
        self.x509_authorities = cas.iter().map(|der| der.to_vec()).collect();
        self.issuer_key_ids = cas.iter().filter_map(|der| key_id(der)).collect();
        self.jwt_authorities = page.jwt_authorities;

        let denials = page.denials.into_iter();
        self.denials
            .extend(denials.map(|denial| (denial.id.clone(), denial)));
        let now = unix_time().as_secs();
        self.denials
            .retain(|_, denial| denial.expires.is_none_or(|expires| expires >= now));
        Ok(())
    }

    pub fn denies(&self, subject: &Subject) -> bool {
        self.denies_id(&subject.spiffe_id, subject.sequence)
            || self.denies_id(&subject.entity_id, subject.sequence)
    }

    /// Returns whether the entry for `id` denies an identity that was issued at `sequence`.
    pub fn denies_id(&self, id: &str, sequence: u64) -> bool {
        let denial = self.denials.get(id);
        denial.is_some_and(|denial| denial.before.is_none_or(|before| sequence < before))
    }

    pub fn has_issuer(&self, key_id: &[u8]) -> bool {
        self.issuer_key_ids.iter().any(|known| known == key_id)
    }
}

fn key_id(der: &[u8]) -> Option<Vec<u8>> {
    let fields = Certificate::from_der(der).ok()?.tbs_certificate;
    let (_, id) = fields.get::<SubjectKeyIdentifier>().ok()??;
    Some(id.0.into_bytes())
}

pub(super) fn unix_time() -> Duration {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()
}
