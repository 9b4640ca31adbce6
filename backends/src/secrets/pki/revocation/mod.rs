//! Revocation: revoking certificates, publishing that in CRLs and through OCSP, and deleting
//! expired records.
//!
//! A revocation writes two new rows, so its cost is constant and concurrent revocations do not
//! conflict. A CRL is never stored whole. It is assembled from its entries (`entries.rs`) and a
//! stored signature, and is signed again when that signature does not match (`crl.rs`).

pub(super) mod config;
pub(super) mod crl;
pub(super) mod crl_cache;
mod entries;
pub(super) mod external_crl;
mod import;
pub(crate) mod ocsp;
pub(super) mod restore;
pub(super) mod revoke;
#[cfg(test)]
mod tests;
pub(super) mod tidy;
mod tidy_run;
mod tidy_settings;

use aws_lc_rs::digest::{self, SHA256};
use tenure_core::request_error::RequestError;

pub(super) use self::{
    import::{import_crls, keep_revoked},
    revoke::{LEASE_HOOKS, lease, revoke_stored},
};
use super::{acme, certificate::Certificate, serial::Serial};
use crate::{
    backend::Reply,
    records::Record,
    request::{Request, Scope},
};

/// The page tokens of the periodic task's two parts.
const PACK_PAGE: &str = "pack";
const TIDY_PAGE: &str = "tidy";

/// The record of a revoked certificate, stored under its serial number.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Revocation {
    /// When the certificate was revoked, in Unix milliseconds.
    #[prost(uint64, tag = "1")]
    pub revoked_at_ms: u64,
    /// When the certificate expires, in Unix seconds.
    #[prost(uint64, tag = "2")]
    not_after: u64,
    /// The ID of the certificate's issuer, or empty if the mount did not have it.
    #[prost(string, tag = "3")]
    pub issuer_id: String,
    /// One of the issuer's [`Authority::names`].
    #[prost(string, tag = "4")]
    authority: String,
    /// The hash of the certificate's signed part. Imported certificates can share a serial number.
    /// Empty if the certificate is known only from an imported CRL.
    #[prost(bytes = "vec", tag = "5")]
    fingerprint: Vec<u8>,
}

impl Record for Revocation {
    const KIND: u8 = 16;
}

impl Revocation {
    pub fn load(scope: &Scope<'_>, serial: &Serial) -> Result<Option<Self>, RequestError> {
        scope.get(&serial.to_string())
    }

    /// Returns whether a new revocation with the same serial number is for the same certificate.
    fn is_repeated_by(&self, new: &Self) -> bool {
        if self.fingerprint.is_empty() {
            self.authority == new.authority
        } else {
            self.fingerprint == new.fingerprint
        }
    }
}

/// A CA's subject and key. Issuers that have the same authority, such as a renewed or cross-signed
/// CA certificate, share a CRL. Revocations therefore also survive deleting an issuer and importing
/// it again.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Authority {
    /// The hash of the subject and the key.
    id: String,
    /// The hash of the subject alone. A certificate whose issuer has been deleted is revoked under
    /// it, and so by every CA of that name.
    subject_id: String,
}

impl Authority {
    fn of(issuer: &Certificate<'_>) -> Self {
        Self {
            id: hex::encode(sha256(&[issuer.subject, issuer.public_key].concat())),
            subject_id: Self::subject_id(issuer.subject),
        }
    }

    fn subject_id(subject: &[u8]) -> String {
        hex::encode(sha256(subject))
    }

    /// Returns the names under which this authority's revocations are stored.
    fn names(&self) -> [&str; 2] {
        [&self.id, &self.subject_id]
    }
}

fn sha256(bytes: &[u8]) -> Vec<u8> {
    digest::digest(&SHA256, bytes).as_ref().to_vec()
}

/// Runs one step of the background work: packs new CRL entries, deletes expired ACME orders, and then
/// continues any tidy.
pub(super) fn periodic(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let next_page = if request.page.after == TIDY_PAGE {
        if tidy_run::step(request)? {
            TIDY_PAGE
        } else {
            ""
        }
    } else if entries::pack(request)? || acme::delete_expired_orders(request)? {
        PACK_PAGE
    } else {
        TIDY_PAGE
    };
    Ok(Reply {
        next_page: next_page.to_owned(),
        ..Reply::default()
    })
}
