//! MySQL and MariaDB: their rules for user names, and the redaction and comparison of their
//! connection strings.

use super::{Plugin, UrlSyntax};
use crate::{
    NodeResource,
    database::MYSQL_PLUGIN,
    mysql_url::{Address, Credentials, parse},
};

pub(super) const PLUGIN: Plugin = Plugin {
    name: MYSQL_PLUGIN,
    driver: MYSQL_PLUGIN,
    url_syntax: UrlSyntax::Mysql,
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

fn is_literal(password: Option<&str>) -> bool {
    !matches!(password, None | Some("" | "{{password}}"))
}

fn redact(url: &str) -> String {
    const HIDDEN: &str = "***";
    if url.contains("password=") {
        return HIDDEN.to_owned();
    }

    let Credentials {
        user,
        password,
        rest,
    } = Credentials::from_url(url);

    // If the final `/` was forgotten, the end of the password can look like a database name, or
    // like parameters after an empty address.
    let is_ambiguous = parse(url).is_ok_and(|url| {
        url.database.contains('@')
            || matches!(url.address, Address::DefaultHost(_)) && rest.contains('@')
    });
    if is_ambiguous && password.is_some_and(|password| password != "{{password}}") {
        return HIDDEN.to_owned();
    }

    if !is_literal(password) {
        return url.to_owned();
    }
    format!("{user}:{HIDDEN}@{rest}")
}

fn has_literal_credentials(url: &str) -> bool {
    let Credentials { user, password, .. } = Credentials::from_url(url);
    !(user.is_empty() || user.contains("{{username}}")) || is_literal(password)
}

fn url_warning(url: &str) -> Option<&'static str> {
    let mut parameters = parse(url).ok()?.parameters.split('&');
    parameters
        .any(|parameter| !parameter.is_empty() && !parameter.contains('='))
        .then_some("a parameter without `=` is ignored")
}

fn node_resource(url: &str) -> Option<NodeResource> {
    match parse(url).ok()?.address {
        Address::Unix(_) => Some(NodeResource::UnixSocket),
        Address::DefaultHost(_) => Some(NodeResource::DefaultHost),
        Address::Tcp { .. } => None,
    }
}

/// Returns the address. Accounts belong to the server, so the database name does not matter.
fn database_target(url: &str) -> (String, String) {
    let server = parse(url).map_or_else(|_| url.to_owned(), |url| format!("{:?}", url.address));
    (server, String::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn literal_credentials_are_detected_and_passwords_redacted() {
        for (url, is_literal, redacted) in [
            ("{{username}}:{{password}}@tcp(h)/d?tls=false", false, None),
            ("{{username}}@azure:{{password}}@tcp(h)/", false, None),
            ("{{username}}:{{password}}@tcp(h)/d?a=b:c@d", false, None),
            ("{{username}}:{{password}}@tcp(h)/d@e", false, None),
            ("tcp(h:3306)/", false, None),
            ("u:p@tcp(h)/?a=b@c", true, Some("u:***@tcp(h)/?a=b@c")),
            ("u:p@/q@tcp(h)", true, Some("***")),
            ("u:p@/q?x@tcp(h)", true, Some("***")),
            ("u:@/q@tcp(h)", true, Some("***")),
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
