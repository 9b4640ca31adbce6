//! The PKI secrets engine: an X.509 certificate authority.

// Removed once all endpoints exist.
#![allow(dead_code)]

mod asn1;
mod certificate;
mod pem;
mod private_key;
mod public_key;
mod serial;
mod store;

use tenure_core::{request_error::RequestError, types::ClusterVersion};

use crate::{
    backend::{Backend, Endpoint, MountKind, Reply, Verb},
    errors::NO_SUCH_PATH,
    request::Request,
};

/// The endpoints of each module.
const GROUPS: &[&[Endpoint]] = &[
    // Issuing.
    // Revocation.
];

/// The engine.
pub static BACKEND: Backend = Backend {
    name: "pki",
    kind: MountKind::Secrets,
    version: None,
    built_in: false,
    help: "Issues X.509 certificates from root and intermediate CAs, within the limits of roles. \
         Publishes revocations as CRLs and through OCSP.",
    endpoints: &ENDPOINTS,
    no_such_path: NO_SUCH_PATH,
    logins: None,
    periodic: None,
    credentials: None,
    min_cluster_version: ClusterVersion::V4,
};

const LIST_CERTIFICATES: Endpoint = Endpoint::new(
    Verb::List,
    "certs",
    list_certificates,
    "List the serial numbers of the stored certificates.",
);

const ENDPOINT_COUNT: usize = {
    let (mut count, mut group) = (1, 0);
    while group < GROUPS.len() {
        count += GROUPS[group].len();
        group += 1;
    }
    count
};

/// The endpoints of all groups, followed by [`LIST_CERTIFICATES`].
static ENDPOINTS: [Endpoint; ENDPOINT_COUNT] = {
    let mut all = [LIST_CERTIFICATES; ENDPOINT_COUNT];
    let (mut next, mut group) = (0, 0);
    while group < GROUPS.len() {
        let mut index = 0;
        while index < GROUPS[group].len() {
            all[next] = GROUPS[group][index];
            (next, index) = (next + 1, index + 1);
        }
        group += 1;
    }
    all
};

fn list_certificates(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<store::StoredCertificate>()
}
