//! Replaces the values in JSON text with HMACs. Field names and structure are preserved, so that
//! records can be searched. It works on the text, so numbers keep every digit.
//!
//! Clients write the input. The output never has its line breaks, and its size and depth are bounded.

use serde::de::IgnoredAny;
use tenure_backends::{AuditVisibility, Content};
use tenure_core::barrier::AuditKey;

use super::json_text::{compact, escape_line_separators, is_portable_string, unescaped};
use crate::limits::{
    AUDIT_LEVELS_MAX, AUDIT_NAME_BYTES_MAX, AUDIT_VALUES_BYTES_MAX, AUDIT_VALUES_MAX,
};

/// Returns the object with each field's values hashed as `visibility` specifies, or `None` if the
/// text is not a JSON object. Timestamps in responses are left readable, because the server wrote
/// them. Values beyond the size limits are replaced with one combined hash.
pub(super) fn hash_json(
    text: &str,
    (key, is_response): (&AuditKey, bool),
    visibility: impl Fn(&str) -> AuditVisibility,
) -> Option<String> {
    // The scanner below assumes valid JSON.
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let text = text.trim_start();
    text.starts_with('{').then(|| {
        let mut hasher = JsonHasher {
            text,
            offset: 0,
            out: String::with_capacity(1 << 10),
            value_count: 0,
            key,
            is_response,
        };
        hasher.hash_items('}', AUDIT_LEVELS_MAX, &|name| {
            visibility(name.unwrap_or_default())
        });
        hasher.out
    })
}

/// Hashes valid JSON in a single forward pass.
struct JsonHasher<'a> {
    text: &'a str,
    offset: usize,
    out: String,
    /// The number of values written to `out`.
    value_count: usize,
    key: &'a AuditKey,
    is_response: bool,
}

impl<'a> JsonHasher<'a> {
    /// Skips whitespace and returns the next character without consuming it.
    fn peek(&mut self) -> Option<char> {
        let rest = self.text.as_bytes().get(self.offset..)?.trim_ascii_start();
        self.offset = self.text.len() - rest.len();
        // Outside of its strings, JSON is ASCII.
        rest.first().copied().map(char::from)
    }

    /// Consumes the next character if it is `expected`.
    fn consume(&mut self, expected: char) -> bool {
        let found = self.peek() == Some(expected);
        self.offset += usize::from(found);
        found
    }

    /// Consumes one complete value and returns its text.
    fn consume_value(&mut self) -> &'a str {
        self.peek();
        let rest = self.text.get(self.offset..).unwrap_or_default();
        let raw = tenure_json::split_value(rest).map_or(rest, |(raw, _)| raw);
        self.offset += raw.len();
        raw
    }

    /// Processes the items of an object or array that closes with `end`.
    fn hash_items(
        &mut self,
        end: char,
        depth_left: usize,
        visibility: &dyn Fn(Option<&str>) -> AuditVisibility,
    ) {
        let is_object = end == '}';
        self.offset += 1;
        self.out.push(if is_object { '{' } else { '[' });

        let mut count = 0;
        while !self.consume(end) && self.peek().is_some() {
            if count > 0 {
                self.out.push(',');
            }
            if self.value_count >= AUDIT_VALUES_MAX || self.out.len() >= AUDIT_VALUES_BYTES_MAX {
                self.hash_remaining(end);
                break;
            }

            count += 1;
            let mut item_visibility = visibility(None);
            if is_object {
                let name = self.consume_value();
                item_visibility = visibility(Some(&unescaped(name)));
                if name.len() > AUDIT_NAME_BYTES_MAX
                    || !is_portable_string(name)
                    || Content::Plain.is_secret(name)
                {
                    self.push_hash(name);
                } else {
                    self.out.push_str(name);
                }
                self.out.push(':');
                self.consume(':');
            }

            self.hash_value(depth_left, item_visibility);
            self.consume(',');
        }

        self.out.push(end);
    }

    /// Consumes the remaining items and the closing character, and writes one hash for all of them.
    fn hash_remaining(&mut self, end: char) {
        let start = self.offset;
        let mut count = 0;
        let mut items_end = start;
        while !self.consume(end) && self.peek().is_some() {
            self.consume_value();
            if self.consume(':') {
                self.consume_value();
            }
            (items_end, count) = (self.offset, count + 1);
            self.consume(',');
        }
        let hash = self
            .key
            .hash(self.text.get(start..items_end).unwrap_or_default());
        let separator = if end == '}' { "\":\"" } else { ": " };
        self.out
            .push_str(&format!("\"and {count} others{separator}{hash}\""));
    }

    fn hash_value(&mut self, depth_left: usize, visibility: AuditVisibility) {
        self.value_count += 1;
        let first = self.peek();
        match (first, visibility) {
            (_, AuditVisibility::Screened(content)) => {
                let raw = self.consume_value();
                self.push_screened(raw, content, depth_left);
            }
            (Some('{' | '['), AuditVisibility::StringsHashed | AuditVisibility::AllHashed)
                if depth_left > 0 =>
            {
                let end = if first == Some('{') { '}' } else { ']' };
                self.hash_items(end, depth_left - 1, &|_| visibility);
            }
            (
                Some('"' | '{' | '['),
                AuditVisibility::StringsHashed | AuditVisibility::AllHashed,
            ) => {
                let raw = self.consume_value();
                if self.is_response
                    && visibility == AuditVisibility::StringsHashed
                    && is_timestamp(raw)
                {
                    self.out.push_str(raw)
                } else {
                    self.push_hash(&unescaped(raw))
                }
            }
            (Some(first), AuditVisibility::AllHashed) if first != 'n' => {
                let raw = self.consume_value();
                self.push_hash(raw);
            }
            _ => {
                let raw = self.consume_value();
                self.push_screened(raw, Content::Plain, depth_left);
            }
        }
    }

    /// Writes a value in plaintext, or its hash if it has a secret, exceeds a limit, or could make
    /// the record unreadable.
    fn push_screened(&mut self, raw: &str, content: Content, depth_left: usize) {
        let bytes_left = AUDIT_VALUES_BYTES_MAX.saturating_sub(self.out.len());

        match compact(raw, depth_left).map(escape_line_separators) {
            Some(text) if text.len() <= bytes_left && !has_secret(content, &text) => {
                self.out.push_str(&text);
            }
            _ => self.push_hash(&unescaped(raw)),
        }
    }

    fn push_hash(&mut self, value: &str) {
        self.out.push('"');
        self.key.append_hash(value, &mut self.out);
        self.out.push('"');
    }
}

/// Returns whether a JSON value contains a private key or a password, however it is escaped.
/// A value that cannot be parsed, such as a number out of range, counts as a secret.
fn has_secret(content: Content, raw: &str) -> bool {
    serde_json::from_str(raw).map_or(true, |value| content.has_secret(&value))
}

/// Returns whether a string is a timestamp in the server's format.
fn is_timestamp(raw: &str) -> bool {
    let text = raw.trim_matches('"');
    text.ends_with('Z')
        && (20..=30).contains(&text.len())
        && text.parse::<prost_types::Timestamp>().is_ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::{Value, json};
    use tenure_core::{
        barrier::{Barrier, Keyring},
        testing::TestRandom,
        types::UnixMillis,
    };

    use super::*;

    fn key() -> AuditKey {
        let mut random = TestRandom::new(1);
        let keyring = Keyring::generate(UnixMillis::new(0), &mut random);
        Barrier::new(&keyring).unwrap().audit_key("file")
    }

    #[test]
    fn private_keys_and_passwords_are_found_in_fields_that_are_not_secret() {
        for (content, value, expected) in [
            (Content::Plain, r#""-----BEGIN EC PRIVATE KEY-----""#, true),
            (Content::Plain, r#"[{"a":"PRIVATE\u0020KEY-----"}]"#, true),
            (Content::Plain, r#""Denies the PRIVATE KEY export""#, false),
            // The starts of a PEM file in base64, of a key without its header, and of a certificate.
            (
                Content::Plain,
                r#""LS0tLS1CRUdJTiBQUklWQVRFIEtFWS0tLS0t""#,
                true,
            ),
            (
                Content::Plain,
                r#""a\nMC4CAQAwBQYDK2VwBCIEIAAAAAAAAAAAAAAA""#,
                true,
            ),
            (
                Content::Plain,
                r#""MIIEowIBAAKCAQEAAAAAAAAAAAAAAAAAAAAA""#,
                true,
            ),
            (
                Content::Plain,
                r#""b3BlbnNzaC1rZXktdjEAAAAABG5vbmUAAAAE""#,
                true,
            ),
            (
                Content::Plain,
                r#""MIIBbzCCARWgAwIBAgIUAAAAAAAAAAAAAAAA""#,
                false,
            ),
            (Content::Plain, r#""https://host:8443/o/r.yml@main""#, false),
            (Content::Plain, r#""https://[::1]/a@b""#, false),
            (Content::Plain, r#""ssh://git@host:22/app""#, false),
            (Content::Plain, r#""https://0123456789abcdef@host""#, true),
            (Content::Url, r#""https://ann:2024#Winter@host/""#, true),
            (Content::Url, r#""https://ann:42/abc@host""#, true),
            (Content::Plain, r#""See https://wiki\nOwner: a@b""#, false),
            (Content::Url, r#""https://host/?v=1&sig=a""#, true),
            (Content::Url, r#""https://host/?pass=a""#, true),
            (Content::Url, r#""https://host/?api_key=a""#, true),
            (
                Content::Url,
                r#""ldap://host/????bindname=a,x-bindpw=b""#,
                true,
            ),
            (
                Content::Url,
                r#""https://host/?sortkey=1&bypass=key""#,
                false,
            ),
            (Content::Plain, r#""https:\/\/ann:a/b@host""#, true),
            (Content::Plain, r#""https://host/?Password=a""#, true),
            (Content::Url, r#""https://host/jwk/ann@example.com""#, false),
            (Content::Url, r#""ann:password@host""#, true),
            (Content::Url, r#""https://host:443/keys?v=1""#, false),
            (
                Content::Plain,
                r#""arn:aws:iam::1:user/ann@example.com""#,
                false,
            ),
        ] {
            assert_eq!(has_secret(content, value), expected, "{value}");
        }
    }

    fn visibility_of(name: &str) -> AuditVisibility {
        match name {
            "clear" => AuditVisibility::Screened(Content::Plain),
            "secret" => AuditVisibility::AllHashed,
            _ => AuditVisibility::StringsHashed,
        }
    }

    #[test]
    fn values_are_hashed_according_to_their_field() {
        let key = key();
        let text = r#" { "a" : "x\u0079" , "n":1.50,"l":["x",{"b":"x"},null,true], "e":{}, "f":[],
            "secret":{"pin":12345678901234567890,"no":null,"yes":true},"clear":{"a":["x", 1]}} "#;
        let found = hash_json(text, (&key, false), visibility_of).unwrap();
        let (x, xy) = (key.hash("x"), key.hash("xy"));
        let expected = json!({
            "a": xy, "n": 1.5, "l": [x, {"b": x}, null, true], "e": {}, "f": [],
            "secret": {"pin": key.hash("12345678901234567890"), "no": null, "yes": key.hash("true")},
            "clear": {"a": ["x", 1]},
        });
        assert_eq!(serde_json::from_str::<Value>(&found).unwrap(), expected);
        for invalid in ["", "[]", "1", "{", r#"{"a":}"#, "{} {}"] {
            assert_eq!(
                hash_json(invalid, (&key, false), visibility_of),
                None,
                "{invalid}"
            );
        }
    }

    #[test]
    fn response_timestamps_are_not_hashed() {
        let key = key();
        let text = r#"{"at":"2026-12-23T12:00:00.5Z","secret":"2026-12-23T12:00:00Z","no":"Z"}"#;
        let found = |is_response| -> Value {
            let found = hash_json(text, (&key, is_response), visibility_of).unwrap();
            serde_json::from_str(&found).unwrap()
        };
        assert_eq!(found(true)["at"], "2026-12-23T12:00:00.5Z");
        for (is_response, name) in [(true, "secret"), (true, "no"), (false, "at")] {
            let value = found(is_response)[name].clone();
            assert!(value.as_str().unwrap().starts_with("hmac-"), "{name}");
        }
    }

    #[test]
    fn long_and_deep_values_are_hashed_together() {
        let key = key();
        let list = json!({ "keys": vec!["x"; AUDIT_VALUES_MAX + 1], "more": [[1], 2], "one": "y" });
        let found = hash_json(&list.to_string(), (&key, false), visibility_of).unwrap();
        let found: Value = serde_json::from_str(&found).unwrap();
        let keys = found["keys"].as_array().unwrap();
        assert_eq!(keys.len(), AUDIT_VALUES_MAX);
        let others = format!("and 2 others: {}", key.hash(r#""x","x""#));
        assert_eq!(keys.last().unwrap(), &others);
        let others = key.hash(r#""more":[[1],2],"one":"y""#);
        assert_eq!(found["and 2 others"], others);
        // Many nested lists, and a long field name.
        let lists = json!({ "a": vec![vec![""; 1000]; 1000], "x".repeat(100_000): 1 });
        let found = hash_json(&lists.to_string(), (&key, false), visibility_of).unwrap();
        assert!(
            found.len() < AUDIT_VALUES_BYTES_MAX + 1_000,
            "{}",
            found.len()
        );
        assert!(serde_json::from_str::<Value>(&found).is_ok());
        let deep = format!(r#"{{"a":{}"x"{}}}"#, "[".repeat(5_000), "]".repeat(5_000));
        let found = hash_json(&deep, (&key, false), visibility_of).unwrap();
        assert!(
            found.contains("hmac-sha256:") && found.len() < 300,
            "{found}"
        );
    }

    fn any_json() -> impl Strategy<Value = Value> {
        let leaf = prop_oneof![
            Just(Value::Null),
            any::<bool>().prop_map(Value::from),
            any::<i64>().prop_map(Value::from),
            any::<String>().prop_map(Value::from),
        ];
        leaf.prop_recursive(4, 32, 5, |inner| {
            prop_oneof![
                prop::collection::vec(inner.clone(), 0..5).prop_map(Value::from),
                prop::collection::btree_map(any::<String>(), inner, 0..5)
                    .prop_map(|map| map.into_iter().collect::<serde_json::Map<_, _>>().into()),
            ]
        })
    }

    /// A simple reference implementation that replaces each string with its hash.
    fn expected(value: &Value, key: &AuditKey) -> Value {
        match value {
            Value::String(text) => key.hash(text).into(),
            Value::Array(items) => items.iter().map(|item| expected(item, key)).collect(),
            Value::Object(map) => map
                .iter()
                .map(|(name, value)| (name.clone(), expected(value, key)))
                .collect(),
            other => other.clone(),
        }
    }

    proptest! {
        #[test]
        fn structure_is_preserved_and_strings_are_hashed(value in any_json(), pretty: bool) {
            let key = key();
            let value = json!({ "a": value });
            let text = if pretty {
                serde_json::to_string_pretty(&value).unwrap()
            } else {
                value.to_string()
            };
            let found = hash_json(&text, (&key, false), |_| AuditVisibility::StringsHashed).unwrap();
            let found: Value = serde_json::from_str(&found).unwrap();
            prop_assert_eq!(found, expected(&value, &key));
        }
    }
}
