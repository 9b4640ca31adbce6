//! Syntax errors and their positions. Messages never quote the source text.

use std::fmt;

use super::tree::Position;
use crate::types::limits::HCL_NESTING_MAX;

/// A syntax error and its position.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyntaxError {
    /// The position of the error.
    pub at: Position,
    /// The kind of error.
    pub kind: SyntaxErrorKind,
}

/// The kind of a syntax error.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SyntaxErrorKind {
    /// A different token was expected.
    #[error("expected {0}")]
    Expected(&'static str),
    /// A string, comment or heredoc is not terminated.
    #[error("unterminated {0}")]
    Unterminated(&'static str),
    /// An unexpected character. The message suggests a fix.
    #[error("{0}")]
    Character(&'static str),
    /// An unknown escape sequence.
    #[error("unknown escape sequence in a string; write a backslash as \\\\")]
    Escape,
    /// The nesting exceeds [`HCL_NESTING_MAX`].
    #[error("nested more than {HCL_NESTING_MAX} levels deep")]
    TooDeep,
}

impl SyntaxErrorKind {
    pub(super) const fn at(self, at: Position) -> SyntaxError {
        SyntaxError { at, kind: self }
    }

    /// Returns the error for a character that cannot start a token. Editors and web pages often
    /// substitute look-alike characters, so those get specific hints.
    pub(super) const fn unexpected_character(c: char) -> Self {
        Self::Character(match c {
            '\u{201c}' | '\u{201d}' | '\u{201e}' | '\u{ab}' | '\u{bb}' | '\u{2018}'
            | '\u{2019}' => "unexpected typographic quote; use \"",
            '\'' | '`' => "strings must be in double quotes; use \"",
            '\u{a0}' | '\u{2007}' | '\u{202f}' => "unexpected no-break space; use a regular space",
            '\u{200b}' | '\u{feff}' | '\u{2060}' => "unexpected invisible character; delete it",
            '\u{2010}'..='\u{2015}' | '\u{2212}' => "unexpected typographic dash; use -",
            '\0' => "unexpected NUL character; check that the text is encoded as UTF-8",
            ':' => {
                "unexpected \":\"; use \"=\" between a key and its value, unless the whole \
                 document is JSON"
            }
            ';' => "unexpected \";\"; separate attributes with a newline, a space or a comma",
            _ => "unexpected character",
        })
    }
}

impl fmt::Display for SyntaxError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.at, self.kind)
    }
}

impl std::error::Error for SyntaxError {}
