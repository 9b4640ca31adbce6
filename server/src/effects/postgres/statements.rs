//! The SQL that creates and changes PostgreSQL users: the operator's statements with their
//! placeholders filled in, and the checks around them. Each transaction holds the advisory lock
//! that serializes Tenure's changes to roles.

use std::time::{Duration, SystemTime};

use postgres_protocol::escape::escape_literal;
use prost_types::Timestamp;
use tenure_backends::database::Statements;
use tenure_core::{state::ConnectionKey, types::Ttl};
use zeroize::Zeroizing;

use super::{
    scram::{SCRAM_PREFIX, hash_password},
    script::{LockMode, advisory_lock_sql, do_block, locked_do_block, variable},
    transaction_control::without_commit,
};
use crate::limits::{DATABASE_STATEMENT_MS_MAX, DATABASE_TABLE_WAIT_MS_MAX, MARKED_USERS_PAGE};

const EXPIRATION: &str = "{{expiration}}";
/// The SQLSTATE raised when a user with the requested name already exists.
pub(super) const USER_EXISTS_CODE: &str = "TN001";
pub(super) const USER_EXISTS: &str = "a user with this name already exists";
/// A user's `VALID UNTIL` is this much later than its TTL implies, because the lease's TTL starts
/// only after the user is created.
const EXPIRATION_MARGIN_SECONDS: u64 = 15;

/// Returns a query for the time, by PostgreSQL's clock, until which a transaction that starts now
/// may commit. It has no row if the database is read-only.
pub(super) fn commit_deadline_query() -> String {
    let seconds = DATABASE_STATEMENT_MS_MAX / 1_000;
    format!(
        "SELECT extract(epoch from clock_timestamp()) + {seconds} \
         WHERE current_setting('transaction_read_only') = 'off'"
    )
}

/// Sets a transaction-local flag. If the operator's statements end the transaction, the flag
/// disappears, which [`COMMIT_GUARD`] detects.
const SET_TRANSACTION_FLAG: &str = "SET LOCAL tenure.transaction = 'open';\n";

/// PL/pgSQL that fails if the operator's statements ended the transaction, or if `commit_by` has
/// passed. It runs last and under the advisory lock, so a revocation that gets the lock after that
/// deadline sees the transaction's final outcome.
const COMMIT_GUARD: &str = "IF current_setting('tenure.transaction', true) IS DISTINCT FROM 'open' THEN
RAISE EXCEPTION 'the statements must not end the transaction that they run in'; END IF;
IF extract(epoch from clock_timestamp()) > commit_by THEN RAISE EXCEPTION 'the transaction exceeded its commit deadline'; END IF;";

/// Returns the transaction that creates a user and stores `marker` in its role comment. It fails
/// unless the user gets exactly the given name, because revocation would not find the user
/// otherwise.
pub(super) fn create_user_sql(
    statements: &Statements,
    marker: &str,
    commit_by: &str,
    lock: LockMode,
) -> Zeroizing<String> {
    let mut variables = vec![variable("username", "name", &statements.name)];
    let check_name_is_free = format!(
        "IF EXISTS (SELECT FROM pg_roles WHERE rolname = username) THEN
RAISE EXCEPTION '{USER_EXISTS}' USING ERRCODE = '{USER_EXISTS_CODE}'; END IF;"
    );
    let before = locked_do_block(lock, &variables, &check_name_is_free);

    let (creation, expiry_variables) = fill_placeholders(statements);
    let correct_expiry = expiry_variables.as_ref().map(|_| correct_expiry_script());
    let correct_expiry = correct_expiry.unwrap_or_default();

    variables.extend(expiry_variables);
    variables.push(variable("mark", "text", marker));
    variables.push(variable("commit_by", "float8", commit_by));

    let mark_user = execute_if_permitted(
        "format('COMMENT ON ROLE %I IS %L', username,
concat_ws(' ', shobj_description(user_id, 'pg_authid'), mark))",
    );
    let after = with_user_row(&format!(
        "IF user_id IS NULL THEN
RAISE EXCEPTION 'the statements created no user with exactly the given name: put it in double quotes'; END IF;
{correct_expiry}
{mark_user}
{COMMIT_GUARD}"
    ));

    let parts: [&str; 4] = [
        &before,
        SET_TRANSACTION_FLAG,
        &creation,
        &do_block(&variables, &after),
    ];
    Zeroizing::new(parts.concat())
}

/// Returns PL/pgSQL that runs `script` with the `user_id` and `valid_until` of the user `username`.
/// Both are NULL if there is no such user.
fn with_user_row(script: &str) -> String {
    format!(
        "DECLARE user_id oid; valid_until timestamptz; BEGIN
SELECT oid, rolvaliduntil INTO user_id, valid_until FROM pg_roles WHERE rolname = username;
{script}
END;"
    )
}

/// Returns PL/pgSQL that executes the statement that `expression` yields: first with the role that
/// the operator's statements left in effect, and if that role lacks the privilege, as the admin
/// (the user that Tenure logs in as). A missing privilege is ignored, because an admin that manages
/// users through functions cannot change them itself.
fn execute_if_permitted(expression: &str) -> String {
    format!(
        "FOR attempt IN 1..2 LOOP BEGIN EXECUTE {expression}; EXIT;
EXCEPTION WHEN insufficient_privilege THEN RESET ROLE; END; END LOOP;"
    )
}

/// Returns a query that has a row if the user exists.
pub(super) fn find_user_query(name: &str) -> String {
    format!(
        "SELECT 1 FROM pg_roles WHERE rolname = {}",
        escape_literal(name)
    )
}

/// Returns a statement that fails if the session's user could not revoke the existing users of a
/// connection.
pub(super) fn check_admin_sql(connection: &ConnectionKey) -> String {
    let connection = hex::encode(connection.name.as_bytes());
    let pattern = format!("(^| )tenure:[0-9a-f]*:{connection}:");
    do_block(
        &[variable("connection_pattern", "text", pattern)],
        include_str!("sql/check_admin.sql"),
    )
}

/// Returns a query for a page of the users whose marker starts with `marker_prefix`, each with the
/// rest of its comment.
pub(super) fn marked_users_query(marker_prefix: &str, after: &str) -> String {
    let marker_prefix = escape_literal(marker_prefix);
    let after = escape_literal(after);
    format!(
        "SELECT u.rolname, split_part(d.description, {marker_prefix}, 2)
FROM pg_catalog.pg_shdescription d JOIN pg_catalog.pg_roles u ON u.oid = d.objoid
WHERE d.classoid = 'pg_catalog.pg_authid'::regclass AND strpos(d.description, {marker_prefix}) > 0
AND u.rolname > {after} ORDER BY u.rolname LIMIT {MARKED_USERS_PAGE}"
    )
}

/// Returns the transaction that sets a password. It fails if `commit_by` has passed.
pub(super) fn set_password_sql(statements: &Statements, commit_by: &str) -> Zeroizing<String> {
    let parts: [&str; 4] = [
        &lock_for_alter_sql(),
        SET_TRANSACTION_FLAG,
        &change_sql(statements),
        &do_block(&[variable("commit_by", "float8", commit_by)], COMMIT_GUARD),
    ];
    Zeroizing::new(parts.concat())
}

/// Redacts the password from an error message. PostgreSQL quotes input that it cannot parse, which
/// may include the password.
pub(super) fn redact_password(problem: String, statements: Option<&Statements>) -> String {
    let password = statements.and_then(|statements| statements.password.as_ref());
    let Some(password) = password else {
        return problem;
    };
    if statements.is_some_and(|statements| statements.sends_plaintext_password) {
        // Quoted text may be a fragment of the password or an escaped form of it, so drop all of
        // it.
        let is_quote =
            |c: char| "\"'`\u{ab}\u{bb}\u{2018}\u{201a}\u{201c}\u{201e}\u{300c}".contains(c);
        if let Some((before, _)) = problem.split_once(is_quote) {
            return format!("{before}***").replace(password.expose(), "***");
        }
    }
    let problem = problem.replace(password.expose(), "***");
    match problem.split_once(SCRAM_PREFIX) {
        Some((before, _)) => format!("{before}***"),
        None => problem,
    }
}

/// Returns the transaction that changes an existing user.
pub(super) fn alter_user_sql(statements: &Statements) -> Zeroizing<String> {
    Zeroizing::new([lock_for_alter_sql().as_str(), &change_sql(statements)].concat())
}

/// Returns the SQL that takes the advisory lock for a change to an existing user, and sets a lock
/// timeout. That user may have locked its own catalog row. Without the timeout, the change would
/// wait for that row while it holds the advisory lock, and block all other changes.
fn lock_for_alter_sql() -> String {
    format!(
        "{}SET LOCAL lock_timeout = {DATABASE_TABLE_WAIT_MS_MAX};\n",
        advisory_lock_sql()
    )
}

/// Fills in the placeholders for the user name.
pub(super) fn fill_user_name(statement: &str, name: &str) -> String {
    statement
        .replace("{{name}}", name)
        .replace("{{username}}", name)
}

/// Returns the operator's statements for an existing user, and any correction of its expiry time.
fn change_sql(statements: &Statements) -> Zeroizing<String> {
    let (mut sql, expiry_variables) = fill_placeholders(statements);

    if let Some(expiry_variables) = expiry_variables {
        let username = variable("username", "name", &statements.name);
        let script = with_user_row(&correct_expiry_script());
        sql.push_str(&do_block(&[username, expiry_variables], &script));
    }
    sql
}

/// Returns the operator's statements. If they use the expiry time, also returns the variables for
/// [`correct_expiry_script`].
fn fill_placeholders(statements: &Statements) -> (Zeroizing<String>, Option<String>) {
    let mut sql = Zeroizing::new(String::new());
    let password = statements.password.as_ref();
    let password = password.map(|password| {
        if statements.sends_plaintext_password {
            // The placeholder is inside single quotes.
            Zeroizing::new(password.expose().replace('\'', "''"))
        } else {
            Zeroizing::new(hash_password(password.expose()))
        }
    });
    let expiry = statements.ttl.map(expiry_by_local_clock);

    let mut uses_expiry = false;
    for statement in &statements.templates {
        let statement = without_commit(statement);
        let mut rendered = Zeroizing::new(fill_user_name(&statement, &statements.name));
        if let Some(expiry) = &expiry {
            uses_expiry |= rendered.contains(EXPIRATION);
            *rendered = rendered.replace(EXPIRATION, expiry);
        }
        if let Some(password) = &password {
            *rendered = rendered.replace("{{password}}", password);
        }

        sql.push_str(&rendered);
        // The line break ends a trailing comment.
        sql.push_str("\n;\n");
    }

    let used_expiry = statements.ttl.zip(expiry).filter(|_| uses_expiry);
    let expiry_variables = used_expiry.map(|(ttl, expiry)| {
        let ttl = format!("{} seconds", validity_seconds(ttl));
        variable("expiry", "timestamptz", expiry) + &variable("ttl", "interval", ttl)
    });
    (sql, expiry_variables)
}

/// Returns PL/pgSQL that sets `VALID UNTIL` again by PostgreSQL's clock, which is the one that
/// enforces it. It does nothing unless the operator's statements set it to `expiry`.
fn correct_expiry_script() -> String {
    let alter = execute_if_permitted(
        "format('ALTER ROLE %I VALID UNTIL %L', username, clock_timestamp() + ttl)",
    );
    format!("IF valid_until = expiry THEN {alter} END IF;")
}

fn validity_seconds(ttl: Ttl) -> u64 {
    ttl.as_seconds().saturating_add(EXPIRATION_MARGIN_SECONDS)
}

fn expiry_by_local_clock(ttl: Ttl) -> String {
    let expiry = SystemTime::now().checked_add(Duration::from_secs(validity_seconds(ttl)));
    expiry.map_or_else(
        || "infinity".to_owned(),
        |expiry| Timestamp::from(expiry).to_string(),
    )
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Secret;

    use super::*;

    fn statements(texts: &[&str], sends_plaintext_password: bool) -> Statements {
        Statements {
            templates: texts.iter().map(|text| (*text).to_owned()).collect(),
            name: "v-a".to_owned(),
            password: Some(Secret::new("canary".to_owned())),
            sends_plaintext_password,
            ttl: Ttl::from_seconds(60).ok(),
        }
    }

    #[test]
    fn placeholders_are_filled_in() {
        let texts = [
            r#"CREATE ROLE "{{name}}" LOGIN PASSWORD '{{password}}' VALID UNTIL '{{expiration}}' -- so"#,
            r#"GRANT app TO "{{username}}";"#,
        ];
        let text = create_user_sql(
            &statements(&texts, false),
            "tenure:a:b",
            "1",
            LockMode::Exclusive,
        );
        assert!(
            text.contains("CREATE ROLE \"v-a\" LOGIN PASSWORD 'SCRAM-SHA-256$4096:"),
            "{}",
            *text
        );
        assert!(
            text.contains("-- so\n;\nGRANT app TO \"v-a\";\n;\n"),
            "{}",
            *text
        );
        assert!(
            text.contains("'75 seconds'") && !text.contains("canary"),
            "{}",
            *text
        );
        assert!(
            !text.contains("{{") && text.contains("'tenure:a:b'"),
            "{}",
            *text
        );
        let plain = alter_user_sql(&statements(&["ALTER ROLE x PASSWORD '{{password}}'"], true));
        assert!(plain.contains("PASSWORD 'canary'") && !plain.contains("VALID UNTIL"));
    }

    #[test]
    fn passwords_are_redacted_from_errors() {
        let user = statements(&[], false);
        for (message, expected) in [
            (
                r#"syntax error at or near "canary""#,
                r#"syntax error at or near "***""#,
            ),
            ("near 'SCRAM-SHA-256$4096:x$y:z'", "near '***"),
            ("permission denied", "permission denied"),
        ] {
            assert_eq!(redact_password(message.to_owned(), Some(&user)), expected);
        }
        let plain = statements(&["ALTER ROLE x PASSWORD {{password}}"], true);
        for (message, expected) in [
            (
                r#"syntax error at or near "can""#,
                "syntax error at or near ***",
            ),
            ("the password is too short", "the password is too short"),
        ] {
            assert_eq!(redact_password(message.to_owned(), Some(&plain)), expected);
        }
        let text = set_password_sql(
            &statements(&["ALTER ROLE x PASSWORD '{{password}}'"], false),
            "12.5",
        );
        let (before, after) = text.split_once("ALTER ROLE x").unwrap();
        assert!(before.starts_with(&advisory_lock_sql()) && after.contains("'12.5'"));
    }

    #[test]
    fn creation_checks_the_user_name_before_and_after() {
        let text = create_user_sql(
            &statements(&["CREATE ROLE {{name}}"], false),
            "",
            "1",
            LockMode::Exclusive,
        );
        let (before, after) = text.split_once("CREATE ROLE v-a").unwrap();
        let exists = "EXISTS (SELECT FROM pg_roles WHERE rolname = username)";
        assert!(
            before.contains(&format!("IF {exists}")) && before.contains(USER_EXISTS_CODE),
            "{before}"
        );
        assert!(after.contains("IF user_id IS NULL"), "{after}");
    }
}
