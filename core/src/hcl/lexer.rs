//! Splits HCL into tokens and attaches the preceding comments to each. Does not recurse.

use super::cursor::Cursor;
use super::error::{SyntaxError, SyntaxErrorKind as Kind};
use super::number::number;
use super::tree::{Comment, Position, Word};

pub(super) enum TokenKind {
    Ident(Word),
    Text(Word),
    /// `<<END … END`
    Heredoc(Word),
    Number(String),
    /// One of `{ } [ ] = ,`
    Punct(char),
    End,
}

pub(super) struct Token {
    pub kind: TokenKind,
    pub at: Position,
    pub comments: Vec<Comment>,
    pub blank_before: bool,
}

pub(super) struct Lexer<'t> {
    cursor: Cursor<'t>,
    /// The line on which the previous token or comment ended. `None` at the start of the input.
    last_line: Option<u32>,
}

impl<'t> Lexer<'t> {
    pub fn new(text: &'t str) -> Self {
        Self {
            cursor: Cursor::new(text),
            last_line: None,
        }
    }

    pub fn next(&mut self) -> Result<Token, SyntaxError> {
        let mut comments: Vec<Comment> = Vec::new();
        loop {
            self.cursor.skip_space();
            match self.comment()? {
                Some(mut comment) => {
                    // After a comment on its own line, no later comment trails the previous token.
                    comment.same_line &= comments.last().is_none_or(|last| last.same_line);
                    comments.push(comment);
                }
                None => break,
            }
        }

        let blank_before = self.blank_before();
        let at = self.cursor.position();
        let kind = self.token_kind()?;
        self.last_line = Some(self.cursor.position().line);

        Ok(Token {
            kind,
            at,
            comments,
            blank_before,
        })
    }

    fn blank_before(&self) -> bool {
        let line = self.cursor.position().line;
        self.last_line.is_some_and(|last_line| line > last_line + 1)
    }

    fn comment(&mut self) -> Result<Option<Comment>, SyntaxError> {
        let at = self.cursor.position();
        let blank_before = self.blank_before();

        let rest = self.cursor.rest();
        let text = if rest.starts_with('#') || rest.starts_with("//") {
            let text = self.cursor.take_while(|c| c != '\n').trim_end();
            // With CR-only line endings, the rest of the file would silently become a comment.
            if text.contains('\r') {
                let hint = "unsupported CR line ending; save the file with LF or CRLF line endings";
                return Err(Kind::Character(hint).at(at));
            }
            text
        } else if rest.starts_with("/*") {
            let inside = rest.get(2..).unwrap_or_default();
            match inside.find("*/") {
                Some(end) => self.cursor.take(end + 4),
                None => return Err(Kind::Unterminated("comment").at(at)),
            }
        } else {
            return Ok(None);
        };

        let same_line = self.last_line == Some(at.line);
        self.last_line = Some(self.cursor.position().line);
        Ok(Some(Comment {
            text: unix_lines(text),
            same_line,
            blank_before,
        }))
    }

    fn token_kind(&mut self) -> Result<TokenKind, SyntaxError> {
        let at = self.cursor.position();
        let Some(first) = self.cursor.peek() else {
            return Ok(TokenKind::End);
        };

        match first {
            '{' | '}' | '[' | ']' | '=' | ',' => {
                self.cursor.take(1);
                Ok(TokenKind::Punct(first))
            }
            '"' => self.text().map(TokenKind::Text),
            '-' | '.' | '0'..='9' => {
                let is_token_char =
                    |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '+');
                let text = self.cursor.take_while(is_token_char);
                if number(text).is_none() {
                    let kind = Kind::Expected("a number (other values must be in double quotes)");
                    return Err(kind.at(at));
                }
                Ok(TokenKind::Number(text.to_owned()))
            }
            c if c == '_' || c.is_alphabetic() => {
                let is_token_char = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
                let word = self.cursor.take_while(is_token_char).to_owned();
                Ok(TokenKind::Ident(Word {
                    raw: word.clone(),
                    text: word,
                    at,
                }))
            }
            '<' if self.cursor.rest().starts_with("<<") => self.heredoc().map(TokenKind::Heredoc),
            c => Err(Kind::unexpected_character(c).at(at)),
        }
    }

    /// Lexes a quoted, single-line string.
    fn text(&mut self) -> Result<Word, SyntaxError> {
        let at = self.cursor.position();
        let start = self.cursor.rest();
        let unterminated = || Kind::Unterminated("string").at(at);
        self.cursor.take(1);

        let mut text = String::new();
        loop {
            match self.cursor.next().ok_or_else(unterminated)? {
                '\n' => return Err(unterminated()),
                '"' => break,
                '\\' => text.push(self.escape()?),
                '$' if self.cursor.peek() == Some('{') => {
                    text.push('$');
                    self.interpolation(&mut text).ok_or_else(unterminated)?;
                }
                c => text.push(c),
            }
        }

        let raw = self.cursor.since(start).to_owned();
        Ok(Word { text, raw, at })
    }

    /// Copies a `${...}` interpolation verbatim, including quotes, escapes and newlines. Other
    /// programs expand it.
    fn interpolation(&mut self, text: &mut String) -> Option<()> {
        let mut depth = 0_usize;
        loop {
            let c = self.cursor.next()?;
            text.push(c);
            match c {
                '{' => depth += 1,
                '}' if depth <= 1 => return Some(()),
                '}' => depth -= 1,
                _ => {}
            }
        }
    }

    fn escape(&mut self) -> Result<char, SyntaxError> {
        let error = Kind::Escape.at(self.cursor.position());
        let digits = |cursor: &mut Cursor<'_>, count, base| {
            cursor
                .digits(count, base)
                .and_then(char::from_u32)
                .ok_or(error)
        };
        // A non-ASCII byte escape would not be valid UTF-8.
        let ascii = |c: char| Some(c).filter(char::is_ascii).ok_or(error);

        if self.cursor.peek().is_some_and(|c| c.is_digit(8)) {
            return digits(&mut self.cursor, 3, 8).and_then(ascii);
        }

        match self.cursor.next() {
            Some('n') => Ok('\n'),
            Some('t') => Ok('\t'),
            Some('r') => Ok('\r'),
            Some('a') => Ok('\u{7}'),
            Some('b') => Ok('\u{8}'),
            Some('v') => Ok('\u{b}'),
            Some('f') => Ok('\u{c}'),
            Some(c @ ('"' | '\\')) => Ok(c),
            Some('x') => digits(&mut self.cursor, 2, 16).and_then(ascii),
            Some('u') => digits(&mut self.cursor, 4, 16),
            Some('U') => digits(&mut self.cursor, 8, 16),
            _ => Err(error),
        }
    }

    /// Lexes the lines between `<<END` and `END`, keeping their newlines. `<<-END` strips the
    /// closing line's indentation if every line has it.
    fn heredoc(&mut self) -> Result<Word, SyntaxError> {
        let at = self.cursor.position();
        let start = self.cursor.rest();

        self.cursor.take(2);
        let indented = self.cursor.eat("-");
        let delimiter = self.cursor.take_while(|c| c == '_' || c.is_alphanumeric());
        let line_end = self.cursor.eat("\n") || self.cursor.eat("\r\n");
        if delimiter.is_empty() || !line_end {
            let kind = Kind::Expected("a delimiter after \"<<\", followed by a newline");
            return Err(kind.at(at));
        }

        let mut lines: Vec<&str> = Vec::new();
        let indentation = loop {
            let line = self.cursor.take_while(|c| c != '\n').trim_end_matches('\r');
            if let Some(indentation) = line.strip_suffix(delimiter)
                && indentation.trim().is_empty()
            {
                break indentation;
            }
            if !self.cursor.eat("\n") {
                return Err(Kind::Unterminated("heredoc").at(at));
            }
            lines.push(line);
        };

        let all_indented = lines.iter().all(|line| line.starts_with(indentation));
        let skipped = if indented && all_indented {
            indentation.len()
        } else {
            0
        };

        let mut text = String::new();
        for line in lines {
            text.push_str(line.get(skipped..).unwrap_or_default());
            text.push('\n');
        }

        let raw = unix_lines(self.cursor.since(start).trim_end_matches('\r'));
        Ok(Word { text, raw, at })
    }
}

fn unix_lines(text: &str) -> String {
    text.replace("\r\n", "\n")
}
