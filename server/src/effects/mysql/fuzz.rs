//! Entry points into the statement splitter, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use super::script;

/// Splits a script, and returns the account hosts that each statement names.
pub fn statement_hosts(sql: &str, has_backslash_escapes: bool) -> Vec<Vec<String>> {
    let templates = [sql.to_owned()];
    let statements = script::split(&templates, has_backslash_escapes);

    statements.iter().map(script::Statement::hosts).collect()
}

/// Escapes a password for a string in single quotes.
pub fn escape_password(password: &str, has_backslash_escapes: bool) -> Option<String> {
    let templates = ["SET PASSWORD = '{{password}}'".to_owned()];
    let statements = script::split(&templates, has_backslash_escapes);
    let escaped = statements.first()?.escape(password, 1).ok()?;

    Some(escaped.as_str().to_owned())
}
