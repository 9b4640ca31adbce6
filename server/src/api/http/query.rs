//! The query parameters of an HTTP request.

use serde_json::{Map, Value};
use tenure_backends::{fields::Field, json, unknown::reject_unknown, unsupported::Unsupported};

use super::route::{AFTER, LIMIT, percent_decode};
use crate::{
    error::Error,
    limits::{HTTP_QUERY_BYTES_MAX, HTTP_QUERY_PAIRS_MAX},
    pipeline::ListWindow,
};

/// Parameters that select the operation.
const OPERATION_PARAMETERS: [&str; 3] = ["list", "scan", "help"];

/// The decoded parameters of a query. They may hold secrets, so this has no `Debug`.
#[derive(Clone, Default)]
pub struct QueryParams {
    pairs: Vec<(String, String)>,
    /// The names that have no `=`, as in `?dry_run`.
    flags: Vec<String>,
    /// If set, lookups find no parameters.
    is_disabled: bool,
}

impl QueryParams {
    /// Parses a query string.
    ///
    /// # Errors
    /// Fails if the query is malformed, too long or has too many parameters.
    pub fn from_query(query: &str) -> Result<Self, Error> {
        if query.len() > HTTP_QUERY_BYTES_MAX {
            let message = format!("the query string exceeds {HTTP_QUERY_BYTES_MAX} bytes");
            return Err(Error::invalid_argument(message));
        }
        let pairs =
            decode_pairs(query).ok_or_else(|| Error::invalid_argument("invalid query string"))?;
        if pairs.len() > HTTP_QUERY_PAIRS_MAX {
            let message =
                format!("the query string has more than {HTTP_QUERY_PAIRS_MAX} parameters");
            return Err(Error::invalid_argument(message));
        }
        let flags = query
            .split('&')
            .filter(|pair| !pair.is_empty() && !pair.contains('='));
        Ok(Self {
            pairs,
            flags: flags
                .filter_map(|name| percent_decode(name, true))
                .collect(),
            is_disabled: false,
        })
    }

    /// Returns the query of a write, whose parameters are all undeclared: a write takes its
    /// fields only from the body.
    pub fn disabled(self) -> Self {
        Self {
            is_disabled: true,
            ..self
        }
    }

    fn first(&self, name: &str) -> Option<&str> {
        let mut pairs = self.pairs.iter().filter(|_| !self.is_disabled);
        let (_, value) = pairs.find(|(sent, _)| sent == name)?;
        Some(value)
    }

    /// Returns the first value of a parameter, unless it is empty.
    pub fn get(&self, field: &Field) -> Option<&str> {
        self.first(field.name).filter(|value| !value.is_empty())
    }

    /// Returns whether a boolean parameter is present and true.
    pub fn is_true(&self, name: &str) -> bool {
        self.first(name).and_then(json::boolean) == Some(true)
    }

    /// Returns a boolean parameter, which is false if it is absent and true if it has no `=`.
    ///
    /// # Errors
    /// Fails if the value is not a boolean.
    pub fn boolean(&self, field: &Field) -> Result<bool, Error> {
        let Some(text) = self.get(field) else {
            return Ok(self.flags.iter().any(|flag| flag == field.name));
        };
        json::boolean(text).ok_or_else(|| {
            Error::invalid_argument(format!("{}: must be true or false", field.name))
        })
    }

    /// Returns the list range that `after` and `limit` request. As in Vault and OpenBao, a limit of
    /// `max`, or of 0 or less, means no limit.
    ///
    /// # Errors
    /// Fails if the limit is not an integer.
    pub fn window(&self) -> Result<ListWindow, Error> {
        let limit = self
            .get(&LIMIT)
            .filter(|text| *text != "max")
            .map(str::parse::<i64>)
            .transpose();
        let limit = limit.map_err(|_| Error::invalid_argument("limit: must be an integer"))?;
        let limit = limit.and_then(|limit| usize::try_from(limit).ok());
        Ok(ListWindow {
            after: self.get(&AFTER).map(str::to_owned),
            limit: limit.filter(|limit| *limit > 0),
        })
    }

    /// Returns the parameters that do not select the operation.
    fn arguments(&self) -> impl Iterator<Item = &(String, String)> {
        self.pairs
            .iter()
            .filter(|(name, _)| !OPERATION_PARAMETERS.contains(&name.as_str()))
    }

    /// Returns the name and JSON text of each parameter that is not declared or is repeated.
    pub fn undeclared(&self, declared: &[Field]) -> Vec<(&str, String)> {
        let mut used = Vec::new();
        let mut ignored = Vec::new();
        for (name, value) in self.arguments() {
            let is_declared = declared.iter().any(|field| field.name == name);
            if is_declared && !self.is_disabled && !used.contains(&name) {
                used.push(name)
            } else {
                ignored.push((name.as_str(), self.json_value(name, value)))
            }
        }
        ignored
    }

    /// Returns a value as JSON text. A query has no types, so zero and false are told by their text.
    fn json_value(&self, name: &str, value: &str) -> String {
        match value {
            "" if self.flags.iter().any(|flag| flag == name) => true.to_string(),
            "0" | "false" => value.to_owned(),
            _ => Value::from(value).to_string(),
        }
    }

    /// Checks the query of a request that changes state.
    ///
    /// # Errors
    /// A parameter is unknown, and neither empty nor zero.
    pub fn reject_unknown(
        &self,
        declared: &[Field],
        unsupported: &[Unsupported],
    ) -> Result<(), Error> {
        let unused = self.undeclared(declared);
        let unused = unused.iter().map(|(name, value)| (*name, value.as_str()));
        if !self.is_disabled {
            return Ok(reject_unknown(
                "query parameter",
                declared,
                unsupported,
                unused,
            )?);
        }
        reject_unknown("query parameter", &[], unsupported, unused).map_err(|error| {
            Error::invalid_argument(format!("{error}; a write takes its fields from the body"))
        })
    }

    /// Returns the parameters of a read as a JSON object, or nothing if there are none.
    pub fn to_json(&self) -> Vec<u8> {
        match self.arguments().next() {
            None => Vec::new(),
            Some(_) => pairs_to_json(self.arguments()).into_bytes(),
        }
    }
}

/// Decodes a query string or a form. Returns `None` if it is malformed.
pub fn decode_pairs(text: &str) -> Option<Vec<(String, String)>> {
    let decode = |text| percent_decode(text, true);
    text.split('&')
        .filter(|pair| !pair.is_empty())
        .map(|pair| {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            Some((decode(key)?, decode(value)?))
        })
        .collect()
}

/// Converts pairs to a JSON object of strings. A repeated name becomes a list.
pub fn pairs_to_json<'a>(pairs: impl IntoIterator<Item = &'a (String, String)>) -> String {
    let mut fields = Map::new();
    for (name, value) in pairs {
        let value = Value::from(value.as_str());
        match fields.get_mut(name) {
            None => drop(fields.insert(name.clone(), value)),
            Some(Value::Array(items)) => items.push(value),
            Some(first) => *first = Value::from(vec![first.take(), value]),
        }
    }
    Value::from(fields).to_string()
}

#[cfg(test)]
mod tests {
    use super::{super::route::LIST_WINDOW, *};

    fn query(text: &str) -> QueryParams {
        QueryParams::from_query(text).unwrap()
    }

    #[test]
    fn queries_are_bounded() {
        let parsed = query("list=true&after=hvs.a%2Bb&list=false");
        assert!(parsed.is_true("list"));
        assert_eq!(parsed.get(&AFTER), Some("hvs.a+b"));
        assert!(!parsed.is_true("absent"));
        assert!(QueryParams::from_query(&"a".repeat(HTTP_QUERY_BYTES_MAX)).is_ok());
        assert!(QueryParams::from_query(&"a".repeat(HTTP_QUERY_BYTES_MAX + 1)).is_err());
        assert!(QueryParams::from_query(&"a&".repeat(HTTP_QUERY_PAIRS_MAX)).is_ok());
        assert!(QueryParams::from_query(&"a&".repeat(HTTP_QUERY_PAIRS_MAX + 1)).is_err());
    }

    #[test]
    fn parameters_become_strings_and_lists() {
        for (text, expected) in [
            ("", ""),
            ("list=false&scan=false", ""),
            ("version=2", r#"{"version":"2"}"#),
            ("a=1&b=%22&a=2&a=3", r#"{"a":["1","2","3"],"b":"\""}"#),
        ] {
            assert_eq!(query(text).to_json(), expected.as_bytes());
        }
    }

    #[test]
    fn unknown_and_repeated_parameters_are_reported() {
        let text = "list=true&limit=1&other=x&limit=2";
        let ignored = |query: QueryParams| format!("{:?}", query.undeclared(LIST_WINDOW));
        let expected = r#"[("other", "\"x\""), ("limit", "\"2\"")]"#;
        assert_eq!(ignored(query(text)), expected);
        let on_write = ignored(query(text).disabled());
        assert!(
            on_write.starts_with(r#"[("limit", "\"1\""), "#),
            "{on_write}"
        );
    }

    #[test]
    fn a_write_accepts_only_empty_and_zero_parameters() {
        let outcome = |text| query(text).disabled().reject_unknown(LIST_WINDOW, &[]);
        assert!(outcome("a=&b=0&c=false&list=false").is_ok());
        for text in ["limit=1", "limit=true", "limit", "limit=0&limit=1"] {
            assert_eq!(
                outcome(text).err().unwrap().message,
                "unknown query parameter: limit; a write takes its fields from the body"
            );
        }
    }

    #[test]
    fn after_and_limit_are_parsed_as_in_vault() {
        for (text, expected) in [
            ("", Some((None, None))),
            ("after=&limit=", Some((None, None))),
            ("after=b%2F&limit=2", Some((Some("b/"), Some(2)))),
            ("limit=0", Some((None, None))),
            ("limit=-1", Some((None, None))),
            ("limit=99999999999", Some((None, Some(99_999_999_999)))),
            ("limit=x", None),
            ("limit=1.5", None),
        ] {
            let window = query(text).window().ok();
            let parsed = window
                .as_ref()
                .map(|window| (window.after.as_deref(), window.limit));
            assert_eq!(parsed, expected, "{text}");
        }
    }
}
