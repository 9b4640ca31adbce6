//! Checks Raft's election safety from the nodes' logs. A node never changes its vote within a term,
//! even across restarts, and each term has at most one leader.
//!
//! A node logs `vote saved term=<t> node_id=<n> committed=<c>` once a vote is on disk and before it
//! responds, and `leading term=<t> id=<n>` when it becomes leader. A committed vote is not a
//! granted vote. It records that a quorum elected that node, which the others follow even if they
//! voted for another candidate.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

/// Checks the logs of one cluster. `logs` holds the files of all runs of its nodes, named
/// `<node>.<run>.err`.
pub fn check(logs: &Path) -> Result<Summary, String> {
    check_no_panic(logs)?;
    let mut votes: BTreeMap<(String, u64), (u64, PathBuf)> = BTreeMap::new();
    let mut leaders: BTreeMap<u64, u64> = BTreeMap::new();
    let mut summary = Summary::default();
    let entries = fs::read_dir(logs).map_err(|error| error.to_string())?;
    for path in entries.flatten().map(|entry| entry.path()) {
        if path.extension().is_none_or(|ext| ext != "err") {
            continue;
        }
        let node = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .into_owned();
        let node = node.split('.').next().unwrap_or_default().to_owned();
        let bytes = fs::read(&path).map_err(|error| error.to_string())?;
        for line in String::from_utf8_lossy(&bytes).lines() {
            if let Some((term, elected)) = parse_vote(line, true) {
                let first = *leaders.entry(term).or_insert(elected);
                if first != elected {
                    return Err(format!("term {term} elected {first} and {elected}"));
                }
            } else if let Some((term, candidate)) = parse_vote(line, false) {
                summary.votes += 1;
                let first = votes
                    .entry((node.clone(), term))
                    .or_insert_with(|| (candidate, path.clone()));
                if first.0 != candidate {
                    return Err(format!(
                        "{node} voted twice in term {term}: for {} ({}) and for {candidate} ({})",
                        first.0,
                        first.1.display(),
                        path.display(),
                    ));
                }
            } else if let Some((term, id)) = parse_leader(line) {
                summary.leaders += 1;
                let first = *leaders.entry(term).or_insert(id);
                if first != id {
                    return Err(format!("term {term} had two leaders: {first} and {id}"));
                }
            }
        }
    }
    Ok(summary)
}

/// Fails if a process logged a panic: in Rust's own format, or in one of Tenure's log formats.
pub fn check_no_panic(logs: &Path) -> Result<(), String> {
    for entry in fs::read_dir(logs).into_iter().flatten().flatten() {
        let path = entry.path();
        if path.is_dir() {
            check_no_panic(&path)?;
        }
        if path.extension().is_none_or(|extension| extension != "err") {
            continue;
        }
        let bytes = fs::read(&path).map_err(|error| error.to_string())?;
        let log = String::from_utf8_lossy(&bytes);
        let signs = ["panicked at", "logs: panic", r#""message":"panic""#];
        if let Some(line) = log
            .lines()
            .find(|line| signs.iter().any(|sign| line.contains(sign)))
        {
            return Err(format!("a process panicked ({}): {line}", path.display()));
        }
    }
    Ok(())
}

/// Counts what was checked, so that tests can detect a vacuous pass.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// Number of saved votes.
    pub votes: usize,
    /// Number of times a node became leader.
    pub leaders: usize,
}

fn parse_vote(line: &str, committed: bool) -> Option<(u64, u64)> {
    let rest = line.split_once("vote saved ")?.1;
    if rest.contains("committed=true") != committed {
        return None;
    }
    Some((field(rest, "term=")?, field(rest, "node_id=")?))
}

fn parse_leader(line: &str) -> Option<(u64, u64)> {
    let rest = line.split_once("leading ")?.1;
    Some((field(rest, "term=")?, field(rest, "id=")?))
}

fn field(text: &str, name: &str) -> Option<u64> {
    let word = text
        .split_whitespace()
        .find_map(|word| word.strip_prefix(name))?;
    word.trim_end_matches(',').parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_logs(files: &[(&str, &str)]) -> Result<Summary, String> {
        let dir = tempfile::tempdir().expect("failed to create a temporary directory");
        for (name, text) in files {
            fs::write(dir.path().join(name), text).expect("failed to write the log file");
        }
        check(dir.path())
    }

    #[test]
    fn detects_a_second_vote_after_a_restart() {
        let one = "INFO x: vote saved term=3 node_id=1 committed=false\n";
        let two = "INFO x: vote saved term=3 node_id=2 committed=false\n";
        assert_eq!(
            check_logs(&[("n1.0.err", one), ("n1.1.err", one), ("n2.0.err", two)]),
            Ok(Summary {
                votes: 3,
                leaders: 0
            })
        );
        assert!(check_logs(&[("n1.0.err", one), ("n1.1.err", two)]).is_err());
    }

    #[test]
    fn node_may_follow_a_leader_it_did_not_vote_for() {
        let own_vote = "INFO x: vote saved term=3 node_id=1 committed=false\n";
        let other = "INFO x: vote saved term=3 node_id=2 committed=true\n";
        let third = "INFO x: vote saved term=3 node_id=3 committed=true\n";
        assert!(
            check_logs(&[
                ("n1.0.err", &format!("{own_vote}{other}")),
                ("n2.0.err", other)
            ])
            .is_ok()
        );
        assert!(
            check_logs(&[
                ("n1.0.err", &format!("{own_vote}{other}")),
                ("n2.0.err", third)
            ])
            .is_err()
        );
    }

    #[test]
    fn detects_two_leaders_in_one_term() {
        assert!(
            check_logs(&[
                ("n1.0.err", "leading term=3 id=1"),
                ("n2.0.err", "leading term=4 id=2")
            ])
            .is_ok()
        );
        assert!(
            check_logs(&[
                ("n1.0.err", "leading term=3 id=1"),
                ("n2.0.err", "leading term=3 id=2")
            ])
            .is_err()
        );
    }
}
