//! A rule's list restrictions and approval requirements.

use std::num::NonZeroU32;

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
pub(super) struct ListFilter(Vec<Piece>);

#[derive(Clone, PartialEq)]
enum Piece {
    Text(String),
    Directory(Vec<(String, String)>),
    Name(Vec<(String, String)>),
}

impl ListFilter {
    /// Parses a template. Returns `None` if it uses unsupported syntax or lacks `.key`.
    pub fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split("{{");
        let mut pieces = vec![Piece::Text(parts.next()?.to_owned())];
        for part in parts {
            let (action, text) = part.split_once("}}")?;
            let mut steps = action.split('|').map(str::trim);
            let variable = steps.next()?;
            let replacements = steps.map(replacement).collect::<Option<Vec<_>>>()?;
            pieces.push(match variable {
                ".path" => Piece::Directory(replacements),
                ".key" => Piece::Name(replacements),
                _ => return None,
            });
            pieces.push(Piece::Text(text.to_owned()));
        }
        let has_key = pieces.iter().any(|piece| matches!(piece, Piece::Name(_)));
        has_key.then_some(Self(pieces))
    }

    /// Builds the path for entry `name` in `directory`, which must end in a slash.
    pub fn render(&self, directory: &str, name: &str) -> String {
        let mut path = String::new();
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => path.push_str(text),
                Piece::Directory(replacements) => path.push_str(&replace(directory, replacements)),
                Piece::Name(replacements) => path.push_str(&replace(name, replacements)),
            }
        }
        path
    }
}

/// Parses a `replace "a" "b"` step.
fn replacement(step: &str) -> Option<(String, String)> {
    let rest = step
        .strip_prefix("replace")?
        .trim_start()
        .strip_prefix('"')?;
    let (from, rest) = rest.split_once('"')?;
    let to = rest.trim_start().strip_prefix('"')?.strip_suffix('"')?;
    let plain = |text: &str| !text.contains(['"', '\\']);
    (plain(from) && plain(to) && !from.is_empty()).then(|| (from.to_owned(), to.to_owned()))
}

fn replace(text: &str, replacements: &[(String, String)]) -> String {
    let start = text.to_owned();
    replacements
        .iter()
        .fold(start, |text, (from, to)| text.replace(from, to))
}
