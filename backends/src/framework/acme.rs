//! The external calls of an ACME server: its nonces, and the validation of challenges.

use std::net::{IpAddr, SocketAddr};

use tenure_core::types::{Cidrs, MountId};

use super::node_access::NodeAccess;

/// The result of spending a nonce.
#[derive(Clone)]
pub struct NonceExchange {
    /// Whether this node issued the nonce, and no earlier request has spent it.
    pub was_unused: bool,
    /// The nonce for the client's next request.
    pub next: String,
}

/// A way to prove control of a domain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChallengeKind {
    /// A file on the domain's web server.
    Http,
    /// A TXT record.
    Dns,
}

impl ChallengeKind {
    /// Returns the challenge's type in RFC 8555.
    pub fn name(self) -> &'static str {
        match self {
            Self::Http => "http-01",
            Self::Dns => "dns-01",
        }
    }
}

/// The validation of one challenge.
#[derive(Clone, PartialEq, Eq)]
pub struct ChallengeCall {
    /// The mount whose share of the concurrent validations it uses.
    pub mount: MountId,
    /// The account whose share it uses.
    pub account: String,
    /// Where the proof is published.
    pub kind: ChallengeKind,
    /// A host name in lower case, without a wildcard or a final dot.
    pub domain: String,
    /// The file name of an http-01 proof.
    pub token: String,
    /// The content of the file or the TXT record.
    pub expected: String,
    /// The DNS server, if it is not the node's.
    pub resolver: Option<SocketAddr>,
    /// The addresses that an http-01 validation may connect to.
    pub addresses: AddressRules,
}

/// A mount's restrictions on addresses. The node also blocks cloud metadata addresses.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct AddressRules {
    /// If not empty, the only allowed networks.
    pub permitted: Cidrs,
    /// The networks that are never allowed.
    pub excluded: Cidrs,
    /// Without it, loopback is never allowed.
    pub node: Option<NodeAccess>,
}

impl AddressRules {
    /// Returns whether the mount may connect to `address`.
    pub fn allows(&self, address: IpAddr) -> bool {
        let address = address.to_canonical();
        let contains = |networks: &Cidrs| !networks.is_empty() && networks.allows(Some(address));

        if address.is_multicast() || contains(&self.excluded) {
            false
        } else if address.is_loopback() {
            self.node.is_some() && contains(&self.permitted)
        } else {
            self.permitted.allows(Some(address))
        }
    }
}

/// Why a challenge failed. The message goes to the client, so it never has fetched content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChallengeError {
    /// A DNS lookup failed, or found no record.
    Dns(String),
    /// The web server was unreachable, or is at a blocked address.
    Connection(String),
    /// The file or record is not the expected one.
    IncorrectResponse(String),
}
