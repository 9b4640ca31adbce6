//! DER, PEM and the X.509 formats, for every backend that handles certificates or keys.
//!
//! **Invariant:** a restriction that cannot be parsed is never reported as absent.

pub(crate) mod asn1;
pub(crate) mod cert_id;
pub(crate) mod certificate;
pub(crate) mod crl;
pub(crate) mod csr;
pub(crate) mod decimal;
pub(crate) mod extension_list;
pub(crate) mod name;
pub(crate) mod name_constraints;
pub(crate) mod pem;
pub(crate) mod private_key;
pub(crate) mod public_key;
pub(crate) mod serial;
pub(crate) mod template;
pub(crate) mod uri;

use tenure_core::{request_error::RequestError, token::ErrorKind};

/// A stored certificate or key cannot be used. Both are validated before they are stored.
pub(crate) const MALFORMED: RequestError = RequestError::new(
    ErrorKind::Storage,
    "STORAGE",
    "failed to use a stored certificate or key",
);
