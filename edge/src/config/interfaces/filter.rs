//! The address filters of the go-sockaddr `include` and `exclude` steps.

use ipnet::IpNet;

use super::Interface;

/// The kernel's `IFF_UP` flag. The next three are also `IFF_*` flags.
pub(super) const UP: u32 = 0x1;
const BROADCAST: u32 = 0x2;
const LOOPBACK: u32 = 0x8;
const POINT_TO_POINT: u32 = 0x10;

const LINK_LOCAL: &[&str] = &["169.254.0.0/16", "fe80::/10"];
/// Networks that routers do not forward to.
const NOT_FORWARDED: &[&str] = &[
    "0.0.0.0/8",
    "127.0.0.0/8",
    "169.254.0.0/16",
    "192.0.0.0/24",
    "192.0.2.0/24",
    "198.51.100.0/24",
    "203.0.113.0/24",
    "240.0.0.0/4",
    "::/127",
    "::ffff:0:0/96",
    "2001:db8::/32",
    "fe80::/10",
];

/// Regular expression metacharacters that are not supported inside a name pattern.
const UNSUPPORTED_METACHARACTERS: [char; 9] = ['*', '+', '?', '[', '(', '{', '\\', '^', '$'];

pub(super) type Filter<'a> = Box<dyn Fn(&Interface) -> bool + 'a>;

/// Builds a filter from a selector and its value.
pub(super) fn filter<'a>(selector: &str, value: &'a str) -> Result<Filter<'a>, String> {
    let unknown = || format!("{selector:?} {value:?} is not a supported address filter");

    Ok(match (selector, value.to_ascii_lowercase().as_str()) {
        ("name", _) => {
            if value
                .split('|')
                .any(|candidate| strip_anchors(candidate).contains(UNSUPPORTED_METACHARACTERS))
            {
                return Err(unknown());
            }

            Box::new(move |candidate| {
                value
                    .split('|')
                    .any(|pattern| matches_name(pattern, &candidate.name))
            })
        }
        ("network", _) => {
            let network: IpNet = value.parse().map_err(|_| unknown())?;
            Box::new(move |candidate| network.contains(&candidate.net))
        }
        ("size", _) => {
            let bits: u8 = value.parse().map_err(|_| unknown())?;
            Box::new(move |candidate| candidate.net.prefix_len() == bits)
        }
        ("rfc" | "rfcs" | "RFC", number) => {
            let networks = rfc_networks(number).ok_or_else(unknown)?;
            Box::new(move |candidate| is_in_any(networks, candidate))
        }
        ("type", "ip") => Box::new(|_| true),
        ("type", "ipv4") => Box::new(|candidate| candidate.net.addr().is_ipv4()),
        ("type", "ipv6") => Box::new(|candidate| candidate.net.addr().is_ipv6()),
        ("flag" | "flags", names) => by_flags(names).ok_or_else(unknown)?,
        _ => return Err(unknown()),
    })
}

/// Builds a `flags` filter. As in Vault and OpenBao, an address matches if its interface has all of
/// the interface flags, or if it has any of the address properties.
fn by_flags(names: &str) -> Option<Filter<'static>> {
    let mut flags = 0;
    let mut address_predicates: Vec<fn(&Interface) -> bool> = Vec::new();
    for name in names.split('|') {
        match name {
            "up" => flags |= UP,
            "broadcast" => flags |= BROADCAST,
            "point-to-point" => flags |= POINT_TO_POINT,
            "loopback" => {
                flags |= LOOPBACK;
                address_predicates.push(|interface| interface.net.addr().is_loopback());
            }
            "forwardable" => {
                address_predicates.push(|interface| !is_in_any(NOT_FORWARDED, interface))
            }
            "link-local unicast" => {
                address_predicates.push(|interface| is_in_any(LINK_LOCAL, interface))
            }
            _ => return None,
        }
    }

    Some(Box::new(move |interface| {
        let has_all = flags != 0 && interface.flags & flags == flags;
        has_all
            || address_predicates
                .iter()
                .any(|predicate| predicate(interface))
    }))
}

/// Matches a name against a minimal regular expression: literal text with optional anchors and `.`
/// wildcards.
fn matches_name(pattern: &str, name: &str) -> bool {
    let text = strip_anchors(pattern).as_bytes();
    let name = name.as_bytes();
    let Some(last) = name.len().checked_sub(text.len()) else {
        return false;
    };
    let from = if pattern.ends_with('$') { last } else { 0 };
    let to = if pattern.starts_with('^') { 0 } else { last };
    (from..=to).any(|at| {
        let mut pairs = name[at..].iter().zip(text);
        pairs.all(|(actual, expected)| actual == expected || *expected == b'.')
    })
}

/// Returns the pattern without its anchors.
fn strip_anchors(pattern: &str) -> &str {
    let text = pattern.strip_prefix('^').unwrap_or(pattern);
    text.strip_suffix('$').unwrap_or(text)
}

pub(super) fn is_private(interface: &Interface) -> bool {
    rfc_networks("6890").is_some_and(|networks| is_in_any(networks, interface))
}

fn is_in_any(networks: &[&str], interface: &Interface) -> bool {
    let contains_address = |network: IpNet| network.contains(&interface.net.addr());
    networks
        .iter()
        .any(|text| text.parse().is_ok_and(contains_address))
}

/// Returns the networks that an RFC reserves.
fn rfc_networks(rfc: &str) -> Option<&'static [&'static str]> {
    Some(match rfc {
        "1918" => &["10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"],
        "4193" => &["fc00::/7"],
        "6598" => &["100.64.0.0/10"],
        "6890" => &[
            "0.0.0.0/8",
            "10.0.0.0/8",
            "100.64.0.0/10",
            "127.0.0.0/8",
            "169.254.0.0/16",
            "172.16.0.0/12",
            "192.0.0.0/24",
            "192.0.2.0/24",
            "192.88.99.0/24",
            "192.168.0.0/16",
            "198.18.0.0/15",
            "198.51.100.0/24",
            "203.0.113.0/24",
            "240.0.0.0/4",
            "::/127",
            "64:ff9b::/96",
            "::ffff:0:0/96",
            "100::/64",
            "2001::/23",
            "2001:db8::/32",
            "2002::/16",
            "fc00::/7",
            "fe80::/10",
        ],
        _ => return None,
    })
}
