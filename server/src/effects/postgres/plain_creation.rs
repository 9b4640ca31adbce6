//! Recognizes creation statements that change nothing but the new user's own catalog row. They can
//! run concurrently, whereas two `GRANT`s on one object fail with "tuple concurrently updated".

use tenure_backends::database::Statements;

use super::{statements::fill_user_name, transaction_control::first_statement};

/// The keywords of `CREATE ROLE` that involve no other role. Some also have a form with `NO`.
const OPTION_KEYWORDS: [&str; 14] = [
    "BYPASSRLS",
    "CONNECTION",
    "CREATEDB",
    "CREATEROLE",
    "ENCRYPTED",
    "INHERIT",
    "LIMIT",
    "LOGIN",
    "PASSWORD",
    "REPLICATION",
    "SUPERUSER",
    "UNTIL",
    "VALID",
    "WITH",
];

/// Returns whether the statements are one `CREATE ROLE` for the user, without memberships.
pub(super) fn is_plain_creation(user: &Statements) -> bool {
    let sql = fill_user_name(&user.templates.join("\n;"), &user.name);
    // The meaning of a backslash in a string depends on the server's settings.
    if sql.contains('\\') {
        return false;
    }

    let (tokens, rest) = first_statement(&sql);
    let [verb, object, name, options @ ..] = tokens.as_slice() else {
        return false;
    };

    verb == "CREATE"
        && matches!(object.as_str(), "ROLE" | "USER")
        && name.eq_ignore_ascii_case(&format!("\"{}\"", user.name))
        && options.iter().all(|token| is_option(token))
        && rest.chars().all(|c| c == ';' || c.is_ascii_whitespace())
}

fn is_option(token: &str) -> bool {
    token.starts_with('\'')
        || token.bytes().all(|byte| byte.is_ascii_digit())
        || OPTION_KEYWORDS.contains(&token.strip_prefix("NO").unwrap_or(token))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CREATE: &str = r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}'"#;

    fn is_plain(templates: &[&str]) -> bool {
        is_plain_creation(&Statements {
            templates: templates.iter().map(|text| (*text).to_owned()).collect(),
            name: "v-a".to_owned(),
            password: None,
            sends_plaintext_password: false,
            ttl: None,
        })
    }

    #[test]
    fn a_role_with_attributes_is_plain() {
        for sql in [
            CREATE,
            r#"create user "{{username}}" with noinherit connection limit 5 -- ; GRANT"#,
            "/* a */ CREATE ROLE \"{{name}}\" VALID UNTIL '{{expiration}}';\n",
        ] {
            assert!(is_plain(&[sql, ""]), "{sql}");
        }
    }

    #[test]
    fn anything_else_is_not_plain() {
        for suffix in [
            " IN ROLE app",
            " ADMIN login",
            " USER app",
            ";; SELECT f()",
            r" VALID UNTIL '\''; SELECT f(); --'",
        ] {
            assert!(!is_plain(&[&format!("{CREATE}{suffix}")]), "{suffix}");
        }

        assert!(!is_plain(&[]));
        assert!(!is_plain(&[r#"CREATE ROLE "{{name}}_ro""#]));
        assert!(!is_plain(&[&format!("{CREATE} --"), "SELECT f()"]));
    }
}
