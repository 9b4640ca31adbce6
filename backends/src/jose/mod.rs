//! JSON Web Signatures, and the keys, claims and issuer of the JWTs that backends sign.

pub(crate) mod claims;
pub(crate) mod issuer;
pub(crate) mod jws;
pub(crate) mod signing_key;
