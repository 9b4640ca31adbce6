//! Annotation definitions and value validation.

use tenure_edge::config::parse_duration;

use super::table::ALL;

/// Accepted annotation prefixes. Vault's is first, and is used to write the status annotation.
pub const PREFIXES: [&str; 3] = [
    "vault.hashicorp.com/",
    "openbao.openbao.org/",
    "tenure.dev/",
];

/// The definition of an annotation.
#[derive(Clone, Copy, Debug)]
pub struct Annotation {
    /// Its name or name stem, without the prefix.
    pub name: &'static str,
    /// The suffix that the name accepts.
    pub form: Form,
    /// The type of its value.
    pub takes: Takes,
    /// Its default, as a literal value. Where it describes a value instead, it is only used in the
    /// documentation.
    pub default: &'static str,
    /// The flag and environment variable that override the default for all pods.
    pub flag: Option<(&'static str, &'static str)>,
    /// Its description.
    pub about: &'static str,
    /// Set if Tenure does not support it.
    pub foreign: Option<Foreign>,
}

/// How Tenure handles an unsupported annotation of Vault's injector.
#[derive(Clone, Copy, Debug)]
pub enum Foreign {
    /// It is ignored, for the given reason.
    Ignored(&'static str),
    /// The pod is rejected, for the given reason, unless it has the given value.
    RefusedUnless(&'static str, &'static str),
}

/// The suffix that may follow an annotation's name, after a dash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// No suffix.
    One,
    /// A secret's name.
    Each,
    /// A secret's name, or no suffix to apply to all secrets.
    Either,
    /// A configuration key.
    Option,
}

/// The type of an annotation's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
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
    Share,
    /// One of these strings.
    OneOf(&'static [&'static str]),
}

const fn of(
    form: Form,
    name: &'static str,
    takes: Takes,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    Annotation {
        name,
        form,
        takes,
        default,
        flag: None,
        about,
        foreign: None,
    }
}

pub(super) const fn one(
    name: &'static str,
    takes: Takes,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    of(Form::One, name, takes, default, about)
}

pub(super) const fn each(
    name: &'static str,
    takes: Takes,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    of(Form::Each, name, takes, default, about)
}

pub(super) const fn either(
    name: &'static str,
    takes: Takes,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    of(Form::Either, name, takes, default, about)
}

pub(super) const fn option(
    name: &'static str,
    takes: Takes,
    default: &'static str,
    about: &'static str,
) -> Annotation {
    of(Form::Option, name, takes, default, about)
}

pub(super) const fn ignored(name: &'static str, why: &'static str) -> Annotation {
    Annotation::foreign(name, Form::Either, Foreign::Ignored(why))
}

pub(super) const fn refused_unless(
    name: &'static str,
    value: &'static str,
    why: &'static str,
) -> Annotation {
    Annotation::foreign(name, Form::One, Foreign::RefusedUnless(value, why))
}

impl Annotation {
    pub(super) const fn flag(self, flag: &'static str, variable: &'static str) -> Self {
        Self {
            flag: Some((flag, variable)),
            ..self
        }
    }

    const fn foreign(name: &'static str, form: Form, foreign: Foreign) -> Self {
        Self {
            foreign: Some(foreign),
            ..of(form, name, Takes::Text, "", "")
        }
    }

    /// Returns the annotation that matches `name`, and the suffix. The longest match wins, so
    /// `agent-inject-template-file-a` is not a template named `file-a`.
    pub(super) fn find(name: &str) -> Option<(&'static Self, Option<&str>)> {
        let whole = |one: &&Self| one.name == name && matches!(one.form, Form::One | Form::Either);
        if let Some(one) = ALL.iter().find(whole) {
            return Some((one, None));
        }
        let parts = ALL.iter().filter(|one| one.form != Form::One);
        let parts = parts.filter_map(|one| {
            let rest = name.strip_prefix(one.name)?.strip_prefix('-')?;
            (!rest.is_empty()).then_some((one, Some(rest)))
        });
        parts.max_by_key(|(one, _)| one.name.len())
    }
}

impl Takes {
    /// Validates a value.
    ///
    /// # Errors
    /// The value is invalid. The message describes the expected form.
    pub fn check(self, value: &str) -> Result<(), String> {
        let is = |holds: bool, what: &str| match holds {
            true => Ok(()),
            false => Err(format!("{value:?} is not {what}")),
        };
        match self {
            Self::Text => Ok(()),
            Self::Flag => is(flag(value).is_some(), "true or false"),
            Self::Count => is(value.parse::<u32>().is_ok(), "a non-negative integer"),
            Self::Duration => parse_duration(value).map(drop),
            Self::Quantity => is(is_quantity(value), "a quantity such as 250m or 64Mi"),
            Self::Share => {
                let share = value.parse::<f64>();
                let fits = share.is_ok_and(|share| share > 0.0 && share <= 1.0);
                is(fits, "a fraction such as 0.9")
            }
            Self::OneOf(words) => is(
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
