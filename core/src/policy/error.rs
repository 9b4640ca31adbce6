//! Policy parse errors. `Display` is for the policy's author and may quote the text. `Debug` could
//! reach a log, so it does not.

use std::fmt;

use super::template::TemplateError;
use crate::hcl::{Position, SyntaxError, SyntaxErrorKind};
use crate::types::PolicyNameError;
use crate::types::TtlError;
use crate::types::limits::{
    EVENT_PATTERN_BYTES_MAX, POLICY_PARAMETERS_MAX, POLICY_PATH_BYTES_MAX, POLICY_PATHS_MAX,
    POLICY_TEXT_BYTES_MAX,
};

/// An error in a policy's text, with its location.
pub struct PolicyError {
    pub(super) kind: PolicyErrorKind,
    pub(super) at: Option<Position>,
    pub(super) path: Option<String>,
    pub(super) word: Option<String>,
}

/// The kind of a [`PolicyError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PolicyErrorKind {
    /// The text exceeds [`POLICY_TEXT_BYTES_MAX`].
    #[error("a policy must not exceed {POLICY_TEXT_BYTES_MAX} bytes")]
    TextTooLong,
    /// The number of rules exceeds [`POLICY_PATHS_MAX`].
    #[error("a policy must not have more than {POLICY_PATHS_MAX} paths")]
    TooManyPaths,
    /// A path exceeds [`POLICY_PATH_BYTES_MAX`].
    #[error("a policy path must not exceed {POLICY_PATH_BYTES_MAX} bytes")]
    PathTooLong,
    /// A list or parameter map exceeds [`POLICY_PARAMETERS_MAX`].
    #[error(
        "a list or parameter map in a rule must not have more than {POLICY_PARAMETERS_MAX} \
         entries"
    )]
    TooManyParameters,
    /// A pattern exceeds [`EVENT_PATTERN_BYTES_MAX`].
    #[error("a pattern in subscribe_event_types must not exceed {EVENT_PATTERN_BYTES_MAX} bytes")]
    EventPatternTooLong,
    /// The input is not base64, or does not decode to UTF-8.
    #[error("not valid base64-encoded UTF-8 text")]
    Base64,
    /// The text is not valid HCL or JSON.
    #[error("syntax error: {0}")]
    Syntax(#[from] SyntaxErrorKind),
    /// An unknown key.
    #[error("unknown key")]
    UnknownKey,
    /// A key appears twice.
    #[error("duplicate key")]
    DuplicateKey,
    /// An unknown capability.
    #[error("unknown capability")]
    UnknownCapability,
    /// An unknown value for the legacy `policy` key.
    #[error("unknown policy")]
    UnknownLegacy,
    /// A rule that restricts access has two paths.
    #[error("a rule takes only one path, so the second path would not be denied")]
    SecondPath,
    /// A value of the wrong type.
    #[error("the value must be {0}")]
    Type(&'static str),
    /// An invalid path.
    #[error(transparent)]
    Path(#[from] TemplateError),
    /// An invalid duration.
    #[error(transparent)]
    Ttl(#[from] TtlError),
    /// The maximum wrapping TTL is below the minimum.
    #[error("max_wrapping_ttl must not be less than min_wrapping_ttl")]
    WrappingBounds,
    /// An invalid policy name.
    #[error(transparent)]
    Name(#[from] PolicyNameError),
    /// The text names the policy `root`.
    #[error("the root policy is built in and cannot be written")]
    Root,
    /// Formatting was requested for a JSON policy.
    #[error("JSON policies cannot be formatted; write the policy in HCL")]
    CannotFormatJson,
}

impl PolicyError {
    /// Returns the kind of error.
    pub const fn kind(&self) -> PolicyErrorKind {
        self.kind
    }

    /// Returns the line number, starting at 1, if the error has a position.
    pub fn line(&self) -> Option<u32> {
        self.at.map(|at| at.line)
    }

    /// Returns the column in characters, starting at 1, if the error has a position.
    pub fn column(&self) -> Option<u32> {
        self.at.map(|at| at.column)
    }

    /// Returns the path of the rule that contains the error, as written.
    pub fn path(&self) -> Option<&str> {
        self.path.as_deref()
    }

    pub(super) fn at(at: Position, kind: impl Into<PolicyErrorKind>) -> Self {
        Self {
            at: Some(at),
            ..Self::from(kind.into())
        }
    }

    pub(super) fn with_word(mut self, word: &str) -> Self {
        self.word = Some(word.to_owned());
        self
    }

    pub(super) fn in_path(mut self, path: &str) -> Self {
        self.path = Some(path.to_owned());
        self
    }
}

impl From<PolicyErrorKind> for PolicyError {
    fn from(kind: PolicyErrorKind) -> Self {
        Self {
            kind,
            at: None,
            path: None,
            word: None,
        }
    }
}

impl From<SyntaxError> for PolicyError {
    fn from(error: SyntaxError) -> Self {
        Self::at(error.at, error.kind)
    }
}

/// The maximum number of characters that an error quotes from a path or word.
const WORD_CHARS_MAX: usize = 80;

impl fmt::Display for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let truncate = |text: &str| text.chars().take(WORD_CHARS_MAX).collect::<String>();
        if let Some(at) = self.at {
            write!(f, "{at}: ")?;
        }
        if let Some(path) = &self.path {
            write!(f, "path {:?}: ", truncate(path))?;
        }
        write!(f, "{}", self.kind)?;
        if let Some(word) = &self.word {
            write!(f, " ({:?})", truncate(word))?;
        }

        let choices = match self.kind {
            PolicyErrorKind::UnknownCapability => {
                "create, read, update, patch, delete, list, scan, subscribe, sudo, deny"
            }
            PolicyErrorKind::UnknownLegacy => "read, write, sudo, deny",
            _ => return Ok(()),
        };
        write!(f, "; must be one of {choices}")
    }
}

impl fmt::Debug for PolicyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PolicyError")
            .field("kind", &self.kind)
            .field("at", &self.at)
            .finish_non_exhaustive()
    }
}

impl std::error::Error for PolicyError {}
