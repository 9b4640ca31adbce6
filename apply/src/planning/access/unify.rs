//! Finds the values of placeholders for which two patterns match a common path.

use std::collections::{BTreeMap, BTreeSet};

use super::token::ROLE_ID;

/// Values by placeholder. A value can contain other placeholders.
pub(super) type Assignment = BTreeMap<String, String>;

#[derive(Clone, Copy, PartialEq)]
enum Piece<'p> {
    /// One character.
    Text(&'p str),
    Placeholder(&'p str),
    /// A `+`.
    Segment,
    /// The final `*`.
    Rest,
}

const SLASH: Piece<'_> = Piece::Text("/");

/// Returns the placeholders in a pattern.
pub(super) fn placeholders(pattern: &str) -> impl Iterator<Item = &str> {
    pattern
        .match_indices('<')
        .filter_map(|(start, _)| leading_placeholder(pattern.get(start..)?))
}

fn leading_placeholder(text: &str) -> Option<&str> {
    (text.starts_with("<identity.") || text.starts_with(ROLE_ID)).then_some(())?;
    text.get(..=text.find('>')?)
}

fn pieces(pattern: &str) -> Vec<Piece<'_>> {
    let mut pieces = Vec::new();
    let mut rest = pattern;

    while let Some(letter) = rest.chars().next() {
        let placeholder = leading_placeholder(rest);
        let (text, after) = rest.split_at(placeholder.map_or(letter.len_utf8(), str::len));
        let is_segment = pieces.last().is_none_or(|last| *last == SLASH)
            && (after.is_empty() || after.starts_with('/'));

        pieces.push(match text {
            _ if placeholder.is_some() => Piece::Placeholder(text),
            "+" if is_segment => Piece::Segment,
            "*" if after.is_empty() => Piece::Rest,
            _ => Piece::Text(text),
        });
        rest = after;
    }

    pieces
}

/// Returns the most general assignments under which the patterns overlap. An empty one means that
/// they overlap as they are. The search ends early once `spend` returns false.
pub(super) fn assignments(
    patterns: [&str; 2],
    allows_slashes: bool,
    spend: &dyn Fn() -> bool,
) -> BTreeSet<Assignment> {
    let mut found = BTreeSet::new();
    let mut pending = vec![(patterns.map(pieces), Assignment::new())];

    while let Some(([one, other], values)) = pending.pop().filter(|_| spend()) {
        let common = one.iter().zip(&other).take_while(|(a, b)| a == b).count();
        let one = &one[common..];
        let other = &other[common..];

        for [own, theirs] in [[one, other], [other, one]] {
            match own {
                [Piece::Rest] => drop(found.insert(values.clone())),
                // A list also matches a rule without the trailing slash.
                [] if matches!(theirs, [] | [SLASH]) => drop(found.insert(values.clone())),
                [Piece::Segment, rest @ ..] if !theirs.is_empty() => {
                    let length = theirs
                        .iter()
                        .take_while(|piece| !matches!(piece, &&SLASH | Piece::Rest))
                        .count();
                    pending.push(([rest.to_vec(), theirs[length..].to_vec()], values.clone()));

                    // A value that starts in this segment can continue in the next ones.
                    let starts = (0..length).filter(|at| {
                        allows_slashes && matches!(theirs[*at], Piece::Placeholder(_))
                    });
                    for at in starts {
                        pending.push((
                            [[&[Piece::Text("x")], rest].concat(), theirs[at..].to_vec()],
                            values.clone(),
                        ));
                    }
                }
                [Piece::Placeholder(name), rest @ ..] => {
                    for (value, length) in leading_values(theirs, name, allows_slashes) {
                        let filled = [rest, &theirs[length..]]
                            .map(|side| fill(side, name, &theirs[..length]));
                        let mut values = values.clone();
                        for known in values.values_mut() {
                            *known = known.replace(name, &value);
                        }

                        values.insert((*name).to_owned(), value);
                        pending.push((filled, values));
                    }
                }
                _ => {}
            }
        }
    }

    found
}

/// Returns each value that `placeholder` can take from the start of a pattern, with its length in
/// pieces.
fn leading_values(
    pattern: &[Piece<'_>],
    placeholder: &str,
    allows_slashes: bool,
) -> Vec<(String, usize)> {
    let mut values = Vec::new();
    let mut value = String::new();

    for (index, piece) in pattern.iter().enumerate() {
        match *piece {
            SLASH if allows_slashes && index > 0 => value.push('/'),
            Piece::Text(text) | Piece::Placeholder(text) if text != "/" && text != placeholder => {
                value.push_str(text);
                values.push((value.clone(), index + 1));
            }
            Piece::Segment if index > 0 => {
                value.push('x');
                values.push((value.clone(), index + 1));
            }
            Piece::Rest if index > 0 => values.push((format!("{value}x"), index)),
            _ => break,
        }
    }

    values
}

fn fill<'p>(pattern: &[Piece<'p>], placeholder: &str, value: &[Piece<'p>]) -> Vec<Piece<'p>> {
    let filled = pattern.iter().flat_map(|piece| match piece {
        Piece::Placeholder(name) if *name == placeholder => value,
        _ => std::slice::from_ref(piece),
    });
    filled.copied().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_take_the_values_that_another_rule_names() {
        for (template, other, allows_slashes, expected) in [
            ("kv/A/reviews", "kv/pay/*", false, "[pay]"),
            ("kv/A/reviews", "kv/pay/*", true, "[pay][pay/x]"),
            ("kv/A/*", "kv/+/db", false, "[]"),
            ("kv/team-A/*", "kv/team-p*", false, "[p][px]"),
            ("kv/t-A/db", "kv/+/prod/db", true, "[x/prod]"),
            ("kv/A/B", "kv/x/y", false, "[x y]"),
            ("kv/A-B", "kv/x-y-z", false, "[x y-z][x-y z]"),
            ("kv/A/A", "kv/x/y", false, ""),
            ("kv/A/db", "kv/x/web", false, ""),
            ("kv/A", "kv/é/", false, "[é]"),
        ] {
            let template = template
                .replace('A', "<identity.a>")
                .replace('B', "<identity.b>");
            let found = assignments([&template, other], allows_slashes, &|| true)
                .into_iter()
                .map(|values| format!("[{}]", Vec::from_iter(values.into_values()).join(" ")));
            assert_eq!(found.collect::<String>(), expected, "{template} {other}");
        }
    }
}
