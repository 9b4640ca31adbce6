//! Tries the values that a login can give a template. A placeholder stands only for values that no
//! rule names, so each pair of rules is also compared with the values that make them overlap.

use std::collections::BTreeSet;

use tenure_core::policy::{Acl, Difference, DifferenceKind, PathClasses};

use super::{
    Effect,
    compare::{Comparison, Tokens, has_built_in, head},
    engine::Resolved,
    report::Line,
    token::Token,
    unify::{Assignment, assignments, placeholders},
};

/// The values that only a policy's template options make usable.
const IRREGULAR_VALUES: [&str; 3] = ["+", "*", "x/x"];

impl Comparison<'_> {
    /// Compares the tokens with the values that they have, and adds what other values would gain.
    pub fn path_lines(&self, tokens: &Tokens, label: &str, is_partial: bool) -> Vec<Line> {
        let mut lines = self.lines_for_values(tokens, label, is_partial);

        let [Some(old), Some(new)] = tokens.as_slice() else {
            return lines;
        };
        if !self.has_templates([old, new]) {
            return lines;
        }

        for values in self.candidates(&self.resolve(&with_values(tokens, &Assignment::new()))) {
            for mut line in self.lines_for_values(&with_values(tokens, &values), label, false) {
                if line.effect == Effect::Loss
                    || lines
                        .iter()
                        .any(|known| *known == line || known.covers(&line))
                {
                    continue;
                }

                for (placeholder, value) in &values {
                    line.text += &self
                        .engine
                        .display(&format!(", if {placeholder} is {value:?}"));
                }
                line.is_conditional = !values.is_empty();
                lines.push(line);
            }
        }

        lines
    }

    fn has_templates(&self, tokens: [&Token; 2]) -> bool {
        self.worlds.iter().zip(tokens).any(|(world, token)| {
            token
                .policies
                .keys()
                .filter(|name| !has_built_in(world, name))
                .filter_map(|name| self.engine.policy(world, name))
                .any(|parsed| !parsed.variables.is_empty())
        })
    }

    /// Returns the values that may cause a difference between two tokens.
    fn candidates(&self, tokens: &[Resolved]) -> BTreeSet<Assignment> {
        let engine = self.engine;
        let policies = || tokens.iter().flat_map(|token| token.policies.values());
        let mut candidates = BTreeSet::new();
        let mut tries_slashes = false;

        if tokens[0].changed(&tokens[1]).next().is_none() && !self.new_namespaces.affects(tokens) {
            return candidates;
        }
        for (parsed, usage) in policies() {
            let has_options = parsed.options.allow_slashes || parsed.options.allow_wildcards;
            let open = usage
                .values
                .iter()
                .flatten()
                .flat_map(|value| placeholders(value));

            for placeholder in open.filter(|placeholder| !is_id(placeholder)) {
                candidates.insert(Assignment::new());
                // A denial applies even if its value has a slash that is not allowed.
                tries_slashes |= has_options || parsed.denies;
                if has_options {
                    candidates.extend(IRREGULAR_VALUES.map(|value| {
                        Assignment::from([(placeholder.to_owned(), value.to_owned())])
                    }));
                }
            }
        }
        if candidates.is_empty() {
            return candidates;
        }

        let acls = Vec::from_iter(
            tokens
                .iter()
                .filter_map(|token| engine.compile(token, engine.now)),
        );
        let mut patterns = PathClasses::patterns(&acls);
        let created = self.new_namespaces.paths.iter();
        patterns.extend(created.map(|path| (format!("{path}*"), true)));

        for (template, is_changed) in patterns
            .iter()
            .filter(|(one, _)| placeholders(one).next().is_some())
        {
            let start = head(template);
            let others = patterns.iter().filter(|(other, differs)| {
                (*is_changed || *differs)
                    && (other.starts_with(start) || start.starts_with(head(other)))
            });

            for (other, _) in others {
                candidates.extend(assignments([template, other], tries_slashes, &|| {
                    engine.spend(1)
                }));
            }
        }

        candidates.retain(|values| !values.keys().any(|placeholder| is_id(placeholder)));
        candidates
    }

    /// Reports the templated rules that a removed, more specific rule no longer overrides. Their
    /// variables may have the very value that it named.
    pub fn uncovered_templates(&self, acls: &[Acl], difference: &Difference) -> Vec<Line> {
        let rules = match (acls, difference.kind) {
            ([.., new], DifferenceKind::NoLongerDenied) | ([_, new], DifferenceKind::Loses) => {
                new.effective_rules().unwrap_or_default()
            }
            _ => return Vec::new(),
        };

        let uncovered = rules.into_iter().filter(|rule| {
            let is_new = |name: &&str| *name != "deny" && !difference.privileges.contains(*name);
            let named = head(&difference.pattern).strip_prefix(head(&rule.path));
            rule.path.contains("<identity.")
                && named.is_some_and(|named| !named.is_empty())
                && rule.capabilities.iter().any(is_new)
        });

        let lines = uncovered.map(|rule| {
            let [path, rule] =
                [&difference.pattern, &rule.path].map(|text| self.engine.display(text));
            let text = format!("may gain access on {path}, if the variables of {rule} match");
            Line::new(Effect::Unknown, &text)
        });
        lines.collect()
    }
}

/// Returns whether the server generates a placeholder's value, so that no rule can name it.
fn is_id(placeholder: &str) -> bool {
    placeholder.ends_with(".id>") && !placeholder.contains("metadata.")
}

fn with_values(tokens: &Tokens, values: &Assignment) -> Tokens {
    tokens
        .iter()
        .map(|token| Some(token.as_ref()?.with_values(values)))
        .collect()
}
