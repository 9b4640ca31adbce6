//! Validated paths of mounts, secrets and leases. Only the canonical spelling is accepted, so one
//! path cannot alias another. Names are encrypted on disk, so `Debug` hides them too.

use std::fmt;

use super::limits::{
    LOGICAL_PATH_BYTES_MAX, LOGICAL_PATH_SEGMENTS_MAX, PATH_BYTES_MAX, PATH_SEGMENT_BYTES_MAX,
    PATH_SEGMENTS_MAX,
};

/// One or more segments separated by "/".
#[derive(Clone, PartialEq, Eq)]
pub struct Path(String);

/// An error from parsing a path. It never echoes the input.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    /// The path is empty or too long.
    #[error(
        "a path must have 1 to {PATH_SEGMENTS_MAX} segments and at most {PATH_BYTES_MAX} bytes"
    )]
    Length,
    /// The logical path is empty or too long.
    #[error(
        "a logical path must have 1 to {LOGICAL_PATH_SEGMENTS_MAX} segments and at most \
         {LOGICAL_PATH_BYTES_MAX} bytes"
    )]
    LogicalLength,
    /// A segment is too long.
    #[error("a path segment must not exceed {PATH_SEGMENT_BYTES_MAX} bytes")]
    Segment,
    /// The path has a leading, trailing or doubled slash.
    #[error("a path must not have a leading, trailing or doubled slash")]
    EmptySegment,
    /// A segment is `.` or `..`.
    #[error("a path segment must not be \".\" or \"..\"")]
    Dots,
    /// The path contains a control character.
    #[error("a path must not contain control characters")]
    Characters,
}

impl Path {
    /// Parses a path. Invalid input is rejected, never normalized.
    pub fn parse(text: &str) -> Result<Self, PathError> {
        Self::parse_with_limits(text, PATH_BYTES_MAX, PATH_SEGMENTS_MAX, PathError::Length)
    }

    /// Parses a logical path: a mount path and the remainder, which together have higher limits.
    pub fn parse_logical(text: &str) -> Result<Self, PathError> {
        Self::parse_with_limits(
            text,
            LOGICAL_PATH_BYTES_MAX,
            LOGICAL_PATH_SEGMENTS_MAX,
            PathError::LogicalLength,
        )
    }

    /// Creates a path from a string literal, which is validated only in debug builds.
    pub(crate) fn literal(text: &'static str) -> Self {
        debug_assert!(Self::parse(text).is_ok());
        Self(text.to_owned())
    }

    fn parse_with_limits(
        text: &str,
        bytes_max: usize,
        segments_max: usize,
        length_error: PathError,
    ) -> Result<Self, PathError> {
        if text.is_empty() || text.len() > bytes_max {
            return Err(length_error);
        }
        let mut count = 0;
        for segment in split_segments(text) {
            count += 1;
            match segment {
                "" => return Err(PathError::EmptySegment),
                "." | ".." => return Err(PathError::Dots),
                _ if segment.len() > PATH_SEGMENT_BYTES_MAX => return Err(PathError::Segment),
                _ if has_control(segment) => return Err(PathError::Characters),
                _ => {}
            }
        }
        if count > segments_max {
            return Err(length_error);
        }
        Ok(Self(text.to_owned()))
    }

    /// Iterates over the segments.
    pub fn segments(&self) -> impl Iterator<Item = &str> {
        split_segments(&self.0)
    }

    /// Returns the path as a string.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

/// Splits a path into its first segment and the rest, if there is more. Segments are short, so this
/// is several times faster than [`str::split_once`].
pub fn split_first_segment(path: &str) -> (&str, Option<&str>) {
    match path.bytes().position(|byte| byte == b'/') {
        Some(slash) => (&path[..slash], Some(&path[slash + 1..])),
        None => (path, None),
    }
}

/// Iterates over the parts of `path` between slashes, including empty ones.
pub fn split_segments(path: &str) -> impl Iterator<Item = &str> + Clone {
    let mut rest = Some(path);
    std::iter::from_fn(move || {
        let segment;
        (segment, rest) = split_first_segment(rest?);
        Some(segment)
    })
}

/// Returns whether `path` is valid as a [`Path`], except that it may have any length and one
/// trailing slash.
pub fn is_canonical_path(path: &str) -> bool {
    let segments = path.strip_suffix('/').unwrap_or(path);
    let is_valid = |segment: &str| !matches!(segment, "" | "." | "..");
    split_segments(segments).all(is_valid) && !has_control(path)
}

fn has_control(text: &str) -> bool {
    // In UTF-8, control characters beyond ASCII start with 0xc2, and most paths have no such byte.
    let may_be_control = |byte: u8| byte < 0x20 || byte == 0x7f || byte == 0xc2;
    text.bytes().any(may_be_control) && text.chars().any(char::is_control)
}

impl fmt::Debug for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Path(..)")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn paths_are_whole_segments_within_bounds() {
        for good in ["a", "db/prod", "a/b.c/...", "ünï/code", "a b/%2e%2e", "*/+"] {
            assert_eq!(Path::parse(good).unwrap().as_str(), good);
        }
        let parse_error = |text: &str| Path::parse(text).unwrap_err();
        assert_eq!(parse_error(""), PathError::Length);
        for text in ["/", "/a", "a/", "a//b"] {
            assert_eq!(parse_error(text), PathError::EmptySegment, "{text}");
        }
        for text in [".", "..", "a/../b", "a/."] {
            assert_eq!(parse_error(text), PathError::Dots, "{text}");
        }
        for text in ["a\0", "a/\n", "\u{7f}", "a\u{85}b"] {
            assert_eq!(parse_error(text), PathError::Characters);
        }
        assert_eq!(parse_error(&"a".repeat(257)), PathError::Segment);
        assert_eq!(parse_error(&vec!["a"; 33].join("/")), PathError::Length);
        assert_eq!(parse_error(&"a/".repeat(PATH_BYTES_MAX)), PathError::Length);
        assert!(Path::parse(&vec!["a"; 32].join("/")).is_ok());
        // The longest name of a Kubernetes object.
        assert!(Path::parse(&"a".repeat(253)).is_ok());
    }

    #[test]
    fn logical_path_fits_the_longest_mount_and_name() {
        let longest = [vec!["a".repeat(255); 4].join("/"), "b".to_owned()].concat();
        assert_eq!(longest.len(), PATH_BYTES_MAX);
        for (mount, name) in [
            (&*longest, &*longest),
            (&vec!["a"; 32].join("/"), &vec!["a"; 32].join("/")),
        ] {
            assert!(Path::parse(mount).is_ok() && Path::parse(name).is_ok());
            let path = format!("{mount}/undelete/{name}");
            assert!(Path::parse(&path).is_err() && Path::parse_logical(&path).is_ok());
            let result = Path::parse_logical(&format!("{path}/{}", "a/".repeat(20)));
            assert!(result.is_err());
        }
    }

    #[test]
    fn debug_hides_the_path() {
        let path = Path::parse("canary").unwrap();
        assert_eq!(format!("{path:?}"), "Path(..)");
    }

    proptest! {
        #[test]
        fn segments_round_trip(text in "[a-c./\\n]{0,12}") {
            if let Ok(path) = Path::parse(&text) {
                let segments: Vec<_> = path.segments().collect();
                prop_assert_eq!(segments.join("/"), text);
                prop_assert!(segments.iter().all(|s| !s.is_empty() && *s != "." && *s != ".."));
            }
        }
    }
}
