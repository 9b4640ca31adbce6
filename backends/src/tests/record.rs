//! Tests of `record!`, with a record that has most of its parts.

use prost::Message;
use tenure_core::{request_error::RequestError, state::Mounts, token::Plan, types::ClusterVersion};

use super::cluster_with;
use crate::{
    ALL, Reply, Request, Scope, Verb,
    declare::{Declared, record},
    external_call::ExternalCalls,
    fields::{Field, FieldKind},
    setting::{Codec, trimmed},
    testing::*,
    values::Body,
};

record! {
    struct Group {
        /// A flag.
        #[prost(bool, tag = 1)]
        is_lax: bool = Bool.named("strict").default("true"), inverted();
    }
}

record! {
    struct Role {
        /// A help text
        /// on two lines.
        #[prost(uint32, tag = 1)]
        ttl: u32 = Duration.default("60").legacy(&["lease"]);
        /// A choice.
        #[prost(string, tag = 2)]
        size: String = Choice(&["s", "l"]).default(r#""s""#);
        /// A password.
        #[prost(string, tag = 3)]
        password: String = Text.secret(), check(trimmed);
        /// A recent addition.
        #[prost(string, repeated, tag = 4)]
        hosts: Vec<String> = StringList.since(ClusterVersion::V10), omit_if_empty();
    }
    inputs {
        /// Whether the hook fails.
        fail = Bool;
    }
    groups {
        #[prost(message, required, tag = 5)]
        group: Group;
    }
    internal {
        #[prost(uint64, tag = 6)]
        writes: u64;
    }
    check = Self::check;
}

impl Role {
    fn check(&mut self, request: &Request<'_>) -> Result<(), RequestError> {
        self.writes += 1;
        match request.boolean(&Self::FIELD.fail)? {
            Some(true) => Err(RequestError::invalid("failed")),
            _ => Ok(()),
        }
    }
}

/// Applies `body` to `role` as a write or a patch.
fn apply(role: &mut Role, version: ClusterVersion, verb: Verb, body: Value) -> String {
    let (mut cluster, _) = cluster_with(ALL[0]);
    cluster.store.set_cluster_version(version);
    let mount = cluster.rows::<Mounts>()[0].value[0].clone();
    let (body, calls) = (body.to_string(), ExternalCalls::default());
    let result = cluster.commit(|context, random| {
        let body = Body::read(body.as_bytes())?;
        let request = Request::new(Scope::for_mount(context, &mount), &body, random, &calls);
        match verb {
            Verb::Patch => role.patch(&request)?,
            _ => role.update(&request)?,
        }
        Ok::<_, RequestError>(Plan {
            txn: request.txn,
            response: role.to_reply(),
        })
    });
    let data = |reply: Reply| reply_json(reply).to_string();
    result.map_or_else(|error| error.to_string(), data)
}

#[test]
fn fields_and_stored_bytes_follow_the_rows() {
    let names: Vec<_> = Role::FIELDS.iter().map(|field| field.name).collect();
    assert_eq!(
        names,
        ["ttl", "size", "password", "hosts", "fail", "strict"]
    );
    assert_eq!(Role::FIELD.ttl.help, "A help text on two lines.");
    let mut role = Role::with_defaults();
    assert_eq!(role.encode_to_vec(), b"\x08\x3c\x12\x01s\x2a\x00");
    let body = json!({"password": "p\n", "strict": false});
    let read = apply(&mut role, ClusterVersion::V10, Verb::Write, body);
    assert_eq!(read, r#"{"size":"s","strict":false,"ttl":60}"#);
    let stored = b"\x08\x3c\x12\x01s\x1a\x01p\x2a\x02\x08\x01\x30\x01";
    assert_eq!(role.encode_to_vec(), stored);
}

#[test]
fn writes_and_patches_change_only_the_fields_that_they_contain() {
    let mut role = Role::with_defaults();
    let (write, patch) = (Verb::Write, Verb::Patch);
    for (verb, body, expected) in [
        (write, json!({"lease": 5, "size": "l"}), (5, "l")),
        (write, json!({"lease": 6, "ttl": 7}), (7, "l")),
        (write, json!({"lease": 8, "ttl": null}), (8, "l")),
        (write, json!({"ttl": null, "size": null}), (8, "l")),
        (patch, json!({"size": null}), (8, "s")),
        (patch, json!({"ttl": null, "size": "l"}), (0, "l")),
        (write, json!({"ttl": "1m", "size": ""}), (60, "s")),
    ] {
        apply(&mut role, ClusterVersion::V10, verb, body.clone());
        assert_eq!((role.ttl, role.size.as_str()), expected, "{body}");
    }
}

#[test]
fn errors_name_the_field_as_it_was_sent() {
    for (body, expected) in [
        (json!({"lease": true}), "lease: must be a duration"),
        (json!({"fail": true}), "failed"),
        (json!({"hosts": "a"}), "hosts requires cluster version 10"),
        (json!({"hosts": []}), r#"{"size":"s","#),
    ] {
        let mut role = Role::with_defaults();
        let result = apply(&mut role, ClusterVersion::V9, Verb::Write, body);
        assert!(result.starts_with(expected), "{result}");
    }
}

#[test]
#[should_panic(expected = "max_ttl does not start with its declared default")]
fn a_default_that_the_stored_type_cannot_parse_is_caught() {
    let field = Field::new("max_ttl", FieldKind::Duration, "").default(r#""1h""#);
    Codec::<u64>::new(&field).initial();
}

#[test]
fn a_secret_is_returned_only_if_its_row_is_readable() {
    let field = Field::new("url", FieldKind::Text, "").secret();
    let (stored, mut data) = ("u".to_owned(), json!({}));
    Codec::new(&field).add_to(&stored, &mut data);
    Codec::new(&field.write_only())
        .readable()
        .add_to(&stored, &mut data);
    assert_eq!(data, json!({}));
    Codec::new(&field).readable().add_to(&stored, &mut data);
    assert_eq!(data, json!({ "url": "u" }));
}
