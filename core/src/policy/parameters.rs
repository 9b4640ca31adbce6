//! Request parameters as policy rules see them. Values are often secret, so they are compared but
//! never printed.
//!
//! A declared field has a [`Canonical`] form, which is the same for all spellings of its value. Any
//! other parameter is compared as it was sent.

use std::{borrow::Cow, collections::BTreeMap, fmt};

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

    /// Returns the number as JSON.
    pub fn text(self) -> String {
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

/// Converts a value in a rule to canonical entries. Returns `None` if the field cannot have it.
type ParseRule = dyn Fn(&Value<'_>) -> Option<Vec<String>>;

/// A field's value as the server will use it.
pub struct Canonical {
    /// The entries of a list or map, or the one value of a scalar. An empty value has none.
    pub entries: Vec<String>,
    /// Converts a value in a rule in the same way.
    pub parse_rule: Box<ParseRule>,
    /// What the entries are.
    pub kind: EntryKind,
}

/// The kinds of entries that `allowed_parameters` treats specially.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// Any other kind.
    Plain,
    /// Grants, of which a caller that may choose some may also choose none.
    Grant,
    /// Statements, whose order matters.
    Statement,
    /// CIDR blocks, whose text can mislead a pattern: `10.0.0.1/0` is every address.
    Network,
    /// Entries that the handler extracts from one string, and of which a later one can replace an
    /// earlier one: `env=dev,env=prod` is `env=prod`.
    Extracted,
}

/// How a parameter came into a request, which determines the constraints that apply to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// The caller sent it. All constraints apply.
    Sent,
    /// The caller sent a value that counts as omitted, which does not satisfy `required_parameters`.
    Omitted,
    /// The caller sent it, but it has no effect, so it does not satisfy `required_parameters`.
    Ineffective,
    /// It is an option in the path, or a member of an object. `allowed_parameters` need not name it.
    Indirect,
    /// It identifies an object in the path. Only a rule's lists of values apply.
    PathName,
    /// It is in one item of a batch, or the server filled it in. `allowed_parameters` need not name
    /// it, and it does not satisfy `required_parameters`.
    Implied,
    /// It is another reading of what the caller sent. Only the values in `denied_parameters` apply.
    Derived,
}

impl Origin {
    /// Returns whether the parameter is a top-level field that the caller sent.
    pub(super) fn is_sent(self) -> bool {
        matches!(self, Self::Sent | Self::Omitted | Self::Ineffective)
    }
}

/// One occurrence of a parameter.
pub struct Parameter<'a> {
    /// The names that rules can use for it, the current name first.
    pub names: Vec<Cow<'a, str>>,
    /// Names that the field has at other endpoints. Rules on them restrict it, but never admit it.
    pub foreign_names: &'static [&'static str],
    /// The value as it was sent.
    pub sent: Value<'a>,
    /// The canonical value, unless the field is undeclared or stored verbatim, or the value is invalid.
    pub canonical: Option<Canonical>,
    /// How it came into the request.
    pub origin: Origin,
}

/// A request's parameters. A name may occur more than once, and every occurrence is checked.
#[derive(Default)]
pub struct Parameters<'a> {
    /// The occurrences, in order.
    pub list: Vec<Parameter<'a>>,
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

    /// Returns whether there are no parameters.
    pub fn is_empty(&self) -> bool {
        self.list.is_empty()
    }

    /// Adds a parameter that has no canonical form.
    pub fn push(&mut self, name: impl Into<Cow<'a, str>>, sent: Value<'a>) {
        self.list.push(Parameter {
            names: vec![name.into()],
            foreign_names: &[],
            sent,
            canonical: None,
            origin: Origin::Sent,
        });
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
        write!(f, "Parameters({})", self.list.len())
    }
}

/// A request whose parameters policies can constrain. They are collected only if the deciding
/// rule has constraints.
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
