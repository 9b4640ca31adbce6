//! Parses request data from `key=value` arguments, files and standard input. Values may be secret,
//! so errors must not include them.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::FileTypeExt,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::value::{RawValue, to_raw_value};
use tenure_core::types::text;

use crate::{console::Console, dotenv, failure::Failure, files};

/// Field values as raw JSON, so that large numbers keep their precision.
pub(crate) type Fields = BTreeMap<String, Box<RawValue>>;

/// The maximum size of a file or of standard input. Equal to the server's default request limit.
const DATA_BYTES_MAX: u64 = 4 << 20;

/// Help text for commands that take request data.
pub(crate) const HELP: &str = "Pass fields as key=value. key=@file reads the value from a file, and key=- reads it \
     from standard input. @file or - by itself reads all fields as one JSON object. Other \
     users of this machine can see command arguments.";

/// Parses a file that has all fields.
type Parser = fn(&str) -> Result<Fields, Failure>;

/// Parses the data arguments, reading any files that they name.
pub(crate) async fn fields(arguments: &[String]) -> Result<Fields, Failure> {
    read_fields(arguments, json_values).await
}

/// Like [`fields`], and also accepts `.env` files. That is only for kv secrets: elsewhere, a line of
/// HCL such as `a = ["b"]` would be misread as a string, and a restriction would not apply.
pub(crate) async fn secret_fields(arguments: &[String]) -> Result<Fields, Failure> {
    let parse = |content: &str| {
        if content.trim_start().starts_with(['{', '[']) {
            json_values(content)
        } else {
            dotenv_values(content)
        }
    };

    read_fields(arguments, parse).await
}

async fn read_fields(arguments: &[String], parse: Parser) -> Result<Fields, Failure> {
    let mut fields = Fields::new();
    let mut stdin_is_read = false;
    let mut pipes_read = Vec::new();

    for argument in arguments {
        let (key, source) = match argument.split_once('=') {
            None if argument == "-" || argument.starts_with('@') => (None, argument.as_str()),
            None | Some(("", _)) => {
                return Err(Failure::local(
                    "Error: invalid field: use key=value, key=@file or key=-, or @file or - \
                     for a JSON object",
                ));
            }
            Some((key, value)) => (Some(key), value),
        };

        if source == "-" && std::mem::replace(&mut stdin_is_read, true) {
            return Err(Failure::local(
                "Error: only one field can be read from standard input",
            ));
        }

        // A second read would return nothing, and the field would be stored empty.
        if let Some(pipe) = pipe_identity(source) {
            if pipes_read.contains(&pipe) {
                return Err(Failure::local(format!(
                    "Error: only one field can be read from a pipe, and {source} was already read"
                )));
            }

            pipes_read.push(pipe);
        }

        let (name, bytes) = read(source).await?;
        match key {
            Some(key) => {
                fields.insert(key.to_owned(), single_value(key, name, &bytes)?);
            }
            None => {
                let content = dotenv::decode(&bytes)
                    .ok_or_else(|| read_error(name, "it is not valid UTF-8 or UTF-16"))?;
                fields.extend(parse(&content)?);
            }
        }
    }

    Ok(fields)
}

/// Returns the name of a source for errors, and its content.
async fn read(source: &str) -> Result<(&str, Vec<u8>), Failure> {
    let (name, result) = if source == "-" {
        ("standard input", stdin().await)
    } else if let Some(path) = source.strip_prefix('@') {
        (path, File::open(path).and_then(read_bounded))
    } else {
        // `key=\@x` escapes the `@` and yields the value `@x`, as in Vault.
        let escaped = source
            .strip_prefix('\\')
            .filter(|rest| rest.starts_with('@'));
        ("the command line", Ok(escaped.unwrap_or(source).into()))
    };

    Ok((name, result.map_err(|error| read_error(name, error))?))
}

fn single_value(key: &str, source_name: &str, bytes: &[u8]) -> Result<Box<RawValue>, Failure> {
    let value = text::from_utf8(bytes).map_err(|error| read_error(source_name, error))?;
    if value.starts_with(text::BOM) {
        Console::new().error(&format!(
            "WARNING! The value of {key:?} starts with a byte order mark, which is sent \
             as part of it. If that is not intended, save the file without the mark."
        ));
    }

    json_string(value)
}

fn json_values(content: &str) -> Result<Fields, Failure> {
    serde_json::from_str(content).map_err(|error| {
        // The parser's own message can quote a value.
        Failure::local(format!(
            "Error: the input is not a JSON object: see line {}, column {}",
            error.line(),
            error.column()
        ))
    })
}

fn dotenv_values(content: &str) -> Result<Fields, Failure> {
    let invalid = |problem: &str| {
        Failure::local(format!(
            "Error: the input is not a JSON object or a .env file: {problem}"
        ))
    };
    let import = dotenv::Import::parse(content).map_err(|problem| invalid(&problem))?;

    // The output of a failed command must not erase a secret.
    if import.values.is_empty() {
        return Err(invalid("it has no assignments"));
    }

    // A base64 value would otherwise become a key, which the audit log does not hash.
    if content
        .split_whitespace()
        .all(|word| STANDARD.decode(word).is_ok())
    {
        return Err(invalid(
            "it is base64; to read one field from it, use key=@file or key=-",
        ));
    }

    for warning in import.warnings() {
        Console::new().error(&warning);
    }

    import
        .values
        .into_iter()
        .map(|(key, value)| Ok((key, json_string(&value)?)))
        .collect()
}

fn json_string(value: &str) -> Result<Box<RawValue>, Failure> {
    to_raw_value(value).map_err(|_| Failure::local("Error: failed to encode a value as JSON"))
}

/// Identifies the pipe that `-` or `@file` refers to. Returns `None` for any other source.
fn pipe_identity(source: &str) -> Option<(u64, u64)> {
    let metadata = if source == "-" {
        files::duplicate(io::stdin()).ok()?.metadata().ok()?
    } else {
        fs::metadata(source.strip_prefix('@')?).ok()?
    };

    metadata
        .file_type()
        .is_fifo()
        .then(|| files::identity(&metadata))
}

/// Encodes the fields as a JSON object.
pub(crate) fn object(fields: &Fields) -> Result<String, Failure> {
    serde_json::to_string(fields)
        .map_err(|_| Failure::local("Error: failed to encode the fields as JSON"))
}

async fn stdin() -> io::Result<Vec<u8>> {
    let read = tokio::task::spawn_blocking(|| read_bounded(io::stdin().lock()));
    read.await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
}

fn read_bounded(reader: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    reader.take(DATA_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > DATA_BYTES_MAX {
        return Err(io::Error::other("input exceeds 4 MiB"));
    }
    Ok(bytes)
}

fn read_error(source_name: &str, reason: impl std::fmt::Display) -> Failure {
    Failure::local(format!(
        "Error reading a value from {source_name}: {reason}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn arguments_are_parsed_into_fields() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("value");
        std::fs::write(&path, "from file\n").unwrap();
        let object_file = dir.path().join("object");
        std::fs::write(
            &object_file,
            r#"{"n": 12345678901234567890123, "k": "old"}"#,
        )
        .unwrap();
        let arguments = [
            format!("@{}", object_file.display()),
            "k=v=w".to_owned(),
            format!("f=@{}", path.display()),
            "at=\\@x".to_owned(),
            "empty=".to_owned(),
        ];
        let json = object(&fields(&arguments).await.unwrap()).unwrap();
        assert_eq!(
            json,
            r#"{"at":"@x","empty":"","f":"from file\n","k":"v=w","n":12345678901234567890123}"#
        );
    }

    #[tokio::test]
    async fn a_byte_order_mark_is_skipped_in_an_object_and_kept_in_a_value() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("saved");
        std::fs::write(&path, "\u{feff}{\"a\":1}\r\n").unwrap();
        let arguments = ["@", "file=@"].map(|prefix| format!("{prefix}{}", path.display()));
        let json = object(&fields(&arguments).await.unwrap()).unwrap();
        assert_eq!(json, "{\"a\":1,\"file\":\"\u{feff}{\\\"a\\\":1}\\r\\n\"}");
        std::fs::write(&path, b"\xff\xfe{\0}\0").unwrap();
        let failure = fields(&arguments).await.unwrap_err();
        assert!(failure.message().unwrap().contains("UTF-16"));
    }

    #[tokio::test]
    async fn invalid_field_is_rejected_without_echoing_it() {
        for argument in ["canary", "=canary", "k=@/canary/none"] {
            let failure = fields(&[argument.to_owned()]).await.unwrap_err();
            assert_eq!(failure.code(), 1);
        }
        let failure = fields(&["canary".to_owned()]).await.unwrap_err();
        assert!(!failure.message().unwrap().contains("canary"));
    }
}
