//! The CIDR blocks that a token may be used from. An unknown client address matches no block.

use std::{fmt, net::IpAddr};

use ipnet::{IpNet, Ipv4Net};

use super::limits::{BOUND_CIDRS_MAX, CIDR_TEXT_BYTES_MAX};

/// The prefix length of IPv4-mapped IPv6 addresses (`::ffff:0:0/96`).
const MAPPED_BITS: u8 = 96;

/// A sorted, deduplicated list of CIDR blocks. Host bits are cleared, and IPv4-mapped blocks are
/// stored as IPv4. An empty list means no restriction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Cidrs(Vec<IpNet>);

/// An error from parsing CIDR blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CidrError {
    /// The string is neither a CIDR block nor an IP address.
    #[error(
        "invalid CIDR block; use an IP address with an optional prefix length, such as 10.0.0.0/8"
    )]
    Malformed,
    /// There are too many blocks.
    #[error("must not contain more than {BOUND_CIDRS_MAX} CIDR blocks")]
    TooMany,
}

impl Cidrs {
    /// Parses CIDR blocks. A bare IP address is a block that contains only that address.
    pub fn parse<'a>(texts: impl IntoIterator<Item = &'a str>) -> Result<Self, CidrError> {
        let mut nets = Vec::new();
        for text in texts {
            if nets.len() >= BOUND_CIDRS_MAX {
                return Err(CidrError::TooMany);
            }
            nets.push(parse_network(text.trim()).ok_or(CidrError::Malformed)?);
        }
        nets.sort_unstable();
        nets.dedup();
        Ok(Self(nets))
    }

    /// Returns the number of blocks.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns whether there is no restriction.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether a client at `address` is allowed.
    pub fn allows(&self, address: Option<IpAddr>) -> bool {
        if self.is_empty() {
            return true;
        }
        let Some(address) = address.map(|address| address.to_canonical()) else {
            return false;
        };
        self.0.iter().any(|net| net.contains(&address))
    }

    /// Returns whether this list allows every address that `other` allows.
    pub fn covers(&self, other: &Self) -> bool {
        let covered = |inner: &IpNet| self.0.iter().any(|net| net.contains(inner));
        self.is_empty() || (!other.is_empty() && other.0.iter().all(covered))
    }

    /// Iterates over the blocks as strings.
    pub fn to_strings(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(ToString::to_string)
    }
}

impl fmt::Display for Cidrs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_strings().collect::<Vec<_>>().join(", "))
    }
}

fn parse_network(text: &str) -> Option<IpNet> {
    if text.len() > CIDR_TEXT_BYTES_MAX {
        return None;
    }
    let net: IpNet = match text.parse() {
        Ok(net) => net,
        Err(_) => text.parse::<IpAddr>().ok()?.into(),
    };
    // Client addresses are canonicalized before matching, so blocks must be too.
    let mapped = match net {
        IpNet::V6(v6) if v6.prefix_len() >= MAPPED_BITS => {
            let bits = v6.prefix_len() - MAPPED_BITS;
            let address = v6.addr().to_ipv4_mapped();
            address.and_then(|address| Ipv4Net::new(address, bits).ok())
        }
        _ => None,
    };
    Some(mapped.map_or(net, IpNet::V4).trunc())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cidrs(texts: &[&str]) -> Cidrs {
        Cidrs::parse(texts.iter().copied()).unwrap()
    }

    fn is_allowed(texts: &[&str], address: &str) -> bool {
        cidrs(texts).allows(Some(address.parse().unwrap()))
    }

    /// Guards against not canonicalizing the client's address.
    #[test]
    fn only_addresses_in_a_block_are_allowed() {
        for (net, address, expected) in [
            ("10.0.0.0/8", "10.255.0.1", true),
            ("10.0.0.0/8", "11.0.0.1", false),
            ("10.1.2.3/8", "10.9.9.9", true),
            ("127.0.0.1", "127.0.0.1", true),
            ("127.0.0.1", "127.0.0.2", false),
            ("0.0.0.0/0", "203.0.113.9", true),
            ("0.0.0.0/0", "2001:db8::1", false),
            ("::/0", "2001:db8::1", true),
            ("2001:db8::/32", "2001:db8:ffff::1", true),
            ("2001:db8::/32", "2001:db9::1", false),
            // A dual-stack socket reports an IPv4 peer as an IPv4-mapped IPv6 address.
            ("10.0.0.0/8", "::ffff:10.0.0.1", true),
            ("10.0.0.0/8", "::ffff:11.0.0.1", false),
            ("::ffff:10.0.0.0/104", "10.7.0.1", true),
            ("::ffff:10.0.0.0/104", "::ffff:10.7.0.1", true),
            ("::ffff:10.0.0.0/104", "11.7.0.1", false),
            // An IPv6 block never matches an IPv4 address, however wide it is.
            ("::/0", "10.0.0.1", false),
            ("::/0", "::ffff:10.0.0.1", false),
        ] {
            assert_eq!(is_allowed(&[net], address), expected, "{net} {address}");
        }
        assert!(cidrs(&[]).allows(None));
        assert!(!cidrs(&["0.0.0.0/0", "::/0"]).allows(None));
    }

    #[test]
    fn invalid_blocks_are_rejected() {
        for text in [
            "",
            "10",
            "10.0.0.0/33",
            "::/129",
            "a",
            "10.0.0.1:80",
            "10.0.0.0/-1",
            "*",
        ] {
            assert_eq!(Cidrs::parse([text]), Err(CidrError::Malformed), "{text}");
        }
        let many = vec!["10.0.0.1"; BOUND_CIDRS_MAX + 1];
        assert_eq!(Cidrs::parse(many), Err(CidrError::TooMany));
        assert_eq!(
            cidrs(&["10.1.2.3/8", " 10.0.0.0/8", "::1"]).to_string(),
            "10.0.0.0/8, ::1/128"
        );
    }

    #[test]
    fn list_covers_narrower_lists() {
        let outer = cidrs(&["10.0.0.0/8", "::1"]);
        assert!(outer.covers(&cidrs(&["10.2.0.0/16"])));
        assert!(!outer.covers(&cidrs(&["10.2.0.0/16", "11.0.0.0/16"])));
        assert!(!outer.covers(&cidrs(&[])));
        assert!(cidrs(&[]).covers(&outer) && cidrs(&[]).covers(&cidrs(&[])));
    }
}
