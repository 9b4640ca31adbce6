//! Request parameters as policy rules see them. Values are often secret, so they are compared but
//! never printed.
//!
//! A request has two forms: *raw*, as the caller spelled it, and *parsed*, as the server
//! interpreted it. For example, the raw `8h` parses to 28,800 seconds, and the raw name `lease`
//! parses to `ttl`. `constraints` describes which form each check uses.

use std::{borrow::Cow, collections::BTreeMap, fmt};

use crate::types::{Cidrs, PolicyName, Ttl};

/// A number, normalized so that `1` and `1.0` are equal.
#[derive(Clone, Copy, PartialEq)]
pub struct Number(Repr);

#[derive(Clone, Copy, PartialEq)]
enum Repr {
    Integer(i128),
    /// A finite value that was not normalized to `Integer`.
    Float(f64),
}

/// 2^53. Every integer up to this magnitude has an exact `f64`.
const EXACT_F64_MAX: f64 = 9_007_199_254_740_992.0;

impl Number {
    /// Creates a number from an integer.
    pub const fn integer(value: i128) -> Self {
        Self(Repr::Integer(value))
    }

    /// Creates a number from a float. Returns `None` if it is not finite.
    pub fn float(value: f64) -> Option<Self> {
        if !value.is_finite() {
            None
        } else if value.fract() == 0.0 && value.abs() <= EXACT_F64_MAX {
            Some(Self(Repr::Integer(value as i128)))
        } else {
            Some(Self(Repr::Float(value)))
        }
    }

    fn text(self) -> String {
        match self.0 {
            Repr::Integer(value) => value.to_string(),
            Repr::Float(value) => value.to_string(),
        }
    }

    /// Parses a decimal number in HCL or JSON syntax.
    pub fn parse(text: &str) -> Option<Self> {
        match text.parse() {
            Ok(integer) => Some(Self::integer(integer)),
            Err(_) => text.parse().ok().and_then(Self::float),
        }
    }
}

/// A JSON-like value. It deliberately does not implement `Debug`.
#[derive(Clone, PartialEq)]
pub enum Value<'a> {
    /// `null`
    Null,
    /// `true` or `false`
    Bool(bool),
    /// A number.
    Number(Number),
    /// A string.
    Text(Cow<'a, str>),
    /// A list.
    List(Vec<Self>),
    /// A map. Policies cannot express maps, so one matches only a rule that accepts any value.
    Map(BTreeMap<Cow<'a, str>, Self>),
}

impl<'a> From<&'a str> for Value<'a> {
    fn from(text: &'a str) -> Self {
        Self::Text(Cow::Borrowed(text))
    }
}

/// How a field's value is normalized. A rule's value is normalized the same way before the two are
/// compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Normalization {
    /// Not normalized, because the value is stored as written.
    Verbatim,
    /// A string.
    Text,
    /// A number, which may be written as a string.
    Number,
    /// A boolean, which may be written as a string or a number.
    Bool,
    /// A duration in any unit, normalized to seconds.
    Duration,
    /// A policy name.
    PolicyName,
    /// A CIDR block.
    Network,
    /// A path, ignoring leading and trailing slashes.
    Path,
}

impl Normalization {
    /// Returns the canonical form of `value`, or `value` itself if it cannot be parsed.
    pub(super) fn normalize<'v>(self, value: &Value<'v>) -> Value<'v> {
        let normalized = match (self, value) {
            (_, Value::List(items)) => {
                let items = items.iter().map(|item| self.normalize(item));
                Some(Value::List(items.collect()))
            }
            (Self::Text, Value::Bool(flag)) => Some(Value::Text(flag.to_string().into())),
            (Self::Text, Value::Number(number)) => Some(Value::Text(number.text().into())),
            (Self::Number, Value::Text(text)) => Number::parse(text.trim()).map(Value::Number),
            (Self::Bool, Value::Text(text)) => parse_bool(text).map(Value::Bool),
            (Self::Bool, Value::Number(number)) => match number.0 {
                Repr::Integer(0) => Some(Value::Bool(false)),
                Repr::Integer(1) => Some(Value::Bool(true)),
                _ => None,
            },
            (Self::Duration, Value::Text(text)) => {
                let ttl = text.parse::<Ttl>().ok();
                ttl.map(|ttl| Value::Number(Number::integer(ttl.as_seconds().into())))
            }
            (Self::PolicyName, Value::Text(text)) => {
                let name = PolicyName::parse(text).ok();
                name.map(|name| Value::Text(name.as_str().to_owned().into()))
            }
            (Self::Path, Value::Text(text)) => {
                Some(Value::Text(text.trim_matches('/').to_owned().into()))
            }
            (Self::Network, Value::Text(text)) => {
                let net = Cidrs::parse([text.as_ref()]).ok();
                net.map(|net| Value::Text(net.to_string().into()))
            }
            _ => None,
        };
        normalized.unwrap_or_else(|| value.clone())
    }
}

/// Parses the boolean spellings that Vault and OpenBao accept.
fn parse_bool(text: &str) -> Option<bool> {
    match text {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Some(true),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Some(false),
        _ => None,
    }
}

/// A parameter as the server interpreted it.
#[derive(Clone)]
pub(super) struct ParsedParameter<'a> {
    pub name: Cow<'a, str>,
    pub value: Value<'a>,
    pub normalization: Normalization,
    /// Whether it is nested in another parameter. If so, `allowed_parameters` checks only the outer
    /// one.
    pub nested: bool,
}

/// A request's parameters, in order. A name may occur more than once, and every occurrence is
/// checked.
#[derive(Clone, Default)]
pub struct Parameters<'a> {
    /// The parameters as the caller spelled them, if the request has a separate raw form.
    pub(super) raw: Option<Vec<(Cow<'a, str>, Value<'a>)>>,
    pub(super) parsed: Vec<ParsedParameter<'a>>,
    /// Whether decoding failed. Every constraint then denies the request.
    pub(super) unreadable: bool,
}

impl<'a> Parameters<'a> {
    /// Returns parameters that could not be decoded. They satisfy no constraint.
    pub fn unreadable() -> Self {
        Self {
            unreadable: true,
            ..Self::default()
        }
    }

    /// Iterates over the raw and parsed names.
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let raw = self.raw.iter().flatten().map(|(name, _)| name.as_ref());
        raw.chain(self.parsed.iter().map(|parsed| parsed.name.as_ref()))
    }

    /// Returns only the parameters named `name`.
    pub(super) fn filter_by_name(&self, name: &str) -> Self {
        let raw = self.raw.as_ref().map(|raw| {
            let raw = raw.iter().filter(|(given, _)| given == name);
            raw.cloned().collect()
        });
        let parsed = self.parsed.iter().filter(|parsed| parsed.name == name);
        Self {
            raw,
            parsed: parsed.cloned().collect(),
            unreadable: self.unreadable,
        }
    }

    /// Returns whether there are no parsed parameters.
    pub fn is_empty(&self) -> bool {
        self.parsed.is_empty()
    }

    /// Adds a parameter without normalizing it.
    pub fn push(&mut self, name: impl Into<Cow<'a, str>>, value: Value<'a>) {
        self.push_normalized(name, value, Normalization::Verbatim);
    }

    /// Adds a parameter, normalizing its value.
    pub fn push_normalized(
        &mut self,
        name: impl Into<Cow<'a, str>>,
        value: Value<'a>,
        normalization: Normalization,
    ) {
        self.parsed.push(ParsedParameter {
            name: name.into(),
            value: normalization.normalize(&value),
            normalization,
            nested: false,
        });
    }

    /// Adds parameters that are nested in one already added, so that rules can deny them by their
    /// own names.
    pub fn extend_nested(&mut self, others: Self) {
        let others = others.parsed.into_iter();
        self.parsed.extend(others.map(|other| ParsedParameter {
            nested: true,
            ..other
        }));
    }

    /// Attaches the request's raw form. `None` means that it could not be decoded, which makes the
    /// parameters unreadable.
    pub fn with_raw(self, raw: Option<Self>) -> Self {
        let Some(raw) = raw else {
            return Self::unreadable();
        };
        let raw = raw.parsed.into_iter();
        Self {
            raw: Some(raw.map(|raw| (raw.name, raw.value)).collect()),
            ..self
        }
    }
}

impl<'a, N: Into<Cow<'a, str>>> FromIterator<(N, Value<'a>)> for Parameters<'a> {
    fn from_iter<I: IntoIterator<Item = (N, Value<'a>)>>(pairs: I) -> Self {
        let mut parameters = Self::default();
        for (name, value) in pairs {
            parameters.push(name, value);
        }
        parameters
    }
}

impl fmt::Debug for Parameters<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Parameters({})", self.parsed.len())
    }
}

/// A request whose parameters policies can constrain. They are collected only if one of the
/// caller's rules has constraints.
pub trait RequestParameters: Sync {
    /// Returns all parameters that rules can constrain.
    fn parameters(&self) -> Parameters<'_>;
}

/// A request without parameters.
impl RequestParameters for () {
    fn parameters(&self) -> Parameters<'_> {
        Parameters::default()
    }
}
