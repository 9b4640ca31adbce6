//! Command failures: the error message and the exit code.

use tenure_client::{Error, ErrorKind, MfaRequirement};

use crate::hint;

/// Exit codes. Scripts rely on them.
pub(crate) mod code {
    /// Success. For `status`: unsealed.
    pub(crate) const OK: u8 = 0;
    /// A usage, local or connection error.
    pub(crate) const LOCAL: u8 = 1;
    /// The server rejected the request or found nothing. For `status`: sealed or uninitialized.
    pub(crate) const REJECTED: u8 = 2;
    /// The program of `run` cannot be executed.
    pub(crate) const NOT_EXECUTABLE: u8 = 126;
    /// Unknown command, or the program of `run` was not found.
    pub(crate) const UNKNOWN_COMMAND: u8 = 127;
    /// Interrupted by Ctrl-C: 128 + SIGINT.
    pub(crate) const INTERRUPTED: u8 = 130;
}

/// A command failure, with its exit code and an optional message.
#[derive(Debug)]
pub(crate) struct Failure {
    code: u8,
    message: Option<String>,
    mfa_requirement: Option<MfaRequirement>,
}

impl Failure {
    /// Creates a local failure, such as an invalid flag, file or environment variable.
    pub(crate) fn local(message: impl Into<String>) -> Self {
        Self {
            message: Some(message.into()),
            ..Self::quiet(code::LOCAL)
        }
    }

    /// Creates the failure for a command that does not exist.
    pub(crate) fn unknown_command(message: String) -> Self {
        Self {
            message: Some(message),
            ..Self::quiet(code::UNKNOWN_COMMAND)
        }
    }

    /// Creates the failure for a request that found nothing.
    pub(crate) fn not_found(message: impl Into<String>) -> Self {
        Self::rejected(message)
    }

    /// Creates the failure for a request that the server declined without returning an error.
    pub(crate) fn rejected(message: impl Into<String>) -> Self {
        Self {
            message: Some(message.into()),
            ..Self::quiet(code::REJECTED)
        }
    }

    /// Creates a failure that exits without a message.
    pub(crate) fn quiet(code: u8) -> Self {
        Self {
            code,
            message: None,
            mfa_requirement: None,
        }
    }

    /// Creates the failure for a failed request. `action` describes it, such as "creating token".
    pub(crate) fn call(action: &str, error: &Error) -> Self {
        let code = match error.kind() {
            ErrorKind::Server => code::REJECTED,
            _ => code::LOCAL,
        };
        let failure = Self {
            code,
            message: Some(format!("Error {action}: {error}")),
            mfa_requirement: error.mfa_requirement().cloned(),
        };
        failure.with_hint(error)
    }

    /// Like [`Self::call`], and names the request's path. Anything after `=` is omitted because it
    /// may be a secret: if the user forgot the path, the first `key=value` argument is parsed as
    /// the path.
    pub(crate) fn call_at(action: &str, path: &str, error: &Error) -> Self {
        match path.split_once('=') {
            Some((start, _)) => Self::call(&format!("{action} {start}=..."), error),
            None => Self::call(&format!("{action} {path}"), error),
        }
    }

    /// Appends the troubleshooting hints for `error`, if there are any.
    pub(crate) fn with_hint(self, error: &Error) -> Self {
        let notes = [hint::for_outcome(error), hint::for_error(error)];
        notes.into_iter().flatten().fold(self, Self::with_note)
    }

    /// Appends a paragraph to the message.
    pub(crate) fn with_note(mut self, note: &str) -> Self {
        if let Some(message) = &mut self.message {
            message.push_str("\n\n");
            message.push_str(note);
        }
        self
    }

    /// Returns the second factor with which a failed login can still be completed.
    pub(crate) fn mfa_requirement(&self) -> Option<&MfaRequirement> {
        self.mfa_requirement.as_ref()
    }

    pub(crate) fn code(&self) -> u8 {
        self.code
    }

    pub(crate) fn message(&self) -> Option<&str> {
        self.message.as_deref()
    }
}
