//! The error type of the end-to-end tests, and the macros that create it.

use std::error::Error;
use std::fmt;
use std::panic::Location;

/// The result of a test or of one of its steps.
pub type TestResult<T = ()> = Result<T, Failure>;

/// Why a test failed, and where. `?` converts any error or string, and records its own line.
///
/// It does not implement [`Error`], because the conversion would then overlap with `From<Self>`.
pub struct Failure {
    /// The description, without the location.
    pub message: String,
    location: &'static Location<'static>,
}

impl<E: Into<Box<dyn Error>>> From<E> for Failure {
    #[track_caller]
    fn from(error: E) -> Self {
        Self { message: error.into().to_string(), location: Location::caller() }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.location, self.message)
    }
}

impl fmt::Debug for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, formatter)
    }
}

/// Creates a [`Failure`] from a format string.
macro_rules! failure {
    ($($message:tt)+) => {
        $crate::Failure::from(format!($($message)+))
    };
}

/// Returns a [`Failure`] from the enclosing function or closure.
macro_rules! bail {
    ($($message:tt)+) => {
        return Err(failure!($($message)+))
    };
}

/// Returns a [`Failure`] from the enclosing function or closure unless the condition holds.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {{
        let holds: bool = $condition;
        if !holds {
            bail!($($message)+);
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
