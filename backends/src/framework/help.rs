//! Generates the `path-help` text from the endpoint tables.

use std::fmt::Write;

use super::{
    backend::{Backend, Endpoint, Verb},
    fields::{Field, FieldKind},
};

/// Maximum line length, in characters.
const LINE_CHARS_MAX: usize = 80;

impl Verb {
    /// Returns the verb's name in help text.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Patch => "patch",
            Self::List => "list",
            Self::Scan => "scan",
            Self::Delete => "delete",
        }
    }
}

impl FieldKind {
    /// Returns the type's name in help text.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Text | Self::Choice(_) => "string",
            Self::Number | Self::SignedNumber => "integer",
            Self::Numbers => "list of integers",
            Self::Bool => "boolean",
            Self::Duration => "duration",
            Self::StringList | Self::Statements => "list of strings",
            Self::Networks => "list of networks",
            Self::Map => "map of strings",
            Self::Object => "object",
            Self::Objects => "list of objects",
            Self::Others => "any",
        }
    }
}

impl Field {
    /// Returns the help, followed by the default, the legacy names and the needed cluster version.
    pub fn description(&self) -> String {
        let mut text = self.help.to_owned();
        if let Some(default) = self.default {
            let _ = write!(text, " Default: `{default}`.");
        }
        for name in self.legacy_names {
            let _ = write!(text, " Deprecated name: `{name}`.");
        }
        if let Some(version) = self.min_cluster_version.above_minimum() {
            let _ = write!(text, " Requires cluster version {version}.");
        }
        text
    }
}

impl Backend {
    /// Returns the backend's description and its paths.
    pub fn help_text(&self) -> String {
        let mut out = String::from("## DESCRIPTION\n\n");
        wrap(&mut out, "", self.help);
        out.push_str("\n## PATHS\n\n");
        let about = "These paths are relative to the mount. To see a path's parameters, request \
             help for any path that matches it. Your token's policies determine which paths \
             you can access.";
        wrap(&mut out, "", about);
        for path in self.paths() {
            let _ = write!(out, "\n    {path}\n");
            for endpoint in self.endpoints_at(path) {
                let text = format!("{}: {}", endpoint.verb.name(), endpoint.help);
                wrap(&mut out, "        ", &text);
            }
        }
        out
    }

    /// Returns the operations and parameters of a path relative to the mount, or `None` if no
    /// endpoint matches.
    pub fn path_help_text(&self, path: &str) -> Option<String> {
        let segments: Vec<_> = path.split('/').filter(|part| !part.is_empty()).collect();
        let pattern = self.pattern(&segments)?;

        let mut out = format!("Request:        {path}\nMatching Route: {pattern}\n\n");
        for endpoint in self.endpoints_at(pattern) {
            let text = format!("{}: {}", endpoint.verb.name(), endpoint.help);
            wrap(&mut out, "", &text);
        }

        let mut fields: Vec<_> = self
            .endpoints_at(pattern)
            .flat_map(|endpoint| endpoint.fields)
            .collect();
        fields.sort_by_key(|field| field.name);
        fields.dedup_by_key(|field| field.name);
        if !fields.is_empty() {
            out.push_str("\n## PARAMETERS\n");
        }
        for field in fields {
            let _ = write!(out, "\n    {} ({})\n\n", field.name, field.kind.name());
            wrap(&mut out, "        ", &field.description());
        }

        out.push_str("\n## DESCRIPTION\n\n");
        wrap(&mut out, "", self.help);
        Some(out)
    }

    /// Returns the distinct path patterns, in table order.
    pub fn paths(&self) -> Vec<&'static str> {
        let mut paths: Vec<_> = self
            .endpoints
            .iter()
            .map(|endpoint| endpoint.path)
            .collect();
        paths.dedup();
        paths
    }

    /// Returns the endpoints with this pattern.
    pub fn endpoints_at(&self, pattern: &str) -> impl Iterator<Item = &'static Endpoint> {
        self.endpoints
            .iter()
            .filter(move |endpoint| endpoint.path == pattern)
    }
}

/// Appends `text`, word-wrapped, with `margin` before each line.
pub fn wrap(out: &mut String, margin: &str, text: &str) {
    let mut length = 0;
    for word in text.split_whitespace() {
        let word_length = word.chars().count();
        if length > 0 && length + 1 + word_length <= LINE_CHARS_MAX {
            out.push(' ');
            length += 1;
        } else {
            if length > 0 {
                out.push('\n');
            }
            out.push_str(margin);
            length = margin.len();
        }
        out.push_str(word);
        length += word_length;
    }
    out.push('\n');
}

#[cfg(test)]
mod tests {
    use crate::secrets::kv::V2;

    #[test]
    fn backend_help_lists_paths() {
        let text = V2.help_text();
        assert!(
            text.starts_with("## DESCRIPTION\n\nStores secrets"),
            "{text}"
        );
        let path = "\n    delete/{path...}\n        write: Soft-delete versions.\n";
        assert!(text.contains(path), "{text}");
        assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    }

    #[test]
    fn path_help_lists_parameters() {
        let text = V2.path_help_text("data/a/b").unwrap();
        let begin =
            "Request:        data/a/b\nMatching Route: data/{path...}\n\nread: Read a version";
        assert!(text.starts_with(begin), "{text}");
        let field = "\n    version (integer)\n\n        Version to read, or 0 for the latest.\n";
        assert_eq!(text.matches(field).count(), 1, "{text}");
        assert!(V2.path_help_text("none/a").is_none());
        assert!(V2.path_help_text("").is_none());
    }
}
