//! Resolves go-sockaddr templates in addresses at startup, such as `{{ GetPrivateIP }}` or `{{
//! GetInterfaceIP "eth0" }}`. Templates use only the local network interfaces. Unsupported syntax
//! is an error.

mod filter;
#[doc(hidden)]
pub mod fuzz;

use std::cmp::Ordering;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs as _};

use ipnet::IpNet;

use self::filter::{UP, filter, is_private};
use super::units::{HostPort, parse_listen_address};
use super::values::{Value, as_string};

use crate::limits::TEMPLATE_ADDRESSES_MAX;

/// The pipeline that the `GetPrivate*` and `GetPublic*` functions start with.
const REACHABLE: &str =
    r#"include "flags" "forwardable" | include "flags" "up" | sort "default,type,size""#;

const USAGE_HINT: &str =
    "use an IP address, {{ GetPrivateIP }}, {{ GetPublicIP }} or {{ GetInterfaceIP \"eth0\" }}";

/// One address of a local network interface.
#[derive(Clone, Debug)]
struct Interface {
    name: String,
    /// The address and its prefix length.
    net: IpNet,
    /// Whether the default route uses this interface.
    is_default_route: bool,
    /// The kernel's `IFF_*` flags.
    flags: u32,
}

/// Reads an address string and expands its templates.
pub fn as_address(value: &Value) -> Result<String, String> {
    expand_address_templates(&as_string(value)?)
}

/// Parses a listen address. A host name must refer to this machine, and is resolved once.
pub fn listen_address(text: &str) -> Result<SocketAddr, String> {
    let problem = match parse_listen_address(text) {
        Ok(address) => return Ok(address),
        Err(problem) => problem,
    };
    let Ok(host_port) = HostPort::parse(text, None) else {
        return Err(problem);
    };
    let mut found: Vec<SocketAddr> = (host_port.host(), host_port.port())
        .to_socket_addrs()
        .map(Iterator::collect)
        .unwrap_or_default();
    found.sort_by_key(SocketAddr::is_ipv6);
    let first = found.first().copied();
    first.ok_or_else(|| format!("{problem}, and it could not be resolved as a host name"))
}

/// Replaces each `{{ ... }}` template in `text` with an IP address.
///
/// # Errors
/// A template is unsupported, or does not select exactly one address.
pub fn expand_address_templates(text: &str) -> Result<String, String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    expand_with(text, &local_interfaces()?)
}

/// Returns the local addresses, ordered by interface index.
fn local_interfaces() -> Result<Vec<Interface>, String> {
    let mut all = if_addrs::get_if_addrs()
        .map_err(|error| format!("failed to list network interfaces: {error}"))?;
    all.sort_by_key(|interface| interface.index);

    // This works only on Linux. Elsewhere, no interface is the default and all count as up.
    let routes = std::fs::read_to_string("/proc/net/route").unwrap_or_default();
    let default = routes.lines().find_map(|route| {
        let route: Vec<&str> = route.split_whitespace().collect();
        let name = route.first()?;
        let to = route.get(1)?;
        let mask = route.get(7)?;
        (*to == "00000000" && *mask == "00000000").then_some(*name)
    });

    let flags_of = |name: &str| {
        let flags = std::fs::read_to_string(format!("/sys/class/net/{name}/flags")).ok()?;
        u32::from_str_radix(flags.trim().strip_prefix("0x")?, 16).ok()
    };

    let interfaces = all.into_iter().map(|interface| {
        let bits = match &interface.addr {
            if_addrs::IfAddr::V4(v4) => v4.prefixlen,
            if_addrs::IfAddr::V6(v6) => v6.prefixlen,
        };
        Interface {
            net: IpNet::new(interface.ip(), bits).unwrap_or_else(|_| interface.ip().into()),
            is_default_route: default == Some(interface.name.as_str()),
            flags: flags_of(&interface.name).unwrap_or(UP),
            name: interface.name,
        }
    });

    Ok(interfaces.collect())
}

fn expand_with(text: &str, interfaces: &[Interface]) -> Result<String, String> {
    let mut parts = text.split("{{");
    let mut expanded = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let Some((template, rest)) = part.split_once("}}") else {
            return Err("unterminated template: {{ without }}".into());
        };
        let found = evaluate(template, interfaces);
        match found.map_err(|problem| format!("{{{{{template}}}}}: {problem}"))? {
            IpAddr::V6(ip) if rest.starts_with(':') => expanded.push_str(&format!("[{ip}]")),
            ip => expanded.push_str(&ip.to_string()),
        }
        expanded.push_str(rest);
    }
    Ok(expanded)
}

/// Evaluates a template: a function followed by `|`-separated steps.
fn evaluate(template: &str, all: &[Interface]) -> Result<IpAddr, String> {
    let mut steps = split_steps(template)?;
    let function = steps.remove(0);
    let pipeline = expand_function(&function).ok_or_else(|| unsupported_step_error(&function))?;

    let default_only = function == ["GetDefaultInterfaces"];
    let mut found = all.to_vec();
    found.retain(|interface| interface.is_default_route || !default_only);

    // The value is a list of interfaces until an `attr` or `join` step extracts the address.
    let mut is_address = false;
    for step in split_steps(&pipeline)?.iter().chain(&steps) {
        match step.as_slice() {
            step if is_address => {
                return Err(format!(
                    "{:?} cannot be applied to a single address",
                    step.join(" ")
                ));
            }
            ["attr", "address"] => {
                found.truncate(1);
                is_address = true;
            }
            ["join", "address", _] => is_address = true,
            step => found = apply(step, found)?,
        }
    }

    match found.as_slice() {
        [] => Err("no local address matches".into()),
        _ if !is_address => Err("the result is a list; append | attr \"address\"".into()),
        [interface] => Ok(interface.net.addr()),
        several => {
            let several: Vec<_> = several
                .iter()
                .map(|interface| interface.net.addr().to_string())
                .collect();
            let several = several.join(", ");
            Err(format!(
                "exactly one address is required, but several match: {several}"
            ))
        }
    }
}

fn unsupported_step_error(step: &[&str]) -> String {
    format!("{:?} is not supported; {USAGE_HINT}", step.join(" "))
}

/// Splits a template into steps, and each step into words. A quoted string is one word.
fn split_steps(template: &str) -> Result<Vec<Vec<&str>>, String> {
    let mut steps = Vec::new();
    let mut step = Vec::new();
    let mut rest = template.trim_start();

    while let Some(first) = rest.chars().next() {
        let (word, after) = match first {
            '|' => {
                steps.push(std::mem::take(&mut step));
                rest = rest[1..].trim_start();
                continue;
            }
            '"' | '`' => rest[1..].split_once(first).ok_or("unterminated quote")?,
            _ => {
                let end = rest.find(|c: char| c.is_whitespace() || c == '|');
                rest.split_at(end.unwrap_or(rest.len()))
            }
        };
        step.push(word);
        rest = after.trim_start();
    }

    steps.push(step);
    Ok(steps)
}

/// Returns the pipeline that a built-in function expands to.
fn expand_function(function: &[&str]) -> Option<String> {
    Some(match function {
        ["GetAllInterfaces" | "GetDefaultInterfaces"] => r#"include "type" "ip""#.to_owned(),
        ["GetPrivateInterfaces"] => format!(r#"{REACHABLE} | include "rfc" "6890""#),
        ["GetPublicInterfaces"] => format!(r#"{REACHABLE} | exclude "rfc" "6890""#),
        ["GetPrivateIP"] => format!(r#"{REACHABLE} | include "rfc" "6890" | attr "address""#),
        ["GetPublicIP"] => format!(r#"{REACHABLE} | exclude "rfc" "6890" | attr "address""#),
        // Unlike in Vault and OpenBao, this also works for the loopback interface.
        ["GetInterfaceIP", name] => format!(
            r#"include "name" "^{name}$" | exclude "flags" "link-local unicast" | sort "type,size" | attr "address""#
        ),
        _ => return None,
    })
}

/// Applies one pipeline step to a list of interfaces.
fn apply(step: &[&str], mut list: Vec<Interface>) -> Result<Vec<Interface>, String> {
    let invalid_count = |count: &str| {
        format!(
            "{:?}: {count} is not a number in the valid range",
            step.join(" ")
        )
    };

    match step {
        ["include", selector, values] => {
            // Networks may be `|`-separated. Matches of the first one come first.
            let parts = match *selector {
                "network" | "rfc" | "rfcs" | "RFC" => usize::MAX,
                _ => 1,
            };

            let mut found = Vec::new();
            for value in values.splitn(parts, '|') {
                let included = filter(selector, value)?;
                found.extend(list.iter().filter(|interface| included(interface)).cloned());

                // An address appears once for each value that it matches.
                if found.len() > TEMPLATE_ADDRESSES_MAX {
                    return Err(format!(
                        "selects more than {TEMPLATE_ADDRESSES_MAX} addresses"
                    ));
                }
            }
            list = found;
        }
        ["exclude", selector, value] => {
            let excluded = filter(selector, value)?;
            list.retain(|interface| !excluded(interface));
        }
        // Apply stable sorts in reverse order, so that the first key has priority.
        ["sort", keys] => {
            for key in keys.rsplit(',') {
                sort(&mut list, key.trim())?;
            }
        }
        ["unique", "address"] => list.dedup_by_key(|interface| interface.net),
        ["unique", "name"] => list.dedup_by(|interface, other| interface.name == other.name),
        ["limit", count] => list.truncate(count.parse().map_err(|_| invalid_count(count))?),
        ["offset", count] => {
            let offset: isize = count.parse().map_err(|_| invalid_count(count))?;
            // A negative offset counts from the end.
            let from = match offset {
                0.. => Some(offset.unsigned_abs()).filter(|from| *from <= list.len()),
                _ => list.len().checked_sub(offset.unsigned_abs()),
            };
            list.drain(..from.ok_or_else(|| invalid_count(count))?);
        }
        _ => return Err(unsupported_step_error(step)),
    }

    Ok(list)
}

/// Sorts by one key. A `-` prefix reverses the order.
fn sort(list: &mut [Interface], key: &str) -> Result<(), String> {
    let (name, is_reversed) = match key.strip_prefix('-') {
        Some(name) => (name, true),
        None => (key.strip_prefix('+').unwrap_or(key), false),
    };

    let is_v6 = |interface: &Interface| interface.net.addr().is_ipv6();
    let compare: fn(&Interface, &Interface) -> Ordering = match name {
        "address" => |a, b| a.net.addr().cmp(&b.net.addr()),
        "default" => |a, b| b.is_default_route.cmp(&a.is_default_route),
        "name" => |a, b| a.name.cmp(&b.name),
        // Interfaces have no port.
        "port" => |_, _| Ordering::Equal,
        "private" => |a, b| is_private(b).cmp(&is_private(a)),
        // The largest network first.
        "size" => |a, b| a.net.prefix_len().cmp(&b.net.prefix_len()),
        "type" => |a, b| a.net.addr().is_ipv6().cmp(&b.net.addr().is_ipv6()),
        _ => return Err(format!("sort {key:?} is not supported")),
    };

    // These keys are not comparable across address families, so IPv4 always comes first.
    let is_by_family = matches!(name, "address" | "size");
    list.sort_by(|a, b| {
        let order = if is_reversed {
            compare(b, a)
        } else {
            compare(a, b)
        };
        if is_by_family {
            is_v6(a).cmp(&is_v6(b)).then(order)
        } else {
            order
        }
    });

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interface(name: &str, net: &str, default: bool) -> Interface {
        Interface {
            name: name.into(),
            net: net.parse().unwrap(),
            is_default_route: default,
            flags: if name == "down" { 0 } else { UP },
        }
    }

    /// Returns test interfaces, ordered by index.
    fn test_interfaces() -> Vec<Interface> {
        [
            ("lo", "127.0.0.1/8"),
            ("lo", "::1/128"),
            ("docker0", "172.17.0.1/16"),
            ("eth0", "10.0.0.9/24"),
            ("eth0", "10.0.0.5/24"),
            ("eth0", "fd00::5/64"),
            ("eth0", "fe80::5/64"),
            ("wan", "20.0.0.7/28"),
            ("six", "fd00::6/48"),
            ("down", "192.168.0.1/16"),
        ]
        .map(|(name, net)| interface(name, net, name == "eth0"))
        .into()
    }

    #[test]
    fn templates_find_an_address() {
        for (text, expected) in [
            ("{{ GetPrivateIP }}:8200", "10.0.0.9:8200"),
            ("https://{{GetPublicIP}}:8200", "https://20.0.0.7:8200"),
            (r#"{{ GetInterfaceIP "lo" }}"#, "127.0.0.1"),
            ("{{ GetInterfaceIP `six` }}:1", "[fd00::6]:1"),
            ("10.0.0.1:1", "10.0.0.1:1"),
        ] {
            let expanded = expand_with(text, &test_interfaces());
            assert_eq!(expanded.as_deref(), Ok(expected), "{text}");
        }
        // Uses the real loopback interface.
        assert_eq!(
            expand_address_templates("{{ GetInterfaceIP \"lo\" }}").as_deref(),
            Ok("127.0.0.1")
        );
    }

    /// Checks each step through the first address of its result.
    #[test]
    fn each_pipeline_step_is_applied() {
        for (steps, expected) in [
            ("GetAllInterfaces", "127.0.0.1"),
            (r#"GetDefaultInterfaces | include "type" "IPv6""#, "fd00::5"),
            (r#"GetAllInterfaces | include "name" "^doc""#, "172.17.0.1"),
            (r#"GetAllInterfaces | include "name" "x$|an$""#, "20.0.0.7"),
            (r#"GetAllInterfaces | include "name" "^e.h0$""#, "10.0.0.9"),
            (r#"GetAllInterfaces | include "size" "28""#, "20.0.0.7"),
            (
                r#"GetPrivateInterfaces | exclude "network" "10.0.0.0/8" | include "type" "ipv4""#,
                "172.17.0.1",
            ),
            (
                r#"GetAllInterfaces | include "network" "20.0.0.0/8|10.0.0.0/8""#,
                "20.0.0.7",
            ),
            (
                r#"GetAllInterfaces|exclude "flags" "loopback"|include "rfc" "4193|1918""#,
                "fd00::5",
            ),
            // Up, or forwardable: either is enough.
            (
                r#"GetAllInterfaces | include "flags" "up|forwardable""#,
                "127.0.0.1",
            ),
            (r#"GetAllInterfaces | exclude "flags" "up""#, "192.168.0.1"),
            (r#"GetAllInterfaces | sort "private,address""#, "10.0.0.5"),
            (r#"GetAllInterfaces | sort "-private""#, "20.0.0.7"),
            (r#"GetAllInterfaces | sort "-type,size""#, "fd00::6"),
            (r#"GetAllInterfaces | sort "-size""#, "20.0.0.7"),
            (r#"GetAllInterfaces | sort "-address""#, "192.168.0.1"),
            (r#"GetAllInterfaces | sort "+name, port""#, "172.17.0.1"),
            (r#"GetAllInterfaces | sort "-name""#, "20.0.0.7"),
            (r#"GetAllInterfaces | sort "default,+address""#, "10.0.0.5"),
            ("GetAllInterfaces | offset 3", "10.0.0.9"),
            (r#"GetAllInterfaces | offset "-2""#, "fd00::6"),
            (r#"GetAllInterfaces | unique "name" | offset 2"#, "10.0.0.9"),
            (
                r#"GetAllInterfaces | include "rfc" "1918|1918" | sort "address" | unique "address" | offset 2"#,
                "172.17.0.1",
            ),
            ("GetAllInterfaces | limit 4 | offset -1", "10.0.0.9"),
        ] {
            let text = format!("{{{{ {steps} | attr \"address\" }}}}");
            let expanded = expand_with(&text, &test_interfaces());
            assert_eq!(expanded.as_deref(), Ok(expected), "{text}");
        }
        let joined = r#"{{ GetPublicInterfaces | join "address" " " }}"#;
        assert_eq!(
            expand_with(joined, &test_interfaces()).as_deref(),
            Ok("20.0.0.7")
        );
    }

    #[test]
    fn unsupported_templates_are_rejected() {
        for (template, expected) in [
            ("GetInterfaceIP \"eth9\"", "no local address matches"),
            ("env \"HOME\"", "is not supported; use an IP address"),
            ("", "is not supported"),
            ("GetInterfaceIP \"lo", "unterminated quote"),
            ("GetAllInterfaces", "is a list"),
            (
                "GetPrivateIP | limit 1",
                "cannot be applied to a single address",
            ),
            (
                "GetAllInterfaces | math \"address\" \"+1\"",
                "is not supported",
            ),
            ("GetAllInterfaces | attr \"name\"", "is not supported"),
            ("GetAllInterfaces | limit", "is not supported"),
            (
                "GetAllInterfaces | limit many",
                "is not a number in the valid range",
            ),
            (
                "GetAllInterfaces | limit 0 | attr \"address\"",
                "no local address",
            ),
            (
                "GetAllInterfaces | offset 11",
                "is not a number in the valid range",
            ),
            (
                "GetAllInterfaces | offset -11",
                "is not a number in the valid range",
            ),
            ("GetAllInterfaces | sort \"default,age\"", "sort \"age\""),
            ("GetAllInterfaces | unique \"type\"", "is not supported"),
            (
                "GetAllInterfaces | join \"address\" \" \"",
                "several match: 127",
            ),
            (
                "GetAllInterfaces | include \"name\" \"eth[0-9]\"",
                "not a supported address filter",
            ),
            (
                "GetAllInterfaces | include \"flags\" \"fast\"",
                "not a supported address filter",
            ),
            (
                "GetAllInterfaces | include \"rfc\" \"1\"",
                "not a supported address filter",
            ),
            (
                "GetAllInterfaces | exclude \"network\" \"::/0|10.0.0.0/8\"",
                "not a supported address filter",
            ),
        ] {
            let text = format!("{{{{ {template} }}}}");
            let error = expand_with(&text, &test_interfaces()).unwrap_err();
            assert!(error.contains(expected), "{text}: {error}");
        }
        let open = expand_with("{{ GetPrivateIP", &test_interfaces()).unwrap_err();
        assert!(open.contains("without }}"), "{open}");
    }
}
