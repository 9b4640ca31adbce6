//! Checks that each route reads exactly the fields that it declares.

use serde_json::json;
use tenure_backends::fields::{Field, FieldKind};

use super::*;
use crate::api::http::route_table::RouteEntry;

/// Parses a request to a route, and returns its warnings.
pub(super) fn parse(entry: &'static RouteEntry, input: Input) -> Result<Vec<String>, Error> {
    let mut input = Input {
        declared: &entry.fields,
        unsupported: entry.route.unsupported,
        ..input
    };
    match (entry.handler, entry.route.pattern) {
        (Handler::Call(call), _) => drop((call.parse)(&mut input)?),
        (_, "/v1/sys/init") => drop(sys::init_request(&input.fields)?),
        (_, "/v1/sys/unseal") => drop(sys::unseal_request(&input.fields)?),
        (_, "/v1/sys/storage/raft/join") => drop(sys::join_request(&input.fields)?),
        _ => {}
    }
    input.review()
}

/// Returns whether a route rejects a value that has no field's type, and names the field.
fn reads(entry: &'static RouteEntry, object: Option<&Field>, name: &str) -> bool {
    // Fields without which some routes stop parsing.
    let mut body = json!({ "key": "00", "server_id": "a" });
    match object {
        Some(object) => body[object.name][name] = json!([[]]),
        None => body[name] = json!([[]]),
    }
    let mut input = input(entry.route.pattern, &body.to_string()).unwrap();
    input.captures.clear();
    let is_type_error = |error: Error| error.message.starts_with(&format!("{name}: must be "));
    parse(entry, input).is_err_and(is_type_error)
}

/// A field that is declared but not read would be ignored without a warning. One that is read but
/// not declared would be missing from the documentation.
#[test]
fn routes_read_exactly_their_declared_fields() {
    let entries = route_table::table().iter();
    let writes = Vec::from_iter(entries.filter(|entry| entry.route.operation == Operation::Write));
    let all_fields = writes.iter().flat_map(|entry| &entry.fields);
    let all_fields = all_fields.filter(|field| field.kind != FieldKind::Others);
    let all_fields = all_fields.flat_map(|field| std::iter::once(field).chain(field.members));
    let names = all_fields
        .flat_map(Field::spellings)
        .map(|field| field.name);
    let names = std::collections::BTreeSet::from_iter(names);
    assert!(names.len() > 80, "{}", names.len());
    for entry in writes {
        let objects = entry
            .fields
            .iter()
            .filter(|field| !field.members.is_empty());
        for object in objects.map(Some).chain([None]) {
            let declared = object.map_or(&entry.fields[..], |object| object.members);
            for name in &names {
                let is_declared = declared.iter().any(|field| field.has_name(name));
                let pattern = entry.route.pattern;
                assert_eq!(reads(entry, object, name), is_declared, "{pattern} {name}");
            }
        }
    }
}
