//! Parses the fields of requests to `core` endpoints, coercing types as leniently as Vault does.
//! Reading a field removes it, and the remaining fields are reported in a warning.

use std::collections::BTreeMap;

use prost_types::Duration;
use tenure_core::{
    request_error::RequestError,
    types::{
        Ttl,
        limits::{JSON_DEPTH_MAX, JSON_VALUES_MAX},
    },
};

use super::{
    Bounds, JsonError, Object, Reader, base64, boolean, inner_object, items, merge::push_name,
    object, string,
};
use crate::{
    fields::FieldKind,
    limits::{JSON_NUMBER_BYTES_MAX, JSON_STRINGS_MAX},
};

/// The limits for a request body.
const BOUNDS: Bounds = Bounds {
    levels: JSON_DEPTH_MAX,
    values: JSON_VALUES_MAX,
    strings: JSON_STRINGS_MAX,
    number_bytes: JSON_NUMBER_BYTES_MAX,
};

/// The raw JSON of each request field, by name. Does not implement `Debug` because it may hold
/// secrets.
#[derive(Default)]
pub struct Fields {
    values: BTreeMap<String, String>,
    /// The name and type of each field that was asked for. Set only by [`Self::recorder`].
    requested: Option<Vec<(String, FieldKind)>>,
}

impl From<Object<'_>> for Fields {
    fn from(object: Object<'_>) -> Self {
        let fields = object.into_iter();
        Self::new(fields.map(|(name, text)| (name, text.to_owned())).collect())
    }
}

impl Fields {
    fn new(values: BTreeMap<String, String>) -> Self {
        Self {
            values,
            requested: None,
        }
    }

    /// Creates an empty body that records which fields a parser asks for, to document that parser.
    pub fn recorder() -> Self {
        Self {
            values: BTreeMap::new(),
            requested: Some(Vec::new()),
        }
    }

    /// Returns the name and type of each field that a [recorder](Self::recorder) was asked for. The
    /// fields of a nested object are named `object.field`.
    pub fn into_requested(self) -> Vec<(String, FieldKind)> {
        self.requested.unwrap_or_default()
    }

    fn record(&mut self, name: &str, kind: FieldKind) {
        if let Some(requested) = &mut self.requested {
            requested.push((name.to_owned(), kind));
        }
    }

    /// Parses a JSON body. An empty body and `null` have no fields.
    ///
    /// # Errors
    /// Fails if the body is malformed, exceeds a limit, or is not an object.
    pub fn from_json(body: &[u8]) -> Result<Self, RequestError> {
        let body = body.trim_ascii();
        if body.is_empty() {
            return Ok(Self::default());
        }
        let malformed = "the body is not valid JSON";
        let text = std::str::from_utf8(body).map_err(|_| RequestError::invalid(malformed))?;
        match object(text, BOUNDS, Reader::skip) {
            Ok(Some(fields)) => Ok(fields.into()),
            Ok(None) if text == "null" => Ok(Self::default()),
            Ok(None) => Err(RequestError::invalid("the body must be a JSON object")),
            Err(JsonError::LimitExceeded(what, max)) => {
                let message = format!("the body has more than {max} {what}");
                Err(RequestError::invalid(message))
            }
            Err(JsonError::Malformed | JsonError::InvalidValue) => {
                Err(RequestError::invalid(malformed))
            }
        }
    }

    /// Creates fields from form pairs. A repeated field becomes a list.
    ///
    /// # Errors
    /// Fails if there are too many pairs.
    pub fn from_pairs(
        pairs: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, RequestError> {
        let mut fields: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (count, (name, value)) in pairs.into_iter().enumerate() {
            if count >= JSON_STRINGS_MAX / 2 {
                return Err(RequestError::invalid("the form has too many fields"));
            }
            let value = serde_json::Value::from(value).to_string();
            fields.entry(name).or_default().push(value);
        }
        let fields = fields.into_iter().map(|(name, values)| match &*values {
            [one] => (name, one.clone()),
            many => (name, format!("[{}]", many.join(","))),
        });
        Ok(Self::new(fields.collect()))
    }

    /// Returns the remaining fields as a JSON object.
    pub fn to_json(&self) -> String {
        let mut out = String::from("{");
        for (name, text) in &self.values {
            if out.len() > 1 {
                out.push(',');
            }
            push_name(&mut out, name);
            out.push_str(text);
        }
        out.push('}');
        out
    }

    /// Removes and returns a field, treating `null` as absent.
    fn take(&mut self, name: &str) -> Option<String> {
        self.values.remove(name).filter(|text| text != "null")
    }

    /// Returns whether a field is present and not `null`.
    pub fn has(&self, name: &str) -> bool {
        self.values.get(name).is_some_and(|text| text != "null")
    }

    /// Removes a field if it equals `text`, and returns whether it did.
    pub fn take_text(&mut self, name: &str, text: &str) -> bool {
        let given = self.values.get(name).and_then(|given| string(given));
        let is_match = given.is_some_and(|given| given == text);
        is_match && self.values.remove(name).is_some()
    }

    /// Returns the name and JSON text of each field that has not been taken.
    pub fn unused(&self) -> impl Iterator<Item = (&str, &str)> {
        self.values.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Takes a string, or returns an empty one if the field is absent. Numbers and booleans are
    /// converted.
    ///
    /// # Errors
    /// Fails if the value is a list or an object.
    pub fn text(&mut self, name: &'static str) -> Result<String, RequestError> {
        self.optional_text(name).map(Option::unwrap_or_default)
    }

    /// Takes a string, distinguishing an empty string from an absent field.
    ///
    /// # Errors
    /// Fails if the value is a list or an object.
    pub fn optional_text(&mut self, name: &'static str) -> Result<Option<String>, RequestError> {
        self.record(name, FieldKind::Text);
        let given = self.take(name);
        given
            .map(|value| {
                text(&value).ok_or_else(|| RequestError::argument(name, "must be a string"))
            })
            .transpose()
    }

    /// Takes an identifier, such as a token or accessor. It is trimmed, because values from files
    /// and pipes often end in a newline.
    ///
    /// # Errors
    /// See [`Self::text`].
    pub fn identifier(&mut self, name: &'static str) -> Result<String, RequestError> {
        self.text(name)
            .map(|text| tenure_core::types::text::trim(&text).to_owned())
    }

    /// Takes base64-encoded bytes, ignoring line breaks. Returns no bytes if the field is absent.
    ///
    /// # Errors
    /// Fails if the value is not valid base64.
    pub fn base64(&mut self, name: &'static str) -> Result<Vec<u8>, RequestError> {
        let text = self.text(name)?;
        base64(&text).ok_or_else(|| RequestError::argument(name, "must be valid base64"))
    }

    /// Takes a scalar and parses it with `read`, treating an empty string as absent. A string of
    /// whitespace is invalid, so that it cannot remove a limit.
    fn scalar<T>(
        &mut self,
        name: &'static str,
        problem: &str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, RequestError> {
        let Some(value) = self.take(name) else {
            return Ok(None);
        };
        let text = text(&value);
        match text.as_deref() {
            Some("") => Ok(None),
            text => {
                let read = text.map(str::trim).and_then(read);
                read.map(Some)
                    .ok_or_else(|| RequestError::argument(name, problem))
            }
        }
    }

    /// Takes a boolean, which may be given as a string or number.
    ///
    /// # Errors
    /// Fails if the value is not a boolean.
    pub fn flag(&mut self, name: &'static str) -> Result<Option<bool>, RequestError> {
        self.record(name, FieldKind::Bool);
        self.scalar(name, "must be true or false", boolean)
    }

    /// Takes an integer, which may be given as a string.
    ///
    /// # Errors
    /// Fails if the value is not an integer or is too large.
    pub fn integer(&mut self, name: &'static str) -> Result<Option<i64>, RequestError> {
        self.record(name, FieldKind::Number);
        self.scalar(name, "must be a whole number", |digits| {
            // Some languages have only floating-point numbers, so accept a zero fraction.
            let digits = match digits.split_once('.') {
                Some((whole, rest)) if rest.bytes().all(|digit| digit == b'0') => whole,
                _ => digits,
            };
            digits.parse().ok()
        })
    }

    /// Takes a non-negative integer.
    ///
    /// # Errors
    /// Fails if the value is not an integer or is out of range.
    pub fn count(&mut self, name: &'static str) -> Result<Option<u32>, RequestError> {
        let number = self.integer(name)?.map(u32::try_from).transpose();
        number.map_err(|_| RequestError::argument(name, "must be between 0 and 4294967295"))
    }

    /// Takes a duration: seconds, or a string such as "90", "1h30m" or "2d".
    ///
    /// # Errors
    /// Fails if the value is not a duration or is negative.
    pub fn duration(&mut self, name: &'static str) -> Result<Option<Duration>, RequestError> {
        self.record(name, FieldKind::Duration);
        let is_boolean = |text: &String| text == "true" || text == "false";
        if self.values.get(name).is_some_and(is_boolean) {
            return Err(RequestError::argument(name, "must be a duration"));
        }
        let read = |text: &str| Some(text.parse::<Ttl>());
        let Some(ttl) = self.scalar(name, "must be a duration", read)? else {
            return Ok(None);
        };
        let ttl = ttl.map_err(|error| RequestError::argument(name, error))?;
        Ok(Some(Duration {
            seconds: i64::try_from(ttl.as_seconds()).unwrap_or(i64::MAX),
            nanos: 0,
        }))
    }

    /// Takes a list of strings, or returns `None` if the field is absent.
    ///
    /// # Errors
    /// See [`Self::string_list`].
    pub fn optional_texts(
        &mut self,
        name: &'static str,
    ) -> Result<Option<Vec<String>>, RequestError> {
        let is_present = self.values.contains_key(name);
        let texts = self.string_list(name)?;
        Ok(is_present.then_some(texts))
    }

    /// Takes a list of strings. A single string is one item, even if it contains commas.
    ///
    /// # Errors
    /// Fails if an item is not a string.
    pub fn string_list(&mut self, name: &'static str) -> Result<Vec<String>, RequestError> {
        self.record(name, FieldKind::StringList);
        let value = self.take(name).filter(|value| value != "\"\"");
        let Some(value) = value else {
            return Ok(Vec::new());
        };
        let items = items(&value).unwrap_or_else(|| vec![&value]);
        let texts: Option<Vec<String>> = items.into_iter().map(text).collect();
        texts.ok_or_else(|| RequestError::argument(name, "must be a list of strings"))
    }

    /// Takes a nested object and returns its fields.
    ///
    /// # Errors
    /// Fails if the value is not an object.
    pub fn fields(&mut self, name: &'static str) -> Result<Self, RequestError> {
        self.record(name, FieldKind::Object);
        match self.take(name) {
            None if self.requested.is_some() => Ok(Self::recorder()),
            None => Ok(Self::default()),
            Some(value) => match inner_object(&value) {
                Some(fields) => Ok(fields.into()),
                None => Err(RequestError::argument(name, "must be an object")),
            },
        }
    }

    /// Puts back the unused fields of a nested object as `name.field`, so that the warning includes
    /// them.
    pub fn restore_unused(&mut self, name: &'static str, unused_fields: Self) {
        for (field, kind) in unused_fields.requested.into_iter().flatten() {
            self.record(&format!("{name}.{field}"), kind);
        }
        let unused_fields = unused_fields.values.into_iter();
        self.values
            .extend(unused_fields.map(|(key, value)| (format!("{name}.{key}"), value)));
    }

    /// Takes a map of strings. Numbers and booleans are converted.
    ///
    /// # Errors
    /// Fails if the value is not an object of scalars.
    pub fn text_map(&mut self, name: &'static str) -> Result<Vec<(String, String)>, RequestError> {
        self.record(name, FieldKind::Map);
        let Some(value) = self.take(name) else {
            return Ok(Vec::new());
        };
        let texts = inner_object(&value).and_then(|fields| {
            let fields = fields.into_iter();
            fields
                .map(|(key, value)| Some((key, text(value)?)))
                .collect()
        });
        texts.ok_or_else(|| RequestError::argument(name, "must be an object of strings"))
    }
}

/// Returns a scalar as a string. `null` becomes an empty string.
fn text(value: &str) -> Option<String> {
    match value {
        "null" => Some(String::new()),
        value => super::scalar(value).map(|text| text.into_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(body: &str) -> Fields {
        match Fields::from_json(body.as_bytes()) {
            Ok(fields) => fields,
            Err(error) => panic!("failed to parse {body}: {error}"),
        }
    }

    fn parse_error(body: &str) -> String {
        match Fields::from_json(body.as_bytes()) {
            Ok(_) => panic!("an invalid body was accepted: {body:.80}"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn body_must_be_empty_null_or_object() {
        for body in ["", "  \n", "null", " null ", "{}"] {
            assert!(fields(body).values.is_empty(), "{body}");
        }
        for body in ["[]", "[{}]", "1", "\"a\"", "true", "{}{}", "{\"a\":", "x"] {
            parse_error(body);
        }
    }

    #[test]
    fn errors_name_the_problem_without_quoting_input() {
        for body in ["{\"a\":", "x", "{}{}", "{\"a\":\"\\ud800\"}"] {
            assert_eq!(parse_error(body), "the body is not valid JSON");
        }
        assert_eq!(parse_error("[]"), "the body must be a JSON object");
        let digits = "1".repeat(JSON_NUMBER_BYTES_MAX + 1);
        let keys: Vec<_> = (0..=JSON_STRINGS_MAX)
            .map(|n| format!("\"{n}\":0"))
            .collect();
        let many = vec!["[]"; JSON_VALUES_MAX].join(",");
        for (body, expected) in [
            (format!("{{\"a\":{digits}}}"), "256 bytes in a number"),
            (format!("{{{}}}", keys.join(",")), "10000 strings"),
            (format!("{{\"a\":[{many}]}}"), "20000 values"),
            ("{\"a\":".repeat(65), "64 levels"),
        ] {
            assert_eq!(
                parse_error(&body),
                format!("the body has more than {expected}")
            );
        }
        assert!(Fields::from_json(b"{\"a\":\"\xff\"}").is_err());
    }

    #[test]
    fn last_duplicate_field_wins() {
        let mut parsed = fields(r#"{"b":0,"a":1,"a":"x","a":2}"#);
        assert_eq!(parsed.integer("a").ok().flatten(), Some(2));
        assert_eq!(parsed.to_json(), r#"{"b":0}"#);
    }

    #[test]
    fn form_fields_become_strings_and_lists() {
        let pair = |pair: &str| (pair[..1].to_owned(), pair[1..].to_owned());
        let pairs = ["a1", "bx \"y\"", "d1", "d2", "e"].map(pair);
        let mut form = Fields::from_pairs(pairs).ok().unwrap();
        let text = r#"{"a":"1","b":"x \"y\"","d":["1","2"],"e":""}"#;
        assert_eq!(form.to_json(), text);
        assert_eq!(form.count("a").ok().flatten(), Some(1));
        assert_eq!(form.string_list("d").unwrap_or_default(), ["1", "2"]);
        let many = (0..=JSON_STRINGS_MAX / 2).map(|n| (n.to_string(), String::new()));
        assert!(Fields::from_pairs(many).is_err());
    }

    #[test]
    fn durations_are_seconds_or_text() {
        for (body, expected) in [
            ("60", 60),
            ("\"60\"", 60),
            ("\"60s\"", 60),
            ("\"1h30m\"", 5400),
            ("\"2d\"", 172_800),
            ("\"20m\"", 1200),
            ("0", 0),
        ] {
            let read = fields(&format!("{{\"ttl\":{body}}}")).duration("ttl");
            let seconds = read.ok().flatten().map(|ttl| ttl.seconds);
            assert_eq!(seconds, Some(expected), "{body}");
        }
        for body in ["null", "\"\""] {
            let read = fields(&format!("{{\"ttl\":{body}}}")).duration("ttl");
            assert!(matches!(read, Ok(None)), "{body}");
        }
        for body in [
            "-5",
            "\"-5s\"",
            "\"bogus\"",
            "1.5",
            "1e3",
            "true",
            "[]",
            "{}",
            "\"1h90\"",
            "99999999999999999999",
        ] {
            let read = fields(&format!("{{\"ttl\":{body}}}")).duration("ttl");
            assert!(read.is_err(), "{body}");
        }
    }

    #[test]
    fn types_are_coerced_leniently() {
        let mut parsed = fields(
            r#"{"n":"7","m":7,"big":12345678901234567890123,"b":"true","c":false,"one":"a,b",
                "many":["a",1],"map":{"a":1,"b":true,"c":"x","d":12345678901234567890123},"bad":[[]]}"#,
        );
        assert_eq!(parsed.count("n").ok().flatten(), Some(7));
        assert_eq!(parsed.count("m").ok().flatten(), Some(7));
        assert_eq!(
            parsed.text("big").ok().as_deref(),
            Some("12345678901234567890123")
        );
        assert_eq!(parsed.flag("b").ok().flatten(), Some(true));
        assert_eq!(parsed.flag("c").ok().flatten(), Some(false));
        assert_eq!(parsed.string_list("one").unwrap_or_default(), ["a,b"]);
        assert_eq!(parsed.string_list("many").unwrap_or_default(), ["a", "1"]);
        let map = parsed.text_map("map").unwrap_or_default();
        let (keys, values): (Vec<_>, Vec<_>) = map.into_iter().unzip();
        assert_eq!(keys, ["a", "b", "c", "d"]);
        assert_eq!(values, ["1", "true", "x", "12345678901234567890123"]);
        assert!(parsed.string_list("bad").is_err());
        assert!(parsed.text("absent").is_ok_and(|text| text.is_empty()));
        for invalid in ["\"many\"", "-1", "4294967296"] {
            let body = format!(r#"{{"a":{invalid}}}"#);
            assert!(fields(&body).count("a").is_err(), "{invalid}");
        }
        assert!(fields(r#"{"a":"x"}"#).flag("a").is_err());
        assert!(fields(r#"{"a":"x"}"#).text_map("a").is_err());
        assert!(fields(r#"{"a":{"b":{}}}"#).text_map("a").is_err());
        assert!(fields(r#"{"a":{}}"#).text("a").is_err());
    }

    #[test]
    fn unused_fields_keep_the_name_of_their_object() {
        let mut parsed = fields(r#"{"a":{"b":1,"c":"x"},"known":1,"zeta":{}}"#);
        let mut inner = parsed.fields("a").ok().unwrap();
        assert!(matches!(inner.integer("b"), Ok(Some(1))));
        parsed.restore_unused("a", inner);
        assert!(parsed.text("known").is_ok());
        let unused: Vec<_> = parsed.unused().collect();
        assert_eq!(unused, [("a.c", "\"x\""), ("zeta", "{}")]);
        assert!(fields(r#"{"a":1}"#).fields("a").is_err());
    }

    #[test]
    fn integers_may_have_zero_fraction() {
        for (body, expected) in [
            ("100", Some(100)),
            ("100.0", Some(100)),
            ("\"7\"", Some(7)),
            ("-1.00", Some(-1)),
            ("1.5", None),
            ("1e2", None),
            ("\"x\"", None),
        ] {
            let read = fields(&format!("{{\"n\":{body}}}")).integer("n");
            assert_eq!(read.ok().flatten(), expected, "{body}");
        }
    }
}
