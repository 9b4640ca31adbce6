//! Parses request data from `key=value` arguments, files and standard input. Values may be secret,
//! so errors must not include them.

use std::{
    collections::BTreeMap,
    fs::File,
    io::{self, Read},
};

use serde_json::value::{RawValue, to_raw_value};

use crate::failure::Failure;

/// Field values as raw JSON, so that large numbers keep their precision.
pub(crate) type Fields = BTreeMap<String, Box<RawValue>>;

/// The maximum size of a file or of standard input. Equal to the server's request limit.
const DATA_BYTES_MAX: u64 = 1 << 20;

/// Help text for commands that take request data.
pub(crate) const HELP: &str = "Pass fields as key=value. key=@file reads the value from a file, and key=- reads it \
     from standard input. @file or - by itself reads all fields as one JSON object. Other \
     users of this machine can see command arguments.";

/// Parses the data arguments, reading any files that they name.
pub(crate) async fn fields(words: &[String]) -> Result<Fields, Failure> {
    let mut fields = Fields::new();
    let mut stdin_is_read = false;
    for word in words {
        let (key, source) = match word.split_once('=') {
            None if word == "-" || word.starts_with('@') => (None, word.as_str()),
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
        let value = match source {
            "-" => text("standard input", stdin().await)?,
            // `key=\@x` escapes the `@` and yields the value `@x`, as in Vault.
            _ if key.is_some() && source.starts_with("\\@") => {
                source.get(1..).unwrap_or_default().to_owned()
            }
            _ => match source.strip_prefix('@') {
                Some(path) => text(path, File::open(path).and_then(all))?,
                None => source.to_owned(),
            },
        };
        match key {
            Some(key) => {
                let value = to_raw_value(&value)
                    .map_err(|_| Failure::local("Error: failed to encode a value as JSON"))?;
                fields.insert(key.to_owned(), value);
            }
            None => {
                let object: Fields = serde_json::from_str(&value)
                    .map_err(|_| Failure::local("Error: the input is not a JSON object"))?;
                fields.extend(object);
            }
        }
    }
    Ok(fields)
}

/// Encodes the fields as a JSON object.
pub(crate) fn object(fields: &Fields) -> Result<String, Failure> {
    serde_json::to_string(fields)
        .map_err(|_| Failure::local("Error: failed to encode the fields as JSON"))
}

async fn stdin() -> io::Result<Vec<u8>> {
    let read = tokio::task::spawn_blocking(|| all(io::stdin().lock()));
    read.await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
}

fn all(from: impl Read) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    from.take(DATA_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > DATA_BYTES_MAX {
        return Err(io::Error::other("input exceeds 1 MiB"));
    }
    Ok(bytes)
}

fn text(place: &str, read: io::Result<Vec<u8>>) -> Result<String, Failure> {
    let failed = |why: &dyn std::fmt::Display| {
        Failure::local(format!("Error reading a value from {place}: {why}"))
    };
    let bytes = read.map_err(|error| failed(&error))?;
    String::from_utf8(bytes).map_err(|_| failed(&"input is not valid UTF-8"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn words_become_fields() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("value");
        std::fs::write(&path, "from file\n").unwrap();
        let whole = folder.path().join("object");
        std::fs::write(&whole, r#"{"n": 12345678901234567890123, "k": "old"}"#).unwrap();
        let words = [
            format!("@{}", whole.display()),
            "k=v=w".to_owned(),
            format!("f=@{}", path.display()),
            "at=\\@x".to_owned(),
            "empty=".to_owned(),
        ];
        let shown = object(&fields(&words).await.unwrap()).unwrap();
        assert_eq!(
            shown,
            r#"{"at":"@x","empty":"","f":"from file\n","k":"v=w","n":12345678901234567890123}"#
        );
    }

    #[tokio::test]
    async fn what_is_no_field_is_refused_and_not_repeated() {
        for word in ["canary", "=canary", "k=@/canary/none"] {
            let failure = fields(&[word.to_owned()]).await.unwrap_err();
            assert_eq!(failure.code(), 1);
        }
        let failure = fields(&["canary".to_owned()]).await.unwrap_err();
        assert!(!failure.message().unwrap().contains("canary"));
    }
}
