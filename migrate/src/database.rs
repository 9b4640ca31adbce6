//! Adapts database connections. The source does not return their addresses as they were written.

use percent_encoding::percent_decode_str;
use tenure_backends::{
    mysql_url::Credentials,
    postgres_url,
    secrets::database::plugins::{Plugin, UrlSyntax},
};

use crate::{
    compare::{Fields, text},
    error::{Error, Result},
    fields::drop_root_rotation,
    migration::Migration,
    record::Record,
};

const USERNAME: &str = "{{username}}";
const PASSWORD: &str = "{{password}}";

pub(crate) fn connection(migration: &Migration, record: &mut Record) -> Result<bool> {
    let name = text(&record.fields, "plugin_name");
    let Some(plugin) = Plugin::find(name) else {
        let problem = format!("Tenure does not support {name}.");
        migration.not_copied(
            &record.name,
            &problem,
            "Keep this connection and its roles on the source.",
        );
        return Ok(false);
    };

    drop_credentials(&mut record.fields);
    record.normalize = drop_credentials;

    let address = Address::convert(text(&record.fields, "connection_url"), plugin.url_syntax)?;
    record
        .fields
        .insert("connection_url".into(), address.url.into());
    if let Some(user) = address.user {
        record.fields.insert("username".into(), user.into());
    }
    record.credential_field = Some("username");

    drop_root_rotation(migration, record);
    record.fields.remove("skip_static_role_import_rotation");
    record.fields.remove("verify_connection");

    // Tenure does not contact the database during the migration.
    record
        .on_write
        .insert("verify_connection".into(), false.into());
    record.update_body = Some(|changed| changed);

    migration.not_copied(
        &record.name,
        "The database password and client key cannot be read.",
        "Write username and password. Use a new account, so that rotate-root on one server does \
         not lock out the other.",
    );

    let url = text(&record.fields, "connection_url");
    let tls_settings: &[&str] = match plugin.url_syntax {
        UrlSyntax::Postgres => &["sslmode=disable", "sslmode=verify-"],
        UrlSyntax::Mysql => &["tls="],
    };
    if !tls_settings.iter().any(|setting| url.contains(setting)) {
        migration.differs(
            &record.name,
            "Tenure requires TLS to the database, and verifies its certificate.",
            "Set tls_ca for a private CA. Without TLS, add sslmode=disable (PostgreSQL) or \
             tls=false (MySQL) to connection_url.",
        );
    }

    Ok(true)
}

fn drop_credentials(fields: &mut Fields) {
    // A client certificate is valid only together with its key.
    for name in [
        "tls_certificate",
        "tls_certificate_key",
        "private_key",
        "password",
    ] {
        fields.remove(name);
    }
}

/// A connection string without a literal password.
struct Address {
    url: String,
    /// The literal user that a placeholder has replaced.
    user: Option<String>,
}

impl Address {
    /// Converts the source's `connection_url`. Errors do not quote it, since it can hold a password.
    fn convert(returned: &str, syntax: UrlSyntax) -> Result<Self> {
        let url = decode(returned);
        let converted = match syntax {
            UrlSyntax::Postgres => Self::postgres(&url),
            UrlSyntax::Mysql => Some(Self::mysql(&url)),
        };
        // Tenure, as a source, hides a literal password together with other parts.
        let is_complete =
            |address: &Self| !address.url.contains("***") && address.user.as_deref() != Some("***");
        converted.filter(is_complete).ok_or_else(|| {
            Error::new(
                "The source returns a connection_url that is incomplete or cannot be parsed.",
                "Create the connection in Tenure, and skip it with -exclude.",
            )
        })
    }

    fn unchanged(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            user: None,
        }
    }

    /// Converts `user:password@tcp(host)/name?options`.
    fn mysql(url: &str) -> Self {
        let Credentials {
            user,
            password,
            rest,
        } = Credentials::from_url(url);
        if password.is_none_or(|password| password.contains(PASSWORD)) {
            return Self::unchanged(url);
        }

        let (template, user) = split_user(user);
        Self {
            url: format!("{template}:{PASSWORD}@{rest}"),
            user,
        }
    }

    /// Converts a URL or `key=value` pairs. The driver's parser must find the same parameters in
    /// the result as in the original.
    fn postgres(url: &str) -> Option<Self> {
        let parse = |url: &str| -> Option<Vec<(String, String)>> {
            let parameters = postgres_url::parse(url).ok()?.into_iter();
            let decode = |(name, value)| Some((name, String::from_utf8(value).ok()?));
            parameters.map(decode).collect()
        };

        let mut wanted = parse(url)?;
        let is_literal = |(name, value): &(String, String)| {
            name == "password" && !value.is_empty() && !value.contains(PASSWORD)
        };
        if !wanted.iter().any(is_literal) {
            return Some(Self::unchanged(url));
        }

        let mut template = String::new();
        let mut user = None;
        for (name, value) in &mut wanted {
            if name == "password" {
                PASSWORD.clone_into(value);
            } else if name == "user" {
                (template, user) = split_user(value);
                value.clone_from(&template);
            }
        }

        let as_url = url.split_once("://").and_then(|(scheme, rest)| {
            let (_, address) = rest.rsplit_once('@')?;
            Some(format!("{scheme}://{template}:{PASSWORD}@{address}"))
        });
        let pairs = wanted.iter().map(|(name, value)| {
            if value.is_empty() || value.contains(|c: char| c.is_whitespace() || "'\\".contains(c))
            {
                format!(
                    "{name}='{}'",
                    value.replace('\\', r"\\").replace('\'', r"\'")
                )
            } else {
                format!("{name}={value}")
            }
        });

        let mut candidates = as_url
            .into_iter()
            .chain([pairs.collect::<Vec<_>>().join(" ")]);
        let url = candidates.find(|url| parse(url).as_ref() == Some(&wanted))?;
        Some(Self { url, user })
    }
}

/// Returns the user for a connection string, and the literal name that it stands for.
fn split_user(user: &str) -> (String, Option<String>) {
    if user.contains(USERNAME) {
        (user.to_owned(), None)
    } else {
        (USERNAME.to_owned(), Some(user.to_owned()))
    }
}

/// Undoes the source's encoding. It formats every connection string as a URL, so one without a
/// scheme is percent-encoded like a path and a fragment, and only its query stays as it was.
fn decode(url: &str) -> String {
    if url.starts_with("postgres://") || url.starts_with("postgresql://") {
        return url.replace("%7B%7Busername%7D%7D", USERNAME);
    }
    let (rest, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
    let (path, query) = rest.split_at(rest.find('?').unwrap_or(rest.len()));
    // The source returns a string unchanged if it cannot parse it, or if it seems to have a scheme.
    let has_scheme = path
        .split('/')
        .next()
        .is_some_and(|first| first.contains(':'));
    if has_scheme || path.contains([' ', '{']) {
        return url.to_owned();
    }
    let [path, fragment] =
        [path, fragment].map(|part| percent_decode_str(part).decode_utf8_lossy());
    format!("{path}{query}{fragment}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_keep_everything_but_a_literal_password() {
        // Each row has the driver, the string as Vault returns it, the copy and the literal user.
        let rows = r"
            postgresql | postgresql://{{username}}:{{password}}@db/app | = |
            postgresql | postgresql://db:5432/app?user={{username}}@srv&password={{password}} | = |
            postgresql | postgresql://bob:{{password}}@db/app | = |
            postgresql | host=::1 user={{username}} options=100%41 | = |
            postgresql | host=db%20user=%7B%7Busername%7D%7D%20password=%7B%7Bpassword%7D%7D | host=db user={{username}} password={{password}} |
            postgresql | host=/run%20user=bob%20password=%27a%20b%27%20options=%27-c%20a%27 | host=/run user={{username}} password={{password}} options='-c a' | bob
            postgresql | host=db%20password=a?x#y%20dbname=app | host=db password={{password}} dbname=app |
            postgresql | postgresql://a%40b:xxxxx@db/app | postgresql://{{username}}:{{password}}@db/app | a@b
            postgresql | postgresql://{{username}}:sec@db/app | postgresql://{{username}}:{{password}}@db/app |
            postgresql | postgres://bob:xxxxx@db:1/app?application_name=a@b | user={{username}} password={{password}} host=db port=1 dbname=app application_name=a@b | bob
            postgresql | postgres://db:1/app?user=a@b&password=sec | host=db port=1 dbname=app user={{username}} password={{password}} | a@b
            mysql | root:p@ss@tcp(db:3306)/ | {{username}}:{{password}}@tcp(db:3306)/ | root
            mysql | a%40:sec@tcp(db)/app?x=a@b | {{username}}:{{password}}@tcp(db)/app?x=a@b | a%40
            mysql | tcp(db:3306)/app?x=a@b | = |
            mysql | %7B%7Busername%7D%7D@tcp%28db%29/?loc=a%2Fb | {{username}}@tcp(db)/?loc=a%2Fb |";
        for row in rows.trim().lines() {
            let cells: Vec<_> = row.split('|').map(str::trim).collect();
            let plugin = Plugin::find(&format!("{}-database-plugin", cells[0])).unwrap();
            let found = Address::convert(cells[1], plugin.url_syntax).unwrap();
            let expected = if cells[2] == "=" { cells[1] } else { cells[2] };
            assert_eq!(found.url, expected);
            assert_eq!(found.user.unwrap_or_default(), cells[3], "{row}");
        }
        for url in ["***", "postgresql://***@db/app", "postgresql://db:port/app"] {
            assert!(Address::convert(url, UrlSyntax::Postgres).is_err(), "{url}");
        }
    }
}
