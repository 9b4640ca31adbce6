//! The X.509 formats that the pki engine and the cert auth method share.
//!
//! **Invariant:** a restriction that cannot be parsed is never reported as absent.

pub(crate) mod asn1;
pub(crate) mod cert_id;
pub(crate) mod certificate;
pub(crate) mod name;
pub(crate) mod name_constraints;
pub(crate) mod pem;
pub(crate) mod public_key;
pub(crate) mod serial;
pub(crate) mod uri;
