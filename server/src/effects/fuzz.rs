//! Entry points into the drivers' parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use super::{
    ldap::{entry, message::MessageReader},
    mysql::dsn::Dsn,
    postgres::{
        address::{Address, TlsMode},
        transaction_control,
    },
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

/// Returns the attribute names in a message that carries a search result entry.
pub fn ldap_attribute_names(bytes: &[u8]) -> Option<Vec<String>> {
    ldap_message_parses(bytes)?;

    let (_, message) = ldap3::asn1::parse_tag(bytes).ok()?;
    let operation = message.expect_constructed()?.into_iter().nth(1)?;
    let attributes = entry::parse(operation)?.attributes;

    Some(attributes.into_iter().map(|(name, _)| name).collect())
}

/// Returns a PostgreSQL script without the statements that would commit its transaction.
pub fn postgres_without_commit(sql: &str) -> String {
    transaction_control::without_commit(sql)
}
