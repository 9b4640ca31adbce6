//! Template functions for regular expressions, in Go's syntax.

use regex::{NoExpand, Regex};

use super::call::{Args, Function, FunctionResult, check_length, function, list, text};
use super::value::Value;

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "regexMatch",
        (2, 2),
        "`regexMatch \"^a[0-9]+$\" .`: returns whether a regular expression matches.",
        |_, args| Ok(Value::Bool(compile(args)?.is_match(&args.text(1)?))),
    )
    .alias(&["sprig_regexMatch", "sprig_mustRegexMatch"]),
    function(
        "regexReplaceAll",
        (3, 3),
        "`regexReplaceAll \"(.)@\" \"$1 at \" .`: replaces all matches.",
        |_, args| replace(args, &args.text(2)?, &args.text(1)?, true),
    ),
    function(
        "sprig_regexReplaceAll",
        (3, 3),
        "`sprig_regexReplaceAll \"(.)@\" . \"$1 at \"`: the same, with the replacement last.",
        |_, args| replace(args, &args.text(1)?, &args.text(2)?, true),
    )
    .alias(&["sprig_mustRegexReplaceAll"]),
    function(
        "sprig_regexReplaceAllLiteral",
        (3, 3),
        "Like `sprig_regexReplaceAll`, but `$` has no special meaning.",
        |_, args| replace(args, &args.text(1)?, &args.text(2)?, false),
    )
    .alias(&["sprig_mustRegexReplaceAllLiteral"]),
    function(
        "sprig_regexFind",
        (2, 2),
        "Returns the first match, or an empty string.",
        |_, args| {
            let value = args.text(1)?;
            text(
                compile(args)?
                    .find(&value)
                    .map_or("", |found| found.as_str()),
            )
        },
    )
    .alias(&["sprig_mustRegexFind"]),
    function(
        "sprig_regexFindAll",
        (3, 3),
        "`sprig_regexFindAll \"[0-9]+\" . 2`: returns up to this many matches, or all for -1.",
        |_, args| {
            let regex = compile(args)?;
            let value = args.text(1)?;
            list(
                regex
                    .find_iter(&value)
                    .take(args.limit(2)?)
                    .map(|found| Value::from(found.as_str())),
            )
        },
    )
    .alias(&["sprig_mustRegexFindAll"]),
    function(
        "sprig_regexSplit",
        (3, 3),
        "`sprig_regexSplit \",+\" . 2`: splits a string into up to this many parts, or all for -1.",
        |_, args| {
            list(
                split(&compile(args)?, &args.text(1)?, args.limit(2)?)
                    .into_iter()
                    .map(Value::from),
            )
        },
    )
    .alias(&["sprig_mustRegexSplit"]),
    function(
        "sprig_regexQuoteMeta",
        (1, 1),
        "Escapes the characters that are special in a regular expression.",
        |_, args| {
            let mut escaped = String::new();
            for character in args.text(0)?.chars() {
                escaped.extend(r"\.+*?()|[]{}^$".contains(character).then_some('\\'));
                escaped.push(character);
            }
            text(escaped)
        },
    ),
];

fn replace(args: Args<'_>, value: &str, replacement: &str, expands: bool) -> FunctionResult {
    let regex = compile(args)?;
    check_length(
        regex
            .find_iter(value)
            .count()
            .saturating_mul(replacement.len()),
    )?;
    let replaced = if expands {
        regex.replace_all(value, replacement)
    } else {
        regex.replace_all(value, NoExpand(replacement))
    };
    text(replaced)
}

/// Splits a string as Go does: an empty match at either end produces no empty part.
fn split<'a>(regex: &Regex, value: &'a str, limit: usize) -> Vec<&'a str> {
    let Some(cuts) = limit.checked_sub(1) else {
        return Vec::new();
    };
    let is_at_end = |at: usize| at == 0 || at == value.len();
    let matches = regex
        .find_iter(value)
        .filter(|found| !(found.is_empty() && is_at_end(found.start())));
    let mut parts = Vec::new();
    let mut start = 0;
    for found in matches.take(cuts) {
        parts.extend(value.get(start..found.start()));
        start = found.end();
    }
    parts.extend(value.get(start..));
    parts
}

/// Compiles the first argument.
fn compile(args: Args<'_>) -> Result<Regex, String> {
    translate(&args.text(0)?)
        .and_then(|pattern| Regex::new(&pattern).ok())
        .ok_or_else(|| "argument 1 is not a valid regular expression".to_owned())
}

/// What an escape sequence or a character stands for.
enum Atom {
    Literal(char),
    /// A class or an assertion, in the `regex` crate's syntax.
    Other(String),
}

impl Atom {
    fn into_pattern(self) -> String {
        match self {
            Self::Literal(character) => format!("\\x{{{:x}}}", u32::from(character)),
            Self::Other(pattern) => pattern,
        }
    }
}

/// Translates Go's syntax to the `regex` crate's. In Go, `\w`, `\d`, `\s` and `\b` are ASCII only,
/// `\Q…\E` quotes text, and `{`, `[`, `-` and `&&` are literal in more positions.
fn translate(mut rest: &str) -> Option<String> {
    let mut pattern = String::new();
    while !rest.is_empty() {
        if let Some(quoted) = rest.strip_prefix(r"\Q") {
            let (literal, after) = quoted.split_once(r"\E").unwrap_or((quoted, ""));
            pattern.push_str(&regex::escape(literal));
            rest = after;
            continue;
        }
        match next(&mut rest)? {
            '\\' => pattern.push_str(&escape(&mut rest)?.into_pattern()),
            '[' => pattern.push_str(&class(&mut rest)?),
            '{' if !starts_with_repetition(rest) => pattern.push_str(r"\{"),
            character => pattern.push(character),
        }
    }
    Some(pattern)
}

fn next(rest: &mut &str) -> Option<char> {
    let mut characters = rest.chars();
    let first = characters.next();
    *rest = characters.as_str();
    first
}

/// Removes and returns the text before `end`, and removes `end` too.
fn take_until<'a>(rest: &mut &'a str, end: &str) -> Option<&'a str> {
    let (taken, after) = rest.split_once(end)?;
    *rest = after;
    Some(taken)
}

/// Returns whether the text after `{` is `n}`, `n,}` or `n,m}`.
fn starts_with_repetition(mut rest: &str) -> bool {
    take_until(&mut rest, "}").is_some_and(|bounds| {
        let (min, max) = bounds.split_once(',').unwrap_or((bounds, ""));
        !min.is_empty()
            && min
                .chars()
                .chain(max.chars())
                .all(|digit| digit.is_ascii_digit())
    })
}

/// Translates the class that follows `[`.
fn class(rest: &mut &str) -> Option<String> {
    let mut class = String::from("[");
    if rest.starts_with('^') {
        class.extend(next(rest));
    }

    // The first member may be a literal `]`.
    loop {
        let member = class_member(rest)?;
        let is_range =
            matches!(member, Atom::Literal(_)) && rest.starts_with('-') && !rest.starts_with("-]");
        class.push_str(&member.into_pattern());
        if is_range {
            class.extend(next(rest));
            class.push_str(&class_member(rest)?.into_pattern());
        }

        if rest.starts_with(']') {
            class.extend(next(rest));
            return Some(class);
        }
    }
}

fn class_member(rest: &mut &str) -> Option<Atom> {
    if rest.starts_with("[:")
        && let Some(name) = take_until(rest, ":]")
    {
        return Some(Atom::Other(format!("{name}:]")));
    }
    match next(rest)? {
        '\\' => escape(rest),
        character => Some(Atom::Literal(character)),
    }
}

/// Translates the escape sequence that follows a backslash.
fn escape(rest: &mut &str) -> Option<Atom> {
    let letter = next(rest)?;
    let negation = if letter.is_ascii_uppercase() { "^" } else { "" };
    Some(Atom::Other(match letter {
        'd' | 'D' => format!("[{negation}0-9]"),
        'w' | 'W' => format!("[{negation}0-9A-Za-z_]"),
        's' | 'S' => format!(r"[{negation}\t\n\f\r ]"),
        'b' | 'B' => format!(r"(?-u:\{letter})"),
        'A' | 'z' => format!(r"\{letter}"),
        'p' | 'P' => {
            let name = braced_or(rest, 1)?;
            match (name.strip_prefix('^'), letter) {
                (Some(name), 'p') => format!(r"\P{{{name}}}"),
                (Some(name), _) => format!(r"\p{{{name}}}"),
                (None, _) => format!(r"\{letter}{{{name}}}"),
            }
        }
        _ => return escaped_character(letter, rest).map(Atom::Literal),
    }))
}

fn escaped_character(letter: char, rest: &mut &str) -> Option<char> {
    let is_octal = |character: char| character.is_digit(8);
    match letter {
        'x' => char::from_u32(u32::from_str_radix(braced_or(rest, 2)?, 16).ok()?),
        // A single digit other than 0 is a backreference, which Go rejects.
        '0'..='7' if letter == '0' || rest.starts_with(is_octal) => {
            let mut digits = String::from(letter);
            while digits.len() < 3 && rest.starts_with(is_octal) {
                digits.extend(next(rest));
            }
            char::from_u32(u32::from_str_radix(&digits, 8).ok()?)
        }
        _ if letter.is_ascii() && !letter.is_ascii_alphanumeric() => Some(letter),
        _ => "\x07\x0c\n\r\t\x0b".chars().nth("afnrtv".find(letter)?),
    }
}

/// Removes and returns the text in braces, or else the next `length` bytes.
fn braced_or<'a>(rest: &mut &'a str, length: usize) -> Option<&'a str> {
    if rest.starts_with('{') {
        next(rest);
        return take_until(rest, "}");
    }
    let (taken, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(taken)
}
