//! Decides whether an object in Tenure may be written.

use crate::{
    error::{Error, Result},
    state::Entry,
};

/// How Tenure's object compares with the source's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Comparison {
    Missing,
    Equal,
    /// It differs, but writing it would lose nothing, as for settings that have their defaults.
    Incomplete,
    Different,
}

/// What to do with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    /// Neither side has changed since the last run.
    Skip,
    /// Record the object as a copy, because it already equals the source's.
    Adopt,
    /// Only Tenure's side has changed since the last run, so the change stays.
    Keep,
    Write,
}

/// The current state of an object.
pub(crate) struct Observed<'a> {
    /// The fingerprint of the source's object.
    pub source: &'a str,
    /// The fingerprint of Tenure's object. Empty if it is missing.
    pub target: &'a str,
    pub comparison: Comparison,
}

impl Observed<'_> {
    /// Returns the decision, or the conflict. `last` is the state after the last copy.
    pub fn decide(&self, last: Option<&Entry>, overwrite: bool) -> Result<Decision> {
        let same_source = last.is_some_and(|last| last.source == self.source);
        let same_target = last.is_some_and(|last| last.target == self.target);

        match self.comparison {
            _ if same_source && same_target => Ok(Decision::Skip),
            _ if same_target => Ok(Decision::Write),
            // The change may be a secret that reads do not return, so the copy is no longer ours.
            Comparison::Equal if same_source => Ok(Decision::Skip),
            Comparison::Equal => Ok(Decision::Adopt),
            _ if overwrite => Ok(Decision::Write),
            _ if same_source => Ok(Decision::Keep),
            Comparison::Missing | Comparison::Incomplete if last.is_none() => Ok(Decision::Write),
            _ => Err(Error::new(
                match last {
                    Some(_) => "Conflict: it has changed both on the source and in Tenure.",
                    None => "Conflict: it already exists in Tenure, with other contents.",
                },
                "Replace Tenure's with -overwrite-path=PATH, or keep it with -exclude=PATH.",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Comparison::*, Decision::*, *};

    #[test]
    fn only_missing_objects_and_unchanged_copies_are_written_unasked() {
        let last = Entry {
            source: "s".into(),
            target: "t".into(),
            ..Entry::default()
        };
        let last = Some(&last);
        for (last, source, target, comparison, expected, with_overwrite) in [
            (None, "s", "", Missing, Some(Write), Write),
            (None, "s", "t", Incomplete, Some(Write), Write),
            (None, "s", "t", Equal, Some(Adopt), Adopt),
            (None, "s", "t", Different, None, Write),
            (last, "s", "t", Equal, Some(Skip), Skip),
            (last, "new", "t", Different, Some(Write), Write),
            (last, "s", "new", Equal, Some(Skip), Skip),
            (last, "s", "new", Different, Some(Keep), Write),
            (last, "s", "", Missing, Some(Keep), Write),
            (last, "new", "new", Equal, Some(Adopt), Adopt),
            (last, "new", "new", Different, None, Write),
            (last, "new", "new", Incomplete, None, Write),
            (last, "new", "", Missing, None, Write),
        ] {
            let observed = Observed {
                source,
                target,
                comparison,
            };
            let case = format!("{last:?} {source} {target} {comparison:?}");
            assert_eq!(observed.decide(last, false).ok(), expected, "{case}");
            assert_eq!(
                observed.decide(last, true).unwrap(),
                with_overwrite,
                "{case}"
            );
        }
    }
}
