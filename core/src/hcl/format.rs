//! Formats HCL canonically. It changes only whitespace and commas, never a word, a comment or the
//! meaning.

use super::tree::{Comment, Document, Element, Item, Node, NodeKind};

const INDENT: &str = "  ";

/// Returns `document` in canonical form: one attribute per line, two-space indentation, one blank
/// line between top-level items and at most one between nested items.
///
/// Comments are preserved; a comment in the middle of an item moves before it. Formatting is
/// idempotent. Use it only for HCL input, because some JSON strings are not valid HCL.
pub fn format(document: &Document) -> String {
    let mut printer = Printer {
        out: String::new(),
        depth: 0,
    };
    printer.items(&document.items, &document.comments);
    printer.out
}

struct Printer {
    out: String,
    depth: usize,
}

impl Printer {
    fn line_start(&mut self) {
        for _ in 0..self.depth {
            self.out.push_str(INDENT);
        }
    }

    fn comments(&mut self, comments: &[Comment], first: bool, needs_blank_line: bool) {
        for (index, comment) in comments.iter().enumerate() {
            let is_start = index == 0;
            if !(first && is_start) && (comment.blank_before || needs_blank_line && is_start) {
                self.out.push('\n');
            }
            self.line_start();
            self.out.push_str(&comment.text);
            self.out.push('\n');
        }
    }

    /// Writes the trailing comments and ends the line.
    fn line_end(&mut self, trailing: &[Comment]) {
        for comment in trailing {
            self.out.push(' ');
            self.out.push_str(&comment.text);
        }
        self.out.push('\n');
    }

    fn items(&mut self, items: &[Item], comments: &[Comment]) {
        for (index, item) in items.iter().enumerate() {
            let first = index == 0;
            let trivia = &item.trivia;
            // Top-level items are always separated by a blank line. Nested items keep the author's
            // spacing.
            let needs_blank_line = self.depth == 0;
            self.comments(&trivia.before, first, needs_blank_line);
            let is_start = trivia.before.is_empty();
            if trivia.blank_before && !(first && is_start) || needs_blank_line && is_start && !first
            {
                self.out.push('\n');
            }
            self.line_start();
            self.item(item);
            self.line_end(&trivia.trailing);
        }
        self.comments(comments, items.is_empty(), self.depth == 0);
    }

    fn item(&mut self, item: &Item) {
        self.out.push_str(&item.key.raw);
        for label in &item.labels {
            self.out.push(' ');
            self.out.push_str(&label.raw);
        }
        // `a {}` and `a = {}` are equivalent. Unlabeled blocks use the second form.
        let has_labels = !item.labels.is_empty();
        self.out.push_str(if has_labels { " " } else { " = " });
        self.node(&item.node);
    }

    fn node(&mut self, node: &Node) {
        match &node.kind {
            // HCL has no null, so this occurs only in trees parsed from JSON.
            NodeKind::Null => {}
            NodeKind::Bool(value) => self.out.push_str(if *value { "true" } else { "false" }),
            NodeKind::Number(raw) => self.out.push_str(raw),
            NodeKind::Text(word) => self.out.push_str(&word.raw),
            NodeKind::List(elements, comments) => self.list(elements, comments),
            NodeKind::Object(items, comments) if items.is_empty() && comments.is_empty() => {
                self.out.push_str("{}");
            }
            NodeKind::Object(items, comments) => {
                self.out.push_str("{\n");
                self.depth += 1;
                self.items(items, comments);
                self.depth -= 1;
                self.line_start();
                self.out.push('}');
            }
        }
    }

    /// Writes a list, on one line unless it contains a comment or a heredoc.
    fn list(&mut self, elements: &[Element], comments: &[Comment]) {
        if comments.is_empty() && elements.iter().all(fits_inline) {
            self.out.push('[');
            for (index, element) in elements.iter().enumerate() {
                self.out.push_str(if index == 0 { "" } else { ", " });
                self.node(&element.node);
            }
            self.out.push(']');
            return;
        }

        self.out.push_str("[\n");
        self.depth += 1;

        for (index, element) in elements.iter().enumerate() {
            let trivia = &element.trivia;
            self.comments(&trivia.before, index == 0, false);
            self.line_start();
            self.node(&element.node);
            if trivia.ends_line {
                self.out.push('\n');
                self.line_start();
            }
            self.out.push(',');
            self.line_end(&trivia.trailing);
        }

        self.comments(comments, elements.is_empty(), false);
        self.depth -= 1;
        self.line_start();
        self.out.push(']');
    }
}

fn fits_inline(element: &Element) -> bool {
    let trivia = &element.trivia;
    trivia.before.is_empty() && trivia.trailing.is_empty() && !trivia.ends_line
}
