//! The rows of the production table.

use std::fmt;

/// An operation that clients repeat, each time as a random service.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Workload {
    /// Read one of the service's two secrets.
    KvRead,
    /// The same with a single client, which uses the nodes in turn.
    KvReadOneClient,
    /// The same after a full TLS handshake.
    KvReadNewConnection,
    /// Read a team's secret as a user who is in every group.
    #[value(name = "kv-read-200-groups")]
    KvRead200Groups,
    /// Read a large secret.
    #[value(name = "kv-read-64k")]
    KvRead64k,
    /// List a prefix that has an entry for each service.
    KvList,
    /// Encrypt 100 values with the team's key.
    TransitBatch,
    /// Sign with ECDSA.
    SignEcdsa,
    /// Sign with RSA.
    SignRsa,
    /// 90% kv reads, 5% token renewals, 3% JWT logins and 2% kv writes.
    Mixed,
    /// Write a new version of one of the service's two secrets.
    KvWrite,
    /// Write a large secret.
    #[value(name = "kv-write-64k")]
    KvWrite64k,
    /// Log in with an RS256 JWT.
    JwtLogin,
    /// Connect, log in, read three secrets and revoke the token.
    PodStart,
    /// Log in with a password.
    UserpassLogin,
    /// Issue and store a certificate with a new P-256 key.
    PkiIssueEc,
    /// Issue and store a certificate with a new RSA key.
    PkiIssueRsa,
    /// Create a leased database user.
    PostgresCreds,
}

impl Workload {
    /// Returns the number of concurrent clients. Slow operations have fewer.
    pub fn clients(self) -> usize {
        match self {
            Self::KvReadOneClient => 1,
            Self::UserpassLogin | Self::PkiIssueRsa => 6,
            Self::KvList | Self::PostgresCreds => 12,
            Self::KvRead200Groups => 24,
            _ => 48,
        }
    }

    /// Returns how many times longer than usual a round lasts. The slowest operations need longer
    /// to give enough samples.
    pub fn duration_factor(self) -> u32 {
        match self {
            Self::UserpassLogin | Self::PkiIssueRsa => 4,
            _ => 1,
        }
    }

    /// Returns whether the workload changes stored data.
    pub fn writes(self) -> bool {
        matches!(
            self,
            Self::Mixed
                | Self::KvWrite
                | Self::KvWrite64k
                | Self::JwtLogin
                | Self::PodStart
                | Self::UserpassLogin
                | Self::PkiIssueEc
                | Self::PkiIssueRsa
                | Self::PostgresCreds
        )
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KvRead => "kv read",
            Self::KvReadOneClient => "kv read, one client",
            Self::KvReadNewConnection => "kv read, new TLS connection",
            Self::KvRead200Groups => "kv read, user in 200 groups",
            Self::KvRead64k => "kv read, 64 KiB",
            Self::KvList => "kv list, all services",
            Self::TransitBatch => "transit encrypt, batch of 100",
            Self::SignEcdsa => "transit sign, P-256",
            Self::SignRsa => "transit sign, RSA-2048",
            Self::Mixed => "mixed, 90% reads",
            Self::KvWrite => "kv write",
            Self::KvWrite64k => "kv write, 64 KiB",
            Self::JwtLogin => "JWT login",
            Self::PodStart => "pod start",
            Self::UserpassLogin => "userpass login",
            Self::PkiIssueEc => "certificate, P-256",
            Self::PkiIssueRsa => "certificate, RSA-2048",
            Self::PostgresCreds => "PostgreSQL credentials",
        })
    }
}
