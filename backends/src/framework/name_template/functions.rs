//! The functions available in username templates: those of the Vault and OpenBao SDKs, and
//! size-limited versions of the built-in functions that can grow a string.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use aws_lc_rs::digest::{SHA256, digest};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use gotmpl::{Template, TemplateError, Value};
use tenure_core::{
    go_time,
    random::{Random, array, push_base62},
    token::matches_glob,
    types::UnixMillis,
};

use crate::limits::{TEMPLATE_BYTES_MAX, TEMPLATE_RANDOM_CHARS_MAX, TEMPLATE_UUIDS_MAX};

/// The number of hash characters that `truncate_sha256` appends.
const HASH_CHARS: usize = 8;

type FunctionResult = Result<Value, TemplateError>;

/// Adds all functions to a template.
pub(super) fn add(template: Template, now: UnixMillis, random: &mut dyn Random) -> Template {
    // The built-in functions that can grow a string.
    let names = ["print", "println", "printf", "html", "js", "urlquery"];
    let template = names.into_iter().fold(template, |template, name| {
        template.func(name, move |args| call_bounded_builtin(name, args))
    });

    let seconds = now.get() / 1_000;
    let millis = now.get();
    let map_arg =
        |args: &[Value], change: fn(&str) -> String| checked_text(change(&arg_text(args.first())));

    template
        .func("random", random_function(random))
        .func("uuid", uuid_function(random))
        .func("unix_time", move |_| Ok(string_value(seconds.to_string())))
        .func("unix_time_millis", move |_| {
            Ok(string_value(millis.to_string()))
        })
        .func("timestamp", move |args| {
            checked_text(go_time::format(now, &arg_text(args.first())))
        })
        .func("truncate", |args| {
            let length = length_arg(args, 1)?;
            let value = arg_text(args.get(1));
            Ok(string_value(truncate(&value, length)))
        })
        .func("truncate_sha256", |args| {
            let length = length_arg(args, HASH_CHARS + 1)?;
            let value = arg_text(args.get(1));
            if value.len() <= length {
                return Ok(string_value(value));
            }

            let prefix = truncate(&value, length - HASH_CHARS);
            let rest = value.strip_prefix(prefix).unwrap_or_default();
            Ok(string_value(format!(
                "{prefix}{}",
                truncate(&hash(rest), HASH_CHARS)
            )))
        })
        .func("sha256", move |args| map_arg(args, hash))
        .func("uppercase", move |args| map_arg(args, str::to_uppercase))
        .func("lowercase", move |args| map_arg(args, str::to_lowercase))
        .func("hex", move |args| map_arg(args, |text| hex::encode(text)))
        .func("base64", move |args| {
            map_arg(args, |text| STANDARD.encode(text))
        })
        .func("decode_hex", |args| {
            decoded_text(hex::decode(arg_text(args.first())).ok())
        })
        .func("decode_base64", |args| {
            decoded_text(STANDARD.decode(arg_text(args.first())).ok())
        })
        .func("glob", |args| {
            check_args_size(args)?;
            let pattern = arg_text(args.first());
            let value = arg_text(args.get(1));
            Ok(Value::Bool(matches_glob(&pattern, &value)))
        })
        .func("replace", |args| {
            check_args_size(args)?;
            let from = arg_text(args.first());
            let to = arg_text(args.get(1));
            checked_text(arg_text(args.get(2)).replace(&from, &to))
        })
}

/// Returns the `random` function. The characters are generated in advance, because a template
/// cannot borrow the random source.
fn random_function(
    random: &mut dyn Random,
) -> impl Fn(&[Value]) -> FunctionResult + Send + Sync + use<> {
    let mut generated = String::new();
    let used = AtomicUsize::new(0);
    push_base62(random, TEMPLATE_RANDOM_CHARS_MAX, &mut generated);
    move |args| {
        let count = length_arg(args, 0)?;
        let from = used.fetch_add(count, Relaxed);
        let part = generated.get(from..from.saturating_add(count));
        let max = TEMPLATE_RANDOM_CHARS_MAX;
        part.map(string_value).ok_or_else(|| {
            exec_error(format!(
                "a template can generate at most {max} random characters"
            ))
        })
    }
}

fn uuid_function(
    random: &mut dyn Random,
) -> impl Fn(&[Value]) -> FunctionResult + Send + Sync + use<> {
    let generated: [String; TEMPLATE_UUIDS_MAX] = std::array::from_fn(|_| {
        let digits = hex::encode(array::<16>(random));
        let parts = [0..8, 8..12, 12..16, 16..20, 20..32];
        let parts = parts.map(|part| digits.get(part).unwrap_or_default());
        parts.join("-")
    });
    let used = AtomicUsize::new(0);
    move |_| {
        let generated = generated.get(used.fetch_add(1, Relaxed)).map(string_value);
        generated.ok_or_else(|| {
            exec_error(format!(
                "a template can generate at most {TEMPLATE_UUIDS_MAX} UUIDs"
            ))
        })
    }
}

/// Calls a built-in function with limits on its input and output. Otherwise a template that
/// repeatedly doubles a string could exhaust memory.
fn call_bounded_builtin(name: &str, args: &[Value]) -> FunctionResult {
    check_args_size(args)?;
    let arguments: String = (0..args.len())
        .map(|index| format!(" (index . {index})"))
        .collect();
    let call = Template::new("").parse(&format!("{{{{{name}{arguments}}}}}"))?;
    checked_text(call.execute_to_string(&Value::from(args.to_vec()))?)
}

fn check_args_size(args: &[Value]) -> Result<(), TemplateError> {
    let bytes = args.iter().map(|arg| arg_text(Some(arg)).len()).sum();
    check_size(bytes)
}

fn checked_text(value: String) -> FunctionResult {
    check_size(value.len()).map(|()| string_value(value))
}

fn check_size(bytes: usize) -> Result<(), TemplateError> {
    let max = TEMPLATE_BYTES_MAX;
    if bytes <= max {
        Ok(())
    } else {
        Err(exec_error(format!("a string exceeds {max} bytes")))
    }
}

fn exec_error(problem: String) -> TemplateError {
    TemplateError::Exec(problem)
}

pub(super) fn string_value(value: impl AsRef<str>) -> Value {
    Value::String(Arc::from(value.as_ref()))
}

fn arg_text(value: Option<&Value>) -> String {
    value.map_or_else(String::new, ToString::to_string)
}

fn decoded_text(bytes: Option<Vec<u8>>) -> FunctionResult {
    let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
    checked_text(text.ok_or_else(|| exec_error("failed to decode a string".to_owned()))?)
}

/// Returns the first argument as a length of at least `min`.
fn length_arg(args: &[Value], min: usize) -> Result<usize, TemplateError> {
    let number = args.first().and_then(Value::as_int);
    let number = number.and_then(|number| usize::try_from(number).ok());
    number
        .filter(|number| *number >= min)
        .ok_or_else(|| exec_error(format!("the length argument must be at least {min}")))
}

fn truncate(text: &str, length: usize) -> &str {
    text.get(..text.floor_char_boundary(length)).unwrap_or(text)
}

fn hash(text: &str) -> String {
    hex::encode(digest(&SHA256, text.as_bytes()))
}
