//! Wraps Go's `printf` so that `%s` also formats numbers from secrets.

use std::borrow::Cow;

use gotmpl::{Template, Value};

use super::functions::{ANY, Called, Function, function};

pub(super) const PRINTF: Function = function("printf", (1, ANY), "", |_, args| {
    let format = args.text(0)?;
    let mut values: Vec<Cow<'_, Value>> = args.0.iter().map(Cow::Borrowed).collect();
    for at in shown_as_text(&format) {
        if let Some(value) = values.get_mut(at)
            && matches!(**value, Value::Int(_) | Value::Uint(_) | Value::Float(_))
        {
            *value = Cow::Owned(Value::from(value.to_string()));
        }
    }
    go(&values.into_iter().map(Cow::into_owned).collect::<Vec<_>>())
});

/// Returns the argument positions that `%s` formats. Returns none if the format uses explicit
/// indexes.
fn shown_as_text(format: &str) -> Vec<usize> {
    let (mut found, mut at, mut rest) = (Vec::new(), 1, format);
    while let Some((_, verb)) = rest.split_once('%') {
        let end = verb.find(|one: char| one.is_ascii_alphabetic() || one == '%');
        let Some((flags, kind)) = end.and_then(|end| verb.split_at_checked(end)) else {
            break;
        };
        if flags.contains('[') {
            return Vec::new();
        }
        at += flags.matches('*').count();
        if kind.starts_with('s') {
            found.push(at);
        }
        at += usize::from(!kind.starts_with('%'));
        rest = kind.get(1..).unwrap_or_default();
    }
    found
}

/// Calls the built-in `printf`, which is only reachable from inside a template.
fn go(values: &[Value]) -> Called {
    let places: String = (0..values.len())
        .map(|at| format!(" (index . {at})"))
        .collect();
    let call = Template::new("").parse(&format!("{{{{printf{places}}}}}"));
    let text = call.and_then(|call| call.execute_to_string(&Value::from(values.to_vec())));
    text.map(Value::from).map_err(|error| super::plain(&error))
}
