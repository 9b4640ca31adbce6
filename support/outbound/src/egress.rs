//! Restricts where requests may go. Cloud metadata addresses are blocked to prevent SSRF.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// Restricts where a request may be sent.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum EgressPolicy {
    /// HTTPS only, and no metadata addresses. For requests that carry a client's credentials.
    HttpsOnly,
    /// Also allows plain HTTP, for URLs that an operator configured.
    AllowHttp,
    /// Allows any address, for URLs in the node's configuration file.
    Unrestricted,
    /// Allows any address and never uses a proxy, for fetching the node's own credentials.
    Metadata,
}

/// Host names of cloud metadata services. A proxy may resolve them even if this node cannot.
const METADATA_NAMES: [&str; 4] = [
    "metadata",
    "metadata.google.internal",
    "instance-data",
    "instance-data.ec2.internal",
];

impl EgressPolicy {
    /// Returns whether requests may go to `address`.
    pub(crate) fn allows(self, address: IpAddr) -> bool {
        matches!(self, Self::Unrestricted | Self::Metadata) || is_allowed_address(address)
    }

    /// Returns whether a proxy may be asked to connect to `host`, which this node resolves to
    /// `addresses`. The proxy chooses the address, so all of them must be allowed.
    pub(crate) fn allows_through_proxy(self, host: &str, addresses: &[IpAddr]) -> bool {
        let host = host.trim_end_matches('.').to_ascii_lowercase();
        let is_allowed_name = self == Self::Unrestricted || !METADATA_NAMES.contains(&&*host);
        is_allowed_name && addresses.iter().all(|address| self.allows(*address))
    }
}

/// Cloud metadata addresses that are not link-local: AWS and Google over IPv6, Azure, and Alibaba.
const METADATA_ADDRESSES: [IpAddr; 4] = [
    IpAddr::V6(Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V6(Ipv6Addr::new(0xfd20, 0xce, 0, 0, 0, 0, 0, 0x254)),
    IpAddr::V4(Ipv4Addr::new(168, 63, 129, 16)),
    IpAddr::V4(Ipv4Addr::new(100, 100, 100, 200)),
];

/// Returns whether external requests may go to `address`. Loopback is allowed, because the service
/// may run on the same host.
pub fn is_allowed_address(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let is_link_local = match address {
        IpAddr::V4(address) => address.is_link_local(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !is_link_local && !address.is_unspecified() && !METADATA_ADDRESSES.contains(&address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_addresses_are_blocked() {
        for (address, allowed) in [
            ("169.254.169.254", false),
            ("::ffff:169.254.169.254", false),
            ("fe80::1", false),
            ("fd00:ec2::254", false),
            ("168.63.129.16", false),
            ("0.0.0.0", false),
            ("10.0.0.1", true),
            ("127.0.0.1", true),
            ("2001:db8::1", true),
        ] {
            assert_eq!(
                is_allowed_address(address.parse().unwrap()),
                allowed,
                "{address}"
            );
        }
    }

    #[test]
    fn a_proxy_is_not_asked_for_a_host_with_any_blocked_address() {
        let [private, link_local] = ["10.0.0.1", "fe80::1"].map(|ip| ip.parse().unwrap());
        let policy = EgressPolicy::AllowHttp;
        assert!(policy.allows_through_proxy("a.test", &[]));
        assert!(policy.allows_through_proxy("a.test", &[private]));
        assert!(!policy.allows_through_proxy("a.test", &[private, link_local]));
        assert!(!policy.allows_through_proxy("Metadata.Google.Internal.", &[]));
    }
}
