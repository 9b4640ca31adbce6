//! How a template function is declared and called: its arity, arguments and result.

use std::borrow::Cow;
use std::sync::Arc;

use super::absence::AcceptedNil;
use super::bytes;
use super::pass::RenderPass;
use super::value::{Map, Value};
use crate::limits::TEMPLATE_BYTES_MAX;

/// A function's result. Errors never include argument values, which may be secrets.
pub type FunctionResult = Result<Value, String>;

/// A template function.
pub struct Function {
    /// Its name.
    pub name: &'static str,
    /// Its other names.
    pub aliases: &'static [&'static str],
    /// Its usage and description.
    pub about: &'static str,
    /// The minimum and maximum number of arguments.
    arity: (usize, usize),
    is_shallow: bool,
    accepted_nil: AcceptedNil,
    run: fn(&RenderPass<'_>, Args<'_>) -> FunctionResult,
}

/// No limit on the number of arguments.
pub(super) const ANY: usize = usize::MAX;

pub(super) const fn function(
    name: &'static str,
    arity: (usize, usize),
    about: &'static str,
    run: fn(&RenderPass<'_>, Args<'_>) -> FunctionResult,
) -> Function {
    Function {
        name,
        aliases: &[],
        about,
        arity,
        is_shallow: false,
        accepted_nil: AcceptedNil::Neither,
        run,
    }
}

impl Function {
    pub(super) const fn alias(mut self, aliases: &'static [&'static str]) -> Self {
        self.aliases = aliases;
        self
    }

    /// Declares that the function does not traverse its arguments, so that their size need not be
    /// checked. This keeps a lookup in a large map cheap.
    pub(super) const fn shallow(mut self) -> Self {
        self.is_shallow = true;
        self.accepts_missing()
    }

    /// Declares that the function tests a missing argument or passes it on, and never prints it.
    pub(super) const fn accepts_missing(mut self) -> Self {
        self.accepted_nil = AcceptedNil::Both;
        self
    }

    /// Declares that the function's result represents a `null` argument faithfully.
    pub(super) const fn accepts_null(mut self) -> Self {
        self.accepted_nil = AcceptedNil::Null;
        self
    }

    /// Returns its name and aliases.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }

    pub(super) fn call(&self, pass: &RenderPass<'_>, values: &[Value]) -> FunctionResult {
        let (min, max) = self.arity;
        let count = values.len();
        if count < min {
            return Err(format!("expects at least {min} arguments, got {count}"));
        }
        if count > max {
            return Err(format!("expects at most {max} arguments, got {count}"));
        }
        if !self.is_shallow {
            values.iter().try_for_each(Value::check_size)?;
        }
        let result = (self.run)(pass, Args(values))?;
        if let (false, Value::String(text)) = (self.is_shallow, &result) {
            // A byte that is not UTF-8 takes four in a string.
            check_length(text.chars().count())?;
        }

        // A list or a map still holds its nil elements, which count once it is printed.
        if !matches!(
            result,
            Value::Nil(_) | Value::Bool(_) | Value::List(_) | Value::Map(_)
        ) {
            for value in values {
                pass.record_printed(value, self.accepted_nil);
            }
        }

        Ok(result)
    }
}

/// Enforces the limit on a function's output, so that a template cannot grow a string without
/// bound. A function whose output can be many times its input calls this before it allocates.
pub(super) fn check_length(length: usize) -> Result<(), String> {
    if length <= TEMPLATE_BYTES_MAX {
        Ok(())
    } else {
        Err(format!(
            "the result exceeds the limit of {TEMPLATE_BYTES_MAX} bytes"
        ))
    }
}

/// A function's arguments.
#[derive(Clone, Copy)]
pub struct Args<'a>(pub(super) &'a [Value]);

impl<'a> Args<'a> {
    pub(super) fn len(self) -> usize {
        self.0.len()
    }

    /// Returns the argument at `at`. A piped value is the last argument.
    pub(super) fn value(self, at: usize) -> &'a Value {
        self.0.get(at).unwrap_or(&Value::NULL)
    }

    pub(super) fn from(self, at: usize) -> &'a [Value] {
        self.0.get(at..).unwrap_or_default()
    }

    pub(super) fn mismatch(self, at: usize, expected: &str) -> String {
        let position = at + 1;
        match self.value(at) {
            Value::Nil(absence) => format!("argument {position} must be {expected}, but {absence}"),
            other => format!(
                "argument {position} must be {expected}, not {}",
                other.type_name()
            ),
        }
    }

    pub(super) fn text(self, at: usize) -> Result<Cow<'a, str>, String> {
        match self.value(at) {
            Value::String(text) | Value::Number(text) => Ok(Cow::Borrowed(text)),
            Value::Nil(_) | Value::List(_) | Value::Map(_) | Value::Struct(_) => {
                Err(self.mismatch(at, "a string"))
            }
            scalar => Ok(Cow::Owned(scalar.to_string())),
        }
    }

    pub(super) fn bytes(self, at: usize) -> Result<Vec<u8>, String> {
        Ok(bytes::from_text(&self.text(at)?))
    }

    pub(super) fn number(self, at: usize) -> Result<i64, String> {
        let number = match self.value(at) {
            Value::Int(number) => Some(*number),
            Value::Uint(number) => i64::try_from(*number).ok(),
            Value::String(text) | Value::Number(text) => text.trim().parse().ok(),
            _ => None,
        };
        number.ok_or_else(|| self.mismatch(at, "an integer"))
    }

    /// Returns an integer argument between 0 and `max`.
    pub(super) fn count(self, at: usize, max: usize) -> Result<usize, String> {
        let count = usize::try_from(self.number(at)?).ok();
        count
            .filter(|count| *count <= max)
            .ok_or_else(|| format!("argument {} must be between 0 and {max}", at + 1))
    }

    /// Returns a maximum number of results. A negative argument means no limit.
    pub(super) fn limit(self, at: usize) -> Result<usize, String> {
        Ok(usize::try_from(self.number(at)?).unwrap_or(usize::MAX))
    }

    /// Returns a list argument. Nil counts as an empty list.
    pub(super) fn list(self, at: usize) -> Result<&'a [Value], String> {
        match self.value(at) {
            Value::List(list) => Ok(list),
            Value::Nil(_) => Ok(&[]),
            _ => Err(self.mismatch(at, "a list")),
        }
    }

    /// Returns a map argument. Nil counts as an empty map.
    pub(super) fn map(self, at: usize) -> Result<Map, String> {
        match self.value(at) {
            Value::Map(map) => Ok(map.clone()),
            Value::Nil(_) => Ok(Map::default()),
            _ => Err(self.mismatch(at, "a map")),
        }
    }
}

pub(super) fn text(text: impl AsRef<str>) -> FunctionResult {
    Ok(Value::String(Arc::from(text.as_ref())))
}

pub(super) fn integer(number: impl TryInto<i64>) -> FunctionResult {
    number
        .try_into()
        .map(Value::Int)
        .map_err(|_| "integer overflow".to_owned())
}

pub(super) fn list(values: impl IntoIterator<Item = Value>) -> FunctionResult {
    Ok(Value::List(values.into_iter().collect()))
}

pub(super) fn map<K: Into<Arc<str>>>(
    entries: impl IntoIterator<Item = (K, Value)>,
) -> FunctionResult {
    Ok(Value::Map(entries.into_iter().collect()))
}
