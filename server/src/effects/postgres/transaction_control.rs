//! Removes `COMMIT` from an operator's statements. Tenure runs them inside its own transaction,
//! which holds the advisory lock and must commit or roll back as a whole.

/// Returns `sql` without its plain `COMMIT` and `END` statements. A `BEGIN` can stay, because
/// PostgreSQL only warns about it inside a transaction. Other forms of commit also stay, and are
/// detected when they run.
pub(crate) fn without_commit(sql: &str) -> String {
    let mut retained = String::with_capacity(sql.len());
    let mut rest = sql;
    while !rest.is_empty() {
        let (tokens, after) = first_statement(rest);
        let tokens: Vec<_> = tokens.iter().map(String::as_str).collect();
        let is_commit = matches!(
            tokens[..],
            ["COMMIT" | "END"] | ["COMMIT" | "END", "WORK" | "TRANSACTION"]
        );
        if !is_commit {
            retained.push_str(rest.strip_suffix(after).unwrap_or(rest));
        }
        rest = after;
    }
    retained
}

/// Returns the tokens of the first statement in upper case, and the text after its semicolon.
pub(super) fn first_statement(mut rest: &str) -> (Vec<String>, &str) {
    let mut tokens: Vec<String> = Vec::new();
    // The body of a `BEGIN ATOMIC` function has unquoted semicolons, and closes with END, as CASE
    // does.
    let mut depth = 0_usize;
    while !rest.is_empty() {
        let (token, after) = rest.split_at(token_length(rest));
        rest = after;
        if token.starts_with("--") || token.starts_with("/*") || token.trim_ascii().is_empty() {
            continue;
        }

        let token = token.to_ascii_uppercase();
        match token.as_str() {
            ";" if depth == 0 => break,
            "ATOMIC" if tokens.last().is_some_and(|last| last == "BEGIN") => depth += 1,
            "CASE" if depth > 0 => depth += 1,
            "END" => depth = depth.saturating_sub(1),
            _ => {}
        }
        tokens.push(token);
    }

    (tokens, rest)
}

/// Returns the length of the comment, quoted text, word or single character at the start of `text`.
/// A comment or quotation that is not closed extends to the end.
fn token_length(text: &str) -> usize {
    let bytes = text.as_bytes();
    let is_word = |byte: &&u8| byte.is_ascii_alphanumeric() || **byte == b'_' || !byte.is_ascii();
    let until = |start: usize, closing: &str| {
        text.get(start..)
            .and_then(|rest| rest.find(closing))
            .map_or(text.len(), |at| start + at + closing.len())
    };

    match bytes {
        [b'-', b'-', ..] => text.find(['\n', '\r']).unwrap_or(text.len()),
        [b'/', b'*', ..] => block_comment_length(bytes),
        // A doubled quote reads as two adjacent quotations, which is equivalent here.
        [b'\'', ..] => until(1, "'"),
        [b'"', ..] => until(1, "\""),
        [b'e' | b'E', b'\'', ..] => escape_string_length(bytes),
        [b'$', rest @ ..] => {
            let tag_length = rest.iter().take_while(is_word).count() + 2;
            let tag = text.get(..tag_length).filter(|tag| tag.ends_with('$'));
            tag.map_or(1, |tag| until(tag_length, tag))
        }
        [first, ..] if is_word(&first) => bytes
            .iter()
            .take_while(|byte| is_word(byte) || **byte == b'$')
            .count(),
        _ => 1,
    }
}

/// Block comments nest.
fn block_comment_length(bytes: &[u8]) -> usize {
    let mut at = 2;
    let mut depth = 1_usize;
    while depth > 0 {
        match bytes.get(at..at + 2) {
            Some(b"/*") => (at, depth) = (at + 2, depth + 1),
            Some(b"*/") => (at, depth) = (at + 2, depth - 1),
            Some(_) => at += 1,
            None => return bytes.len(),
        }
    }
    at
}

/// In `E'…'`, a backslash escapes the next character.
fn escape_string_length(bytes: &[u8]) -> usize {
    let mut at = 2;
    loop {
        match bytes.get(at..) {
            Some([b'\\', _, ..] | [b'\'', b'\'', ..]) => at += 2,
            Some([b'\'', ..]) => return at + 1,
            Some([_, ..]) => at += 1,
            _ => return bytes.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_commits_are_removed() {
        for (sql, expected) in [
            ("BEGIN; DROP ROLE a;\ncommit;", "BEGIN; DROP ROLE a;"),
            ("COMMIT  work", ""),
            (
                "SELECT 1;\n-- it's done\nEND /* a /* b */ */;x",
                "SELECT 1;x",
            ),
            (
                "DO $$ BEGIN NULL; END; $$; END",
                "DO $$ BEGIN NULL; END; $$;",
            ),
            (
                "SELECT a$b$, $1, \"it's\", 'é\\'; COMMIT",
                "SELECT a$b$, $1, \"it's\", 'é\\';",
            ),
            (
                "SELECT CASE WHEN a THEN 1 END; END",
                "SELECT CASE WHEN a THEN 1 END;",
            ),
        ] {
            assert_eq!(without_commit(sql), expected);
        }
    }

    #[test]
    fn everything_else_is_unchanged() {
        for sql in [
            "SELECT 'a; COMMIT; ''; END;'; SELECT commit()",
            r"SELECT E'\'; COMMIT; ''\é; END;'",
            "SELECT \"a; COMMIT;\" -- ; COMMIT;",
            "DO $body$ BEGIN PERFORM $$; END; $$; END; $body$",
            "CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT CASE WHEN true THEN 1 END; END;",
            "COMMIT AND CHAIN",
            "SELECT 'é; COMMIT;",
            "/* é; COMMIT;",
            "SELECT $é",
            r"SELECT E'\",
        ] {
            assert_eq!(without_commit(sql), sql);
        }
    }
}
