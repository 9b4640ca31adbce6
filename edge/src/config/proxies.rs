//! Parses a listener's trusted proxy settings. Names and defaults match Vault and OpenBao, but a
//! setting that cannot work is an error rather than ignored.

use tenure_core::types::Cidrs;

use super::error::ConfigError;
use super::section::Section;
use super::settings::{ForwardedFor, ProxyProtocol, ProxyTrust};
use super::values::{Value, as_bool, as_string};
use tenure_core::hcl::NodeKind;

const FORWARDED_ADDRESSES: &str = "x_forwarded_for_authorized_addrs";
const BEHAVIOR: &str = "proxy_protocol_behavior";
const PROTOCOL_ADDRESSES: &str = "proxy_protocol_authorized_addrs";

pub(super) fn read(section: &mut Section) -> Result<ProxyTrust, ConfigError> {
    Ok(ProxyTrust {
        forwarded_for: forwarded_for(section)?,
        protocol: protocol(section)?,
    })
}

fn forwarded_for(section: &mut Section) -> Result<Option<ForwardedFor>, ConfigError> {
    let authorized = section.parse(FORWARDED_ADDRESSES, networks)?;
    let skips = section.number("x_forwarded_for_hop_skips")?;
    let not_present = section.parse("x_forwarded_for_reject_not_present", as_bool)?;
    let not_authorized = section.parse("x_forwarded_for_reject_not_authorized", as_bool)?;
    let Some(authorized) = authorized else {
        return Ok(None);
    };
    let is_set = |setting: Option<super::section::Configured<bool>>| {
        setting.is_some_and(|setting| setting.value)
    };
    Ok(Some(ForwardedFor {
        authorized: authorized.value,
        hop_skips: skips.map_or(0, |skips| usize::try_from(skips).unwrap_or(usize::MAX)),
        reject_not_present: is_set(not_present),
        reject_not_authorized: is_set(not_authorized),
    }))
}

fn protocol(section: &mut Section) -> Result<ProxyProtocol, ConfigError> {
    let addresses = section.parse(PROTOCOL_ADDRESSES, networks)?;
    let Some(behavior) = section.parse(BEHAVIOR, as_string)? else {
        return Ok(ProxyProtocol::Off);
    };

    let with_addresses = |variant: fn(Cidrs) -> ProxyProtocol| match addresses {
        Some(setting) => Ok(variant(setting.value)),
        None => {
            let problem = format!("requires {PROTOCOL_ADDRESSES} to list the trusted proxies");
            Err(section.error_at(behavior.origin.clone(), BEHAVIOR, problem))
        }
    };

    match behavior.value.as_str() {
        "use_always" => Ok(ProxyProtocol::UseAlways),
        "allow_authorized" => with_addresses(ProxyProtocol::AllowAuthorized),
        "deny_unauthorized" => with_addresses(ProxyProtocol::DenyUnauthorized),
        other => {
            let problem =
                format!("{other:?} is not one of use_always, allow_authorized, deny_unauthorized");
            Err(section.error_at(behavior.origin.clone(), BEHAVIOR, problem))
        }
    }
}

/// Parses a non-empty list of addresses and CIDR blocks, given as a list or a comma-separated
/// string.
fn networks(value: &Value) -> Result<Cidrs, String> {
    let entries = match &value.kind {
        NodeKind::List(values, _) => values
            .iter()
            .map(|element| as_string(&element.node))
            .collect::<Result<Vec<_>, _>>()?,
        _ => vec![as_string(value)?],
    };
    let entries = entries.iter().flat_map(|text| text.split(','));
    let networks = Cidrs::parse(entries).map_err(|error| error.to_string())?;
    if networks.is_empty() {
        return Err("must contain at least one address".into());
    }
    Ok(networks)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tenure_core::hcl;

    use super::*;
    use crate::config::keys::LISTENER;

    fn proxies(keys: &str) -> Result<ProxyTrust, String> {
        let document = hcl::read(keys).unwrap();
        let mut section = Section::top_level(Path::new("tenure.hcl").into(), document, &LISTENER);
        read(&mut section).map_err(|error| error.to_string())
    }

    fn cidrs(entries: &[&str]) -> Cidrs {
        Cidrs::parse(entries.iter().copied()).unwrap()
    }

    #[test]
    fn proxy_settings_match_vault() {
        assert_eq!(proxies("").unwrap(), ProxyTrust::default());
        let rule = |text: &str| proxies(text).unwrap().forwarded_for.unwrap();
        let plain = rule("x_forwarded_for_authorized_addrs = \"10.0.0.1, 10.1.0.0/16\"");
        assert_eq!(plain.authorized, cidrs(&["10.0.0.1", "10.1.0.0/16"]));
        assert_eq!((plain.hop_skips, plain.reject_not_present), (0, false));
        assert!(!plain.reject_not_authorized);
        let strict = rule(
            "x_forwarded_for_authorized_addrs = [\"10.0.0.1\"]\n x_forwarded_for_hop_skips = \"1\"
             x_forwarded_for_reject_not_present = true\n x_forwarded_for_reject_not_authorized = \"true\"",
        );
        assert_eq!(strict.hop_skips, 1);
        assert!(strict.reject_not_present && strict.reject_not_authorized);
        let protocol = |text: &str| proxies(text).map(|proxies| proxies.protocol);
        let addresses = "proxy_protocol_authorized_addrs = \"10.0.0.1\"";
        for (behavior, expected_protocol) in [
            ("use_always", ProxyProtocol::UseAlways),
            (
                "allow_authorized",
                ProxyProtocol::AllowAuthorized(cidrs(&["10.0.0.1"])),
            ),
            (
                "deny_unauthorized",
                ProxyProtocol::DenyUnauthorized(cidrs(&["10.0.0.1"])),
            ),
        ] {
            let text = format!("proxy_protocol_behavior = \"{behavior}\"\n{addresses}");
            assert_eq!(protocol(&text).unwrap(), expected_protocol);
        }
        for (bad, expected) in [
            (
                "proxy_protocol_behavior = \"allow_authorized\"",
                "requires proxy_protocol_authorized_addrs",
            ),
            ("proxy_protocol_behavior = \"always\"", "not one of"),
            (
                "x_forwarded_for_authorized_addrs = []",
                "must contain at least one address",
            ),
            (
                "x_forwarded_for_authorized_addrs = \"balancer\"",
                "invalid CIDR block",
            ),
            ("x_forwarded_for_hop_skips = -1", "not between"),
        ] {
            let error = protocol(bad).unwrap_err();
            assert!(error.contains(expected), "{bad}: {error}");
        }
    }
}
