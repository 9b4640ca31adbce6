//! Splits a MySQL connection string, for the database engine, its driver and `tenure migrate`. The
//! format is that of Go's MySQL driver, which Vault uses:
//! `[user[:password]@][protocol[(address)]]/[database][?name=value&...]`.
//!
//! No error quotes the string, because it may contain a password.

const FORMAT: &str = "expected {{username}}:{{password}}@tcp(host:3306)/";
const DEFAULT_PORT: u16 = 3306;

/// The parts of a connection string. It has no `Debug`, because it may hold a password.
pub struct Url<'a> {
    /// The user and the password.
    pub credentials: Credentials<'a>,
    /// The server's address.
    pub address: Address,
    /// The percent-encoded name of the database, which may be empty.
    pub database: &'a str,
    /// The percent-encoded text after `?`.
    pub parameters: &'a str,
}

/// The start of a connection string. It may contain placeholders, and is not percent-encoded.
pub struct Credentials<'a> {
    /// The user name, which may be empty.
    pub user: &'a str,
    /// The password, if a `:` follows the user name.
    pub password: Option<&'a str>,
    /// The remainder of the string, from the address on.
    pub rest: &'a str,
}

/// Where the server listens.
#[derive(Debug, PartialEq, Eq)]
pub enum Address {
    /// A TCP address.
    Tcp {
        /// A host name or an IP address.
        host: String,
        /// The port.
        port: u16,
    },
    /// A TCP port without a host, which means the node itself.
    DefaultHost(u16),
    /// The path of a Unix socket.
    Unix(String),
}

/// Splits a connection string into its parts.
///
/// # Errors
/// The string is malformed.
pub fn parse(text: &str) -> Result<Url<'_>, String> {
    let text = text.trim();
    if text.starts_with("mysql://") || text.starts_with("mariadb://") || text.starts_with("jdbc:") {
        return Err(format!("the URL must not have a scheme; {FORMAT}"));
    }

    // The password and a socket's path may contain `/`. The password and parameters may contain `@`.
    let (server, path) = text
        .rsplit_once('/')
        .ok_or_else(|| format!("the URL has no / after the address; {FORMAT}"))?;
    let address = server.rsplit('@').next().unwrap_or(server);
    let (database, parameters) = path.split_once('?').unwrap_or((path, ""));

    Ok(Url {
        credentials: Credentials::before(text, server.rfind('@')),
        address: parse_address(address)?,
        database,
        parameters,
    })
}

impl<'a> Credentials<'a> {
    /// Returns the credentials of any string. In a malformed one they extend to the last `@`, so
    /// that no part of a password is left in the rest.
    pub fn from_url(text: &'a str) -> Self {
        let text = text.trim();
        parse(text).map_or_else(
            |_| Self::before(text, text.rfind('@')),
            |url| url.credentials,
        )
    }

    /// Splits a string at the index of the `@` that ends its credentials.
    fn before(text: &'a str, at: Option<usize>) -> Self {
        let split = at.and_then(|at| text.get(..at).zip(text.get(at + 1..)));
        let (login, rest) = split.unwrap_or(("", text));
        let (user, password) = match login.split_once(':') {
            Some((user, password)) => (user, Some(password)),
            None => (login, None),
        };

        Self {
            user,
            password,
            rest,
        }
    }
}

fn parse_address(text: &str) -> Result<Address, String> {
    let invalid =
        || format!("the URL's address is invalid; {FORMAT}, with any / in a parameter as %2F");

    let (protocol, address) = match text.split_once('(') {
        Some((protocol, rest)) => (protocol, rest.strip_suffix(')').ok_or_else(invalid)?),
        None => (text, ""),
    };
    let (host, port) = match (protocol, address) {
        ("unix", "") => return Ok(Address::Unix("/tmp/mysql.sock".to_owned())),
        ("unix", path) => return Ok(Address::Unix(path.to_owned())),
        ("" | "tcp" | "tcp4" | "tcp6", address) => match address.strip_prefix('[') {
            Some(rest) => match rest.split_once(']').ok_or_else(invalid)? {
                (host, "") => (host, None),
                (host, port) => (host, Some(port.strip_prefix(':').ok_or_else(invalid)?)),
            },
            None => match address.split_once(':') {
                Some((host, port)) if !port.contains(':') => (host, Some(port)),
                // A name without a port, or an IPv6 address without brackets.
                _ => (address, None),
            },
        },
        _ => return Err(invalid()),
    };

    if host.contains(',') || address.contains(',') {
        return Err("the URL must name only one host".to_owned());
    }
    let port = port.map_or(Ok(DEFAULT_PORT), str::parse);
    let port = port.map_err(|_| "the URL's port is invalid")?;
    if host.is_empty() {
        return Ok(Address::DefaultHost(port));
    }

    Ok(Address::Tcp {
        host: host.to_owned(),
        port,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_follow_the_go_driver() {
        let tcp = |host: &str, port| Address::Tcp {
            host: host.to_owned(),
            port,
        };
        for (url, expected) in [
            ("u:p@tcp(db:3307)/", tcp("db", 3307)),
            ("u:p@tcp(db)/shop\n", tcp("db", 3306)),
            ("u:p@(db:1)/", tcp("db", 1)),
            ("tcp([fd00::1]:1)/", tcp("fd00::1", 1)),
            ("tcp([::1])/", tcp("::1", 3306)),
            ("tcp(::1)/", tcp("::1", 3306)),
            ("u@tcp(:3307)/", Address::DefaultHost(3307)),
            ("u:p@/shop", Address::DefaultHost(3306)),
            ("u@unix(/run/s)/", Address::Unix("/run/s".to_owned())),
        ] {
            assert_eq!(parse(url).unwrap().address, expected, "{url}");
        }
    }
}
