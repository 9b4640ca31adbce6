//! The template language: Go's text/template with Consul Template's functions. Functions do no I/O.
//! They record which secrets are missing, and the template is rendered again once those are
//! fetched.

mod bytes;
mod call;
mod encodings;
pub mod functions;
pub mod json;
mod lists;
mod names;
mod numbers;
mod pass;
mod printf;
mod scratch;
mod sources;
mod sprig;
mod strings;
mod toml;
mod yaml;

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::sync::Arc;

use gotmpl::parse::{ListNode, Pos};
use gotmpl::{FuncMap, MissingKey, Template, TemplateError, Value, ValueFunc};

pub use self::bytes::to_text;
use self::pass::strip_error_prefix;
pub use self::pass::{FetchedValues, Query, RenderPass};
use crate::limits::{TEMPLATE_BYTES_MAX, TEMPLATE_ITERATIONS_MAX};

/// Options for parsing and evaluating a template.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TemplateOptions {
    /// `left_delimiter`, replacing `{{`.
    pub left: Option<String>,
    /// `right_delimiter`.
    pub right: Option<String>,
    /// `error_on_missing_key`: a missing key is an error instead of `<no value>`.
    pub strict: bool,
    /// `function_denylist`: functions that it may not call.
    pub denied: Vec<String>,
    /// `sandbox_path`: the only directory that `file` may read from.
    pub sandbox: Option<PathBuf>,
}

/// A parsed template.
pub struct Program {
    name: String,
    bodies: Vec<(String, ListNode)>,
    strict: bool,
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
        let parsed = Template::new(name).delims(left, right).parse(text);
        let parsed = parsed.map_err(|error| error.to_string())?;
        let mut bodies = Vec::new();
        for part in parsed.templates() {
            let mut body = parsed.lookup(part).cloned().unwrap_or_else(empty_body);
            names::check(&mut body, &rules.denied)
                .map_err(|(line, problem)| format!("template: {name}:{line}: {problem}"))?;
            bodies.push((part.to_owned(), body));
        }
        if parsed.lookup(name).is_none() {
            bodies.push((name.to_owned(), empty_body()));
        }
        Ok(Self {
            name: name.to_owned(),
            bodies,
            strict: rules.strict,
        })
    }

    /// Renders the template with the values in `pass`, and records its queries there, even on
    /// error. While any query is unresolved, ignore both the output and the error.
    ///
    /// # Errors
    /// A function rejected its arguments.
    pub fn render(&self, pass: &Arc<RenderPass>) -> Result<Vec<u8>, String> {
        let missing_key = match self.strict {
            true => MissingKey::Error,
            false => MissingKey::Invalid,
        };
        let template = Template::new(&self.name)
            .missing_key(missing_key)
            .max_range_iters(TEMPLATE_ITERATIONS_MAX)
            .funcs(function_map(pass));
        let add_definition = |template: Template, (name, body): &(String, ListNode)| {
            template.add_parse_tree(name, body.clone())
        };
        let template = Arc::new(self.bodies.iter().fold(template, add_definition));
        pass.set_template(&template);
        let text = template.execute_template_to_string(&self.name, &Value::Nil);
        let text = text
            .map_err(|error| format!("template: {}: {}", self.name, strip_error_prefix(&error)))?;
        Ok(bytes::from_text(&text))
    }
}

fn empty_body() -> ListNode {
    ListNode {
        pos: Pos::new(0, 1),
        nodes: Vec::new(),
    }
}

fn function_map(pass: &Arc<RenderPass>) -> FuncMap {
    let call = |function: &'static functions::Function| -> (String, ValueFunc) {
        let pass = Arc::clone(pass);
        let run = move |values: &[Value]| {
            let result = function.call(&pass, values);
            result.map_err(|problem| TemplateError::Exec(format!("{}: {problem}", function.name)))
        };
        (function.name.to_owned(), Arc::new(run))
    };
    functions::all().map(call).collect()
}
