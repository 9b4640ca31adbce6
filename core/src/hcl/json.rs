//! Parses JSON into the same tree as HCL. Duplicate keys are preserved. Recursion is bounded by
//! [`HCL_NESTING_MAX`].

use super::cursor::Cursor;
use super::error::{SyntaxError, SyntaxErrorKind as Kind};
use super::number::number;
use super::tree::{Document, Element, Item, Node, NodeKind, Trivia, Word};
use crate::types::limits::HCL_NESTING_MAX;

pub(super) fn read(text: &str) -> Result<Document, SyntaxError> {
    let mut parser = Parser {
        cursor: Cursor::new(text),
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
        let start = self.cursor.rest();
        self.cursor.next();

        let mut text = String::new();
        loop {
            let position = self.cursor.position();
            match self.cursor.next() {
                None | Some('\n') => return Err(Kind::Unterminated("string").at(at)),
                Some('"') => break,
                Some('\\') => text.push(self.escape()?),
                Some(c @ '\0'..='\x1f') if c != '\t' => {
                    return Err(
                        Kind::Character("unexpected control character; escape it").at(position)
                    );
                }
                Some(c) => text.push(c),
            }
        }

        let raw = self.cursor.since(start).to_owned();
        Ok(Word { text, raw, at })
    }

    fn escape(&mut self) -> Result<char, SyntaxError> {
        let error = Kind::Escape.at(self.cursor.position());
        let found = match self.cursor.next() {
            Some(c @ ('"' | '\\' | '/')) => Some(c),
            Some('b') => Some('\u{8}'),
            Some('f') => Some('\u{c}'),
            Some('n') => Some('\n'),
            Some('r') => Some('\r'),
            Some('t') => Some('\t'),
            Some('u') => self.unicode(),
            _ => None,
        };
        found.ok_or(error)
    }

    /// Parses the four hexadecimal digits of a `\u` escape, or a surrogate pair of two escapes.
    fn unicode(&mut self) -> Option<char> {
        let first = self.cursor.digits(4, 16)?;
        if !(0xd800..0xdc00).contains(&first) {
            return char::from_u32(first);
        }
        if !self.cursor.eat("\\u") {
            return None;
        }
        let second = self.cursor.digits(4, 16)?;
        let low = second.checked_sub(0xdc00).filter(|low| *low < 0x400)?;
        char::from_u32(0x1_0000 + ((first - 0xd800) << 10) + low)
    }
}
