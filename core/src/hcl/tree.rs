//! The syntax tree shared by HCL and JSON: nested items with their positions, and comments for the
//! formatter.

use std::fmt;

use super::error::{SyntaxError, SyntaxErrorKind};

/// A position in source text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position {
    /// The line number, starting at 1.
    pub line: u32,
    /// The column in characters, starting at 1.
    pub column: u32,
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, column {}", self.line, self.column)
    }
}

/// A parsed document.
pub struct Document {
    /// The top-level items in source order, including duplicate keys.
    pub items: Vec<Item>,
    /// The comments after the last item.
    pub comments: Vec<Comment>,
}

/// A comment as written, without trailing whitespace.
pub struct Comment {
    /// The text, including the comment markers.
    pub text: String,
    /// Whether the comment follows a token on the same line.
    pub same_line: bool,
    /// Whether a blank line precedes the comment.
    pub blank_before: bool,
}

/// An identifier or a string.
#[derive(Clone)]
pub struct Word {
    /// The decoded text.
    pub text: String,
    /// The source text, with quotes and escapes.
    pub raw: String,
    /// The start position.
    pub at: Position,
}

/// `key = value`, or `key "label" { … }`.
pub struct Item {
    /// The key.
    pub key: Word,
    /// The labels between the key and the block. Always empty in JSON.
    pub labels: Vec<Word>,
    /// The value. A block is represented as an object.
    pub node: Node,
    /// The surrounding comments and spacing.
    pub trivia: Trivia,
}

/// A value and its position.
pub struct Node {
    /// The start position.
    pub at: Position,
    /// The value.
    pub kind: NodeKind,
}

impl Node {
    /// Returns the object in `[{…}]`, which is how JSON can express one block, or else the node.
    pub fn without_block_list(&self) -> &Self {
        if let NodeKind::List(elements, _) = &self.kind
            && let [only] = elements.as_slice()
            && matches!(only.node.kind, NodeKind::Object(..))
        {
            return &only.node;
        }
        self
    }

    /// Returns whether the node is a heredoc, after which nothing may follow on the same line.
    pub(super) fn ends_line(&self) -> bool {
        matches!(&self.kind, NodeKind::Text(word) if word.raw.starts_with("<<"))
    }
}

/// A value.
pub enum NodeKind {
    /// `null`, in JSON.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// The source text of a number. Parse it with [`number`](super::number()).
    Number(String),
    /// A string or a heredoc.
    Text(Word),
    /// A list's elements, and the comments after the last one.
    List(Vec<Element>, Vec<Comment>),
    /// An object's items, and the comments after the last one.
    Object(Vec<Item>, Vec<Comment>),
}

/// An element of a list.
pub struct Element {
    /// The value.
    pub node: Node,
    /// The surrounding comments and spacing.
    pub trivia: Trivia,
}

/// The comments and spacing around an item or list element.
#[derive(Default)]
pub struct Trivia {
    /// Comments on the preceding lines.
    pub before: Vec<Comment>,
    /// Trailing comments on the last line.
    pub trailing: Vec<Comment>,
    /// Whether a blank line immediately precedes the item or element.
    pub blank_before: bool,
    /// See [`Node::ends_line`].
    pub(super) ends_line: bool,
}

impl Trivia {
    /// Attaches a comment that follows the item. It becomes a leading comment if it is on its own
    /// line, or if nothing more can follow on the item's last line.
    pub(super) fn add_trailing(&mut self, comment: Comment) {
        let ends_line = |last: &Comment| !last.text.starts_with("/*");
        let line_closed = self.ends_line || self.trailing.last().is_some_and(ends_line);
        if comment.same_line && !line_closed {
            self.trailing.push(comment);
        } else {
            self.before.push(comment);
        }
    }
}

/// A block in any of its forms: `key "label" { … }`, `"key": {"label": {…}}`, or an element of a
/// list of objects.
pub struct Block {
    /// The block's labels.
    pub labels: Vec<Word>,
    /// The start position.
    pub at: Position,
    /// The block's body.
    pub items: Vec<Item>,
}

impl Item {
    /// Converts this item to blocks with at least `labels` labels each. JSON has no labels, so
    /// missing ones are taken from the keys of nested objects.
    ///
    /// # Errors
    /// A value that should be a block is not an object.
    pub fn into_blocks(self, labels: usize) -> Result<Vec<Block>, SyntaxError> {
        let mut blocks = Vec::new();
        collect_blocks(self.labels, self.node, labels, &mut blocks)?;
        Ok(blocks)
    }
}

/// Flattens nested lists and objects into `blocks`. Recursion is bounded by the parser's nesting
/// limit.
fn collect_blocks(
    names: Vec<Word>,
    node: Node,
    labels: usize,
    blocks: &mut Vec<Block>,
) -> Result<(), SyntaxError> {
    let at = node.at;
    match node.kind {
        NodeKind::List(elements, _) => {
            for element in elements {
                collect_blocks(
                    names.iter().map(Word::copy).collect(),
                    element.node,
                    labels,
                    blocks,
                )?;
            }
        }
        NodeKind::Object(items, _) if names.len() >= labels => blocks.push(Block {
            labels: names,
            at,
            items,
        }),
        NodeKind::Object(items, _) => {
            for item in items {
                let mut names: Vec<Word> = names.iter().map(Word::copy).collect();
                names.push(item.key);
                names.extend(item.labels);
                collect_blocks(names, item.node, labels, blocks)?;
            }
        }
        _ => return Err(SyntaxErrorKind::Expected("a block: { … }").at(at)),
    }

    Ok(())
}

impl Word {
    fn copy(&self) -> Self {
        Self {
            text: self.text.clone(),
            raw: self.raw.clone(),
            at: self.at,
        }
    }
}
