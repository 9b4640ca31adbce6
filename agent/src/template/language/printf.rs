//! Wraps Go's `printf` so that `%s` also formats numbers from secrets.

use std::borrow::Cow;

use gotmpl::{Template, Value};

use super::call::{ANY, Function, FunctionResult, function};
use super::pass::strip_error_prefix;

pub(super) const PRINTF: Function = function("printf", (1, ANY), "", |_, args| {
    let format = args.text(0)?;
    let mut values: Vec<Cow<'_, Value>> = args.0.iter().map(Cow::Borrowed).collect();
    for at in string_verb_positions(&format) {
        if let Some(value) = values.get_mut(at)
            && matches!(**value, Value::Int(_) | Value::Uint(_) | Value::Float(_))
        {
            *value = Cow::Owned(Value::from(value.to_string()));
        }
    }
    builtin_printf(&values.into_iter().map(Cow::into_owned).collect::<Vec<_>>())
});

/// Returns the argument positions that `%s` formats. Returns none if the format uses explicit
/// indexes.
fn string_verb_positions(format: &str) -> Vec<usize> {
    let (mut positions, mut at, mut rest) = (Vec::new(), 1, format);
    while let Some((_, verb)) = rest.split_once('%') {
        let end = verb.find(|character: char| character.is_ascii_alphabetic() || character == '%');
        let Some((flags, kind)) = end.and_then(|end| verb.split_at_checked(end)) else {
            break;
        };
        if flags.contains('[') {
            return Vec::new();
        }
        at += flags.matches('*').count();
        if kind.starts_with('s') {
            positions.push(at);
        }
        at += usize::from(!kind.starts_with('%'));
        rest = kind.get(1..).unwrap_or_default();
    }
    positions
}

/// Calls the built-in `printf`, which is only reachable from inside a template.
fn builtin_printf(values: &[Value]) -> FunctionResult {
    let arguments: String = (0..values.len())
        .map(|at| format!(" (index . {at})"))
        .collect();
    let call = Template::new("").parse(&format!("{{{{printf{arguments}}}}}"));
    let text = call.and_then(|call| call.execute_to_string(&Value::from(values.to_vec())));
    text.map(Value::from)
        .map_err(|error| strip_error_prefix(&error))
}
