//! Annotation definitions and value validation.

use tenure_edge::config::parse_duration;

use super::table::ALL;
use crate::config::namespace;

/// Accepted annotation prefixes. Vault's is first, and is used to write the status annotation.
pub const PREFIXES: [&str; 4] = [
    "vault.hashicorp.com/",
    "openbao.org/",
    "openbao.openbao.org/",
    "tenure.dev/",
];

/// The definition of an annotation.
#[derive(Clone, Copy, Debug)]
pub struct Annotation {
    /// Its name or name stem, without the prefix.
    pub name: &'static str,
    /// The suffix that the name accepts.
    pub suffix: Suffix,
    /// The type of its value.
    pub value_type: ValueType,
    /// Its default: a literal value, or a description that is used only in the documentation.
    pub default: &'static str,
    /// The flag and environment variable that override the default for all pods.
    pub flag: Option<(&'static str, &'static str)>,
    /// Its description.
    pub about: &'static str,
    /// Set if Tenure does not support it.
    pub unsupported: Option<Unsupported>,
}

/// How Tenure handles an unsupported annotation of Vault's injector.
#[derive(Clone, Copy, Debug)]
pub enum Unsupported {
    /// It is ignored, for the given reason.
    Ignored(&'static str),
    /// The pod is rejected, for the given reason, unless it has the given value.
    RejectedUnless(&'static str, &'static str),
}

/// The suffix that may follow an annotation's name, after a dash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Suffix {
    /// No suffix.
    Absent,
    /// A secret's name.
    SecretName,
    /// A secret's name, or no suffix to apply to all secrets.
    OptionalSecretName,
    /// A configuration key.
    Option,
}

/// The type of an annotation's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValueType {
    /// `true` or `false`.
    Flag,
    /// Any string.
    Text,
    /// A non-negative integer.
    Count,
    /// `90`, `60s`, `20m`.
    Duration,
    /// `250m`, `64Mi`.
    Quantity,
    /// A fraction above 0 and up to 1, such as `0.9`.
    Fraction,
    /// A namespace, such as `shop/eu`.
    Namespace,
    /// One of these strings.
    OneOf(&'static [&'static str]),
}

const fn define(
    suffix: Suffix,
    name: &'static str,
    value_type: ValueType,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    Annotation {
        name,
        suffix,
        value_type,
        default,
        flag: None,
        about,
        unsupported: None,
    }
}

pub(super) const fn plain(
    name: &'static str,
    value_type: ValueType,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    define(Suffix::Absent, name, value_type, default, about)
}

pub(super) const fn per_secret(
    name: &'static str,
    value_type: ValueType,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    define(Suffix::SecretName, name, value_type, default, about)
}

pub(super) const fn global_or_per_secret(
    name: &'static str,
    value_type: ValueType,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    define(Suffix::OptionalSecretName, name, value_type, default, about)
}

pub(super) const fn option(
    name: &'static str,
    value_type: ValueType,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    define(Suffix::Option, name, value_type, default, about)
}

pub(super) const fn ignored(name: &'static str, reason: &'static str) -> Annotation {
    Annotation::unsupported(
        name,
        Suffix::OptionalSecretName,
        Unsupported::Ignored(reason),
    )
}

pub(super) const fn rejected_unless(
    name: &'static str,
    value: &'static str,
    reason: &'static str,
) -> Annotation {
    Annotation::unsupported(
        name,
        Suffix::Absent,
        Unsupported::RejectedUnless(value, reason),
    )
}

impl Annotation {
    pub(super) const fn flag(self, flag: &'static str, variable: &'static str) -> Self {
        Self {
            flag: Some((flag, variable)),
            ..self
        }
    }

    const fn unsupported(name: &'static str, suffix: Suffix, unsupported: Unsupported) -> Self {
        Self {
            unsupported: Some(unsupported),
            ..define(suffix, name, ValueType::Text, "", "")
        }
    }

    /// Returns the annotation that matches `name`, and the suffix. The longest match wins, so
    /// `agent-inject-template-file-a` is not a template named `file-a`.
    pub(super) fn find(name: &str) -> Option<(&'static Self, Option<&str>)> {
        let is_exact_match = |candidate: &&Self| {
            candidate.name == name
                && matches!(
                    candidate.suffix,
                    Suffix::Absent | Suffix::OptionalSecretName
                )
        };
        if let Some(candidate) = ALL.iter().find(is_exact_match) {
            return Some((candidate, None));
        }
        let prefix_matches = ALL
            .iter()
            .filter(|candidate| candidate.suffix != Suffix::Absent);
        let prefix_matches = prefix_matches.filter_map(|candidate| {
            let rest = name.strip_prefix(candidate.name)?.strip_prefix('-')?;
            (!rest.is_empty()).then_some((candidate, Some(rest)))
        });
        prefix_matches.max_by_key(|(candidate, _)| candidate.name.len())
    }
}

impl ValueType {
    /// Validates a value.
    ///
    /// # Errors
    /// The value is invalid. The message describes the expected form.
    pub fn check(self, value: &str) -> Result<(), String> {
        let ensure = |valid: bool, what: &str| {
            if valid {
                Ok(())
            } else {
                Err(format!("{value:?} is not {what}"))
            }
        };

        match self {
            Self::Text => Ok(()),
            Self::Flag => ensure(flag(value).is_some(), "true or false"),
            Self::Count => ensure(value.parse::<u32>().is_ok(), "a non-negative integer"),
            Self::Duration => parse_duration(value).map(drop),
            Self::Namespace => namespace::parse(value).map(drop),
            Self::Quantity => ensure(is_quantity(value), "a quantity such as 250m or 64Mi"),
            Self::Fraction => {
                let fraction = value.parse::<f64>();
                let is_in_range = fraction.is_ok_and(|fraction| fraction > 0.0 && fraction <= 1.0);
                ensure(is_in_range, "a fraction such as 0.9")
            }
            Self::OneOf(words) => ensure(
                words.contains(&value),
                &format!("one of {}", words.join(", ")),
            ),
        }
    }
}

/// Parses a boolean as Go does, for compatibility with Vault's injector.
pub(super) fn flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

/// Returns whether `value` is a Kubernetes resource quantity.
fn is_quantity(value: &str) -> bool {
    let digits = value.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = value.strip_prefix(digits).unwrap_or_default();
    let is_number = digits.parse::<f64>().is_ok_and(|number| number >= 0.0);
    is_number && ["", "m", "k", "M", "G", "T", "Ki", "Mi", "Gi", "Ti"].contains(&unit)
}
