//! PostgreSQL: its rules for user names, and what its connection strings reveal.

use super::Plugin;
use crate::database::POSTGRESQL_PLUGIN;

pub(super) const PLUGIN: Plugin = Plugin {
    name: POSTGRESQL_PLUGIN,
    driver: POSTGRESQL_PLUGIN,
    specific_fields: &["password_authentication"],
    username_template: r#"{{ printf "v-%s-%s-%s-%s" (.DisplayName | truncate 8) (.RoleName | truncate 8) (random 20) (unix_time) | truncate 63 }}"#,
    // PostgreSQL silently truncates longer names.
    username_bytes_max: 63,
    unsafe_characters: "'\"\\;$",
    has_transactional_ddl: true,
    redact_url: redact,
    has_literal_credentials,
    database_target,
};

/// Returns the URL with any literal password redacted.
fn redact(url: &str) -> String {
    const HIDDEN: &str = "***";
    const PLACEHOLDER: &str = "{{password}}";
    let Some((scheme, rest)) = url.split_once("://") else {
        // The key-value format allows spaces around `=`.
        let text: String = url.split_whitespace().collect();
        let text = text.replace(&format!("password={PLACEHOLDER}"), "");
        return match text.contains("password=") {
            true => HIDDEN.to_owned(),
            false => url.to_owned(),
        };
    };
    // A parameter name may be percent-encoded.
    let is_secret = |part: &str| {
        let (name, value) = part.split_once('=').unwrap_or_default();
        (name == "password" || name.contains('%')) && value != PLACEHOLDER
    };
    let query = rest.split_once('?').map_or("", |(_, query)| query);
    if query.split('&').any(is_secret) {
        return HIDDEN.to_owned();
    }
    match rest.rsplit_once('@') {
        Some((user, _))
            if user
                .split_once(':')
                .is_some_and(|(_, password)| password == PLACEHOLDER) =>
        {
            url.to_owned()
        }
        Some((_, address)) => format!("{scheme}://{HIDDEN}@{address}"),
        None => url.to_owned(),
    }
}

/// Returns whether the URL contains a literal user or password instead of only placeholders.
fn has_literal_credentials(url: &str) -> bool {
    let placeholders = ["{{username}}", "{{password}}"];
    if placeholders
        .iter()
        .all(|placeholder| url.contains(placeholder))
    {
        return false;
    }
    let Some((_, rest)) = url.split_once("://") else {
        // The key-value format allows spaces around `=`.
        let text: String = url.split_whitespace().collect();
        return ["user=", "password="]
            .iter()
            .any(|name| text.contains(name));
    };
    let query = rest.split_once('?').map_or("", |(_, query)| query);
    let names = query.split('&').filter_map(|part| part.split_once('='));
    // A parameter name may be percent-encoded.
    let is_credential = |name: &str| ["user", "password"].contains(&name) || name.contains('%');
    rest.contains('@') || names.map(|(name, _)| name).any(is_credential)
}

/// Returns the parts of the URL that identify the database, without credentials and TLS or
/// connection options.
fn database_target(url: &str) -> String {
    const IGNORED: [&str; 6] = [
        "user=",
        "password=",
        "sslmode=",
        "sslrootcert=",
        "connect_timeout=",
        "target_session_attrs=",
    ];
    let is_target = |part: &&str| !IGNORED.iter().any(|name| part.starts_with(name));
    let Some((_, rest)) = url.split_once("://") else {
        return url
            .split_whitespace()
            .filter(is_target)
            .collect::<Vec<_>>()
            .join(" ");
    };
    let rest = rest.split_once('@').map_or(rest, |(_, rest)| rest);
    let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
    let query = query.split('&').filter(is_target).collect::<Vec<_>>();
    [path, &query.join("&")].join("?")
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
