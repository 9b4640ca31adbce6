//! Command failures: the error message and the exit code.

use tenure_client::{Error, ErrorKind, MfaRequirement};

use crate::{console::Console, env::Env, hint, interrupt, vault_phrase};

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
    /// The exit code under the name `vault`.
    vault_code: u8,
    vault_phrase: Option<Box<str>>,
    is_no_value: bool,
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
            vault_code: code,
            vault_phrase: None,
            is_no_value: false,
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
        let vault_code = match error.kind() {
            ErrorKind::Connect | ErrorKind::Transport | ErrorKind::Deadline => code::REJECTED,
            _ => code,
        };

        let failure = Self {
            vault_code,
            message: Some(format!("Error {action}: {error}")),
            mfa_requirement: error.mfa_requirement().cloned(),
            ..Self::quiet(code)
        };
        failure.with_hint(error)
    }

    /// Like [`Self::call`], and names the request's path.
    pub(crate) fn call_at(action: &str, path: &str, error: &Error) -> Self {
        Self::call(&format!("{action} {}", without_value(path)), error)
    }

    /// Sets the words that Vault's CLI prints for this failure.
    pub(crate) fn with_vault_phrase(mut self, phrase: Option<String>) -> Self {
        self.vault_phrase = phrase.map(String::into_boxed_str);
        self
    }

    /// Selects Vault's phrase for a request to `path`, for errors whose phrase depends on it.
    pub(crate) fn for_route(self, path: &str, error: &Error) -> Self {
        self.with_vault_phrase(vault_phrase::for_error(error, path))
    }

    /// Like [`Self::for_route`], for a read or a list.
    pub(crate) fn for_read(self, path: &str, error: &Error) -> Self {
        // Vault reports a missing mount as an error under `sys/`.
        let is_mount_error = path.starts_with("sys/") && error.reason() == Some("MOUNT_NOT_FOUND");

        if vault_phrase::is_absent(error) && !is_mount_error {
            self.no_value_at(path)
        } else {
            self.for_route(path, error)
        }
    }

    /// Marks the failure as a read or list that found nothing.
    pub(crate) fn no_value_at(mut self, path: &str) -> Self {
        self.is_no_value = true;
        self.with_vault_phrase(Some(format!("No value found at {}", without_value(path))))
    }

    pub(crate) fn is_no_value(&self) -> bool {
        self.is_no_value
    }

    /// Gives the failure the exit code of Ctrl-C, if that was pressed.
    pub(crate) fn or_interrupted(self) -> Self {
        if !interrupt::is_requested() {
            return self;
        }

        Self {
            code: code::INTERRUPTED,
            vault_code: code::INTERRUPTED,
            ..self
        }
    }

    /// Sets the exit code under the name `vault`.
    pub(crate) fn with_vault_code(self, vault_code: u8) -> Self {
        Self { vault_code, ..self }
    }

    /// Prints the failure, and returns the exit code.
    pub(crate) fn report(&self, env: &Env, console: &mut Console) -> u8 {
        if let Some(message) = &self.message {
            console.error(message);

            match self
                .vault_phrase
                .as_deref()
                .filter(|phrase| !message.contains(phrase))
            {
                Some(phrase) if env.is_vault() => console.error(phrase),
                Some(phrase) => console.error(&format!("Equivalent Vault error: {phrase}")),
                None => {}
            }
        }

        if env.is_vault() {
            self.vault_code
        } else {
            self.code
        }
    }

    /// Appends the troubleshooting hints and Vault's phrase for `error`, if there are any.
    pub(crate) fn with_hint(self, error: &Error) -> Self {
        let notes = [hint::for_outcome(error), hint::for_error(error)];
        notes
            .into_iter()
            .flatten()
            .fold(self.for_route("", error), Self::with_note)
    }

    /// Returns the failure with only its exit code.
    pub(crate) fn without_message(self) -> Self {
        Self {
            message: None,
            ..self
        }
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

/// Omits anything after `=` in a path, because it may be a secret: if the user forgot the path, the
/// first `key=value` argument is parsed as the path.
fn without_value(path: &str) -> String {
    match path.split_once('=') {
        Some((start, _)) => format!("{start}=..."),
        None => path.to_owned(),
    }
}
