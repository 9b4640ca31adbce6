//! The failures of a migration. Their messages never contain a secret.

use std::borrow::Cow;

/// The result of one step.
pub(crate) type Result<T> = std::result::Result<T, Error>;

/// Why a migration did not start, as a complete message.
#[derive(Debug)]
pub enum SetupError {
    /// A cluster is unreachable or unsuitable, or the state file is unusable.
    Local(String),
    /// A request to Tenure failed.
    Rejected(String),
}

/// Why an object was not copied, and what the user can do about it.
#[derive(Clone, Debug)]
pub(crate) struct Error {
    pub problem: String,
    pub remedy: Cow<'static, str>,
    /// Whether later steps would fail too, so that the migration must stop.
    pub is_fatal: bool,
    /// Whether Tenure cannot hold the object as the source has it, so that an earlier copy is out
    /// of date. Conflicts and outages are not rejections.
    pub is_rejection: bool,
    /// The HTTP status, if a server rejected a request.
    pub status: Option<u16>,
}

impl Error {
    pub fn new(problem: impl Into<String>, remedy: impl Into<Cow<'static, str>>) -> Self {
        Self {
            problem: problem.into(),
            remedy: remedy.into(),
            is_fatal: false,
            is_rejection: false,
            status: None,
        }
    }

    /// Creates the error for an object that Tenure cannot hold.
    pub fn rejection(problem: impl Into<String>, remedy: impl Into<Cow<'static, str>>) -> Self {
        Self {
            is_rejection: true,
            ..Self::new(problem, remedy)
        }
    }

    /// Creates an error that stops the migration.
    pub fn fatal(problem: impl Into<String>) -> Self {
        let remedy = "The migration stopped here. Fix the cause, and run it again to resume.";
        Self {
            is_fatal: true,
            ..Self::new(problem, remedy)
        }
    }

    /// Creates the error for a response that cannot be parsed. The parser's own message is dropped,
    /// because it may quote a secret.
    pub fn malformed() -> Self {
        Self::new(
            "A response is not in the format of Vault's API.",
            "Check that both addresses lead to the servers themselves, or copy this by hand.",
        )
    }

    /// Creates the error for an object that changed or disappeared while it was being read.
    pub fn source_changed() -> Self {
        Self::new(
            "It changed on the source while it was being copied.",
            "Run the migration again.",
        )
    }

    /// Creates the error for a copy that does not read back as it was written.
    pub fn not_verified(difference: &str) -> Self {
        Self::rejection(
            format!("Verification failed: the copy differs from the source in {difference}."),
            "Check that no client writes to it in Tenure, and run the migration again. If it \
             still differs, review the copy and skip it with -exclude.",
        )
    }
}
