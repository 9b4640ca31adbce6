//! A forward-only cursor over source text that tracks its line and column.

use super::tree::Position;

pub(super) struct Cursor<'t> {
    rest: &'t str,
    at: Position,
}

impl<'t> Cursor<'t> {
    pub fn new(text: &'t str) -> Self {
        Self {
            rest: text,
            at: Position { line: 1, column: 1 },
        }
    }

    pub const fn position(&self) -> Position {
        self.at
    }

    pub const fn rest(&self) -> &'t str {
        self.rest
    }

    pub fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    /// Consumes `bytes` bytes, or all remaining input if that is not a character boundary.
    pub fn take(&mut self, bytes: usize) -> &'t str {
        let (consumed, rest) = self.rest.split_at_checked(bytes).unwrap_or((self.rest, ""));
        self.rest = rest;
        for c in consumed.chars() {
            if c == '\n' {
                self.at.line = self.at.line.saturating_add(1);
                self.at.column = 1;
            } else {
                self.at.column = self.at.column.saturating_add(1);
            }
        }
        consumed
    }

    pub fn next(&mut self) -> Option<char> {
        let next = self.peek()?;
        self.take(next.len_utf8());
        Some(next)
    }

    /// Consumes `text` if the remaining input starts with it.
    pub fn eat(&mut self, text: &str) -> bool {
        let found = self.rest.starts_with(text);
        if found {
            self.take(text.len());
        }
        found
    }

    pub fn take_while(&mut self, predicate: impl Fn(char) -> bool) -> &'t str {
        let end = self.rest.find(|c| !predicate(c)).unwrap_or(self.rest.len());
        self.take(end)
    }

    pub fn skip_space(&mut self) {
        self.take_while(|c| matches!(c, ' ' | '\t' | '\r' | '\n'));
    }

    /// Returns the text consumed since [`Self::rest`] returned `start`.
    pub fn since(&self, start: &'t str) -> &'t str {
        start
            .get(..start.len().saturating_sub(self.rest.len()))
            .unwrap_or(start)
    }

    /// Consumes exactly `count` digits and parses them in `base`.
    pub fn digits(&mut self, count: usize, base: u32) -> Option<u32> {
        let digits = self.rest.get(..count)?;
        if !digits.chars().all(|c| c.is_digit(base)) {
            return None;
        }
        self.take(count);
        u32::from_str_radix(digits, base).ok()
    }
}
