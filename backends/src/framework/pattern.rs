//! Matches a path relative to a mount against the endpoint patterns, and captures their variables.

use tenure_core::{
    request_error::RequestError,
    types::{
        PathError,
        limits::{PATH_BYTES_MAX, PATH_SEGMENTS_MAX},
    },
};

/// The path segments that a pattern variable captured.
pub(crate) struct Capture<'a> {
    pub name: &'static str,
    pub segments: Vec<&'a str>,
    /// The name in lower case, if it is case-insensitive.
    pub normalized: Option<String>,
}

impl Capture<'_> {
    /// Checks the path limits against the captured name only, so the mount path and endpoint prefix
    /// do not count.
    pub fn check(&self) -> Result<(), RequestError> {
        let slashes = self.segments.len().saturating_sub(1);
        let bytes = self.segments.iter().map(|segment| segment.len());
        let is_long = self.segments.len() > PATH_SEGMENTS_MAX
            || bytes.sum::<usize>() + slashes > PATH_BYTES_MAX;
        match is_long {
            true => Err(RequestError::argument("path", PathError::Length)),
            false => Ok(()),
        }
    }
}

/// How a pattern segment matches, from least to most specific.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SegmentMatch {
    Rest,
    Variable,
    Literal,
    End,
}

/// Returns how each pattern segment matches and the captured variables, or `None` if the path does
/// not match. `{x...}` also matches zero segments, so that the root can be listed.
pub(crate) fn match_pattern<'p>(
    pattern: &'static str,
    relative_path: &[&'p str],
) -> Option<(Vec<SegmentMatch>, Vec<Capture<'p>>)> {
    // Reject most patterns by their first segment, without splitting them.
    let is_first_segment = |first: &str| {
        let rest = pattern.strip_prefix(first);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    if !pattern.starts_with('{')
        && relative_path
            .first()
            .is_some_and(|first| !is_first_segment(first))
    {
        return None;
    }
    let (mut rank, mut captures, mut rest) = (Vec::new(), Vec::new(), relative_path);
    for part in pattern.split('/').filter(|part| !part.is_empty()) {
        let variable = part.strip_prefix('{');
        let variable = variable.and_then(|part| part.strip_suffix('}'));
        if let Some(name) = variable.and_then(|name| name.strip_suffix("...")) {
            rank.push(SegmentMatch::Rest);
            captures.push(Capture {
                name,
                segments: rest.to_vec(),
                normalized: None,
            });
            return Some((rank, captures));
        }
        let (segment, others) = rest.split_first()?;
        rest = others;
        match variable {
            Some(name) => {
                rank.push(SegmentMatch::Variable);
                captures.push(Capture {
                    name,
                    segments: vec![segment],
                    normalized: None,
                });
            }
            None if part == *segment => rank.push(SegmentMatch::Literal),
            None => return None,
        }
    }
    rank.push(SegmentMatch::End);
    rest.is_empty().then_some((rank, captures))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the best matching pattern and its captures.
    fn best(patterns: &[&'static str], path: &str) -> Option<(&'static str, String)> {
        let relative_path: Vec<_> = path.split('/').filter(|part| !part.is_empty()).collect();
        let matching = patterns
            .iter()
            .filter_map(|pattern| Some((match_pattern(pattern, &relative_path)?, pattern)));
        let ((_, captures), pattern) =
            matching.max_by(|((one, _), _), ((other, _), _)| one.cmp(other))?;
        let formatted = captures
            .iter()
            .map(|one| format!("{}={}", one.name, one.segments.join("/")));
        Some((pattern, formatted.collect::<Vec<_>>().join(" ")))
    }

    #[test]
    fn most_specific_pattern_wins() {
        let patterns = [
            "roles",
            "roles/{role}",
            "roles/all",
            "roles/{role}/{key}",
            "{path...}",
            "creds/{role}/{rest...}",
        ];
        for (path, pattern, captures) in [
            ("roles", "roles", ""),
            ("roles/a", "roles/{role}", "role=a"),
            ("roles/all", "roles/all", ""),
            ("roles/all/x", "roles/{role}/{key}", "role=all key=x"),
            ("roles/a/b/c", "{path...}", "path=roles/a/b/c"),
            ("creds/a", "creds/{role}/{rest...}", "role=a rest="),
            ("creds/a/b/c", "creds/{role}/{rest...}", "role=a rest=b/c"),
            ("creds", "{path...}", "path=creds"),
            ("", "{path...}", "path="),
        ] {
            let expected = Some((pattern, captures.to_owned()));
            assert_eq!(best(&patterns, path), expected, "{path}");
            let reversed: Vec<_> = patterns.iter().rev().copied().collect();
            assert_eq!(best(&reversed, path), expected, "{path}");
        }
        assert_eq!(best(&patterns[..4], "none"), None);
        assert_eq!(best(&patterns[..4], "roles/a/b/c"), None);
    }
}
