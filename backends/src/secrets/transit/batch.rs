//! One call, or many in one: what a call takes stands in its fields, or in each item of `batch_input`.

use serde_json::{Map, Value, json};
use tenure_core::{refusal::Refusal, token::ErrorKind};

use super::{encrypt::KEY_VERSION, material::SecretBytes};
use crate::{
    backend::Reply,
    fields::{Field, FieldKind},
    json::{Object, base64, inner_object},
    limits::BATCH_ITEMS_MAX,
    request::Request,
    unsupported::{Unsupported, is_empty, review, warning},
};

pub(super) const INPUT: Field =
    Field::new("input", FieldKind::Text, "The bytes, in base64.").secret();
pub(super) const BATCH_INPUT: Field = Field::new(
    "batch_input",
    FieldKind::Objects,
    "Many at once: a list of objects with these fields, and a reference that the result repeats.",
)
.secret();
pub(super) const PARTIAL_STATUS: Field = Field::new(
    "partial_failure_response_code",
    FieldKind::Number,
    "The status over HTTP when some of many are refused; 400 by default.",
);
const REFERENCE: Field = Field::new("reference", FieldKind::Text, "Named again in the result.");

/// The fields of one thing that is asked for. It has no `Debug`: it may hold secrets.
pub(super) struct Item<'a>(Object<'a>);

/// What became of it.
pub(super) type Outcome = Result<Map<String, Value>, Refusal>;

/// An answer of these fields.
pub(super) fn fields(value: Value) -> Map<String, Value> {
    match value {
        Value::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// A field that must be there.
pub(super) fn required<T>(value: Option<T>, field: &Field) -> Result<T, Refusal> {
    value.ok_or_else(|| Refusal::argument(field.name, "it is needed"))
}

impl<'a> Item<'a> {
    fn parse(text: &'a str) -> Self {
        Self(inner_object(text).unwrap_or_default())
    }

    /// The fields of the call itself.
    pub fn of(request: &Request<'a>) -> Self {
        Self(request.body.fields().clone())
    }

    fn value(&self, field: &Field) -> Option<&'a str> {
        let value = self.0.get(field.name).copied();
        value.filter(|value| *value != "null")
    }

    /// Whether a field is there.
    pub fn has(&self, field: &Field) -> bool {
        self.value(field).is_some()
    }

    /// A text.
    pub fn text(&self, field: &Field) -> Result<Option<String>, Refusal> {
        self.value(field).map(|value| field.text(value)).transpose()
    }

    /// A whole number; `null` is 0, as in the call itself.
    pub fn number(&self, field: &Field) -> Result<Option<u64>, Refusal> {
        let value = self.0.get(field.name);
        value.map(|value| field.number(value)).transpose()
    }

    /// Bytes in base64.
    pub fn bytes(&self, field: &Field) -> Result<Option<SecretBytes>, Refusal> {
        let bytes = self.text(field)?.map(|text| base64(&text));
        match bytes {
            None => Ok(None),
            Some(Some(bytes)) => Ok(Some(SecretBytes::new(bytes))),
            Some(None) => Err(Refusal::argument(field.name, "not base64")),
        }
    }
}

/// All that a call asks for.
pub(super) struct Batch<'a> {
    pub items: Vec<Item<'a>>,
    is_many: bool,
    warnings: Vec<String>,
}

impl<'a> Batch<'a> {
    /// Returns the items of `batch_input`, or the request itself as one item. `item_fields` are the
    /// fields that the endpoint reads from each item.
    pub fn of(
        request: &Request<'a>,
        item_fields: &[Field],
        unsupported: &[Unsupported],
    ) -> Result<Self, Refusal> {
        let Some(texts) = request.objects(&BATCH_INPUT)? else {
            return Ok(Self {
                items: vec![Item::of(request)],
                is_many: false,
                warnings: Vec::new(),
            });
        };
        if texts.is_empty() {
            return Err(Refusal::argument(
                BATCH_INPUT.name,
                "there is nothing in it",
            ));
        }
        if texts.len() > BATCH_ITEMS_MAX {
            let problem = format!("at most {BATCH_ITEMS_MAX} items in one call");
            return Err(Refusal::argument(BATCH_INPUT.name, problem));
        }
        let items: Vec<_> = texts.into_iter().map(Item::parse).collect();
        let is_read = |name: &str| {
            name == REFERENCE.name || item_fields.iter().any(|field| field.name == name)
        };
        let sent = items.iter().flat_map(|item| &item.0);
        let unused = sent
            .map(|(name, value)| (&**name, *value))
            .filter(|(name, _)| !is_read(name));
        let mut ignored = review(unsupported, unused)?;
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
            is_many: true,
        })
    }

    /// Does this with each item. What is wrong with one of them is its own result; what is wrong here ends
    /// the call.
    pub fn each<T>(
        &self,
        mut run: impl FnMut(&Item<'a>) -> Result<T, Refusal>,
    ) -> Result<Vec<Result<T, Refusal>>, Refusal> {
        let done = self.items.iter().map(|item| match run(item) {
            Err(refusal) if refusal.kind != ErrorKind::InvalidArgument => Err(refusal),
            done => Ok(done),
        });
        done.collect()
    }

    /// The answer, in the order of the items.
    pub fn reply(&self, outcomes: Vec<Outcome>) -> Result<Reply, Refusal> {
        let mut outcomes = outcomes.into_iter();
        if !self.is_many {
            let only = outcomes.next().unwrap_or_else(|| Ok(Map::new()))?;
            return Ok(Reply::json(Value::from(only).to_string()));
        }
        let results = self.items.iter().zip(outcomes).map(|(item, outcome)| {
            let mut result = match outcome {
                Ok(result) => result,
                Err(refusal) => fields(json!({ "error": refusal.to_string() })),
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

    /// The same where HTTP is to tell by its status that some were refused.
    pub fn reply_with_status(
        &self,
        request: &Request<'_>,
        outcomes: Vec<Outcome>,
    ) -> Result<Reply, Refusal> {
        let refused = outcomes.iter().filter(|outcome| outcome.is_err()).count();
        let is_partial = refused < outcomes.len();
        let chosen = request.number(&PARTIAL_STATUS)?.filter(|_| is_partial);
        let status = match chosen {
            None | Some(0) => 400,
            // An answer with such a status has a body.
            Some(status @ (200..=203 | 206..=299 | 400..=599)) => status,
            Some(_) => {
                let problem = "a status from 200 to 299 or 400 to 599 that comes with a body";
                return Err(Refusal::argument(PARTIAL_STATUS.name, problem));
            }
        };
        Ok(Reply {
            partial_status: u16::try_from(status).ok().filter(|_| refused > 0),
            ..self.reply(outcomes)?
        })
    }
}
