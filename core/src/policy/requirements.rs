//! A rule's list restrictions and approval requirements.

use std::num::NonZeroU32;

use crate::cache::HeapSize;

/// A rule's requirements other than capabilities, parameters and wrapping.
#[derive(Clone, Default, PartialEq)]
pub(super) struct Requirements {
    /// Whether the rule sets `mfa_methods` or `control_group`. Neither is supported yet, so such
    /// requests are denied.
    pub needs_approval: bool,
    /// The maximum page size of a list (`pagination_limit`).
    pub page_rows: Option<NonZeroU32>,
    /// If set, a list includes a name only if the caller may read the path that this template
    /// builds from it.
    pub list_filter: Option<ListFilter>,
}

impl Requirements {
    /// Merges the requirements of another rule on the same path. The stricter one wins. Of two
    /// filter templates, the first wins, as in Vault and OpenBao.
    pub fn merge(&mut self, other: &Self) {
        self.needs_approval |= other.needs_approval;
        self.page_rows = match (self.page_rows, other.page_rows) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (one, None) | (None, one) => one,
        };
        if self.list_filter.is_none() {
            self.list_filter.clone_from(&other.list_filter);
        }
    }
}

/// A `list_scan_response_keys_filter_path` template, such as `{{ .path }}{{ .key }}`. `.path` is
/// the listed directory and `.key` an entry in it. Either may be followed by `| replace "a" "b"`.
#[derive(Clone, PartialEq)]
pub(super) struct ListFilter(Vec<Part>);

#[derive(Clone, PartialEq)]
enum Part {
    Text(String),
    Directory(Vec<(String, String)>),
    Name(Vec<(String, String)>),
}

impl ListFilter {
    /// Parses a template. Returns `None` if it uses unsupported syntax or lacks `.key`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut fragments = text.split("{{");
        let mut template_parts = vec![Part::Text(fragments.next()?.to_owned())];
        for part in fragments {
            let (action, text) = part.split_once("}}")?;
            let mut steps = action.split('|').map(str::trim);
            let variable = steps.next()?;
            let replacements = steps.map(parse_replace_step).collect::<Option<Vec<_>>>()?;
            template_parts.push(match variable {
                ".path" => Part::Directory(replacements),
                ".key" => Part::Name(replacements),
                _ => return None,
            });
            template_parts.push(Part::Text(text.to_owned()));
        }
        let has_key = template_parts
            .iter()
            .any(|template_part| matches!(template_part, Part::Name(_)));
        has_key.then_some(Self(template_parts))
    }

    /// Builds the path for entry `name` in `directory`, which must end in a slash.
    pub fn render(&self, directory: &str, name: &str) -> String {
        let mut path = String::new();
        for template_part in &self.0 {
            match template_part {
                Part::Text(text) => path.push_str(text),
                Part::Directory(replacements) => path.push_str(&replace(directory, replacements)),
                Part::Name(replacements) => path.push_str(&replace(name, replacements)),
            }
        }
        path
    }
}

/// Parses a `replace "a" "b"` step.
fn parse_replace_step(step: &str) -> Option<(String, String)> {
    let rest = step
        .strip_prefix("replace")?
        .trim_start()
        .strip_prefix('"')?;
    let (from, rest) = rest.split_once('"')?;
    let to = rest.trim_start().strip_prefix('"')?.strip_suffix('"')?;
    let has_no_escapes = |text: &str| !text.contains(['"', '\\']);
    (has_no_escapes(from) && has_no_escapes(to) && !from.is_empty())
        .then(|| (from.to_owned(), to.to_owned()))
}

fn replace(text: &str, replacements: &[(String, String)]) -> String {
    let start = text.to_owned();
    replacements
        .iter()
        .fold(start, |text, (from, to)| text.replace(from, to))
}

impl HeapSize for ListFilter {
    fn heap_bytes(&self) -> usize {
        self.0.heap_bytes()
    }
}

impl HeapSize for Part {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Text(text) => text.heap_bytes(),
            Self::Directory(replacements) | Self::Name(replacements) => replacements.heap_bytes(),
        }
    }
}
