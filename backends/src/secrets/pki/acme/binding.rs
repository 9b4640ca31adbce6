//! External account bindings: keys that an operator hands out, each of which admits one account to
//! one directory. Only unused ones are stored.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use tenure_core::{
    random::push_base62, request_error::RequestError, state::Urgency, types::RecordId,
};
use zeroize::Zeroizing;

use super::{
    config,
    directory::{self, Directory},
    message::{Message, WebKey},
    problem::{MALFORMED, Problem, UNAUTHORIZED},
};
use crate::{
    backend::{Endpoint, Reply, Verb},
    jose::jws::{self, PublicKey},
    records::{self, Record},
    request::Request,
    secret_bytes::SecretBytes,
    secrets::pki::{output, role::Role, store, validity::format_time},
};

/// The start of a key's base64url form. It identifies a leaked key, and keeps a command line from
/// reading the key as an option.
const KEY_PREFIX: &str = "tenure-eab-0";
/// The random characters that follow. Both lengths are multiples of four, so no padding is needed.
const KEY_CHARS: usize = 44;

const CREATE_HELP: &str =
    "Create a binding, with which one account can register in this directory.";

pub(super) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::Write, "acme/new-eab", create, CREATE_HELP).with_shown_once(&["key"]),
    Endpoint::new(
        Verb::Write,
        "roles/{role}/acme/new-eab",
        create,
        CREATE_HELP,
    )
    .with_shown_once(&["key"]),
    Endpoint::new(Verb::List, "eab", list, "List the unused ACME bindings."),
    Endpoint::new(
        Verb::Delete,
        "eab/{key_id}",
        delete,
        "Delete an unused ACME binding.",
    ),
];

/// An unused binding, stored under its ID.
#[derive(prost::Message)]
#[prost(skip_debug)]
pub(super) struct Binding {
    /// The HMAC key.
    #[prost(message, required, tag = "1")]
    key: SecretBytes,
    /// The [`Directory::path`] of the only directory that accepts it.
    #[prost(string, tag = "2")]
    directory: String,
    /// Unix seconds.
    #[prost(uint64, tag = "3")]
    created: u64,
}

impl Record for Binding {
    const KIND: u8 = 26;
}

impl Binding {
    fn describe(&self) -> Value {
        json!({
            "key_type": "hs",
            "acme_directory": format!("{}directory", self.directory),
            "created_on": format_time(self.created),
        })
    }
}

fn create(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    config::require_cluster_version(request)?;
    if !request.segment("role").is_empty() {
        Role::load(request, request.segment("role"))?;
    }
    let warnings = match Directory::open(request) {
        Ok(_) => Vec::new(),
        Err(Problem::Rejected(_, detail)) => {
            vec![format!("the binding is unusable for now: {detail}")]
        }
        Err(Problem::Request(error)) => return Err(error),
    };

    let id = RecordId::issue(request.random).to_string();
    let mut key = Zeroizing::new(String::with_capacity(KEY_PREFIX.len() + KEY_CHARS));
    key.push_str(KEY_PREFIX);
    push_base62(request.random, KEY_CHARS, &mut key);

    let binding = Binding {
        key: SecretBytes::new(jws::decode(&key).ok_or(store::MALFORMED)?),
        directory: directory::path(request),
        created: request.context.now.as_seconds(),
    };
    request.put(&id, &binding)?;

    let mut data = binding.describe();
    data["id"] = id.into();
    data["key"] = key.as_str().into();
    Ok(output::reply(data, warnings))
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut key_info = BTreeMap::new();
    let reply = request.list_filtered::<Binding>(None, |row| {
        let details = records::decode::<Binding>(row)?.describe();
        key_info.insert(row.name.clone(), details.to_string());
        Ok(true)
    })?;
    Ok(Reply { key_info, ..reply })
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let id = request.segment("key_id");
    let mut reply = Reply::default();

    if request.contains::<Binding>(id)? {
        request.delete::<Binding>(id);
        request.txn.mark_urgent(Urgency::Revocation);
    } else {
        let warning = "no unused binding has this ID; if an account has used it, revoke that \
                       account at acme/mgmt/account/keyid";
        reply.warnings.push(warning.to_owned());
    }
    Ok(reply)
}

/// Verifies that `proof` binds the account's key (RFC 8555, 7.3.4), and uses up the binding.
/// Returns its ID.
pub(super) fn spend(
    request: &mut Request<'_>,
    directory: &Directory,
    proof: &Value,
    account: &WebKey,
) -> Result<String, Problem> {
    let proof = Message::from_json(proof)
        .map_err(|_| MALFORMED.because("externalAccountBinding: must be a JSON Web Signature"))?;
    let id = proof.header("kid");

    let binding = request.get::<Binding>(id)?;
    let binding = binding.filter(|binding| proof.has_mac_of(binding.key.expose()));
    let binding = binding.ok_or_else(|| {
        UNAUTHORIZED.because(
            "the external account binding is unknown, already used, or signed with the wrong key; \
             each account needs its own from new-eab",
        )
    })?;
    if binding.directory != directory.path {
        let detail = format!(
            "the external account binding is for {}directory",
            binding.directory
        );
        return Err(UNAUTHORIZED.because(detail));
    }

    let is_for_key = PublicKey::from_jwk(&proof.payload).is_some_and(|key| key.0 == account.key.0);
    if !is_for_key
        || proof.header("url") != directory.url("new-account")
        || !proof.header("nonce").is_empty()
    {
        return Err(MALFORMED
            .because("externalAccountBinding: must have the request's key and URL, and no nonce"));
    }

    request.delete::<Binding>(id);
    Ok(id.to_owned())
}
