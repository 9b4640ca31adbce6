//! Checks that each route does what its field declarations say.

use prost::Message;
use serde_json::{Value, json};
use tenure_backends::fields::{Field, FieldKind};

use super::*;
use crate::api::http::route_table::RouteEntry;

/// Parses a request to a route, and returns the encoded message and the warnings.
pub(super) fn parse(
    entry: &'static RouteEntry,
    input: Input,
) -> Result<(Vec<u8>, Vec<String>), Error> {
    let mut input = Input {
        declared: &entry.fields,
        unsupported: entry.route.unsupported,
        changes_state: matches!(
            entry.route.operation,
            Operation::Write | Operation::Patch | Operation::Delete
        ),
        ..input
    };
    let message = match (entry.handler, entry.route.pattern) {
        (Handler::Call(call), _) => (call.parse)(&mut input)?.encode().to_vec(),
        (_, "/v1/sys/init") => sys::init_request(&input.fields)?.encode_to_vec(),
        (_, "/v1/sys/unseal") => sys::unseal_request(&input.fields)?.encode_to_vec(),
        (_, "/v1/sys/storage/raft/join") => sys::join_request(&input.fields)?.encode_to_vec(),
        _ => Vec::new(),
    };
    Ok((message, input.review()?))
}

fn writes() -> impl Iterator<Item = &'static RouteEntry> {
    let entries = route_table::table().iter();
    entries.filter(|entry| entry.route.operation == Operation::Write)
}

/// Returns the fields of a route's body, and those of each nested object with that object.
fn objects(entry: &RouteEntry) -> impl Iterator<Item = (Option<&Field>, &[Field])> {
    let objects = entry.fields.iter().filter(|one| !one.members.is_empty());
    let objects = objects.map(|object| (Some(object), object.members));
    objects.chain([(None, &entry.fields[..])])
}

/// Returns the fields without which a route stops parsing.
pub(super) fn required_fields(entry: &RouteEntry) -> Value {
    let is_declared = |name: &str| entry.fields.iter().any(|field| field.has_name(name));
    let fields = [("key", "00"), ("server_id", "a")].into_iter();
    Value::from_iter(fields.filter(|(name, _)| is_declared(name)))
}

/// Parses a request that sets one field, and returns the encoded message.
fn send(
    entry: &'static RouteEntry,
    object: Option<&Field>,
    name: &str,
    value: Value,
) -> Result<Vec<u8>, Error> {
    let mut body = required_fields(entry);
    match object {
        Some(object) => body[object.name][name] = value,
        None => body[name] = value,
    }
    let mut input = input(entry.route.pattern, &body.to_string()).unwrap();
    input.captures.clear();
    parse(entry, input).map(|(message, _)| message)
}

/// A field that is declared but not read would be ignored without a warning. One that is read but
/// not declared would be missing from the documentation.
#[test]
fn routes_read_exactly_their_declared_fields() {
    let all_fields = writes().flat_map(|entry| &entry.fields);
    let all_fields = all_fields.filter(|field| field.kind != FieldKind::Others);
    let all_fields = all_fields.flat_map(|field| std::iter::once(field).chain(field.members));
    let names = all_fields
        .flat_map(Field::spellings)
        .map(|field| field.name);
    // An invalid `Backup` causes a warning instead of the error that shows whether a field is read.
    let names = std::collections::BTreeSet::from_iter(names.filter(|name| *name != "Backup"));
    assert!(names.len() > 80, "{}", names.len());
    // The body of a streamed route is a file, and its fields are query parameters.
    for entry in writes().filter(|entry| !matches!(entry.handler, Handler::Streamed(_))) {
        for (object, declared) in objects(entry) {
            for name in &names {
                // No field has this type.
                let is_read = send(entry, object, name, json!([[]]))
                    .is_err_and(|error| error.message.starts_with(&format!("{name}: must be ")));
                let is_declared = declared.iter().any(|field| field.has_name(name));
                assert_eq!(is_read, is_declared, "{} {name}", entry.route.pattern);
            }
        }
    }
}

/// A blank or malformed restriction is rejected, or reaches the call, which validates it. It is never
/// parsed as if the field were empty or omitted.
#[test]
fn no_restriction_is_lost_in_parsing() {
    let blank = json!([" ", "\n", "\u{a0}", ",", [""], [" ", ""], [null]]);
    let malformed = json!([
        [[]],
        [{}],
        {},
        -2,
        0.5,
        4_294_967_296_u64,
        "18446744073709551616",
        "1ms"
    ]);
    let (mut checked, mut lost) = (0, Vec::new());
    for entry in writes() {
        for (object, declared) in objects(entry) {
            let restricting = declared.iter().filter(|field| field.restricts);
            for field in restricting.flat_map(Field::spellings) {
                checked += 1;
                let parsed = |value| send(entry, object, field.name, value).ok();
                let unset = [Some(parsed(Value::Null).unwrap()), parsed(json!(""))];
                let mut values = malformed.as_array().unwrap().clone();
                // A role without entity aliases allows none.
                if field.name != "allowed_entity_aliases" {
                    values.extend_from_slice(blank.as_array().unwrap());
                }
                for value in values {
                    if parsed(value.clone()).is_some_and(|message| unset.contains(&Some(message))) {
                        lost.push(format!("{} {}={value}", entry.route.pattern, field.name));
                    }
                }
            }
        }
    }
    assert!(lost.is_empty() && checked > 50, "{checked}: {lost:#?}");
}
