//! Parses HCL version 1, as Vault and OpenBao accept it (a line may hold several attributes), and
//! the equivalent JSON. Both produce the same syntax tree, which configurations and policies share.
//!
//! This module handles only syntax, and every node records its source position. Tree types do not
//! implement `Debug`, so source text cannot leak into logs.

mod cursor;
mod error;
mod format;
mod json;
mod lexer;
mod number;
mod parser;
mod tree;

#[cfg(test)]
mod tests;

pub use error::{SyntaxError, SyntaxErrorKind};
pub use format::format;
pub use number::{Scalar, number};
pub use tree::{Block, Comment, Document, Element, Item, Node, NodeKind, Position, Trivia, Word};

/// Parses `text` as JSON if it starts with `{`, and otherwise as HCL. Ignores a leading byte order
/// mark and trailing NUL or Ctrl-Z characters, which some editors add.
///
/// # Errors
/// Returns the first syntax error and its position.
pub fn read(text: &str) -> Result<Document, SyntaxError> {
    let text = strip_editor_artifacts(text);
    if is_json(text) {
        json::read(text)
    } else {
        parser::read(text)
    }
}

/// Returns whether [`read`] would parse `text` as JSON.
pub fn is_json(text: &str) -> bool {
    strip_editor_artifacts(text).trim_start().starts_with('{')
}

fn strip_editor_artifacts(text: &str) -> &str {
    crate::types::text::without_bom(text).trim_end_matches(['\0', '\u{1a}'])
}
