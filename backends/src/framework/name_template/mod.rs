//! Username templates for external systems. They use Go's template language, as in Vault, and must
//! produce a unique name each time.

pub(crate) mod functions;

use gotmpl::{Template, Value};
use tenure_core::{random::Random, request_error::RequestError, types::UnixMillis};

use self::functions::string_value;
use crate::limits::{TEMPLATE_BYTES_MAX, TEMPLATE_ITERATIONS_MAX};

/// Rejects a template that is invalid or that produces the same name twice.
pub(crate) fn check(
    field: &str,
    mut name: impl FnMut() -> Result<String, String>,
) -> Result<(), RequestError> {
    let mut name = || name().map_err(|problem| RequestError::argument(field, problem));
    if name()? == name()? {
        return Err(RequestError::argument(
            field,
            "must produce a unique name each time; use the random function",
        ));
    }
    Ok(())
}

/// Renders a template with the given variables.
///
/// # Errors
/// Returns a message if the template is invalid or fails to execute.
pub(crate) fn render<const N: usize>(
    template: &str,
    entries: [(&str, &str); N],
    now: UnixMillis,
    random: &mut dyn Random,
) -> Result<String, String> {
    if template.len() > TEMPLATE_BYTES_MAX {
        return Err(format!(
            "a template must be at most {TEMPLATE_BYTES_MAX} bytes"
        ));
    }
    // An unnamed template cannot call itself.
    let empty = Template::new("").max_range_iters(TEMPLATE_ITERATIONS_MAX);
    let template = functions::add(empty, now, random).parse(template);
    let data =
        Value::from_entries(entries.map(|(name, value)| (name.to_owned(), string_value(value))));
    let template = template.map_err(|error| error.to_string())?;
    if !template.templates().is_empty() {
        return Err("a template must not define other templates".to_owned());
    }
    template
        .execute_to_string(&data)
        .map_err(|error| error.to_string())
}
