//! Reads and writes PEM for every listener, client and backend. The readers of rustls and the `pem`
//! crate silently skip a block whose markers they do not expect, as in files joined with `cat`.
//!
//! **Invariant:** a block of the wanted kind is either returned or reported. An error never quotes
//! the text, which may hold a private key.

#![forbid(unsafe_code)]

mod block;
mod tls;

pub use self::{
    block::{Block, blocks, decode, encode, encode_file},
    tls::{CERTIFICATE, certificates, directory_entry, identity, intact_certificates, private_key},
};

/// The reason that PEM text cannot be used. A number is a line of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// A block has no valid BEGIN line.
    #[error("the PEM block that ends on line {0} has no valid BEGIN line")]
    MissingBegin(usize),
    /// A block has no matching END line.
    #[error("the PEM block that starts on line {0} has no matching END line")]
    MissingEnd(usize),
    /// A block's content is damaged.
    #[error("the PEM block that starts on line {0} is damaged")]
    Damaged(usize),
    /// A certificate has OpenSSL's trust settings, which could not be honored.
    #[error(
        "the PEM block that starts on line {0} is a TRUSTED CERTIFICATE; convert it with openssl x509"
    )]
    TrustSettings(usize),
    /// The private key has a passphrase.
    #[error("the PEM private key is encrypted; decrypt it with openssl pkey")]
    EncryptedKey,
    /// The text is partly UTF-16, or UTF-16 without a byte order mark.
    #[error("the PEM text is partly UTF-16, or lacks a byte order mark; save it as UTF-8")]
    Utf16,
    /// There is no certificate.
    #[error("found no PEM certificate (BEGIN CERTIFICATE)")]
    NoCertificate,
    /// There is no private key.
    #[error("found no PEM private key (BEGIN PRIVATE KEY)")]
    NoKey,
}
