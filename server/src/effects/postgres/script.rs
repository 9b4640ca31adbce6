//! Builds `DO` blocks from the PL/pgSQL files in `sql/`. A script reads its arguments from
//! variables, so user names reach PostgreSQL only as literals.

use postgres_protocol::escape::escape_literal;

use crate::limits::{DATABASE_LOCK_ATTEMPT_MS, DATABASE_STATEMENT_MS_MAX};

/// The advisory lock that serializes Tenure's changes to roles. Every release must use the same
/// key.
const LOCK_KEY: i64 = 8_389_754_676_633_367_137;
/// Matches the marker that Tenure stores in the role comment of a leased user, for any connection
/// and cluster.
const MARKER_PATTERN: &str = "(^| )tenure:[0-9a-f]*:[0-9a-f]+:";

/// The files that a script can name in an `-- include` line. Each one comes before the files that
/// it includes.
const INCLUDES: [(&str, &str); 3] = [
    ("terminate.sql", include_str!("sql/terminate.sql")),
    ("join.sql", include_str!("sql/join.sql")),
    (
        "revoke_memberships.sql",
        include_str!("sql/revoke_memberships.sql"),
    ),
];

/// Returns a statement that runs `script` with the given variable declarations.
///
/// The script resolves names in `pg_catalog` only. Otherwise a user who can create functions or
/// operators on the search path of Tenure's admin user could have them run with the admin's
/// privileges.
pub(super) fn do_block(variables: &[String], script: &str) -> String {
    let mut script = script.to_owned();
    for (name, included) in INCLUDES {
        script = script.replace(&format!("-- include {name}"), included);
    }

    let lines: Vec<_> = script
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("--"))
        .collect();
    let script = lines.join("\n");

    let variables = variables.concat();
    let body = format!(
        "DECLARE original_path pg_catalog.text := pg_catalog.current_setting('search_path');
BEGIN SET LOCAL search_path = pg_catalog, pg_temp;
DECLARE {variables}BEGIN
{script}
END; PERFORM set_config('search_path', original_path, true); END "
    );

    let mut tag = "$tenure$".to_owned();
    while body.contains(&tag) {
        tag.insert(1, '_');
    }
    format!("DO {tag}{body}{tag};\n")
}

/// Declares a variable of the SQL type `kind`.
pub(super) fn variable(name: &str, kind: &str, value: impl ToString) -> String {
    let value = escape_literal(&value.to_string());
    format!("{name} pg_catalog.{kind} := {value};\n")
}

/// Declares an array variable whose elements have the SQL type `kind`.
pub(super) fn array_variable(
    name: &str,
    kind: &str,
    values: impl IntoIterator<Item = impl ToString>,
) -> String {
    format!("{name} pg_catalog.{kind}[] := {};\n", array(kind, values))
}

/// Returns an array expression whose elements have the SQL type `kind`.
pub(super) fn array(kind: &str, values: impl IntoIterator<Item = impl ToString>) -> String {
    let literals = values
        .into_iter()
        .map(|value| escape_literal(&value.to_string()))
        .collect::<Vec<_>>()
        .join(", ");
    format!("ARRAY[{literals}]::pg_catalog.{kind}[]")
}

/// Declares the SQL variable that matches the marker in any leased user's role comment.
pub(super) fn marker_pattern_variable() -> String {
    variable("mark_pattern", "text", MARKER_PATTERN)
}

/// Declares the limits of a script that retries while it waits for a lock.
pub(super) fn lock_limit_variables(wait_ms_max: u64) -> String {
    variable("wait_max", "interval", format!("{wait_ms_max} ms"))
        + &variable("lock_attempt_ms", "int4", DATABASE_LOCK_ATTEMPT_MS)
}

/// Returns a statement that takes Tenure's advisory lock until the transaction ends. Concurrent
/// changes to the same catalog row would fail each other, and a revocation must wait for a creation
/// that is still in progress.
pub(super) fn advisory_lock_sql() -> String {
    locked_do_block(LockMode::Exclusive, &[], "")
}

/// How a transaction holds the advisory lock.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LockMode {
    Exclusive,
    /// Shared if that is possible within 100 ms, and otherwise exclusive. This polls, because
    /// waiters for a shared lock would overtake a revocation each time that it retries.
    PreferShared,
}

/// Like [`do_block`], but first takes the advisory lock until the transaction ends.
pub(super) fn locked_do_block(mode: LockMode, variables: &[String], script: &str) -> String {
    let lock = match mode {
        LockMode::Exclusive => {
            format!(
                "IF NOT pg_try_advisory_xact_lock({LOCK_KEY}) THEN EXECUTE wait_for_lock; END IF;"
            )
        }
        LockMode::PreferShared => format!(
            "FOR attempt IN 0..20 LOOP EXIT WHEN pg_try_advisory_xact_lock_shared({LOCK_KEY});
IF attempt < 20 THEN PERFORM pg_sleep(0.005); ELSE EXECUTE wait_for_lock; END IF; END LOOP;"
        ),
    };

    // As a string, the long script is compiled only if the lock is contended.
    let mut variables = variables.to_vec();
    variables.push(variable("wait_for_lock", "text", wait_for_lock_sql()));

    do_block(&variables, &format!("{lock}\n{script}"))
}

/// Returns a statement that waits for the exclusive advisory lock.
fn wait_for_lock_sql() -> String {
    // Gives up before the statement timeout, so that the error can name the session that holds the
    // lock.
    let wait_ms_max = DATABASE_STATEMENT_MS_MAX - 2 * DATABASE_LOCK_ATTEMPT_MS;
    let variables = [
        variable("lock_key", "int8", LOCK_KEY),
        lock_limit_variables(wait_ms_max),
        marker_pattern_variable(),
    ];
    do_block(&variables, include_str!("sql/lock.sql"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_cannot_close_the_block() {
        let block = do_block(&[variable("a", "text", "$tenure$ $_tenure$ '")], "NULL;");
        assert!(block.starts_with("DO $__tenure$") && block.ends_with("$__tenure$;\n"));
        assert_eq!(block.matches("$__tenure$").count(), 2);
        assert!(block.contains("'$tenure$ $_tenure$ '''"), "{block}");
    }

    #[test]
    fn nested_includes_are_expanded() {
        let lock = advisory_lock_sql();
        assert!(lock.contains("pg_terminate_backend") && lock.contains("TO CURRENT_USER"));
        assert!(!lock.contains("--"), "{lock}");
    }
}
