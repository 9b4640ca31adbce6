//! Checks that the audit logs have a record of every call that succeeded.

use std::{fs, path::PathBuf};

use crate::world::world;

/// The methods whose records are counted, each with the text that identifies them.
const METHODS: &[(&str, &str)] = &[
    ("PutSecret", r#""path":"secret/data/"#),
    ("CreateToken", r#""path":"auth/token/create"#),
    ("RenewSelf", r#""path":"auth/token/renew-self""#),
    ("LookupSelf", r#""path":"auth/token/lookup-self""#),
    ("LoginAppRole", r#""path":"auth/approle/login""#),
];

/// Returns the file that all nodes' audit devices append to. It survives every fault.
pub fn log_path() -> PathBuf {
    world().directory.join("audit.log")
}

/// Ends the run if there are fewer request or response records than successful calls.
pub fn check() {
    let log = fs::read_to_string(log_path());
    let log = log.unwrap_or_else(|error| world().fail(format_args!("no audit log: {error}")));
    for (method, text) in METHODS {
        let successes = world().successes.borrow().get(method).map_or(0, |n| *n);
        // Reads of a secret have the same path as its writes.
        let is_other =
            |line: &str| *method == "PutSecret" && line.contains(r#""operation":"read""#);
        let is_match = |line: &&str| line.contains(text) && !is_other(line);
        let records: Vec<_> = log.lines().filter(is_match).collect();
        for kind in [r#""type":"request""#, r#""type":"response""#] {
            let count = records.iter().filter(|line| line.contains(kind)).count();
            if count < successes {
                world().fail(format_args!(
                    "{successes} {method} calls succeeded, but {count} audit records have {kind}"
                ));
            }
        }
    }
    world().count("path", "audit log checked");
}
