//! How a template function is declared and called: its arity, arguments and result.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use gotmpl::Value;

use super::pass::RenderPass;

/// A function's result. Errors never include argument values, which may be secrets.
pub type FunctionResult = Result<Value, String>;

/// A template function.
pub struct Function {
    /// Its name.
    pub name: &'static str,
    /// Its usage and description.
    pub about: &'static str,
    /// The minimum and maximum number of arguments.
    arity: (usize, usize),
    run: fn(&RenderPass, Args<'_>) -> FunctionResult,
}

/// No limit on the number of arguments.
pub(super) const ANY: usize = usize::MAX;

pub(super) const fn function(
    name: &'static str,
    arity: (usize, usize),
    about: &'static str,
    run: fn(&RenderPass, Args<'_>) -> FunctionResult,
) -> Function {
    Function {
        name,
        about,
        arity,
        run,
    }
}

impl Function {
    pub(super) fn call(&self, pass: &RenderPass, values: &[Value]) -> FunctionResult {
        let (min, max) = self.arity;
        match values.len() {
            count if count < min => Err(format!("expects at least {min} arguments, got {count}")),
            count if count > max => Err(format!("expects at most {max} arguments, got {count}")),
            _ => (self.run)(pass, Args(values)),
        }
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
        self.0.get(at).unwrap_or(&Value::Nil)
    }

    pub(super) fn from(self, at: usize) -> &'a [Value] {
        self.0.get(at..).unwrap_or_default()
    }

    pub(super) fn text(self, at: usize) -> Result<Cow<'a, str>, String> {
        match self.value(at) {
            Value::String(text) => Ok(Cow::Borrowed(text)),
            Value::Nil => Err(format!("argument {} is missing; expected a string", at + 1)),
            Value::List(_) | Value::Map(_) | Value::Function(_) => {
                let kind = self.value(at).type_name();
                Err(format!(
                    "argument {} must be a string, not a {kind}",
                    at + 1
                ))
            }
            scalar => Ok(Cow::Owned(scalar.to_string())),
        }
    }

    pub(super) fn number(self, at: usize) -> Result<i64, String> {
        let number = match self.value(at) {
            Value::Int(number) => Some(*number),
            Value::Uint(number) => i64::try_from(*number).ok(),
            Value::String(text) => text.trim().parse().ok(),
            _ => None,
        };
        number.ok_or_else(|| format!("argument {} must be an integer", at + 1))
    }

    /// Returns an integer argument between 0 and `max`.
    pub(super) fn count(self, at: usize, max: usize) -> Result<usize, String> {
        let count = usize::try_from(self.number(at)?).ok();
        let count = count.filter(|count| *count <= max);
        count.ok_or_else(|| format!("argument {} must be between 0 and {max}", at + 1))
    }

    /// Returns a list argument. Nil counts as an empty list.
    pub(super) fn list(self, at: usize) -> Result<&'a [Value], String> {
        match self.value(at) {
            Value::List(list) => Ok(list),
            Value::Nil => Ok(&[]),
            other => Err(format!(
                "argument {} must be a list, not a {}",
                at + 1,
                other.type_name()
            )),
        }
    }

    pub(super) fn map(self, at: usize) -> Result<&'a BTreeMap<Arc<str>, Value>, String> {
        match self.value(at) {
            Value::Map(map) => Ok(map),
            other => Err(format!(
                "argument {} must be a map, not a {}",
                at + 1,
                other.type_name()
            )),
        }
    }
}

pub(super) fn text(text: impl AsRef<str>) -> FunctionResult {
    Ok(Value::String(Arc::from(text.as_ref())))
}

pub(super) fn list(values: impl IntoIterator<Item = Value>) -> FunctionResult {
    Ok(Value::List(values.into_iter().collect()))
}

pub(super) fn map(entries: impl IntoIterator<Item = (Arc<str>, Value)>) -> FunctionResult {
    Ok(Value::Map(Arc::new(entries.into_iter().collect())))
}
