//! What an annotation is, and which values it takes.

use tenure_edge::config::parse_duration;

use super::table::ALL;

/// What the names of annotations begin with. Vault's goes first: status is written by it.
pub const PREFIXES: [&str; 3] = [
    "vault.hashicorp.com/",
    "openbao.openbao.org/",
    "tenure.dev/",
];

/// One annotation, without its prefix.
#[derive(Clone, Copy, Debug)]
pub struct Annotation {
    /// Its name, or what it begins with.
    pub name: &'static str,
    /// What may follow on the name.
    pub form: Form,
    /// What its value is.
    pub takes: Takes,
    /// What counts without it, as it would be written. For people alone where the value has a name.
    pub default: &'static str,
    /// The flag and the variable that give another default for all pods.
    pub flag: Option<(&'static str, &'static str)>,
    /// What it does.
    pub about: &'static str,
    /// Why it does nothing here, or would do harm.
    pub foreign: Option<Foreign>,
}

/// An annotation of Vault's that Tenure has no use for.
#[derive(Clone, Copy, Debug)]
pub enum Foreign {
    /// It does nothing, for this reason.
    Ignored(&'static str),
    /// A pod that says something else than this is refused, for this reason.
    RefusedUnless(&'static str, &'static str),
}

/// What may follow on the name of an annotation, behind a dash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// Nothing.
    One,
    /// The name of a secret.
    Each,
    /// The name of a secret, or nothing: then it counts for all.
    Either,
    /// The name of a key.
    Option,
}

/// What the value of an annotation is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    /// `true` or `false`.
    Flag,
    /// Any text.
    Text,
    /// A whole number.
    Count,
    /// `90`, `60s`, `20m`.
    Duration,
    /// `250m`, `64Mi`.
    Quantity,
    /// `0.9`: above 0, 1 at most.
    Share,
    /// One of these.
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

    /// The annotation that a name means, and what follows on it. The longest counts:
    /// `agent-inject-template-file-a` is no template with the name `file-a`.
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
    /// Whether a value is one.
    ///
    /// # Errors
    /// It isn't: what would be.
    pub fn check(self, value: &str) -> Result<(), String> {
        let is = |holds: bool, what: &str| match holds {
            true => Ok(()),
            false => Err(format!("{value:?} is not {what}")),
        };
        match self {
            Self::Text => Ok(()),
            Self::Flag => is(flag(value).is_some(), "true or false"),
            Self::Count => is(value.parse::<u32>().is_ok(), "a whole number"),
            Self::Duration => parse_duration(value).map(drop),
            Self::Quantity => is(is_quantity(value), "a quantity such as 250m or 64Mi"),
            Self::Share => {
                let share = value.parse::<f64>();
                let fits = share.is_ok_and(|share| share > 0.0 && share <= 1.0);
                is(fits, "a part such as 0.9")
            }
            Self::OneOf(words) => is(
                words.contains(&value),
                &format!("one of {}", words.join(", ")),
            ),
        }
    }
}

/// As Go reads it, and so Vault.
pub(super) fn flag(value: &str) -> Option<bool> {
    match value.to_ascii_lowercase().as_str() {
        "1" | "t" | "true" => Some(true),
        "0" | "f" | "false" => Some(false),
        _ => None,
    }
}

/// A number with the unit that Kubernetes has for it.
fn is_quantity(value: &str) -> bool {
    let digits = value.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = value.strip_prefix(digits).unwrap_or_default();
    let is_number = digits.parse::<f64>().is_ok_and(|number| number >= 0.0);
    is_number && ["", "m", "k", "M", "G", "T", "Ki", "Mi", "Gi", "Ti"].contains(&unit)
}
