//! Entry points into the drivers' parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use super::{
    ldap::message::MessageReader,
    mysql::dsn::Dsn,
    postgres::address::{Address, TlsMode},
};
use crate::limits::LDAP_RESPONSE_DEPTH_MAX;

/// Returns the password with which the MySQL driver would log in.
pub fn mysql_password(url: &str) -> Option<&str> {
    Dsn::parse(url).ok().map(|dsn| dsn.password)
}

/// Returns whether the PostgreSQL driver would use TLS.
pub fn postgres_uses_tls(url: &str) -> Option<bool> {
    let address = Address::from_url(url, "admin").ok()?;
    Some(address.tls != TlsMode::Disable)
}

/// Returns whether `ldap3` can parse a message, or `None` if the LDAP driver would not pass it on.
pub fn ldap_message_parses(bytes: &[u8]) -> Option<bool> {
    let checked = MessageReader::default().check(bytes, LDAP_RESPONSE_DEPTH_MAX);
    (checked.is_ok() && !bytes.is_empty()).then(|| ldap3::asn1::parse_tag(bytes).is_ok())
}
