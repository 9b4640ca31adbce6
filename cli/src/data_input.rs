//! Parses request data from `key=value` arguments, files and standard input. Values may be secret,
//! so errors must not include them.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io::{self, IsTerminal},
    os::unix::fs::FileTypeExt,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::de::IgnoredAny;
use serde_json::Value;
use tenure_core::types::text;
use zeroize::Zeroizing;

use crate::{
    console::{Console, input},
    dotenv,
    failure::Failure,
    files,
    output::ExactJson,
};

/// Field values as JSON text, so that large numbers keep their precision.
pub(crate) type Fields = BTreeMap<String, String>;

/// The maximum size of a file or of standard input. Equal to the server's default request limit.
const DATA_BYTES_MAX: usize = 4 << 20;

/// Help text for commands that take request data.
pub(crate) const HELP: &str = "Pass fields as key=value. key=@file reads the value from a file, and key=- reads it \
     from standard input. @file or - by itself reads all fields as one JSON object. A repeated \
     key builds a list. Other users of this machine can see command arguments.";

/// Parses a file that has all fields.
type Parser = fn(&str) -> Result<Fields, Failure>;

/// Parses the data arguments, reading any files that they name.
pub(crate) async fn fields(arguments: &[String]) -> Result<Fields, Failure> {
    let fields = read_fields(arguments, unique_json_values).await?;

    // In `policies=a,b policies=c`, the first item can be taken for one policy named "a,b".
    for key in repeated_keys_with_commas(arguments, &fields) {
        Console::new().error(&format!(
            "WARNING! {key:?} is repeated, so a value with a comma is sent as one item of its \
             list. To send several items, repeat the key for each."
        ));
    }

    Ok(fields)
}

fn repeated_keys_with_commas<'a>(arguments: &'a [String], fields: &Fields) -> BTreeSet<&'a str> {
    arguments
        .iter()
        .filter_map(|argument| argument.split_once('='))
        // A comma is usual in a map entry or a distinguished name.
        .filter(|(_, value)| value.contains(',') && !value.contains('='))
        .map(|(key, _)| key)
        .filter(|key| fields.get(*key).is_some_and(|value| value.starts_with('[')))
        .collect()
}

/// Like [`fields`], and also accepts `.env` files. That is only for kv secrets: elsewhere, a line of
/// HCL such as `a = ["b"]` would be misread as a string, and a restriction would not apply.
pub(crate) async fn secret_fields(arguments: &[String]) -> Result<Fields, Failure> {
    read_fields(arguments, secret_values).await
}

async fn read_fields(arguments: &[String], parse: Parser) -> Result<Fields, Failure> {
    let mut builder = FieldsBuilder::default();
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
            Some(key) => builder.append(key, single_value(key, name, &bytes)?),
            None => {
                let content = text::decode(&bytes).map_err(|error| read_error(name, error))?;
                builder.merge(name, parse(&content)?);
            }
        }
    }

    Ok(builder.finish())
}

/// Combines arguments that set the same key, by the rules of Vault's CLI.
#[derive(Default)]
struct FieldsBuilder {
    from_files: Fields,
    /// The `key=value` arguments that follow the last file with that key.
    from_pairs: BTreeMap<String, Vec<String>>,
}

impl FieldsBuilder {
    fn append(&mut self, key: &str, value: String) {
        self.from_pairs
            .entry(key.to_owned())
            .or_default()
            .push(value);
    }

    /// Adds the fields of a file, which replace earlier values.
    fn merge(&mut self, source_name: &str, fields: Fields) {
        for (key, value) in fields {
            if self.from_pairs.remove(&key).is_some() || self.from_files.contains_key(&key) {
                Console::new().error(&format!(
                    "WARNING! {key:?} in {source_name} replaces the value of an earlier argument."
                ));
            }

            self.from_files.insert(key, value);
        }
    }

    fn finish(self) -> Fields {
        let mut fields = self.from_files;

        for (key, values) in self.from_pairs {
            let value = match (fields.remove(&key), values.as_slice()) {
                (None, [value]) => value.clone(),
                (None, _) => list(&values),
                (Some(earlier), _) => {
                    Console::new().error(&format!(
                        "WARNING! {key:?} is set in a file and in a later argument, so both values \
                         are sent as a list. To override the file's value, set the key in a second \
                         file instead: @defaults.json @overrides.json"
                    ));

                    list(&[list_items(earlier), values].concat())
                }
            };

            fields.insert(key, value);
        }

        fields
    }
}

/// Returns the items with which a file's value starts a list.
fn list_items(value: String) -> Vec<String> {
    if let Some(items) = tenure_json::items(&value) {
        return items.into_iter().map(str::to_owned).collect();
    }

    let is_empty =
        value == "null" || tenure_json::fields(&value).is_some_and(|fields| fields.is_empty());
    if is_empty { Vec::new() } else { vec![value] }
}

fn list(items: &[String]) -> String {
    format!("[{}]", items.join(","))
}

/// Returns the name of a source for errors, and its content.
async fn read(source: &str) -> Result<(&str, Zeroizing<Vec<u8>>), Failure> {
    let (name, result) = if source == "-" {
        ("standard input", read_bounded(input::stdin()).await)
    } else if let Some(path) = source.strip_prefix('@') {
        (path, read_bounded(File::open(path)).await)
    } else {
        // `key=\@x` escapes the `@` and yields the value `@x`, as in Vault.
        let escaped = source
            .strip_prefix('\\')
            .filter(|rest| rest.starts_with('@'));
        (
            "the command line",
            Ok(Zeroizing::new(escaped.unwrap_or(source).into())),
        )
    };

    Ok((name, result.map_err(|error| read_error(name, error))?))
}

const VALUE_NOT_UTF8: &str = "the input is not valid UTF-8, and a value is sent unchanged; \
                              convert UTF-16 to UTF-8, or encode binary data in base64";

fn single_value(key: &str, source_name: &str, bytes: &[u8]) -> Result<String, Failure> {
    let value = str::from_utf8(bytes).map_err(|_| read_error(source_name, VALUE_NOT_UTF8))?;
    if value.starts_with(text::BOM) {
        Console::new().error(&format!(
            "WARNING! The value of {key:?} starts with a byte order mark, which is sent \
             as part of it. If that is not intended, save the file without the mark."
        ));
    }

    Ok(Value::from(value).to_string())
}

/// Rejects a repeated key, because its first value may be a restriction.
fn unique_json_values(content: &str) -> Result<Fields, Failure> {
    if let Some(key) = repeated_json_key(content) {
        return Err(Failure::local(format!(
            "Error: the JSON input repeats the key {key:?}; use a list for several values"
        )));
    }

    json_values(content)
}

fn secret_values(content: &str) -> Result<Fields, Failure> {
    if !content.trim_start().starts_with(['{', '[']) {
        return dotenv_values(content);
    }

    // Applications' files repeat keys such as "//" for comments.
    if let Some(key) = repeated_json_key(content) {
        Console::new().error(&format!(
            "WARNING! The JSON input repeats the key {key:?}, so only its last value counts."
        ));
    }

    json_values(content)
}

fn repeated_json_key(content: &str) -> Option<String> {
    Some(ExactJson::parse(content).ok()?.repeated_key()?.to_owned())
}

fn json_values(content: &str) -> Result<Fields, Failure> {
    // The parser's own message can quote a value.
    serde_json::from_str::<BTreeMap<String, IgnoredAny>>(content).map_err(|error| {
        Failure::local(format!(
            "Error: the input is not a JSON object: see line {}, column {}",
            error.line(),
            error.column()
        ))
    })?;

    parse_object(content).ok_or_else(|| Failure::local("Error: the input is not a JSON object"))
}

/// Returns the fields of a JSON object, or `None` for any other text.
pub(crate) fn parse_object(text: &str) -> Option<Fields> {
    let fields = tenure_json::fields(text)?.into_iter();
    Some(
        fields
            .map(|(name, value)| (name, value.to_owned()))
            .collect(),
    )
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

    let values = import.values.into_iter();
    Ok(values
        .map(|(key, value)| (key, Value::from(value.as_str()).to_string()))
        .collect())
}

/// Identifies the pipe that `-` or `@file` refers to. Returns `None` for any other source.
fn pipe_identity(source: &str) -> Option<(u64, u64)> {
    let metadata = if source == "-" {
        input::stdin().ok()?.metadata().ok()?
    } else {
        fs::metadata(source.strip_prefix('@')?).ok()?
    };

    metadata
        .file_type()
        .is_fifo()
        .then(|| files::identity(&metadata))
}

/// Encodes the fields as a JSON object.
pub(crate) fn object(fields: &Fields) -> String {
    tenure_json::join_object(fields)
}

/// Returns the fields as query parameters. A list repeats its key.
pub(crate) fn query(fields: &Fields) -> Vec<(String, String)> {
    let mut parameters = Vec::new();

    for (key, value) in fields {
        for item in tenure_json::items(value).unwrap_or_else(|| vec![value]) {
            let text = serde_json::from_str(item).unwrap_or_else(|_| item.to_owned());
            parameters.push((key.clone(), text));
        }
    }

    parameters
}

async fn read_bounded(file: io::Result<File>) -> io::Result<Zeroizing<Vec<u8>>> {
    let file = file?;
    let is_typed = file.is_terminal();
    let bytes = input::read_to_end(file, DATA_BYTES_MAX).await?;
    let mut bytes = bytes.ok_or_else(|| io::Error::other("input exceeds 4 MiB"))?;

    // The Enter before Ctrl-D is not part of a typed value.
    if is_typed && bytes.ends_with(b"\n") {
        bytes.pop();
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
        let json = object(&fields(&arguments).await.unwrap());
        assert_eq!(
            json,
            r#"{"at":"@x","empty":"","f":"from file\n","k":["old","v=w"],"n":12345678901234567890123}"#
        );
    }

    #[tokio::test]
    async fn a_repeated_key_builds_a_list() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let source = format!("@{}", file.path().display());

        for (line, in_file, expected) in [
            ("k=a k= k=a", "", r#"["a","","a"]"#),
            ("k=[1] k=a=b", "", r#"["[1]","a=b"]"#),
            ("@ k=a k=b", "[1.50]", r#"[1.50,"a","b"]"#),
            ("@ k=a", "null", r#"["a"]"#),
            ("@ k=a", "{ }", r#"["a"]"#),
            ("@ k=a", r#"{"b":1}"#, r#"[{"b":1},"a"]"#),
            ("k=a k=b @", "1", "1"),
            ("k=a @ k=b", "1", r#"[1,"b"]"#),
        ] {
            fs::write(&file, format!(r#"{{"k":{in_file}}}"#)).unwrap();
            let arguments = Vec::from_iter(line.split(' ').map(|word| word.replace('@', &source)));

            assert_eq!(fields(&arguments).await.unwrap()["k"], expected, "{line}");
        }
    }

    #[test]
    fn json_with_a_repeated_key_is_rejected() {
        for json in [r#"{"k":1,"\u006b":2}"#, r#"{"a":[{"k":1,"k":2}]}"#] {
            let failure = unique_json_values(json).unwrap_err();
            assert!(
                failure
                    .message()
                    .unwrap()
                    .contains(r#"repeats the key "k""#)
            );
        }

        assert!(unique_json_values(r#"{"k":[{"k":1},{"k":2}]}"#).is_ok());
    }

    #[tokio::test]
    async fn a_byte_order_mark_is_skipped_in_an_object_and_kept_in_a_value() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("saved");
        std::fs::write(&path, "\u{feff}{\"a\":1}\r\n").unwrap();
        let arguments = ["@", "file=@"].map(|prefix| format!("{prefix}{}", path.display()));
        let json = object(&fields(&arguments).await.unwrap());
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
