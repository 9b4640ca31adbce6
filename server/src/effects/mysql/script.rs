//! Runs an operator's SQL on MySQL. The SQL is split into statements that are sent one at a time,
//! because each takes effect on its own and Tenure must know which one failed.

use std::time::{SystemTime, UNIX_EPOCH};

use tenure_backends::database::Statements;
use tenure_core::types::Ttl;
use time::OffsetDateTime;
use tokio::time::Instant;
use zeroize::Zeroizing;

use super::session::{Session, SessionError, code};

const PASSWORD: &str = "{{password}}";
const NAME_PLACEHOLDERS: [&str; 2] = ["{{name}}", "{{username}}"];
const QUOTES: [char; 3] = ['\'', '"', '`'];

/// One statement, with placeholders.
pub(super) struct Statement<'a> {
    /// Each token is a quoted string, a comment or one other character.
    tokens: Vec<&'a str>,
    has_backslash_escapes: bool,
    /// Whether an earlier statement may have put the password in a variable or a table.
    can_read_password: bool,
}

/// Returns the length of the token at the start of `sql`.
fn token_length(sql: &str, has_backslash_escapes: bool) -> usize {
    let until = |end: &str, from: usize| {
        sql[from..]
            .find(end)
            .map_or(sql.len(), |index| from + index + end.len())
    };

    match sql.as_bytes() {
        [b'/', b'*', ..] => until("*/", 2),
        [b'#', ..] | [b'-', b'-', b' ' | b'\t' | b'\r' | b'\n', ..] => until("\n", 1),
        bytes @ [quote @ (b'\'' | b'"' | b'`'), ..] => {
            let mut index = 1;
            while let Some(byte) = bytes.get(index) {
                let is_escape = *byte == b'\\' && has_backslash_escapes && *quote != b'`';
                if byte != quote {
                    index += 1 + usize::from(is_escape);
                } else if bytes.get(index + 1) == Some(quote) {
                    index += 2;
                } else {
                    return index + 1;
                }
            }
            sql.len()
        }
        _ => sql.chars().next().map_or(0, char::len_utf8),
    }
}

/// Returns whether a token is a comment that the server ignores.
fn is_comment(token: &str) -> bool {
    let is_executed = token.starts_with("/*!") || token.starts_with("/*M!");
    !is_executed
        && ["/*", "#", "--"]
            .iter()
            .any(|start| token.starts_with(start))
}

/// Splits templates at each semicolon that is outside strings and comments.
pub(super) fn split(templates: &[String], has_backslash_escapes: bool) -> Vec<Statement<'_>> {
    let mut statements = Vec::new();
    for template in templates {
        let mut rest = template.as_str();
        let mut tokens = Vec::new();
        while !rest.is_empty() {
            let (token, after) = rest.split_at(token_length(rest, has_backslash_escapes));
            tokens.push(token);
            rest = after;
        }
        statements.extend(tokens.split(|token| *token == ";").map(|tokens| Statement {
            tokens: tokens.to_vec(),
            has_backslash_escapes,
            can_read_password: false,
        }));
    }
    statements.retain(|statement| !statement.normalized().is_empty());

    let mut is_readable = false;
    for statement in &mut statements {
        statement.can_read_password = is_readable;

        let only_sets_it =
            statement.starts_with(&["create user", "alter user", "set password", "grant"]);
        is_readable |= statement.has_password() && !only_sets_it;
    }

    statements
}

impl Statement<'_> {
    /// Returns the text in lower case, without comments and with single spaces.
    fn normalized(&self) -> String {
        let text: String = self
            .tokens
            .iter()
            .map(|&token| if is_comment(token) { " " } else { token })
            .collect();
        text.split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
            .to_lowercase()
    }

    /// Returns whether the statement starts with one of these keywords, given in lower case.
    pub fn starts_with(&self, keywords: &[&str]) -> bool {
        let text = self.normalized();
        keywords.iter().any(|keyword| text.starts_with(keyword))
    }

    /// Returns whether the statement runs other statements, whose effects are unknown.
    pub fn is_indirect(&self) -> bool {
        self.starts_with(&["call", "execute", "/*"])
    }

    pub fn has_password(&self) -> bool {
        self.password_count() > 0
    }

    /// Returns the number of `{{password}}` placeholders.
    pub fn password_count(&self) -> usize {
        self.tokens.concat().matches(PASSWORD).count()
    }

    /// Returns the host of each account that the statement names for the user, in lower case.
    pub fn hosts(&self) -> Vec<String> {
        let text = self.normalized().replace("{{username}}", "{{name}}");
        let creates_user = self.starts_with(&["create user", "create or replace user", "grant"]);
        let is_padding = |c: char| c == ' ' || c == '\\' || QUOTES.contains(&c);
        let is_end = |c: char| is_padding(c) || c == ',';

        let hosts = text.split("{{name}}").skip(1).filter_map(|after| {
            let rest = after.trim_start_matches(is_padding);
            let Some(host) = rest.strip_prefix('@') else {
                // The name may also be part of a database name, as in `{{name}}`.*.
                let is_account = after.is_empty() || after.starts_with(is_end);
                let is_account = is_account && !rest.starts_with('.');
                return (creates_user && is_account).then_some("%");
            };

            let host = host.trim_start_matches([' ', '\\']);
            let host = host.strip_prefix(QUOTES).unwrap_or(host);
            // A backslash within a host escapes a wildcard, and one at its end escapes the quote.
            let host = host.split(|c| c != '\\' && is_end(c)).next()?;
            Some(host.trim_end_matches('\\'))
        });
        hosts.map(str::to_owned).collect()
    }

    /// Returns the SQL with its placeholders filled in.
    fn fill(&self, values: &Statements) -> Result<Zeroizing<String>, String> {
        let text = self.tokens.concat();
        let mut password = Zeroizing::new(PASSWORD.to_owned());
        if let Some(given) = &values.password {
            password = self.escape(given.expose(), self.password_count())?;
        }
        let expiration = values.ttl.map(expiration);
        // The name is filled in last and separately, so that placeholders in it stay text.
        let fill_part = |part: &str| {
            let part = match &expiration {
                Some(expiration) => part.replace("{{expiration}}", expiration),
                None => part.to_owned(),
            };
            let [name, alias] = NAME_PLACEHOLDERS;
            part.replace(alias, name).replace(name, &values.name)
        };
        let parts: Vec<_> = text.split(PASSWORD).map(fill_part).collect();
        Ok(Zeroizing::new(parts.join(password.as_str())))
    }

    /// Escapes a password for the statement's `count` placeholders.
    pub fn escape(&self, password: &str, count: usize) -> Result<Zeroizing<String>, String> {
        if !password.contains(QUOTES) && !password.contains('\\') {
            return Ok(Zeroizing::new(password.to_owned()));
        }

        for quote in ["'", "\""] {
            let literal = [quote, PASSWORD, quote].concat();
            if self
                .tokens
                .iter()
                .filter(|token| **token == literal)
                .count()
                == count
            {
                let backslash = if self.has_backslash_escapes {
                    r"\\"
                } else {
                    r"\"
                };
                let escaped = Zeroizing::new(password.replace('\\', backslash));
                return Ok(Zeroizing::new(escaped.replace(quote, &quote.repeat(2))));
            }
        }

        Err(
            "the password contains a quote or a backslash, so '{{password}}' must be a string of \
             its own; change the statement or the password policy"
                .to_owned(),
        )
    }

    /// Runs the statement. `index` is its position in the script, for the error message.
    pub async fn run(
        &self,
        index: usize,
        session: &mut Session,
        values: &Statements,
        deadline: Instant,
    ) -> Result<(), SessionError> {
        let sql = self.fill(values)?;
        session.has_custom_state = true;
        let Err(mut error) = session.run(&sql, deadline).await else {
            return Ok(());
        };
        if self.has_password() || self.can_read_password || self.is_indirect() {
            error = redact_password(error, values);
        }
        Err(error.map_message(|problem| format!("statement {}: {problem}", index + 1)))
    }
}

/// Runs statements in order until one fails.
pub(super) async fn run_all(
    session: &mut Session,
    values: &Statements,
    deadline: Instant,
) -> Result<(), SessionError> {
    let statements = split(&values.templates, session.has_backslash_escapes);
    for (index, statement) in statements.iter().enumerate() {
        statement.run(index, session, values, deadline).await?;
    }
    commit(session, deadline).await
}

/// Commits a transaction that the statements may have left open, as Vault does.
pub(super) async fn commit(session: &mut Session, deadline: Instant) -> Result<(), SessionError> {
    session.run("COMMIT", deadline).await.map(drop)
}

/// Removes the password from an error. The server quotes input that it rejects, and the quoted text
/// may be a fragment or an escaped form of the password.
fn redact_password(error: SessionError, values: &Statements) -> SessionError {
    let quotes_only_names = error.is_one_of(&code::ACCESS_DENIED)
        || error.code() == Some(code::ACCOUNT_OPERATION_FAILED);
    error.map_message(|mut problem| {
        if let Some(password) = &values.password {
            problem = problem.replace(password.expose(), "***");
        }
        match problem.split_once(QUOTES) {
            Some((before, _)) if !quotes_only_names => format!("{before}***"),
            _ => problem,
        }
    })
}

/// Returns the time `ttl` from now, in Vault's format.
fn expiration(ttl: Ttl) -> String {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let seconds = i64::try_from(now.as_secs().saturating_add(ttl.as_seconds())).ok();
    match seconds.and_then(|seconds| OffsetDateTime::from_unix_timestamp(seconds).ok()) {
        Some(time) => {
            let (hour, minute, second) = time.to_hms();
            format!("{} {hour:02}:{minute:02}:{second:02}+0000", time.date())
        }
        None => "9999-12-31 23:59:59+0000".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Secret;

    use super::*;

    fn values(template: &str, password: &str) -> Statements {
        Statements {
            templates: vec![template.to_owned()],
            name: "v-{{password}}".to_owned(),
            password: Some(Secret::new(password.to_owned())),
            sends_plaintext_password: false,
            ttl: Ttl::from_seconds(60).ok(),
        }
    }

    fn filled(template: &str, password: &str, has_escapes: bool) -> Result<Vec<String>, String> {
        let values = values(template, password);
        let statements = split(&values.templates, has_escapes);
        let fill = |statement: &Statement<'_>| Ok(statement.fill(&values)?.trim().to_owned());
        statements.iter().map(fill).collect()
    }

    #[test]
    fn semicolons_split_only_outside_strings_and_comments() {
        let statements = [
            r"A 'é;\';'';' `;\` 1--1",
            "-- it's;\nB \";\" /* ; */ # ;\n C",
            "/*!80000 D */",
        ];
        let template = format!("{}; ; -- done", statements.join(";"));
        assert_eq!(filled(&template, "p", true).unwrap(), statements);
        assert_eq!(filled(r"A '\'; B", "p", false).unwrap(), [r"A '\'", "B"]);
        for unterminated in ["A '", r"A '\", r"A '\é", "A /*", "A /*/", "A --"] {
            assert_eq!(filled(unterminated, "p", true).unwrap(), [unterminated]);
        }
    }

    #[test]
    fn passwords_and_names_stay_text() {
        let password = r#"a'b"c\;{{name}}"#;
        for (template, has_escapes, expected) in [
            ("BY '{{password}}'", true, r#"BY 'a''b"c\\;{{name}}'"#),
            ("BY '{{password}}'", false, r#"BY 'a''b"c\;{{name}}'"#),
            (r#"BY "{{password}}""#, true, r#"BY "a'b""c\\;{{name}}""#),
            ("TO '{{username}}'", true, "TO 'v-{{password}}'"),
        ] {
            assert_eq!(filled(template, password, has_escapes).unwrap(), [expected]);
        }
        let nested = r#"SET @sql = "BY '{{password}}'""#;
        assert!(filled(nested, password, true).is_err());
        assert_eq!(
            filled(nested, "p", true).unwrap(),
            [r#"SET @sql = "BY 'p'""#]
        );
        let time = &filled("{{expiration}}", "p", true).unwrap()[0];
        assert_eq!(
            time.replace(char::is_numeric, "0"),
            "0000-00-00 00:00:00+0000"
        );
    }

    #[test]
    fn hosts_are_found_in_any_quoting() {
        for (template, expected) in [
            ("CREATE USER '{{name}}'@'10.%' IDENTIFIED BY 'x'", "10.%"),
            ("create user `{{username}}` @ `DB.example`", "db.example"),
            (
                "CREATE USER \"{{name}}\"@localhost,'{{name}}'@'::1'",
                "localhost ::1",
            ),
            ("/* app */ CREATE\nUSER '{{name}}' IDENTIFIED BY 'x'", "%"),
            ("GRANT app TO {{name}}", "%"),
            (r"CREATE USER '{{name}}'@'app\_1'", r"app\_1"),
            ("GRANT ALL ON `{{name}}`.* TO '{{name}}'@'h'", "h"),
            ("GRANT ALL ON `{{name}}_db`.* TO '{{name}}'@'h'", "h"),
            (r"SET @sql = 'CREATE USER \'{{name}}\'@\'h\''", "h"),
            ("CALL create_user('{{name}}')", ""),
        ] {
            let templates = [template.to_owned()];
            let hosts = split(&templates, true)[0].hosts();
            assert_eq!(hosts.join(" "), expected, "{template}");
        }
    }

    #[test]
    fn passwords_are_redacted_from_errors() {
        for (code, problem, expected) in [
            (
                1064,
                "syntax error near 'can' at line 1",
                "syntax error near ***",
            ),
            (1644, "canary is too weak", "*** is too weak"),
            (1396, "failed for 'v'@'%'", "failed for 'v'@'%'"),
        ] {
            let error = SessionError::Rejected(Some(code), problem.to_owned());
            let redacted = redact_password(error, &values("", "canary"));
            assert_eq!(redacted.into_message(), expected);
        }
    }
}
