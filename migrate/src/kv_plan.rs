//! Plans the writes that give a kv version 2 secret in Tenure the history of the source's.
//!
//! The API assigns version numbers in order, so a version that cannot be read is written as a
//! placeholder and then destroyed.

use std::{collections::BTreeMap, ops::RangeInclusive};

use serde::Deserialize;
use tenure_core::types::limits::KV_VERSIONS_MAX;

use crate::{
    compare::{Fields, is_equivalent, is_same_secret},
    http::Data,
};

/// The data of a version that only reserves its number.
pub(crate) const PLACEHOLDER: &str = r#"{"tenure_migrate":"placeholder"}"#;
/// The number of versions that Tenure keeps at most.
pub(crate) const VERSIONS_MAX: u64 = KV_VERSIONS_MAX as u64;

/// A secret with the versions that have not been pruned.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct History {
    pub created_time: String,
    pub current_version: u64,
    pub current_metadata_version: u64,
    #[serde(skip)]
    pub versions: BTreeMap<u64, Version>,
    /// The settings and the custom metadata.
    #[serde(skip)]
    pub settings: Fields,
}

/// One version of a secret.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Version {
    /// When it was or will be deleted, or empty.
    pub deletion_time: String,
    pub destroyed: bool,
    /// `None` if it is deleted or destroyed.
    #[serde(skip)]
    pub data: Option<Data>,
}

impl History {
    /// Returns a version's data, if it is readable.
    pub fn data(&self, version: u64) -> Option<&str> {
        Some(self.versions.get(&version)?.data.as_ref()?.text())
    }

    /// Returns the number of versions from the oldest readable one to the current one.
    pub fn span(&self) -> u64 {
        let mut readable = self
            .versions
            .iter()
            .filter(|(_, version)| version.data.is_some());
        let oldest = readable.next().map(|(number, _)| *number);
        oldest.map_or(0, |oldest| self.current_version.saturating_sub(oldest) + 1)
    }
}

/// The changes that a secret in Tenure needs.
#[derive(Debug, PartialEq)]
pub(crate) struct Plan {
    /// Whether the secret must be deleted first, because a version differs.
    pub rebuild: bool,
    pub append: RangeInclusive<u64>,
    pub write_settings: bool,
    pub delete: Vec<u64>,
    pub destroy: Vec<u64>,
    /// The versions whose scheduled deletion must be cancelled.
    pub undelete: Vec<u64>,
    /// The highest version whose data the plan removes, apart from placeholders, or 0.
    pub highest_removed: u64,
}

impl Plan {
    pub fn new(source: &History, target: &History) -> Self {
        let is_copied = |number: &u64| match (source.data(*number), target.data(*number)) {
            (Some(wanted), Some(found)) => is_same_secret(wanted, found),
            (wanted, _) => wanted.is_none(),
        };
        let mut shared = source
            .versions
            .keys()
            .filter(|number| **number <= target.current_version);
        let rebuild = target.current_version > source.current_version || !shared.all(is_copied);

        let is_same = |(name, wanted)| {
            target
                .settings
                .get::<String>(name)
                .is_some_and(|found| is_equivalent(wanted, found))
        };
        let mut plan = Self {
            rebuild,
            append: target.current_version.saturating_add(1)..=source.current_version,
            write_settings: !source.settings.iter().all(is_same),
            delete: Vec::new(),
            destroy: Vec::new(),
            undelete: Vec::new(),
            highest_removed: 0,
        };

        if rebuild {
            plan.append = 1..=source.current_version;
            plan.highest_removed = target.current_version;
            return plan;
        }

        for (&number, found) in target.versions.iter().filter(|(_, found)| !found.destroyed) {
            let is_placeholder = target.data(number) == Some(PLACEHOLDER);
            match source
                .versions
                .get(&number)
                .filter(|wanted| !wanted.destroyed)
            {
                Some(wanted) if wanted.data.is_some() => {
                    if wanted.deletion_time.is_empty() && !found.deletion_time.is_empty() {
                        plan.undelete.push(number);
                    }
                    continue;
                }
                Some(_) if found.data.is_none() => continue,
                // It was copied before the source deleted it, so it can still be undeleted.
                Some(_) if !is_placeholder => plan.delete.push(number),
                _ => plan.destroy.push(number),
            }

            if !is_placeholder {
                plan.highest_removed = number;
            }
        }

        plan
    }

    /// Returns whether the plan writes versions.
    pub fn writes_versions(&self) -> bool {
        self.rebuild || !self.append.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        let lists = [&self.delete, &self.destroy, &self.undelete];
        !self.writes_versions() && !self.write_settings && lists.iter().all(|list| list.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::recovery::is_partial_copy;

    /// Parses one letter per version: `-` pruned, `x` destroyed, `d` deleted, `p` a placeholder,
    /// `T` the data `a` with a scheduled deletion, and any other letter that data.
    fn history(letters: &str) -> History {
        let version = |letter| Version {
            deletion_time: if "dT".contains(letter) {
                "time".into()
            } else {
                String::new()
            },
            destroyed: letter == 'x',
            data: match letter {
                'x' | 'd' => None,
                'p' => Some(Data::new(PLACEHOLDER)),
                'T' => Some(Data::new("\"a\"")),
                letter => Some(Data::new(format!("\"{letter}\""))),
            },
        };
        let versions = (1..)
            .zip(letters.chars())
            .filter(|(_, letter)| *letter != '-');
        History {
            current_version: letters.len() as u64,
            versions: versions
                .map(|(number, letter)| (number, version(letter)))
                .collect(),
            ..History::default()
        }
    }

    fn plan(source: &str, target: &str) -> Plan {
        Plan::new(&history(source), &history(target))
    }

    #[test]
    fn a_finished_copy_needs_nothing() {
        for (source, target) in [
            ("ab", "ab"),
            ("-xda", "xxxa"),
            ("da", "da"),
            ("xa", "-a"),
            ("T", "a"),
        ] {
            assert!(plan(source, target).is_empty(), "{source} {target}");
        }
    }

    #[test]
    fn an_interrupted_copy_continues_without_removing_data() {
        let plan = plan("-dabc", "ppT");
        assert!(!plan.rebuild && plan.highest_removed == 0);
        assert_eq!(
            (plan.append, plan.destroy, plan.undelete),
            (4..=5, vec![1, 2], vec![3])
        );
    }

    #[test]
    fn a_copy_from_a_snapshot_resumes_only_over_its_own_versions() {
        let source = history("-ab");

        for target in ["", "p", "pa", "pT", "pab", "xab"] {
            assert!(is_partial_copy(&source, &history(target)), "{target}");
        }

        for target in ["c", "pc", "pd", "px", "pabc"] {
            assert!(!is_partial_copy(&source, &history(target)), "{target}");
        }
    }

    #[test]
    fn a_copy_from_a_snapshot_resumes_only_over_its_own_settings() {
        let mut source = history("abc");
        source.settings.insert("max_versions".into(), 2_u64.into());

        for (limit, expected) in [(2_u64, true), (3, true), (4, false)] {
            let mut target = history("a");
            target.settings.insert("max_versions".into(), limit.into());

            assert_eq!(is_partial_copy(&source, &target), expected, "{limit}");
        }
    }

    #[test]
    fn deletions_on_the_source_are_repeated() {
        let plan = plan("-xdc", "abbc");
        assert_eq!(
            (plan.destroy, plan.delete, plan.highest_removed),
            (vec![1, 2], vec![3], 3)
        );
    }

    #[test]
    fn another_history_is_rebuilt() {
        for (source, target) in [
            ("ab", "b"),
            ("a", "ab"),
            ("ab", "xb"),
            ("ab", "db"),
            ("ab", "p"),
        ] {
            let plan = plan(source, target);
            assert!(plan.rebuild, "{source} {target}");
            assert_eq!(plan.highest_removed, target.len() as u64);
            assert_eq!(plan.append, 1..=source.len() as u64);
        }
    }
}
