//! Interprets a `connection_url`: its placeholders, and the parameters of Go's MySQL driver.
//!
//! No error quotes the URL, because it may contain a password.

use std::time::Duration;

use percent_encoding::percent_decode_str;
use tenure_backends::mysql_url::{self, Address};
use tenure_core::types::duration;

use crate::limits::DATABASE_CONNECT_MS_MAX;

const TIMEOUT_MAX: Duration = Duration::from_secs(24 * 3_600);

/// Options of Go's driver that concern only its API or its tuning. Statements are always sent as
/// UTF-8, and no local file is ever sent.
const PARAMETERS_WITHOUT_EFFECT: &[&str] = &[
    "allowAllFiles",
    "charset",
    "checkConnLiveness",
    "clientFoundRows",
    "collation",
    "columnsWithAlias",
    "compress",
    "connectionAttributes",
    "interpolateParams",
    "loc",
    "maxAllowedPacket",
    "multiStatements",
    "parseTime",
    "readTimeout",
    "rejectReadOnly",
    "timeTruncate",
    "tinyInt1IsBool",
    "writeTimeout",
];

/// The value of the `tls` parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TlsMode {
    Verify,
    Disable,
    SkipVerify,
}

/// A parsed URL. It has no `Debug`, because it may hold a password.
pub(crate) struct Dsn<'a> {
    /// The user name, which may contain a placeholder.
    pub user: &'a str,
    /// The password, which may contain a placeholder. It is not percent-encoded.
    pub password: &'a str,
    pub address: Address,
    pub database: Option<String>,
    pub tls: TlsMode,
    /// The time limit for logging in at one address.
    pub timeout: Duration,
    pub allows_cleartext_passwords: bool,
    /// Assignments to session variables, such as `time_zone = '+00:00'`.
    pub variables: Vec<String>,
}

impl<'a> Dsn<'a> {
    pub fn parse(url: &'a str) -> Result<Self, String> {
        let url = mysql_url::parse(url)?;
        let user = Some(url.credentials.user).filter(|user| !user.is_empty());
        let password = url.credentials.password.filter(|text| !text.is_empty());

        let mut dsn = Self {
            user: user.unwrap_or("{{username}}"),
            password: password.unwrap_or("{{password}}"),
            address: url.address,
            database: Some(decode(url.database)?).filter(|name| !name.is_empty()),
            tls: TlsMode::Verify,
            timeout: Duration::from_millis(DATABASE_CONNECT_MS_MAX),
            allows_cleartext_passwords: false,
            variables: Vec::new(),
        };

        // Go's driver skips a parameter without `=`. Writing such a URL returns a warning.
        for (name, value) in url
            .parameters
            .split('&')
            .filter_map(|text| text.split_once('='))
        {
            if !is_identifier(name) {
                return Err("each parameter of the URL must have the form name=value".to_owned());
            }
            let applied = decode(&value.replace('+', " ")).and_then(|value| dsn.set(name, &value));
            applied.map_err(|problem| format!("parameter {name}: {problem}"))?;
        }

        Ok(dsn)
    }

    fn set(&mut self, name: &str, value: &str) -> Result<(), String> {
        let unsupported = |reason: &str| Err(format!("not supported: {reason}"));
        match name {
            "tls" if value.eq_ignore_ascii_case("skip-verify") => self.tls = TlsMode::SkipVerify,
            "tls" if parse_bool(value) == Ok(false) => self.tls = TlsMode::Disable,
            // `true`, `preferred`, or the name of a TLS configuration in a Go program.
            "tls" => self.tls = TlsMode::Verify,
            "timeout" => match duration::parse(value, TIMEOUT_MAX) {
                Ok(Duration::ZERO) => {}
                Ok(timeout) => self.timeout = timeout,
                Err(_) => return Err("must be a duration of at most 24h, such as 5s".to_owned()),
            },
            "allowCleartextPasswords" => self.allows_cleartext_passwords = parse_bool(value)?,
            "allowFallbackToPlaintext" if parse_bool(value)? => {
                return unsupported("set tls=false if the server has no TLS");
            }
            "allowOldPasswords" if parse_bool(value)? => {
                return unsupported("the mysql_old_password method is insecure");
            }
            "allowNativePasswords" if !parse_bool(value)? => {
                return unsupported("the server chooses the authentication method");
            }
            "allowFallbackToPlaintext" | "allowOldPasswords" | "allowNativePasswords" => {}
            "serverPubKey" => return unsupported("use TLS to authenticate the server"),
            "user" | "password" => return unsupported("use the username and password fields"),
            _ if PARAMETERS_WITHOUT_EFFECT.contains(&name) => {}
            _ if value.contains(';') => return Err("must not contain ;".to_owned()),
            _ => self.variables.push(format!("{name} = {value}")),
        }

        Ok(())
    }
}

fn decode(text: &str) -> Result<String, String> {
    let decoded = percent_decode_str(text).decode_utf8();
    Ok(decoded
        .map_err(|_| "invalid percent-encoding")?
        .into_owned())
}

fn is_identifier(name: &str) -> bool {
    !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "_.".contains(c))
}

fn parse_bool(value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "true" => Ok(true),
        "0" | "false" => Ok(false),
        _ => Err("must be true or false".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn credentials_are_taken_literally() {
        let dsn = Dsn::parse("me@azure:p@s:s/#%41?(@tcp(db)/a%2Fb").unwrap();
        assert_eq!((dsn.user, dsn.password), ("me@azure", "p@s:s/#%41?("));
        assert_eq!(dsn.database.as_deref(), Some("a/b"));
        let dsn = Dsn::parse("tcp(db)/").unwrap();
        assert_eq!((dsn.user, dsn.password), ("{{username}}", "{{password}}"));
        assert_eq!(dsn.database, None);
    }

    #[test]
    fn parameters_are_applied() {
        let url = "/?timeout=1.5s&parseTime=True&loc=Europe%2FParis&time_zone=%27%2B00:00%27";
        let dsn = Dsn::parse(url).unwrap();
        assert_eq!(dsn.timeout, Duration::from_millis(1_500));
        assert_eq!(dsn.variables, ["time_zone = '+00:00'"]);
        for (url, expected) in [
            ("/", TlsMode::Verify),
            ("/?tls=", TlsMode::Verify),
            ("/?tls", TlsMode::Verify),
            ("/?parseTime&tls=false", TlsMode::Disable),
            ("/?tls=preferred", TlsMode::Verify),
            ("/?tls=custom", TlsMode::Verify),
            ("/?tls=false", TlsMode::Disable),
            ("/?tls=0", TlsMode::Disable),
            ("/?tls=skip-verify", TlsMode::SkipVerify),
        ] {
            assert_eq!(Dsn::parse(url).unwrap().tls, expected, "{url}");
        }
    }

    #[test]
    fn errors_name_the_cause_and_not_the_password() {
        for (url, expected) in [
            ("u:canary@tcp(db)", "no / after"),
            ("u:canary/canary@tcp(db)", "address is invalid"),
            ("u:canary@db:3306/", "address is invalid"),
            ("u:canary@tcp(db/", "address is invalid"),
            ("u:canary@tcp(db)/?loc=Europe/Paris", "%2F"),
            ("mysql://u:canary@db/", "scheme"),
            ("tcp(db:99999)/", "port"),
            ("tcp(a:1,b:2)/", "one host"),
            ("/?canary!=1", "name=value"),
            ("/?timeout=soon", "parameter timeout"),
            ("/?password=canary", "parameter password"),
            ("/?allowOldPasswords=1", "parameter allowOldPasswords"),
            ("/?allowNativePasswords=false", "allowNativePasswords"),
            ("/?allowFallbackToPlaintext=true", "tls=false"),
            ("/?serverPubKey=key", "parameter serverPubKey"),
            ("/?a=1;SELECT+1", "parameter a"),
        ] {
            let error = Dsn::parse(url).err().unwrap();
            assert!(
                error.contains(expected) && !error.contains("canary"),
                "{url}: {error}"
            );
        }
    }
}
