//! Parses HCL tokens into a tree. Recursion is bounded by [`HCL_NESTING_MAX`].

use super::error::{SyntaxError, SyntaxErrorKind as Kind};
use super::lexer::{Lexer, Token, TokenKind};
use super::tree::{Comment, Document, Element, Item, Node, NodeKind, Trivia, Word};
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
    fn expected(&self, expected: &'static str) -> SyntaxError {
        Kind::Expected(expected).at(self.token.at)
    }

    fn advance(&mut self) -> Result<Token, SyntaxError> {
        let next = self.lexer.next()?;
        Ok(std::mem::replace(&mut self.token, next))
    }

    fn at_punct(&self, punctuation: char) -> bool {
        matches!(self.token.kind, TokenKind::Punct(found) if found == punctuation)
    }

    /// Moves comments from the middle of an item to before it.
    fn hoist_comments(&mut self, trivia: &mut Trivia) {
        trivia.before.append(&mut self.token.comments);
    }

    /// Parses items up to a `}` or the end of input, which it does not consume.
    fn items(&mut self, depth: usize) -> Result<(Vec<Item>, Vec<Comment>), SyntaxError> {
        let mut items: Vec<Item> = Vec::new();
        loop {
            let trivia = self.leading_trivia(items.last_mut().map(|item| &mut item.trivia));
            let key = match &self.token.kind {
                TokenKind::End | TokenKind::Punct('}') => return Ok((items, trivia.before)),
                TokenKind::Ident(_) | TokenKind::Text(_) => self.word()?,
                _ => return Err(self.expected("a key")),
            };
            let mut item = self.item(key, trivia, depth)?;
            if self.at_punct(',') {
                self.comma(&mut item.trivia)?;
            }
            items.push(item);
        }
    }

    /// Collects the comments before the next item or element. Comments on the previous one's last
    /// line are attached to that one instead.
    fn leading_trivia(&mut self, previous: Option<&mut Trivia>) -> Trivia {
        let mut before = std::mem::take(&mut self.token.comments);
        if let Some(previous) = previous {
            let split = before
                .iter()
                .take_while(|comment| comment.same_line)
                .count();
            before
                .drain(..split)
                .for_each(|comment| previous.add_trailing(comment));
        }
        Trivia {
            before,
            trailing: Vec::new(),
            blank_before: self.token.blank_before,
            ends_line: false,
        }
    }

    fn comma(&mut self, trivia: &mut Trivia) -> Result<(), SyntaxError> {
        let comma = self.advance()?;
        let comments = comma.comments.into_iter();
        comments.for_each(|comment| trivia.add_trailing(comment));
        Ok(())
    }

    fn word(&mut self) -> Result<Word, SyntaxError> {
        match self.advance()?.kind {
            TokenKind::Ident(word) | TokenKind::Text(word) => Ok(word),
            _ => Err(self.expected("a key")),
        }
    }

    fn item(&mut self, key: Word, mut trivia: Trivia, depth: usize) -> Result<Item, SyntaxError> {
        let mut labels = Vec::new();
        loop {
            self.hoist_comments(&mut trivia);
            match &self.token.kind {
                TokenKind::Ident(_) | TokenKind::Text(_) => labels.push(self.word()?),
                TokenKind::Punct('=') if labels.is_empty() => break,
                TokenKind::Punct('{') => break,
                _ if labels.is_empty() => return Err(self.expected("\"=\" or \"{\"")),
                _ => return Err(self.expected("\"{\"")),
            }
        }

        if self.at_punct('=') {
            self.advance()?;
            self.hoist_comments(&mut trivia);
        }

        let node = self.node(depth)?;
        trivia.ends_line = node.ends_line();
        Ok(Item {
            key,
            labels,
            node,
            trivia,
        })
    }

    fn node(&mut self, depth: usize) -> Result<Node, SyntaxError> {
        let at = self.token.at;
        if depth >= HCL_NESTING_MAX {
            return Err(Kind::TooDeep.at(at));
        }
        let kind = match &self.token.kind {
            TokenKind::Punct('{') => {
                self.advance()?;
                let (items, comments) = self.items(depth + 1)?;
                self.close('}', "\"}\"")?;
                NodeKind::Object(items, comments)
            }
            TokenKind::Punct('[') => self.list(depth)?,
            TokenKind::Punct(_) | TokenKind::End => return Err(self.expected("a value")),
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
            let mut trivia =
                self.leading_trivia(elements.last_mut().map(|element| &mut element.trivia));
            while self.at_punct(',') {
                self.advance()?;
                self.hoist_comments(&mut trivia);
            }

            if self.at_punct(']') {
                self.advance()?;
                return Ok(NodeKind::List(elements, trivia.before));
            }

            let node = self.node(depth + 1)?;
            trivia.ends_line = node.ends_line();
            let mut element = Element { node, trivia };
            if self.at_punct(',') {
                self.comma(&mut element.trivia)?;
            } else if !self.at_punct(']') {
                return Err(self.expected("\",\" or \"]\""));
            }
            elements.push(element);
        }
    }

    fn close(&mut self, punctuation: char, expected: &'static str) -> Result<(), SyntaxError> {
        if !self.at_punct(punctuation) {
            return Err(self.expected(expected));
        }
        self.advance()?;
        Ok(())
    }
}
