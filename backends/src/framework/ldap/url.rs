//! Parses the URL of an LDAP server.

use std::fmt;

use tenure_url::HttpUrl;

/// The address of an LDAP server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LdapUrl {
    /// Whether the scheme is `ldaps`.
    pub is_tls: bool,
    /// The host name or IP address, without brackets.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl LdapUrl {
    /// Parses `ldap://host[:port]` or `ldaps://host[:port]`. As in Vault, a path is ignored.
    pub fn parse(text: &str) -> Option<Self> {
        let (is_tls, rest, default_port) = match text.split_once("://")? {
            ("ldap", rest) => (false, rest, 389),
            ("ldaps", rest) => (true, rest, 636),
            _ => return None,
        };
        let authority = rest.split('/').next()?;
        let url = HttpUrl::parse(&format!("http://{authority}")).ok()?;
        let has_port = authority.rsplit(']').next()?.contains(':');
        url.uri().query().is_none().then(|| Self {
            is_tls,
            host: url.host().to_owned(),
            port: if has_port { url.port() } else { default_port },
        })
    }

    /// Returns whether the host is an IPv6 address.
    pub fn is_ipv6(&self) -> bool {
        self.host.contains(':')
    }
}

impl fmt::Display for LdapUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.is_tls { "ldaps" } else { "ldap" };
        if self.is_ipv6() {
            write!(f, "{scheme}://[{}]:{}", self.host, self.port)
        } else {
            write!(f, "{scheme}://{}:{}", self.host, self.port)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_get_the_default_port_of_their_scheme() {
        for (text, expected) in [
            ("ldap://a.test", Some("ldap://a.test:389")),
            ("ldaps://a.test/", Some("ldaps://a.test:636")),
            ("ldap://a.test:80/dc=a", Some("ldap://a.test:80")),
            ("ldap://[::1]", Some("ldap://[::1]:389")),
            ("ldap://[::1]:1", Some("ldap://[::1]:1")),
            ("ldap://", None),
            ("ldap://u:p@a.test", None),
            ("ldap://a.test:65536", None),
            ("ldapi://socket", None),
            ("a.test:389", None),
        ] {
            let url = LdapUrl::parse(text).map(|url| url.to_string());
            assert_eq!(url.as_deref(), expected, "{text}");
        }
    }
}
