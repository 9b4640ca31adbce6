//! Sprig functions that change the case of words.

use crate::template::language::call::{Function, function, text};
use crate::template::language::strings::{lower, upper};

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_title",
        (1, 1),
        "Like `toTitle`, but any punctuation except `_` starts a new word.",
        |_, args| {
            let is_separator = |c: char| {
                c.is_whitespace() || c.is_ascii() && !c.is_ascii_alphanumeric() && c != '_'
            };
            text(map_word_starts(&args.text(0)?, is_separator, upper))
        },
    ),
    function(
        "sprig_untitle",
        (1, 1),
        "Converts the first letter of each word to lowercase.",
        |_, args| text(map_word_starts(&args.text(0)?, char::is_whitespace, lower)),
    ),
    function(
        "sprig_initials",
        (1, 1),
        "Returns the first letter of each word.",
        |_, args| {
            text(
                args.text(0)?
                    .split_whitespace()
                    .filter_map(|word| word.chars().next())
                    .collect::<String>(),
            )
        },
    ),
    function(
        "sprig_swapcase",
        (1, 1),
        "Swaps uppercase and lowercase.",
        |_, args| {
            let swap = |c: char| if c.is_uppercase() { lower(c) } else { upper(c) };
            text(args.text(0)?.chars().map(swap).collect::<String>())
        },
    ),
    function(
        "sprig_snakecase",
        (1, 1),
        "Converts `HTTPServer` to `http_server`.",
        |_, args| text(separated(&args.text(0)?, '_')),
    ),
    function(
        "sprig_kebabcase",
        (1, 1),
        "Converts `HTTPServer` to `http-server`.",
        |_, args| text(separated(&args.text(0)?, '-')),
    ),
    function(
        "sprig_camelcase",
        (1, 1),
        "Converts `http_server` to `HttpServer`.",
        |_, args| text(pascal_case(&args.text(0)?)),
    ),
];

fn map_word_starts(
    value: &str,
    is_separator: impl Fn(char) -> bool,
    change: fn(char) -> char,
) -> String {
    let previous = std::iter::once(' ').chain(value.chars());
    previous
        .zip(value.chars())
        .map(|(previous, c)| if is_separator(previous) { change(c) } else { c })
        .collect()
}

/// The classes of characters that decide where a word ends.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    Connector,
    Punctuation,
    Upper,
    Lower,
    Digit,
    Other,
}

fn classify(c: char) -> Class {
    match c {
        _ if c == '-' || c == '_' || c.is_whitespace() => Class::Connector,
        // Unicode classifies the excepted characters as symbols.
        _ if c.is_ascii_punctuation() && !"$+<=>^`|~".contains(c) => Class::Punctuation,
        _ if c.is_uppercase() => Class::Upper,
        _ if c.is_lowercase() => Class::Lower,
        _ if c.is_numeric() => Class::Digit,
        _ => Class::Other,
    }
}

/// Splits a string into runs of one class. An uppercase letter before a lowercase one starts a run
/// that includes the lowercase letters.
fn runs(value: &str) -> Vec<(Class, String)> {
    let mut runs = Vec::<(Class, String)>::new();
    let mut previous = None;
    let mut characters = value.chars().peekable();
    while let Some(c) = characters.next() {
        let class = classify(c);
        let next = characters.peek().copied().map(classify);
        let continues = match (previous, class) {
            (Some(Class::Upper), Class::Upper) => next != Some(Class::Lower),
            (Some(Class::Upper), Class::Lower) => true,
            _ => previous == Some(class),
        };
        match runs.last_mut() {
            Some((_, run)) if continues => run.push(c),
            _ => runs.push((class, c.to_string())),
        }
        previous = Some(class);
    }
    runs
}

/// Returns the words in lowercase, joined by `connector`. Digits belong to the lowercase letters
/// that follow them (`http_2xx`), or else to the preceding word (`http2_server`).
fn separated(value: &str, connector: char) -> String {
    use Class::{Connector, Digit, Lower, Punctuation};
    let runs = runs(value);
    let class_at = |at: Option<usize>| at.and_then(|at| runs.get(at)).map(|(class, _)| *class);

    let mut output = String::new();
    for (at, (class, run)) in runs.iter().enumerate() {
        let starts_word = match (class_at(at.checked_sub(1)), *class) {
            (None | Some(Connector | Punctuation), _)
            | (_, Connector | Punctuation)
            | (Some(Digit), Lower) => false,
            (Some(Lower), Digit) if class_at(at.checked_sub(2)) == Some(Digit) => false,
            (_, Digit) => class_at(Some(at + 1)) == Some(Lower),
            _ => true,
        };

        output.extend(starts_word.then_some(connector));
        output.extend(run.chars().map(|c| {
            if *class == Connector {
                connector
            } else {
                lower(c)
            }
        }));
    }

    output
}

/// Capitalizes each word and removes the one connector before it. The rest of a word's leading run
/// of uppercase letters becomes lowercase.
fn pascal_case(value: &str) -> String {
    let is_connector = |c: char| classify(c) == Class::Connector;

    let mut output = String::new();
    let mut has_word = false;
    for piece in value.split_inclusive(is_connector) {
        let mut characters = piece.chars();
        let Some(first) = characters.next().filter(|first| !is_connector(*first)) else {
            output.push_str(piece);
            continue;
        };

        if std::mem::replace(&mut has_word, true) {
            output.pop();
        }
        output.push(upper(first));

        let mut in_uppercase_run = first.is_uppercase();
        for c in characters {
            in_uppercase_run &= c.is_uppercase();
            output.push(if in_uppercase_run { lower(c) } else { c });
        }
    }

    output
}
