//! The identity of a client that is known only by its address.

use std::net::IpAddr;

/// Identifies a client by address: an IPv4 address, or the /64 of an IPv6 address, since one host
/// can usually use its whole /64. All clients without an address share one value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientNetwork([u8; 16]);

impl ClientNetwork {
    /// Returns the network that `address` belongs to.
    pub fn from_address(address: Option<IpAddr>) -> Self {
        let Some(address) = address else {
            return Self::default();
        };
        match address.to_canonical() {
            IpAddr::V4(v4) => Self(v4.to_ipv6_mapped().octets()),
            IpAddr::V6(v6) => {
                let mut network = v6.octets();
                network[8..].fill(0);
                Self(network)
            }
        }
    }

    /// Returns the network's first address as IPv6 octets.
    pub fn octets(self) -> [u8; 16] {
        self.0
    }
}
