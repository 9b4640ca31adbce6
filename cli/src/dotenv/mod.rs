//! Reads and writes `.env` files. Variables are never expanded, and an error never quotes the text.
//! The console follows the same rules. Both are tested with `tests/vectors/dotenv.json`.

mod export;
mod import;
#[cfg(test)]
mod tests;

pub(crate) use self::{export::Export, import::Import};

fn is_name_character(c: char) -> bool {
    c.is_ascii_alphanumeric() || "_.-".contains(c)
}

fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
        && text.chars().all(is_name_character)
}

/// Returns `message` followed by these keys, unless there are none.
fn naming(message: &str, keys: &[String]) -> Option<String> {
    let names: Vec<_> = keys.iter().map(|key| format!("{key:?}")).collect();
    (!names.is_empty()).then(|| format!("{message}: {}", names.join(", ")))
}

/// Returns a warning that names these keys, unless there are none.
fn warning(message: &str, keys: &[String]) -> Option<String> {
    naming(message, keys).map(|line| format!("WARNING! {line}"))
}
