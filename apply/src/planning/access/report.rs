//! Reports who gains and who loses access through a plan, or in a state between its writes.

use std::collections::{BTreeMap, BTreeSet};

use tenure_core::{
    policy::{Difference, DifferenceKind},
    token::matches_glob,
};

use super::{
    Effect, acme, bars, bindings, compare::Comparison, engine::Engine, engines, links::NewLinks,
    mfa, unify::placeholders, world::World,
};
use crate::model::{acme::CLIENTS, address::affects_access};

/// The lines of each principal, by its label.
pub(super) type Lines = BTreeMap<String, BTreeSet<Line>>;

/// The differences in access.
#[derive(Default)]
pub(crate) struct Report {
    /// The principals that have the same differences, and those differences.
    blocks: Vec<(Vec<String>, BTreeSet<Line>)>,
    /// The reasons for which differences may be missing.
    pub gaps: Vec<String>,
    /// The tokens that were not compared.
    pub not_covered: Vec<String>,
}

impl Report {
    pub fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// Returns whether the report is complete, and has nothing but losses.
    pub fn has_only_losses(&self) -> bool {
        let mut lines = self.blocks.iter().flat_map(|(_, lines)| lines);
        self.gaps.is_empty() && lines.all(|line| line.effect == Effect::Loss)
    }

    /// Returns the indented lines of each group of principals.
    pub fn blocks(&self) -> impl Iterator<Item = Vec<String>> {
        self.blocks.iter().map(|(labels, lines)| {
            labels
                .iter()
                .map(|label| format!("  {label}"))
                .chain(lines.iter().map(|line| format!("      {}", line.text)))
                .collect()
        })
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Line {
    /// `None` if the line is not about paths.
    difference: Option<Difference>,
    pub effect: Effect,
    pub text: String,
    /// Whether the difference needs particular template values.
    pub is_conditional: bool,
}

impl Line {
    pub(super) fn new(effect: Effect, text: &str) -> Self {
        Self {
            difference: None,
            effect,
            text: text.to_owned(),
            is_conditional: false,
        }
    }

    pub(super) fn pattern(&self) -> Option<&str> {
        Some(&self.difference.as_ref()?.pattern)
    }

    /// Returns whether the other line is this one, for some values of its placeholders.
    pub(super) fn covers(&self, other: &Self) -> bool {
        self.difference
            .as_ref()
            .zip(other.difference.as_ref())
            .is_some_and(|(own, other)| {
                let glob = placeholders(&own.pattern)
                    .fold(own.pattern.clone(), |glob, name| glob.replace(name, "*"));

                own.kind == other.kind
                    && other.privileges.is_subset(&own.privileges)
                    && matches_glob(&glob, &other.pattern)
            })
    }

    pub(super) fn implies(&self, other: &Self) -> bool {
        if self.is_conditional && !other.is_conditional {
            return false;
        }

        self.difference
            .as_ref()
            .zip(other.difference.as_ref())
            .is_some_and(|(own, other)| {
                (&own.pattern, own.kind) == (&other.pattern, other.kind)
                    && other.privileges.is_subset(&own.privileges)
            })
    }
}

impl Engine<'_> {
    /// Returns the differences that all changes cause together.
    pub fn report(&self) -> Report {
        let comparison = Comparison::new(self, vec![&self.before, &self.after], &[]);
        let mut lines = comparison.run();
        for binding in self
            .changes
            .iter()
            .flat_map(|change| bindings::changed(change, self))
        {
            let reached = comparison
                .principals
                .all
                .iter()
                .filter(|one| !one.role.is_entity() && binding.reaches(one));
            for label in reached.map(|one| &one.label).chain([&binding.label]) {
                lines
                    .entry(label.clone())
                    .or_default()
                    .insert(Line::new(binding.effect, &binding.text));
            }
        }

        let engine_lines = self.changes.iter().filter_map(engines::changed);
        for (label, line) in engine_lines
            .chain(mfa::changed(self))
            .chain(bars::changed(self))
        {
            lines.entry(label).or_default().insert(line);
        }

        let acme_lines = self.changes.iter().flat_map(|one| acme::changed(one, self));
        lines.insert(CLIENTS.to_owned(), acme_lines.collect());

        comparison.add_reaching_rules(&mut lines);
        NewLinks::report_tokens(&comparison, &mut lines);
        if let Some(reason) = self.snapshot.tokens.unlisted {
            comparison.add_possible_tokens(&mut lines);
            return Report {
                not_covered: vec![format!(
                    "{reason}, so they are assumed to have any policies"
                )],
                ..self.group(lines)
            };
        }

        comparison.add_existing_tokens(&mut lines);
        let mut report = self.group(lines);

        if self
            .changes
            .iter()
            .any(|change| affects_access(&change.address))
        {
            report
                .not_covered
                .push("existing batch tokens, which cannot be listed".to_owned());
        }
        report
    }

    /// Returns the access that exists once the changes marked in `is_applied` are made, but neither
    /// before the first change nor after the last.
    pub fn excess(&self, is_applied: &[bool]) -> Report {
        let changes = || self.changes.iter().zip(is_applied.iter().copied());
        let world = World::new(
            self.snapshot,
            changes().filter(|one| one.1).map(|one| one.0),
        );

        // The clients that a changed binding admits have nothing before, and those it excludes nothing after.
        let mut absent = Vec::new();
        for (change, is_applied) in changes() {
            let harmless = if is_applied {
                Effect::Loss
            } else {
                Effect::Gain
            };
            let bindings = bindings::changed(change, self).into_iter();
            absent.extend(
                bindings
                    .filter(|one| one.effect != harmless)
                    .map(|one| (one, usize::from(!is_applied))),
            );
        }

        let mut lines =
            Comparison::new(self, vec![&self.before, &self.after, &world], &absent).run();
        for lines in lines.values_mut() {
            lines.retain(|line| line.effect != Effect::Loss);
        }

        let applied = changes().filter(|one| one.1).map(|one| one.0);
        for (label, line) in mfa::excess(self, &world, applied) {
            lines.entry(label).or_default().insert(line);
        }

        self.group(lines)
    }

    fn group(&self, lines: Lines) -> Report {
        let mut grouped = BTreeMap::<_, Vec<_>>::new();
        for (label, lines) in lines.into_iter().filter(|(_, lines)| !lines.is_empty()) {
            grouped.entry(lines).or_default().push(label);
        }
        let mut blocks: Vec<_> = grouped
            .into_iter()
            .map(|(lines, labels)| (labels, self.name_descendants(lines)))
            .collect();
        blocks.sort();

        let mut report = Report {
            blocks,
            gaps: self.gaps(),
            not_covered: Vec::new(),
        };

        // A gain is found by its path, so an unlisted descendant only lacks its name.
        if !report.has_only_losses() {
            let unlisted = self.snapshot.descendants.gaps.iter();
            report
                .gaps
                .extend(unlisted.map(|gap| format!("not all namespaces are named: {gap}")));
        }

        report
    }

    fn name_descendants(&self, lines: BTreeSet<Line>) -> BTreeSet<Line> {
        let named = lines.into_iter().map(|mut line| {
            let gain = line
                .difference
                .as_ref()
                .filter(|_| line.effect != Effect::Loss);
            line.text
                .extend(gain.and_then(|gain| self.descendants.describe(gain)));
            line
        });

        named.collect()
    }

    pub(super) fn line(&self, difference: Difference, suffix: &str) -> Line {
        let privileges =
            Vec::from_iter(difference.privileges.iter().map(String::as_str)).join(", ");
        let (effect, what) = match difference.kind {
            DifferenceKind::Gains => (Effect::Gain, format!("gains {privileges}")),
            DifferenceKind::Loses => (Effect::Loss, format!("loses {privileges}")),
            DifferenceKind::NoLongerDenied => (Effect::Gain, "is no longer denied".to_owned()),
            DifferenceKind::NewlyDenied => (Effect::Loss, "is now denied".to_owned()),
            DifferenceKind::Unconstrained => (
                Effect::Gain,
                "no longer has parameter or wrapping constraints".to_owned(),
            ),
            DifferenceKind::Constrained => (
                Effect::Loss,
                "now has parameter or wrapping constraints".to_owned(),
            ),
            DifferenceKind::OtherConstraints => (
                Effect::Unknown,
                "has other parameter or wrapping constraints".to_owned(),
            ),
        };

        let mut text = format!("{what} on {}", self.display(&difference.pattern));
        if difference.example != difference.pattern {
            text += &format!(" (such as {})", self.display(&difference.example));
        }

        Line {
            difference: Some(difference),
            effect,
            text: text + suffix,
            is_conditional: false,
        }
    }
}
