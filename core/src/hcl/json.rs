//! Parses JSON into the same tree as HCL. Duplicate keys are preserved. Recursion is bounded by
//! [`HCL_NESTING_MAX`].
//!
//! jiter reads only the strings. Stored policies may have syntax that JSON parsers reject: trailing
//! commas, numbers such as `1.` and `-.5`, and tabs in strings.

use jiter::{Jiter, JiterErrorType, JsonErrorType};

use super::cursor::Cursor;
use super::error::{SyntaxError, SyntaxErrorKind as Kind};
use super::number::number;
use super::tree::{Document, Element, Item, Node, NodeKind, Trivia, Word};
use crate::types::limits::HCL_NESTING_MAX;

pub(super) fn read(text: &str) -> Result<Document, SyntaxError> {
    let mut parser = Parser {
        cursor: Cursor::new(text),
        without_tabs: &text.replace('\t', " "),
    };
    let node = parser.node(0)?;
    match (node.kind, parser.peek()) {
        (NodeKind::Object(items, _), None) => Ok(Document {
            items,
            comments: Vec::new(),
        }),
        (NodeKind::Object(..), Some(_)) => Err(parser.expected("end of input")),
        _ => Err(parser.expected("an object")),
    }
}

struct Parser<'t> {
    cursor: Cursor<'t>,
    /// The whole text with a space for each tab, in which jiter finds the end of a string.
    without_tabs: &'t str,
}

impl Parser<'_> {
    fn expected(&self, what: &'static str) -> SyntaxError {
        Kind::Expected(what).at(self.cursor.position())
    }

    /// Skips whitespace and returns the next character without consuming it.
    fn peek(&mut self) -> Option<char> {
        self.cursor.skip_space();
        self.cursor.peek()
    }

    fn eat(&mut self, punctuation: char) -> bool {
        let found = self.peek() == Some(punctuation);
        if found {
            self.cursor.next();
        }
        found
    }

    fn node(&mut self, depth: usize) -> Result<Node, SyntaxError> {
        let first = self.peek();
        let at = self.cursor.position();
        if depth > HCL_NESTING_MAX {
            return Err(Kind::TooDeep.at(at));
        }
        let kind = match first {
            Some('{') => NodeKind::Object(self.object(depth)?, Vec::new()),
            Some('[') => NodeKind::List(self.list(depth)?, Vec::new()),
            Some('"') => NodeKind::Text(self.text()?),
            Some('-' | '0'..='9') => self.number()?,
            _ => self.literal()?,
        };
        Ok(Node { at, kind })
    }

    /// Parses an object. Like Vault and OpenBao, accepts a trailing comma.
    fn object(&mut self, depth: usize) -> Result<Vec<Item>, SyntaxError> {
        self.cursor.next();
        let mut items = Vec::new();
        while !self.eat('}') {
            if self.peek() != Some('"') {
                return Err(self.expected("a key in double quotes"));
            }
            let key = self.text()?;
            if !self.eat(':') {
                return Err(self.expected("\":\""));
            }

            let node = self.node(depth + 1)?;
            items.push(Item {
                key,
                labels: Vec::new(),
                node,
                trivia: Trivia::default(),
            });

            if !self.eat(',') && self.peek() != Some('}') {
                return Err(self.expected("\",\" or \"}\""));
            }
        }

        Ok(items)
    }

    fn list(&mut self, depth: usize) -> Result<Vec<Element>, SyntaxError> {
        self.cursor.next();
        let mut elements = Vec::new();
        while !self.eat(']') {
            let node = self.node(depth + 1)?;
            let trivia = Trivia::default();
            elements.push(Element { node, trivia });
            if !self.eat(',') && self.peek() != Some(']') {
                return Err(self.expected("\",\" or \"]\""));
            }
        }
        Ok(elements)
    }

    fn number(&mut self) -> Result<NodeKind, SyntaxError> {
        let error = self.expected("a number");
        let is_number_char = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '+');
        let text = self.cursor.take_while(is_number_char);
        let digits = text.strip_prefix('-').unwrap_or(text);
        let mut bytes = digits.bytes();
        // Reject HCL's octal and hexadecimal forms, which are not valid JSON.
        let is_radix_marker = |byte: u8| byte.is_ascii_digit() || matches!(byte, b'x' | b'X');
        if bytes.next() == Some(b'0') && bytes.next().is_some_and(is_radix_marker)
            || number(text).is_none()
        {
            return Err(error);
        }
        Ok(NodeKind::Number(text.to_owned()))
    }

    fn literal(&mut self) -> Result<NodeKind, SyntaxError> {
        for (word, kind) in [
            ("true", NodeKind::Bool(true)),
            ("false", NodeKind::Bool(false)),
            ("null", NodeKind::Null),
        ] {
            if self.cursor.eat(word) {
                return Ok(kind);
            }
        }
        match self.cursor.peek() {
            Some(c) if !c.is_alphanumeric() => {
                Err(Kind::unexpected_character(c).at(self.cursor.position()))
            }
            _ => Err(self.expected("a value")),
        }
    }

    fn text(&mut self) -> Result<Word, SyntaxError> {
        let at = self.cursor.position();
        let length = self.string_length()?;
        let raw = self.cursor.take(length).to_owned();

        let escaped = raw.replace('\t', "\\t");
        let text = Jiter::new(&escaped).next_str().map(str::to_owned);
        let text = text.map_err(|_| Kind::Escape.at(at))?;
        Ok(Word { text, raw, at })
    }

    /// Validates the string at the cursor, and returns its length in bytes with its quotes.
    fn string_length(&mut self) -> Result<usize, SyntaxError> {
        let at = self.cursor.position();
        let start = self.without_tabs.len() - self.cursor.rest().len();
        let rest = self.without_tabs.get(start..).unwrap_or_default();

        let mut parser = Jiter::new(rest);
        let Err(error) = parser.next_bytes() else {
            return Ok(parser.current_index());
        };

        self.cursor.take(rest.floor_char_boundary(error.index));
        let kind = match error.error_type {
            JiterErrorType::JsonError(JsonErrorType::EofWhileParsingString) => {
                return Err(Kind::Unterminated("string").at(at));
            }
            JiterErrorType::JsonError(JsonErrorType::ControlCharacterWhileParsingString) => {
                if self.cursor.peek() == Some('\n') {
                    return Err(Kind::Unterminated("string").at(at));
                }
                Kind::Character("unexpected control character; escape it")
            }
            _ => Kind::Escape,
        };
        Err(kind.at(self.cursor.position()))
    }
}
