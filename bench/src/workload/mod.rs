//! Workloads in which all clients share one token or role. Each is a request of Vault's HTTP API,
//! which is sent unchanged to every server.

mod fixture;
mod http;

use std::fmt;

pub use self::fixture::Fixture;

/// The number of secrets that reads cycle through.
const SECRETS: usize = 200;
/// The size of a secret's value or a plaintext.
const VALUE_BYTES: usize = 200;

/// A request that all clients repeat.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// Read one of 200 kv version 2 secrets.
    KvRead,
    /// Look up the caller's token.
    TokenLookup,
    /// Encrypt 200 bytes.
    TransitEncrypt,
    /// Create a child token.
    TokenCreate,
    /// Log in with AppRole.
    Login,
    /// Write a secret that does not exist yet.
    KvWriteNew,
    /// Write the same secret.
    KvWriteOneKey,
    /// Renew the same token.
    RenewOneToken,
    /// Log in with a secret ID that counts its uses.
    LoginCounted,
    /// Log in under a lease-count quota. Only Tenure has one; the others serve a plain login.
    LoginUnderQuota,
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KvRead => "kv read",
            Self::TokenLookup => "token lookup",
            Self::TransitEncrypt => "transit encrypt",
            Self::TokenCreate => "token create",
            Self::Login => "AppRole login",
            Self::KvWriteNew => "kv write, new keys",
            Self::KvWriteOneKey => "kv write, one key",
            Self::RenewOneToken => "renew one token",
            Self::LoginCounted => "login, use-counted secret ID",
            Self::LoginUnderQuota => "login under a lease-count quota",
        })
    }
}
