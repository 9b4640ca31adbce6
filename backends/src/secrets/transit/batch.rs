//! Batch handling. A request's inputs are either its own fields or the items of `batch_input`.

use serde_json::{Map, Value, json};
use tenure_core::{request_error::RequestError, token::ErrorKind};

use super::material::SecretBytes;
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    json::{Object, base64, inner_object},
    limits::BATCH_ITEMS_MAX,
    request::Request,
    unknown::reject_unknown,
    unsupported::{Unsupported, check_unused_fields, is_empty, warning},
};

pub(super) const INPUT: Field = Field::new("input", FieldKind::Text, "Base64-encoded input.")
    .base64()
    .secret();
pub(super) const CONTEXT: Field = Field::new(
    "context",
    FieldKind::Text,
    "Base64-encoded context for key derivation. Required if the key is `derived`.",
)
.base64()
.secret();
pub(super) const KEY_VERSION: Field = Field::new(
    "key_version",
    FieldKind::Number,
    "Key version to use, or 0 for the latest.",
);
pub(super) const BATCH_INPUT: Field = Field::new(
    "batch_input",
    FieldKind::Objects,
    "List of items to process in one request. Each is an object with this endpoint's input \
     fields and an optional reference, which is echoed in its result.",
)
.secret();
pub(super) const PARTIAL_STATUS: Field = Field::new(
    "partial_failure_response_code",
    FieldKind::Number,
    "HTTP status to return if only some batch items fail. Defaults to 400.",
);
const REFERENCE: Field = Field::new("reference", FieldKind::Text, "Echoed in the item's result.");

/// The fields of one batch item. Does not implement `Debug` because it may hold secrets.
pub(super) struct Item<'a>(Object<'a>);

/// The result of one item.
pub(super) type Outcome = Result<Map<String, Value>, RequestError>;

/// Returns the fields of a JSON object, for use as an item's result.
pub(super) fn fields(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// Returns the value of a required field, or an error if it is missing.
pub(super) fn required<T>(value: Option<T>, field: &Field) -> Result<T, RequestError> {
    value.ok_or_else(|| RequestError::argument(field.name, "this field is required"))
}

impl<'a> Item<'a> {
    fn parse(text: &'a str) -> Self {
        Self(inner_object(text).unwrap_or_default())
    }

    /// Creates an item from the request's own fields.
    pub fn from_request(request: &Request<'a>) -> Self {
        Self(request.body.fields().clone())
    }

    fn value(&self, field: &Field) -> Option<&'a str> {
        let value = self.0.get(field.name).copied();
        value.filter(|value| *value != "null")
    }

    /// Returns whether a field is present and not `null`.
    pub fn has(&self, field: &Field) -> bool {
        self.value(field).is_some()
    }

    /// Returns a string field.
    pub fn text(&self, field: &Field) -> Result<Option<String>, RequestError> {
        self.value(field).map(|value| field.text(value)).transpose()
    }

    /// Returns an integer field. `null` is 0, as for request fields.
    pub fn number(&self, field: &Field) -> Result<Option<u64>, RequestError> {
        let value = self.0.get(field.name);
        value.map(|value| field.number(value)).transpose()
    }

    /// Returns the bytes of a base64-encoded field.
    pub fn bytes(&self, field: &Field) -> Result<Option<SecretBytes>, RequestError> {
        let bytes = self.text(field)?.map(|text| base64(&text));
        match bytes {
            None => Ok(None),
            Some(Some(bytes)) => Ok(Some(SecretBytes::new(bytes))),
            Some(None) => Err(RequestError::argument(field.name, "must be valid base64")),
        }
    }
}

/// The items of a request.
pub(super) struct Batch<'a> {
    pub items: Vec<Item<'a>>,
    is_batch: bool,
    warnings: Vec<String>,
}

impl<'a> Batch<'a> {
    /// Returns the items of `batch_input`, or the request itself as one item. `item_fields` are the
    /// fields that the endpoint reads from each item.
    pub fn from_request(
        request: &Request<'a>,
        item_fields: &[Field],
        unsupported: &[Unsupported],
    ) -> Result<Self, RequestError> {
        let Some(texts) = request.objects(&BATCH_INPUT)? else {
            return Ok(Self {
                items: vec![Item::from_request(request)],
                is_batch: false,
                warnings: Vec::new(),
            });
        };
        if texts.is_empty() {
            return Err(RequestError::argument(
                BATCH_INPUT.name,
                "must not be empty",
            ));
        }
        if texts.len() > BATCH_ITEMS_MAX {
            let problem = format!("must contain at most {BATCH_ITEMS_MAX} items");
            return Err(RequestError::argument(BATCH_INPUT.name, problem));
        }

        let items: Vec<_> = texts.into_iter().map(Item::parse).collect();
        let is_read = |name: &str| {
            name == REFERENCE.name || item_fields.iter().any(|field| field.name == name)
        };
        let unused = items
            .iter()
            .flat_map(|item| &item.0)
            .map(|(name, value)| (&**name, *value))
            .filter(|(name, _)| !is_read(name));
        reject_unknown(
            "batch_input field",
            item_fields,
            unsupported,
            unused.clone(),
        )?;
        let mut ignored = check_unused_fields(unsupported, unused)?;
        ignored.sort_unstable();
        ignored.dedup();

        // Only key_version serves as a default for the items.
        let overridden = item_fields.iter().filter(|field| {
            field.name != KEY_VERSION.name
                && request
                    .body
                    .value(field)
                    .is_some_and(|value| !is_empty(value))
        });
        let overridden: Vec<_> = overridden.map(|field| field.name).collect();

        let warnings = [
            warning("fields of batch_input items", &ignored),
            warning("fields outside batch_input", &overridden),
        ];
        Ok(Self {
            warnings: warnings.into_iter().flatten().collect(),
            items,
            is_batch: true,
        })
    }

    /// Runs `run` on each item. An invalid argument fails only that item; any other error fails the
    /// request.
    pub fn map_items<T>(
        &self,
        mut run: impl FnMut(&Item<'a>) -> Result<T, RequestError>,
    ) -> Result<Vec<Result<T, RequestError>>, RequestError> {
        let results = self.items.iter().map(|item| match run(item) {
            Err(error) if error.kind != ErrorKind::InvalidArgument => Err(error),
            results => Ok(results),
        });
        results.collect()
    }

    /// Returns the response, with the results in item order.
    pub fn reply(&self, outcomes: Vec<Outcome>) -> Result<Reply, RequestError> {
        let mut outcomes = outcomes.into_iter();
        if !self.is_batch {
            let only = outcomes.next().unwrap_or_else(|| Ok(Map::new()))?;
            return Ok(Reply::json(Value::from(only).to_string()));
        }

        let results = self.items.iter().zip(outcomes).map(|(item, outcome)| {
            let mut result = match outcome {
                Ok(result) => result,
                Err(error) => fields(json!({ "error": error.to_string() })),
            };
            let reference = item.text(&REFERENCE).ok().flatten().unwrap_or_default();
            result.insert(REFERENCE.name.to_owned(), reference.into());
            Value::from(result)
        });

        let results: Vec<_> = results.collect();
        Ok(Reply {
            warnings: self.warnings.clone(),
            ..Reply::json(json!({ "batch_results": results }).to_string())
        })
    }

    /// Like `reply`, and also sets the HTTP status if any item failed.
    pub fn reply_with_status(
        &self,
        request: &Request<'_>,
        outcomes: Vec<Outcome>,
    ) -> Result<Reply, RequestError> {
        let failed = outcomes.iter().filter(|outcome| outcome.is_err()).count();
        let is_partial = failed < outcomes.len();
        let requested_status = request.number(&PARTIAL_STATUS)?.filter(|_| is_partial);
        let status = match requested_status {
            None | Some(0) => 400,
            // Allow only statuses whose responses have a body.
            Some(status @ (200..=203 | 206..=299 | 400..=599)) => status,
            Some(_) => {
                let problem =
                    "must be a status from 200 to 299 or 400 to 599 that allows a response body";
                return Err(RequestError::argument(PARTIAL_STATUS.name, problem));
            }
        };
        Ok(Reply {
            partial_status: u16::try_from(status).ok().filter(|_| failed > 0),
            ..self.reply(outcomes)?
        })
    }
}
