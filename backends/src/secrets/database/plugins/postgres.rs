//! PostgreSQL: its rules for user names, and the parsing and redaction of its connection strings.

use super::{Plugin, UrlSyntax};
use crate::{
    NodeResource,
    database::POSTGRESQL_PLUGIN,
    postgres_url::{Parameter, parse, split_credentials, split_scheme},
};

pub(super) const PLUGIN: Plugin = Plugin {
    name: POSTGRESQL_PLUGIN,
    driver: POSTGRESQL_PLUGIN,
    url_syntax: UrlSyntax::Postgres,
    specific_fields: &["password_authentication"],
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) | truncate 63 }}"#,
    // PostgreSQL silently truncates longer names.
    username_bytes_max: 63,
    unsafe_characters: "'\"\\;$",
    has_transactional_ddl: true,
    redact_url: redact,
    has_literal_credentials,
    url_warning: |_| None,
    node_resource,
    database_target,
};

/// Returns whether a parameter has a value that does not use the placeholder.
fn is_literal(value: &[u8], placeholder: &str) -> bool {
    !value.is_empty() && !String::from_utf8_lossy(value).contains(placeholder)
}

fn is_secret((name, value): &Parameter) -> bool {
    let is_credential =
        name.ends_with("password") || name.starts_with("scram_") || name == "oauth_client_secret";
    is_credential && is_literal(value, "{{password}}")
}

/// Returns the URL with any literal password redacted. If the password cannot be cut out with
/// certainty, the whole URL is redacted.
fn redact(url: &str) -> String {
    const HIDDEN: &str = "***";
    let is_safe = |url: &str| parse(url).is_ok_and(|found| !found.iter().any(is_secret));
    if is_safe(url) {
        return url.to_owned();
    }
    let redacted = split_scheme(url).and_then(|(scheme, rest)| {
        let (_, address) = split_credentials(rest)?;
        (!address.contains('@')).then(|| format!("{scheme}{HIDDEN}@{address}"))
    });
    redacted
        .filter(|redacted| is_safe(redacted))
        .unwrap_or_else(|| HIDDEN.to_owned())
}

/// Returns whether the URL contains a literal user or password instead of only placeholders.
fn has_literal_credentials(url: &str) -> bool {
    let parameters = parse(url).unwrap_or_default();
    parameters.iter().any(|(name, value)| match name.as_str() {
        "user" => is_literal(value, "{{username}}"),
        "password" => is_literal(value, "{{password}}"),
        _ => false,
    })
}

fn node_resource(url: &str) -> Option<NodeResource> {
    parse(url).ok()?.iter().find_map(|(name, value)| {
        let value = String::from_utf8_lossy(value);
        match name.as_str() {
            "host" if value.split(',').any(|host| host.starts_with('/')) => {
                Some(NodeResource::UnixSocket)
            }
            "sslrootcert" if !matches!(&*value, "" | "system") => Some(NodeResource::CaFile),
            _ => None,
        }
    })
}

/// Returns the parts of the URL that identify the server and the database. `options` is one of them,
/// because proxies route by it.
fn database_target(url: &str) -> (String, String) {
    let Ok(parameters) = parse(url) else {
        return (url.to_owned(), String::new());
    };
    let value = |wanted: &str| {
        parameters
            .iter()
            .rfind(|(name, _)| name == wanted)
            .map(|(_, value)| value)
            .filter(|value| !value.is_empty())
    };
    let server = ["host", "hostaddr", "port", "options"].map(value);
    (format!("{server:?}"), format!("{:?}", value("dbname")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_are_redacted() {
        for (url, expected) in [
            (
                "postgresql://{{username}}:{{password}}@h/d",
                "postgresql://{{username}}:{{password}}@h/d",
            ),
            ("postgresql://u:p@ss@h/d", "postgresql://***@h/d"),
            ("postgresql://h/d?password=p", "***"),
            ("postgresql://h/d?pass%77ord=p", "***"),
            (
                "postgresql://{{username}}:p@h/d?x={{password}}",
                "postgresql://***@h/d?x={{password}}",
            ),
            ("postgresql://u:p@ss/word@h/d", "***"),
            ("postgresql://h/d?password=p@ss", "***"),
            ("postgresql://u:p@h/d?sslpassword=p", "***"),
            ("postgresql://u:p?a=b@h/d", "***"),
            ("postgresql://h/d?user=u@x", "postgresql://h/d?user=u@x"),
            ("host=h password=p", "***"),
            ("host=h user=u password = p", "***"),
            (
                "host=h password={{password}}",
                "host=h password={{password}}",
            ),
            ("postgresql://h/d", "postgresql://h/d"),
        ] {
            assert_eq!(redact(url), expected);
        }
    }

    #[test]
    fn literal_credentials_are_detected() {
        for (url, expected) in [
            ("postgresql://{{username}}:{{password}}@h/d", false),
            ("postgresql://h/d?sslmode=disable", false),
            ("host=h user={{username}} password={{password}}", false),
            ("host=h dbname=d", false),
            ("postgresql://{{username}}:p@h/d", true),
            ("postgresql://h/d?user=u", true),
            ("postgresql://h/d?pass%77ord=p", true),
            ("host=h user=u", true),
            ("host=h password = p", true),
        ] {
            assert_eq!(has_literal_credentials(url), expected, "{url}");
        }
    }

    #[test]
    fn target_depends_on_host_port_and_database() {
        let url = "postgresql://{{username}}:{{password}}@h:5432/d?sslmode=disable";
        for (other, is_same) in [
            ("postgres://u:p@h:5432/d", true),
            ("host=h port=5432 dbname=d keepalives=1", true),
            ("host=h port=5432 database=d", true),
            ("postgres://h:5432/d?database=e", false),
            ("postgres://i:5432/d?user=u@h:5432/d", false),
            ("postgresql://{{username}}:{{password}}@h:5433/d", false),
            ("postgresql://{{username}}:{{password}}@i:5432/d", false),
            ("postgresql://{{username}}:{{password}}@h:5432/e", false),
            (
                "postgresql://{{username}}:{{password}}@h:5432/d?host=i",
                false,
            ),
        ] {
            assert_eq!(
                database_target(url) == database_target(other),
                is_same,
                "{other}"
            );
        }
        let text = "host=h user=u password=p dbname=d";
        assert_eq!(
            database_target(text),
            database_target("host=h dbname=d sslmode=disable")
        );
        assert_ne!(
            database_target(text),
            database_target("host=h user=u password=p dbname=e")
        );
    }
}
