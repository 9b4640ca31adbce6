//! The template language: Go's text/template with Consul Template's functions. Functions do no I/O.
//! They record which secrets are missing, and the template is rendered again once those are
//! fetched.

mod absence;
mod builtins;
mod bytes;
mod call;
mod encodings;
mod eval;
mod files;
pub mod functions;
pub mod json;
mod lists;
mod names;
mod numbers;
mod options;
mod pass;
mod printf;
mod regexes;
mod scratch;
mod sources;
mod sprig;
mod strings;
mod time;
mod toml;
mod value;
mod yaml;

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use gotmpl::Template;
use gotmpl::parse::{ListNode, Pos};
use tenure_core::types::UnixMillis;

pub(super) use self::bytes::from_text;
pub use self::bytes::to_text;
pub use self::options::{MissingKeys, TemplateOptions};
use self::pass::RenderPass;
pub use self::pass::{ExtraFile, FetchedValues, Query};
pub(super) use self::sources::pem_encoded;
pub(super) use self::sprig::clean_path;
pub use self::time::Time;
pub use self::value::{Entries, Map, Struct, Value};
use crate::limits::TEMPLATE_BYTES_MAX;

/// A parsed template.
pub struct Program {
    name: String,
    /// The main template and those that it defines, by name.
    bodies: BTreeMap<String, ListNode>,
    options: TemplateOptions,
}

/// The result of rendering a template.
pub struct Rendering {
    /// The output, or the reason why rendering failed. It is meaningless while any query is
    /// unresolved.
    pub output: Result<Vec<u8>, String>,
    /// The files that `writeToFile` requested. They are meaningless whenever the output is.
    pub extra_files: Vec<ExtraFile>,
    /// The queries that the template made, even if it failed.
    pub queries: BTreeSet<Query>,
    /// The first missing value that the output contains, if [`MissingKeys::Printable`] allows that.
    pub warning: Option<String>,
    /// Whether the template failed only because it would print a missing value.
    pub lacks_value: bool,
}

impl Program {
    /// Parses a template.
    ///
    /// # Errors
    /// The template is invalid or calls an unavailable function. The error includes the line.
    pub fn parse(name: &str, text: &str, rules: &TemplateOptions) -> Result<Self, String> {
        if text.len() > TEMPLATE_BYTES_MAX {
            return Err(format!(
                "the template exceeds the limit of {TEMPLATE_BYTES_MAX} bytes"
            ));
        }

        let left = rules.left.as_deref().unwrap_or("{{");
        let right = rules.right.as_deref().unwrap_or("}}");

        // `gotmpl` drops a template that is only white space, whereas Go renders it.
        let text = if text.trim().is_empty() {
            &format!(r#"{text}{left}""{right}"#)
        } else {
            text
        };

        let parsed = Template::new(name)
            .delims(left, right)
            .parse(text)
            .map_err(|error| error.to_string())?;

        let mut bodies = BTreeMap::from([(name.to_owned(), empty_body())]);
        for part in parsed.templates() {
            let mut body = parsed.lookup(part).cloned().unwrap_or_else(empty_body);
            names::check(&mut body, &rules.denied)
                .map_err(|(line, problem)| format!("template: {name}:{line}: {problem}"))?;
            bodies.insert(part.to_owned(), body);
        }

        Ok(Self {
            name: name.to_owned(),
            bodies,
            options: rules.clone(),
        })
    }

    /// Renders the template with the values fetched so far.
    pub fn render(&self, fetched_values: &FetchedValues, now: UnixMillis) -> Rendering {
        let pass = RenderPass::new(
            &self.bodies,
            &self.options,
            eval::execute,
            fetched_values,
            now,
        );
        let located = |line, problem: String| format!("template: {}:{line}: {problem}", self.name);

        let executed = pass.execute(&self.name, &Value::NULL);
        let mut output = executed
            .map(|text| bytes::from_text(&text))
            .map_err(|problem| located(pass.line.get(), problem));

        // The template has run to its end, so the leases of all its secrets are still renewed.
        let mut warning = None;
        let mut lacks_value = false;
        if let (Ok(_), Some((line, absence))) = (&output, pass.printed_absence.take()) {
            if self.options.missing_keys == MissingKeys::Printable {
                warning = Some(located(line, absence.to_string()));
            } else {
                let advice = "if it is optional, test for it with if, or use sprig_default";
                output = Err(located(line, format!("{absence}; {advice}")));
                lacks_value = true;
            }
        }

        Rendering {
            output,
            extra_files: pass.extra_files.take(),
            queries: pass.queries.take().into_keys().collect(),
            warning,
            lacks_value,
        }
    }

    /// Returns the files that the template writes once it has the certificates among `queries`,
    /// which is where an earlier run left them. It renders with placeholders, and fetches nothing.
    pub fn output_files(
        &self,
        fetched_values: &FetchedValues,
        queries: &BTreeSet<Query>,
        now: UnixMillis,
    ) -> Vec<PathBuf> {
        let mut values = fetched_values.clone();
        for query in queries
            .iter()
            .filter(|query| matches!(query, Query::Certificate { .. }))
        {
            let placeholder = || pem_encoded("certificate", "key", &["CA".to_owned()]);
            values.entry(query.clone()).or_insert_with(placeholder);
        }
        let extra_files = self.render(&values, now).extra_files.into_iter();
        self.options
            .destination
            .iter()
            .cloned()
            .chain(extra_files.map(|file| file.path))
            .collect()
    }
}

fn empty_body() -> ListNode {
    ListNode {
        pos: Pos::new(0, 1),
        nodes: Vec::new(),
    }
}
