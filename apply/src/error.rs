//! Errors, and the places in files that they refer to. No message contains a secret.

use std::{fmt, sync::Arc, time::Duration};

use crate::limits::PROBLEMS_SHOWN_MAX;

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// One or more problems, each on its own line.
#[derive(Debug, Default)]
pub struct Error {
    problems: Vec<String>,
    /// The lines that follow the problems, however many of those there are.
    notes: Vec<String>,
    /// The HTTP status, if the cluster rejected a request.
    pub(crate) status: Option<u16>,
    /// Whether the response with that status had an error message.
    pub(crate) has_server_message: bool,
    /// The retry delay that the response stated.
    pub(crate) retry_after: Option<Duration>,
    pub(crate) is_transient: bool,
}

impl Error {
    /// Returns whether a read failed only because the object does not exist.
    pub(crate) fn reports_absence(&self, resource: &tenure_backends::resource::Resource) -> bool {
        let is_match = |message| self.to_string().contains(message);
        self.status == Some(400) && resource.absent_error.is_some_and(is_match)
    }

    pub(crate) fn new(problem: impl fmt::Display) -> Self {
        Self {
            problems: vec![printable(&problem.to_string())],
            ..Self::default()
        }
    }

    pub(crate) fn transient(problem: impl fmt::Display) -> Self {
        Self {
            is_transient: true,
            ..Self::new(problem)
        }
    }

    /// Returns whether planning and applying again may succeed without any other change: the
    /// cluster was unavailable, or an object changed after the plan.
    pub fn is_transient(&self) -> bool {
        self.is_transient
    }

    /// Rewrites each problem.
    pub(crate) fn map(mut self, rewrite: impl Fn(&str) -> String) -> Self {
        for problem in &mut self.problems {
            *problem = rewrite(problem);
        }
        self
    }

    pub(crate) fn add(&mut self, other: Self) {
        self.problems.extend(other.problems);
    }

    pub(crate) fn add_note(&mut self, note: &str) {
        self.notes.push(printable(note));
    }

    /// Returns the value of `result`, or adds its problems to this error.
    pub(crate) fn collect<T>(&mut self, result: Result<T>) -> Option<T> {
        result.map_err(|error| self.add(error)).ok()
    }

    /// Fails if a problem was added.
    pub(crate) fn into_result(self) -> Result<()> {
        if self.problems.is_empty() {
            Ok(())
        } else {
            Err(self)
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_lines(f, &self.problems)?;
        if !self.notes.is_empty() {
            f.write_str("\n")?;
        }
        write_lines(f, &self.notes)
    }
}

fn write_lines(f: &mut fmt::Formatter<'_>, lines: &[String]) -> fmt::Result {
    let (shown, hidden) = lines.split_at(lines.len().min(PROBLEMS_SHOWN_MAX));
    f.write_str(&shown.join("\n"))?;
    match hidden.len() {
        0 => Ok(()),
        count => write!(f, "\nand {count} more"),
    }
}

impl std::error::Error for Error {}

/// Returns whether a character could hide or forge other text on a terminal or in a review.
pub(crate) fn is_invisible(c: char) -> bool {
    matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}') || (c.is_control() && c != '\t')
}

/// Escapes the characters that are [invisible](is_invisible).
pub(crate) fn printable(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        if is_invisible(c) {
            out.extend(c.escape_default())
        } else {
            out.push(c)
        }
    }
    out
}

/// A line of a file, or the flag that causes a change.
#[derive(Clone)]
pub(crate) struct Location {
    pub file: Arc<str>,
    pub line: Option<u32>,
}

impl Location {
    pub fn at(&self, line: u32) -> Self {
        Self {
            file: self.file.clone(),
            line: Some(line),
        }
    }

    pub fn error(&self, problem: impl fmt::Display) -> Error {
        Error::new(format_args!("{self}: {problem}"))
    }
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.file)?;
        self.line.map_or(Ok(()), |line| write!(f, ":{line}"))
    }
}
