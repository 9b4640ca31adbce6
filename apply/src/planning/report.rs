//! Prints a plan. Secrets are references, so it has none to print.

use std::fmt;

use serde_json::Value;
use tenure_backends::fields::{Field, FieldKind};

use super::{diff::Change, plan::Plan};
use crate::{
    error::printable,
    limits::DIFF_CELLS_MAX,
    model::{
        names::Names,
        namespace,
        value::{self, format_field, text},
    },
};

impl Change {
    /// Returns the sign and the verb of the change.
    pub(crate) fn action(&self) -> (char, &'static str) {
        match (&self.before, &self.object) {
            (None, _) => ('+', "create"),
            (_, Some(_)) => ('~', "update"),
            (_, None) => ('-', "delete"),
        }
    }

    fn describe(&self, names: &Names, out: &mut Vec<String>) {
        let (sign, verb) = self.action();
        let address = &self.address;
        let Some(object) = &self.object else {
            return out.push(format!("{sign} {verb} {address}"));
        };
        out.push(format!("{sign} {verb} {address}  # {}", object.location));

        let shown = |field: &Field, value: Value| {
            if field.name == "name" && names.is_role_id(address, &value) {
                "(a role ID)".into()
            } else {
                value
            }
        };

        if let Some(before) = &self.before {
            for field in self.changed_fields() {
                let [old, new] =
                    [&before.values, &self.after].map(|all| shown(field, value::get(all, field)));
                describe_field(field, Some(&old), &new, out);
            }
        } else {
            for field in &address.r#type.fields {
                if let Some(written) = self.body.get(field.name) {
                    describe_field(
                        field,
                        None,
                        &shown(field, self.after.get(field.name).unwrap_or(written).clone()),
                        out,
                    );
                }
            }
        }

        out.extend(
            self.secrets()
                .map(|(field, source)| format!("    {field} = {source}")),
        );
    }
}

fn describe_field(field: &Field, old: Option<&Value>, new: &Value, out: &mut Vec<String>) {
    let name = field.name;
    let is_multiline = |value: &Value| text(value).trim_end().contains('\n');
    match old {
        _ if field.kind == FieldKind::Text
            && (name == "policy" || is_multiline(new) || old.is_some_and(is_multiline)) =>
        {
            out.push(format!("    {name}:"));
            let lines = line_diff(old.map_or("", text), text(new)).into_iter();
            out.extend(
                lines.map(|(sign, line)| format!("      {sign} {line}").trim_end().to_owned()),
            );
        }
        None => out.push(format!("    {name} = {}", format_field(field, new))),
        Some(old) => {
            let [old, new] = [old, new].map(|value| format_field(field, value));
            out.push(format!("    {name}: {old} -> {new}"));
        }
    }
}

/// Returns the lines of both texts, each marked as removed, added or common.
fn line_diff<'t>(old: &'t str, new: &'t str) -> Vec<(char, &'t str)> {
    let old: Vec<_> = old.lines().collect();
    let new: Vec<_> = new.lines().collect();
    if old.len().saturating_mul(new.len()) > DIFF_CELLS_MAX {
        let removed = old.into_iter().map(|line| ('-', line));
        return removed
            .chain(new.into_iter().map(|line| ('+', line)))
            .collect();
    }

    // The length of the longest common subsequence of `old[i..]` and `new[j..]`.
    let mut common = vec![vec![0_u32; new.len() + 1]; old.len() + 1];
    for i in (0..old.len()).rev() {
        for j in (0..new.len()).rev() {
            common[i][j] = if old[i] == new[j] {
                common[i + 1][j + 1] + 1
            } else {
                common[i + 1][j].max(common[i][j + 1])
            };
        }
    }

    let mut i = 0;
    let mut j = 0;
    let mut lines = Vec::new();
    loop {
        let line = match (old.get(i), new.get(j)) {
            (Some(old), Some(new)) if old == new => (' ', *old),
            (Some(old), Some(_)) if common[i + 1][j] >= common[i][j + 1] => ('-', *old),
            (_, Some(new)) => ('+', *new),
            (Some(old), None) => ('-', *old),
            (None, None) => return lines,
        };

        i += usize::from(line.0 != '+');
        j += usize::from(line.0 != '-');
        lines.push(line);
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = Vec::new();
        if !self.snapshot.namespace.is_empty() || self.snapshot.has_namespaces {
            let name = namespace::label(&self.snapshot.namespace);
            out.extend([format!("Namespace: {name}"), String::new()]);
        }

        for change in &self.changes {
            change.describe(&self.snapshot.names, &mut out);
            out.push(String::new());
        }

        let gaps = &self.access.gaps;
        if !self.access.is_empty() || !gaps.is_empty() {
            out.push("Access changes:".to_owned());
        } else if !self.is_empty() {
            out.extend(["No access changes.".to_owned(), String::new()]);
        }
        for block in self.access.blocks() {
            out.extend(block.into_iter().chain([String::new()]));
        }

        if let Some(gap) = gaps.first() {
            let others =
                (gaps.len() > 1).then(|| format!(" (and {} more reasons)", gaps.len() - 1));
            out.push(format!(
                "  This list may be incomplete: {gap}{}",
                others.unwrap_or_default()
            ));
            out.push(String::new());
        }

        for tokens in &self.access.not_covered {
            out.extend([format!("Not covered: {tokens}."), String::new()]);
        }

        for (title, items) in [
            ("Warnings:", &self.warnings),
            ("Cannot be applied:", &self.obstacles),
        ] {
            if !items.is_empty() {
                out.push(title.to_owned());
                out.extend(items.iter().map(|item| format!("  {item}")));
                out.push(String::new());
            }
        }

        if self.undeclared_count > 0 {
            out.push(format!(
                "Undeclared objects that -prune would delete or reset: {}.",
                self.undeclared_count
            ));
        }

        if self.is_empty() {
            out.push("No changes.".to_owned());
        } else {
            let counts = ["create", "update", "delete"].map(|verb| {
                let count = self
                    .changes
                    .iter()
                    .filter(|change| change.action().1 == verb)
                    .count();
                format!("{count} to {verb}")
            });
            out.push(format!("Plan {}: {}.", self.id(), counts.join(", ")));
        }

        f.write_str(
            &out.iter()
                .map(|line| printable(line))
                .collect::<Vec<_>>()
                .join("\n"),
        )
    }
}
