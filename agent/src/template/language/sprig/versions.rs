//! Sprig functions for semantic versions. Sprig's constraints differ from Cargo's, so the `semver`
//! crate provides only the ordering.

use std::cmp::Ordering;

use semver::{BuildMetadata, Prerelease, Version};

use crate::template::language::call::{Function, function};
use crate::template::language::value::Value;

pub(crate) const FUNCTIONS: &[Function] = &[
    function(
        "sprig_semver",
        (1, 1),
        "Parses a version, with the fields `.Major`, `.Minor`, `.Patch`, `.Prerelease`, `.Metadata` and `.Original`.",
        |_, args| {
            let version = parse_version(args.value(0))?;
            Ok(Value::new_struct(
                "*semver.Version",
                vec![
                    ("Major", Value::Uint(version.major)),
                    ("Minor", Value::Uint(version.minor)),
                    ("Patch", Value::Uint(version.patch)),
                    ("Prerelease", Value::from(version.pre.as_str())),
                    ("Metadata", Value::from(version.build.as_str())),
                    ("Original", args.value(0).clone()),
                    ("String", Value::from(version.to_string())),
                ],
            ))
        },
    ),
    function(
        "Version.Compare",
        (2, 2),
        "`$version.Compare $other`: returns -1, 0 or 1.",
        |_, args| {
            let order =
                parse_version(args.value(0))?.cmp_precedence(&parse_version(args.value(1))?);
            Ok(Value::Int(order as i64))
        },
    ),
    function(
        "sprig_semverCompare",
        (2, 2),
        "`. | sprig_semverCompare \">=1.2, <2\"`: returns whether a version satisfies a constraint.",
        |_, args| {
            let constraint = args.text(0)?;
            let version = parse_version(args.value(1))?;
            let results: Option<Vec<_>> = constraint
                .split("||")
                .map(|all| satisfies_all(&version, all))
                .collect();
            Ok(Value::Bool(
                results
                    .ok_or("argument 1 is not a valid constraint")?
                    .contains(&true),
            ))
        },
    ),
];

fn parse_version(value: &Value) -> Result<Version, String> {
    parse_partial(&value.to_string())
        .filter(|(_, given)| *given > 0)
        .map(|(version, _)| version)
        .ok_or_else(|| "invalid semantic version".to_owned())
}

/// Parses a version such as `v1.2` or `1.x`. Also returns how many numbers it specifies.
fn parse_partial(text: &str) -> Option<(Version, usize)> {
    let text = text.strip_prefix('v').unwrap_or(text);
    let (text, build) = text.split_once('+').unwrap_or((text, ""));
    let (numbers, pre) = text.split_once('-').unwrap_or((text, ""));
    let numbers: Vec<u64> = numbers
        .splitn(3, '.')
        .take_while(|number| !matches!(*number, "x" | "X" | "*"))
        .map(|number| number.parse().ok())
        .collect::<Option<_>>()?;
    let number = |at: usize| numbers.get(at).copied().unwrap_or_default();
    let version = Version {
        pre: Prerelease::new(pre).ok()?,
        build: BuildMetadata::new(build).ok()?,
        ..Version::new(number(0), number(1), number(2))
    };
    Some((version, numbers.len()))
}

/// Evaluates comparisons that are separated by commas or spaces. `1 - 2` means `>=1 <=2`. A
/// prerelease satisfies them only if one of them names a prerelease.
fn satisfies_all(version: &Version, comparisons: &str) -> Option<bool> {
    let mut words = comparisons
        .split([',', ' '])
        .filter(|word| !word.is_empty())
        .peekable();
    words.peek()?;

    let mut is_satisfied = true;
    let mut allows_prerelease = false;
    while let Some(word) = words.next() {
        let bound = word.trim_start_matches(|c| "=!<>~^-".contains(c));
        let operator = match word.strip_suffix(bound)? {
            "" if words.peek() == Some(&"-") => ">=",
            "-" => "<=",
            operator => operator,
        };
        let bound = if bound.is_empty() {
            words.next()?
        } else {
            bound
        };
        let (bound, given) = parse_partial(bound)?;

        is_satisfied &= satisfies(version, operator, &bound, given)?;
        allows_prerelease |= !bound.pre.is_empty();
    }

    Some(is_satisfied && (allows_prerelease || version.pre.is_empty()))
}

fn satisfies(version: &Version, operator: &str, bound: &Version, given: usize) -> Option<bool> {
    let numbers = |version: &Version| [version.major, version.minor, version.patch].into_iter();
    let shares = |count: usize| numbers(version).take(count).eq(numbers(bound).take(count));

    let exact_order = version.cmp_precedence(bound);
    // A partial bound, such as 1.2, equals every version that starts with it.
    let order = if given < 3 && shares(given) && exact_order.is_ge() {
        Ordering::Equal
    } else {
        exact_order
    };

    Some(match operator {
        "" | "=" => order.is_eq(),
        "!=" => order.is_ne(),
        ">" => order.is_gt(),
        "<" => order.is_lt(),
        ">=" | "=>" => order.is_ge(),
        "<=" | "=<" => order.is_le(),
        "~" | "~>" => order.is_ge() && shares(given.min(2)),
        "^" => {
            order.is_ge()
                && shares(
                    numbers(bound)
                        .position(|number| number > 0)
                        .map_or(given, |at| at + 1),
                )
        }
        _ => return None,
    })
}
