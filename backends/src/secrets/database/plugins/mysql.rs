//! MySQL and MariaDB: their rules for user names, and the parsing and redaction of their connection
//! strings. A connection string has the form `user:password@tcp(host:port)/database?parameters`,
//! and the password is not escaped.

use super::Plugin;
use crate::{NodeResource, database::MYSQL_PLUGIN};

pub(super) const PLUGIN: Plugin = Plugin {
    name: MYSQL_PLUGIN,
    driver: MYSQL_PLUGIN,
    specific_fields: &["tls_certificate_key", "tls_server_name", "tls_skip_verify"],
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 10) (.RoleName | truncate 10) (random 20) (unix_time) | truncate 32 }}"#,
    // MariaDB's limit. A server with a lower one rejects a longer name.
    username_bytes_max: 128,
    unsafe_characters: "'\"`\\;",
    has_transactional_ddl: false,
    redact_url: redact,
    has_literal_credentials,
    url_warning,
    node_resource,
    database_target,
};

/// The variants differ only in their default user names, which fit the 16 characters of MySQL 5.6.
pub(super) const LEGACY: Plugin = Plugin {
    name: "mysql-legacy-database-plugin",
    username_template: r#"{{ printf "v-%s-%s" (.RoleName | truncate 4) (random 20) | truncate 16 }}"#,
    ..PLUGIN
};
pub(super) const AURORA: Plugin = Plugin {
    name: "mysql-aurora-database-plugin",
    ..LEGACY
};
pub(super) const RDS: Plugin = Plugin {
    name: "mysql-rds-database-plugin",
    ..LEGACY
};

/// Returns the user, the password and the rest. If a parameter contains `@`, the password includes
/// too much, which errs on the side of redaction.
fn split(url: &str) -> (&str, &str, &str) {
    let (credentials, rest) = url.trim().rsplit_once('@').unwrap_or(("", url));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    (user, password, rest)
}

fn redact(url: &str) -> String {
    match split(url) {
        _ if url.contains("password=") => "***".to_owned(),
        (_, "" | "{{password}}", _) => url.to_owned(),
        (user, _, rest) => format!("{user}:***@{rest}"),
    }
}

fn has_literal_credentials(url: &str) -> bool {
    let (user, password, _) = split(url);
    !(user.is_empty() || user.contains("{{username}}")) || !matches!(password, "" | "{{password}}")
}

fn url_warning(url: &str) -> Option<&'static str> {
    let (_, parameters) = url.trim().rsplit_once('/')?.1.split_once('?')?;
    let lacks_value = |parameter: &str| !parameter.is_empty() && !parameter.contains('=');
    parameters
        .split('&')
        .any(lacks_value)
        .then_some("a parameter without `=` is ignored")
}

fn node_resource(url: &str) -> Option<NodeResource> {
    let (server, _) = url.trim().rsplit_once('/')?;
    let (_, _, server) = split(server);
    let (protocol, address) = server.split_once('(').unwrap_or((server, ""));
    let address = address.trim_end_matches(')');
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);

    match (protocol, host) {
        ("unix", _) => Some(NodeResource::UnixSocket),
        ("" | "tcp" | "tcp4" | "tcp6", "" | "[]") => Some(NodeResource::DefaultHost),
        _ => None,
    }
}

/// Returns the address. Accounts belong to the server, so the database name does not matter.
fn database_target(url: &str) -> String {
    let server = url.rsplit_once('/').map_or(url, |(server, _)| server);
    split(server).2.trim().replace(":3306)", ")")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_credentials_are_detected_and_passwords_redacted() {
        for (url, is_literal, redacted) in [
            ("{{username}}:{{password}}@tcp(h)/d?tls=false", false, None),
            ("{{username}}@azure:{{password}}@tcp(h)/", false, None),
            ("tcp(h:3306)/", false, None),
            ("root:{{password}}@tcp(h)/", true, None),
            ("u:p@s/s:#@tcp(h)/d", true, Some("u:***@tcp(h)/d")),
            ("u:p/q@tcp(h)", true, Some("u:***@tcp(h)")),
            (
                "{{username}}:x{{password}}@/",
                true,
                Some("{{username}}:***@/"),
            ),
            ("mysql://u:p@h/d", true, Some("mysql:***@h/d")),
            ("tcp(h)/?password=p", false, Some("***")),
        ] {
            assert_eq!(has_literal_credentials(url), is_literal, "{url}");
            assert_eq!(redact(url), redacted.unwrap_or(url));
        }
    }

    #[test]
    fn a_parameter_without_a_value_causes_a_warning() {
        assert!(url_warning("tcp(h)/d?tls=false&parseTime").is_some());
        for url in ["tcp(h)/", "tcp(h)/d?", "u:p?w@tcp(h)/d?tls=false&\n"] {
            assert_eq!(url_warning(url), None, "{url}");
        }
    }

    #[test]
    fn target_depends_only_on_the_address() {
        let target = database_target("{{username}}:{{password}}@tcp(h:3306)/?tls=false");
        assert_eq!(target, database_target("u:p@/x@tcp(h)/shop?timeout=1s"));
        assert_ne!(target, database_target("u:p@tcp(h:3307)/"));
        assert_ne!(target, database_target("u:p@tcp(i:3306)/"));
    }
}
