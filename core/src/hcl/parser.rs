//! Parses HCL tokens into a tree. Recursion is bounded by [`HCL_NESTING_MAX`].

use super::error::{SyntaxError, SyntaxErrorKind as Kind};
use super::lexer::{Lexer, Token, TokenKind};
use super::tree::{Comment, Document, Element, Item, Node, NodeKind, Notes, Word};
use crate::types::limits::HCL_NESTING_MAX;

pub(super) fn read(text: &str) -> Result<Document, SyntaxError> {
    let mut lexer = Lexer::new(text);
    let token = lexer.next()?;
    let mut parser = Parser { lexer, token };
    let (items, comments) = parser.items(0)?;
    match parser.token.kind {
        TokenKind::End => Ok(Document { items, comments }),
        _ => Err(parser.expected("a key")),
    }
}

/// The error for a bare word in the position of a value.
const UNQUOTED: Kind = Kind::Expected("a value (strings must be in double quotes)");

struct Parser<'t> {
    lexer: Lexer<'t>,
    token: Token,
}

impl Parser<'_> {
    fn expected(&self, what: &'static str) -> SyntaxError {
        Kind::Expected(what).at(self.token.at)
    }

    fn advance(&mut self) -> Result<Token, SyntaxError> {
        let next = self.lexer.next()?;
        Ok(std::mem::replace(&mut self.token, next))
    }

    fn at(&self, mark: char) -> bool {
        matches!(self.token.kind, TokenKind::Mark(found) if found == mark)
    }

    /// Moves comments from the middle of an item to before it.
    fn gather(&mut self, notes: &mut Notes) {
        notes.before.append(&mut self.token.comments);
    }

    /// Parses items up to a `}` or the end of input, which it does not consume.
    fn items(&mut self, depth: usize) -> Result<(Vec<Item>, Vec<Comment>), SyntaxError> {
        let mut items: Vec<Item> = Vec::new();
        loop {
            let notes = self.begin(items.last_mut().map(|item| &mut item.notes));
            let key = match &self.token.kind {
                TokenKind::End | TokenKind::Mark('}') => return Ok((items, notes.before)),
                TokenKind::Ident(_) | TokenKind::Text(_) => self.word()?,
                _ => return Err(self.expected("a key")),
            };
            let mut item = self.item(key, notes, depth)?;
            if self.at(',') {
                self.comma(&mut item.notes)?;
            }
            items.push(item);
        }
    }

    /// Collects the comments before the next item or element. Comments on the previous one's last
    /// line are attached to that one instead.
    fn begin(&mut self, last: Option<&mut Notes>) -> Notes {
        let mut before = std::mem::take(&mut self.token.comments);
        if let Some(last) = last {
            let split = before
                .iter()
                .take_while(|comment| comment.same_line)
                .count();
            before
                .drain(..split)
                .for_each(|comment| last.add_behind(comment));
        }
        Notes {
            before,
            behind: Vec::new(),
            blank_before: self.token.blank_before,
            ends_line: false,
        }
    }

    fn comma(&mut self, notes: &mut Notes) -> Result<(), SyntaxError> {
        let comma = self.advance()?;
        let comments = comma.comments.into_iter();
        comments.for_each(|comment| notes.add_behind(comment));
        Ok(())
    }

    fn word(&mut self) -> Result<Word, SyntaxError> {
        match self.advance()?.kind {
            TokenKind::Ident(word) | TokenKind::Text(word) => Ok(word),
            _ => Err(self.expected("a key")),
        }
    }

    fn item(&mut self, key: Word, mut notes: Notes, depth: usize) -> Result<Item, SyntaxError> {
        let mut labels = Vec::new();
        loop {
            self.gather(&mut notes);
            match &self.token.kind {
                TokenKind::Ident(_) | TokenKind::Text(_) => labels.push(self.word()?),
                TokenKind::Mark('=') if labels.is_empty() => break,
                TokenKind::Mark('{') => break,
                _ if labels.is_empty() => return Err(self.expected("\"=\" or \"{\"")),
                _ => return Err(self.expected("\"{\"")),
            }
        }
        if self.at('=') {
            self.advance()?;
            self.gather(&mut notes);
        }
        let node = self.node(depth)?;
        notes.ends_line = node.ends_line();
        Ok(Item {
            key,
            labels,
            node,
            notes,
        })
    }

    fn node(&mut self, depth: usize) -> Result<Node, SyntaxError> {
        let at = self.token.at;
        if depth >= HCL_NESTING_MAX {
            return Err(Kind::TooDeep.at(at));
        }
        let kind = match &self.token.kind {
            TokenKind::Mark('{') => {
                self.advance()?;
                let (items, comments) = self.items(depth + 1)?;
                self.close('}', "\"}\"")?;
                NodeKind::Object(items, comments)
            }
            TokenKind::Mark('[') => self.list(depth)?,
            TokenKind::Mark(_) | TokenKind::End => return Err(self.expected("a value")),
            _ => self.scalar()?,
        };
        Ok(Node { at, kind })
    }

    fn scalar(&mut self) -> Result<NodeKind, SyntaxError> {
        let token = self.advance()?;
        match token.kind {
            TokenKind::Number(number) => Ok(NodeKind::Number(number)),
            TokenKind::Text(word) | TokenKind::Heredoc(word) => Ok(NodeKind::Text(word)),
            TokenKind::Ident(word) if word.text == "true" => Ok(NodeKind::Bool(true)),
            TokenKind::Ident(word) if word.text == "false" => Ok(NodeKind::Bool(false)),
            _ => Err(UNQUOTED.at(token.at)),
        }
    }

    fn list(&mut self, depth: usize) -> Result<NodeKind, SyntaxError> {
        self.advance()?;
        let mut elements: Vec<Element> = Vec::new();
        loop {
            let mut notes = self.begin(elements.last_mut().map(|element| &mut element.notes));
            while self.at(',') {
                self.advance()?;
                self.gather(&mut notes);
            }
            if self.at(']') {
                self.advance()?;
                return Ok(NodeKind::List(elements, notes.before));
            }
            let node = self.node(depth + 1)?;
            notes.ends_line = node.ends_line();
            let mut element = Element { node, notes };
            if self.at(',') {
                self.comma(&mut element.notes)?;
            } else if !self.at(']') {
                return Err(self.expected("\",\" or \"]\""));
            }
            elements.push(element);
        }
    }

    fn close(&mut self, mark: char, what: &'static str) -> Result<(), SyntaxError> {
        if !self.at(mark) {
            return Err(self.expected(what));
        }
        self.advance()?;
        Ok(())
    }
}
