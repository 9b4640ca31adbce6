//! A rule's path pattern, with its wildcards identified and ready for matching.

use std::{fmt, ops::Range};

use super::names::{NameInPath, has_capitals};
use crate::cache::HeapSize;

/// A path pattern. Rules with equal patterns are merged.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pattern {
    /// The path without its trailing `*`.
    text: String,
    /// The byte offsets of the `+` wildcard segments, in ascending order.
    plus_offsets: Vec<usize>,
    /// Whether the pattern ends in `*`.
    glob: bool,
}

impl Pattern {
    /// Creates a pattern. `substituted` holds the byte ranges of template values. A `+` is not a
    /// wildcard if it, or a slash next to it, is part of one.
    pub fn new(text: String, glob: bool, substituted: &[Range<usize>]) -> Self {
        let mut plus_offsets = Vec::new();
        let mut start = 0;
        for segment in text.split('/') {
            let end = start + segment.len();
            let precedes_trailing_star = glob && end == text.len();
            let touches = |value: &Range<usize>| value.start <= end && start <= value.end;
            if segment == "+" && !precedes_trailing_star && !substituted.iter().any(touches) {
                plus_offsets.push(start);
            }
            start = end + 1;
        }
        Self {
            text,
            plus_offsets,
            glob,
        }
    }

    pub fn has_capitals(&self) -> bool {
        has_capitals(&self.text)
    }

    /// Returns the pattern with the name in lower case. There can be two results, because a Greek
    /// sigma has another form at the end of a word, and a `*` may or may not continue the word.
    pub fn normalized(&self, name: NameInPath) -> impl Iterator<Item = Self> {
        let continued = (self.glob && self.text.contains('Σ')).then(|| {
            let mut text = name.normalize(&[&self.text, "a"].concat());
            text.pop();
            text
        });
        [name.normalize(&self.text)]
            .into_iter()
            .chain(continued)
            .map(|text| {
                // A letter's length in bytes can change.
                let wildcards = self
                    .text
                    .match_indices('+')
                    .zip(text.match_indices('+'))
                    .filter(|((old, _), _)| self.plus_offsets.contains(old));
                Self {
                    plus_offsets: wildcards.map(|(_, (new, _))| new).collect(),
                    text,
                    glob: self.glob,
                }
            })
    }

    pub fn is_exact(&self) -> bool {
        self.plus_offsets.is_empty() && !self.glob
    }

    /// Returns the pattern's head: the text before the first wildcard, or all of it for an exact
    /// pattern.
    pub fn head(&self) -> &str {
        let end = self
            .plus_offsets
            .first()
            .copied()
            .unwrap_or(self.text.len());
        self.text.get(..end).unwrap_or_default()
    }

    /// Returns whether the pattern matches `path`. An ACL uses an index instead.
    pub fn matches(&self, path: &str) -> bool {
        match path.strip_prefix(self.head()) {
            Some(rest) if self.is_exact() => rest.is_empty(),
            Some(rest) => self.tail().matches(rest),
            None => false,
        }
    }

    /// Returns whether the pattern can match a path in `directory`, which is empty or ends in a slash.
    pub fn reaches(&self, directory: &str) -> bool {
        let mut segments = self.segments().into_iter();
        for name in directory.split_terminator('/') {
            match segments.next() {
                Some(Segment::Prefix(start)) => return name.starts_with(start),
                Some(Segment::Literal(literal)) if literal == name => {}
                Some(Segment::Any) => {}
                Some(Segment::Literal(_)) | None => return false,
            }
        }

        segments.next().is_some()
    }

    /// Returns a sort key for patterns with the same head. The greater key wins.
    pub fn precedence(&self) -> impl Ord + '_ {
        (
            !self.glob,
            std::cmp::Reverse(self.plus_offsets.len()),
            self.text.len(),
            self.text.as_str(),
        )
    }

    /// Returns the pattern's segments.
    pub fn segments(&self) -> Vec<Segment<'_>> {
        let mut start = 0;
        let segments = self.text.split('/').map(|text| {
            let is_wildcard = self.plus_offsets.binary_search(&start).is_ok();
            start += text.len() + 1;
            if is_wildcard {
                Segment::Any
            } else if self.glob && start > self.text.len() {
                Segment::Prefix(text)
            } else {
                Segment::Literal(text)
            }
        });
        segments.collect()
    }

    /// Returns the part of the pattern after the head.
    pub fn tail(&self) -> Tail {
        if self.plus_offsets.is_empty() {
            return Tail::Anything;
        }
        let head = self.head().len();
        let mut start = head;
        let rest = self.text.get(head..).unwrap_or_default();
        let segments = rest.split('/').map(|segment| {
            let is_wildcard = self.plus_offsets.binary_search(&start).is_ok();
            start += segment.len() + 1;
            (!is_wildcard).then(|| segment.into())
        });
        Tail::Segments {
            segments: segments.collect(),
            glob: self.glob,
        }
    }
}

/// One segment of a pattern.
#[derive(Clone, Copy)]
pub(super) enum Segment<'p> {
    Literal(&'p str),
    /// A `+`.
    Any,
    /// The text before the final `*`.
    Prefix(&'p str),
}

/// Formats the pattern as it is written in a policy.
impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let end = if self.glob { "*" } else { "" };
        write!(f, "{}{end}", self.text)
    }
}

/// A placeholder segment for sample paths, which no rule is expected to contain.
pub(super) const SAMPLE_SEGMENT: &str = "\u{10ffff}";
/// [`SAMPLE_SEGMENT`] with a leading slash.
const SLASH_SAMPLE_SEGMENT: &str = "/\u{10ffff}";

/// The part of a wildcard pattern after its head.
pub(super) enum Tail {
    /// Matches anything: the pattern is a plain prefix.
    Anything,
    /// Matches segment by segment, where `None` is a `+` wildcard. With `glob`, the last segment is
    /// a prefix of the rest of the path.
    Segments {
        segments: Vec<Option<Box<str>>>,
        glob: bool,
    },
}

/// Returns sample paths for a trailing `*` after `start`. It matches at any depth, and other rules can
/// override it at some depths only, so there is one for each of the first nine.
fn expand_glob(start: &str) -> Vec<String> {
    (0..9)
        .map(|depth| [start, SAMPLE_SEGMENT, &SLASH_SAMPLE_SEGMENT.repeat(depth)].concat())
        .collect()
}

impl Tail {
    /// Returns sample paths at or under `prefix` that represent everything the pattern matches
    /// there, with [`SAMPLE_SEGMENT`] in place of wildcards. The result is empty if nothing
    /// matches. `prefix` must end in a slash.
    pub fn samples_under(&self, head: &str, prefix: &str) -> Vec<String> {
        let Self::Segments { segments, glob } = self else {
            let longer = if head.starts_with(prefix) {
                head
            } else {
                prefix
            };
            return expand_glob(longer);
        };

        let expand_segments = |start: &str, remaining: &[Option<Box<str>>]| {
            let remaining: Vec<&str> = remaining
                .iter()
                .map(|s| s.as_deref().unwrap_or(SAMPLE_SEGMENT))
                .collect();
            let path = [start, &remaining.join("/")].concat();
            if *glob {
                expand_glob(&path)
            } else {
                vec![path]
            }
        };

        let Some(rest) = prefix.strip_prefix(head).filter(|rest| !rest.is_empty()) else {
            return expand_segments(head, segments);
        };

        let mut remaining = segments.as_slice();
        for part in rest.trim_end_matches('/').split('/') {
            match remaining.split_first() {
                Some((Some(start), [])) if *glob => {
                    if part.starts_with(&**start) {
                        return expand_glob(prefix);
                    }
                    return Vec::new();
                }
                Some((segment, after)) if segment.as_ref().is_none_or(|s| **s == *part) => {
                    remaining = after;
                }
                _ => return Vec::new(),
            }
        }

        match remaining {
            [] => vec![prefix.trim_end_matches('/').to_owned()],
            remaining => expand_segments(prefix, remaining),
        }
    }

    /// Returns whether `rest`, the part of a path after the head, matches.
    pub fn matches(&self, rest: &str) -> bool {
        let Self::Segments { segments, glob } = self else {
            return true;
        };
        let mut parts = rest.split('/');
        for (index, segment) in segments.iter().enumerate() {
            let Some(part) = parts.next() else {
                return false;
            };
            match segment {
                None => {}
                Some(start) if *glob && index + 1 == segments.len() => {
                    return part.starts_with(&**start);
                }
                Some(literal) if part == &**literal => {}
                Some(_) => return false,
            }
        }
        parts.next().is_none()
    }
}

impl HeapSize for Pattern {
    fn heap_bytes(&self) -> usize {
        self.text.heap_bytes() + self.plus_offsets.heap_bytes()
    }
}

impl HeapSize for Tail {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Anything => 0,
            Self::Segments { segments, .. } => segments.heap_bytes(),
        }
    }
}
