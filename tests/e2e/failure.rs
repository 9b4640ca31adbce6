//! The error type of the end-to-end tests, and the macros that create it.

use std::error::Error;
use std::fmt;
use std::panic::Location;
use std::time::Duration;

use tenure_tests::verdict::{INCONCLUSIVE, finished_late, note_violation};

/// The result of a test or of one of its steps.
pub type TestResult<T = ()> = Result<T, Failure>;

/// Why a test failed, and where. `?` converts any error or string, and records its own line.
///
/// It does not implement [`Error`], because the conversion would then overlap with `From<Self>`.
pub struct Failure {
    /// The description, without the location.
    pub message: String,
    kind: Kind,
    location: &'static Location<'static>,
}

/// What a [`Failure`] says about the product.
#[derive(Clone, Copy, PartialEq)]
pub enum Kind {
    /// The product misbehaved, which always fails the run.
    Violation,
    /// The test missed its precondition, or a step succeeded late while a process was starved.
    Inconclusive,
}

impl Failure {
    /// Creates a failure at the caller's line. Only `kind` counts, even if the message quotes an
    /// inconclusive failure.
    #[track_caller]
    pub fn new(kind: Kind, message: &str) -> Self {
        // The test could time out before it reads the result of a spawned task.
        if kind == Kind::Violation && tokio::task::try_id().is_some() {
            note_violation();
        }
        Self { message: message.replace(INCONCLUSIVE, ""), kind, location: Location::caller() }
    }
}

impl<E: Into<Box<dyn Error>>> From<E> for Failure {
    #[track_caller]
    fn from(error: E) -> Self {
        let message = error.into().to_string();
        // The harness returns its errors as strings, and callers put context before them.
        if message.contains(INCONCLUSIVE) {
            Self::new(Kind::Inconclusive, &message)
        } else {
            Self::new(Kind::Violation, &message)
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let prefix = if self.kind == Kind::Inconclusive { INCONCLUSIVE } else { "" };
        write!(formatter, "{prefix}{}: {}", self.location, self.message)
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// Fails if a step that has just finished took `limit` or longer.
#[track_caller]
pub fn ensure_in_time(step: &str, took: Duration, limit: Duration) -> TestResult {
    if took < limit {
        Ok(())
    } else {
        Err(Failure::from(finished_late(took, limit, format!("{step} took {took:?}"))))
    }
}

/// Creates a violation from a format string.
macro_rules! failure {
    ($($message:tt)+) => {
        $crate::Failure::new($crate::failure::Kind::Violation, &format!($($message)+))
    };
}

/// Returns a violation from the enclosing function or closure.
macro_rules! bail {
    ($($message:tt)+) => {
        return Err(failure!($($message)+))
    };
}

/// Returns a violation from the enclosing function or closure unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            bail!($($message)+);
        }
    }};
}

/// Like `ensure!`, for a condition that the test needs and that the product does not guarantee. A
/// test that misses it is inconclusive, so check the guarantees that do not depend on it first.
macro_rules! precondition {
    ($condition:expr, $($message:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            let kind = $crate::failure::Kind::Inconclusive;
            return Err($crate::Failure::new(kind, &format!($($message)+)));
        }
    }};
}

#[test]
fn a_failure_reports_its_line_and_cause() {
    let parse = |text: &str| -> TestResult {
        let number: u8 = text.parse()?;
        ensure!(number > 1, "{number} is too small");
        Ok(())
    };
    let parse_line = line!() - 4;
    for (text, line, message) in [
        ("x", parse_line, "invalid digit found in string"),
        ("1", parse_line + 1, "1 is too small"),
    ] {
        let report = parse(text).unwrap_err().to_string();
        let location = format!("{}:{line}:", file!());
        assert!(report.starts_with(&location), "{report}");
        assert!(report.ends_with(message), "{report}");
    }
    assert!(parse("2").is_ok());
}
