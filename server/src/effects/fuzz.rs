//! Entry points into the drivers' connection string parsers, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use super::{
    mysql::dsn::Dsn,
    postgres::address::{Address, TlsMode},
};

/// Returns the password with which the MySQL driver would log in.
pub fn mysql_password(url: &str) -> Option<&str> {
    Dsn::parse(url).ok().map(|dsn| dsn.password)
}

/// Returns whether the PostgreSQL driver would use TLS.
pub fn postgres_uses_tls(url: &str) -> Option<bool> {
    let address = Address::from_url(url, "admin").ok()?;
    Some(address.tls != TlsMode::Disable)
}
