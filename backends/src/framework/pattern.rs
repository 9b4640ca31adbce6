//! Matches a path relative to a mount against the endpoint patterns, and captures their variables.

use tenure_core::{
    request_error::RequestError,
    types::{
        PathError,
        limits::{PATH_BYTES_MAX, PATH_SEGMENTS_MAX},
        split_segments,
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
        if is_long {
            return Err(RequestError::argument("path", PathError::Length));
        }
        Ok(())
    }
}

/// One segment of a pattern.
#[derive(Clone, Copy)]
enum Segment {
    Literal(&'static str),
    /// `{name}`
    Variable(&'static str),
    /// `{name...}`, which also matches zero segments, so that the root can be listed.
    Rest(&'static str),
}

fn segments(pattern: &'static str) -> impl Iterator<Item = Segment> {
    let parts = split_segments(pattern).filter(|part| !part.is_empty());
    parts.map(|part| {
        let variable = part.strip_prefix('{');
        match variable.and_then(|part| part.strip_suffix('}')) {
            None => Segment::Literal(part),
            Some(name) => name
                .strip_suffix("...")
                .map_or(Segment::Variable(name), Segment::Rest),
        }
    })
}

/// Returns the most specific pattern that matches a path. Segments are compared in order: a literal
/// beats a variable, and the end of a pattern beats a variable that matches zero segments.
pub(crate) fn best_match(
    patterns: impl Iterator<Item = &'static str>,
    relative_path: &[&str],
) -> Option<&'static str> {
    let specificity = |pattern| {
        let ranks = segments(pattern).map(|segment| match segment {
            Segment::Rest(_) => 0,
            Segment::Variable(_) => 1,
            Segment::Literal(_) => 2,
        });
        ranks.chain([3])
    };

    let mut best = None;
    for pattern in patterns {
        // Each verb of a path repeats its pattern.
        if best != Some(pattern)
            && is_match(pattern, relative_path)
            && best.is_none_or(|best| specificity(pattern).ge(specificity(best)))
        {
            best = Some(pattern);
        }
    }

    best
}

fn is_match(pattern: &'static str, relative_path: &[&str]) -> bool {
    // Reject most patterns by their first segment, without splitting them.
    let starts_alike = |first: &str| first.bytes().zip(pattern.bytes()).all(|(a, b)| a == b);
    if !pattern.starts_with('{')
        && relative_path
            .first()
            .is_some_and(|first| !starts_alike(first))
    {
        return false;
    }

    let mut path = relative_path.iter();
    for segment in segments(pattern) {
        match (segment, path.next()) {
            (Segment::Rest(_), _) => return true,
            (Segment::Variable(_), Some(_)) => {}
            (Segment::Literal(literal), Some(found)) if literal == *found => {}
            _ => return false,
        }
    }

    path.next().is_none()
}

/// Returns the variables of a pattern that matches `relative_path`.
pub(crate) fn captures<'p>(pattern: &'static str, relative_path: &[&'p str]) -> Vec<Capture<'p>> {
    let capture = |(index, segment)| {
        let (name, segments) = match segment {
            Segment::Literal(_) => return None,
            Segment::Variable(name) => (name, relative_path.get(index..=index)?),
            Segment::Rest(name) => (name, relative_path.get(index..)?),
        };
        Some(Capture {
            name,
            segments: segments.to_vec(),
            normalized: None,
        })
    };
    segments(pattern).enumerate().filter_map(capture).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the best matching pattern and its captures.
    fn best(patterns: &[&'static str], path: &str) -> Option<(&'static str, String)> {
        let relative_path: Vec<_> = path.split('/').filter(|part| !part.is_empty()).collect();
        let pattern = best_match(patterns.iter().copied(), &relative_path)?;
        let captures = captures(pattern, &relative_path);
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
            ("role/a", "{path...}", "path=role/a"),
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
