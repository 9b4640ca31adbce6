//! Secret ids. What is kept of one lies under its accessor, which is the digest of the secret id under a key of its role:
//! so one row is found by either, and tells nobody what the secret id is.

use std::collections::BTreeMap;

use aws_lc_rs::hmac;
use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::json;
use tenure_core::{
    random::array,
    refusal::Refusal,
    types::{Cidrs, Meta, Secret, Ttl, UnixMillis, limits::PAGE_ROWS_MAX},
};

use super::role::{self, Role};
use crate::{
    backend::Reply,
    ending::Ending,
    fields::{Field, FieldKind},
    json::{inner_object, string, time},
    limits::SECRET_ID_BYTES_MAX,
    records::Record,
    refusals::NOT_FOUND,
    request::Request,
};

const SECRET_ID: Field = Field::new("secret_id", FieldKind::Text, "The secret id.").secret();
const METADATA: Field = Field::new(
    "metadata",
    FieldKind::Text,
    "What there is to say of the secret id, and of the tokens that it gives: a text with a JSON object of texts, or \
     key=value with commas in between.",
);
const CIDR_LIST: Field = Field::new(
    "cidr_list",
    FieldKind::Networks,
    "Networks that the secret id can be used from, within those of the role; none: as the role says.",
);
const TOKEN_BOUND_CIDRS: Field = Field::new(
    "token_bound_cidrs",
    FieldKind::Networks,
    "Networks that its tokens can be used from, within those of the role; none: as the role says.",
);
const NUM_USES: Field = Field::new(
    "num_uses",
    FieldKind::Number,
    "How often the secret id can be used, at most as the role says, which counts unless this is given.",
);
const TTL: Field = Field::new(
    "ttl",
    FieldKind::Duration,
    "How long the secret id is good, at most as the role says, which counts unless this is given.",
);

/// Of a secret id that is made here.
pub(super) const GIVEN: [Field; 5] = [METADATA, CIDR_LIST, TOKEN_BOUND_CIDRS, NUM_USES, TTL];
/// Of one of the caller's choice.
pub(super) const CHOSEN: [Field; 6] = [
    SECRET_ID.required(),
    METADATA,
    CIDR_LIST,
    TOKEN_BOUND_CIDRS,
    NUM_USES,
    TTL,
];
/// Of one that is there.
pub(super) const KNOWN: [Field; 1] = [SECRET_ID.required()];
/// The same by its accessor.
pub(super) const ACCESSOR: [Field; 1] = [Field::new(
    "secret_id_accessor",
    FieldKind::Text,
    "The accessor of the secret id.",
)
.required()];

/// What there is to know of a secret id. Its group is the role, its name there the accessor.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct SecretId {
    /// 0: there is no limit.
    #[prost(uint64, tag = "1")]
    pub uses_left: u64,
    /// 0: it has no end.
    #[prost(uint64, tag = "2")]
    ttl_s: u64,
    #[prost(uint64, tag = "3")]
    created_ms: u64,
    #[prost(uint64, tag = "4")]
    pub updated_ms: u64,
    #[prost(btree_map = "string, string", tag = "5")]
    pub metadata: BTreeMap<String, String>,
    #[prost(string, repeated, tag = "6")]
    pub cidrs: Vec<String>,
    #[prost(string, repeated, tag = "7")]
    pub token_cidrs: Vec<String>,
}

impl Record for SecretId {
    const KIND: u8 = 2;
}

impl Ending for SecretId {
    fn ends(&self) -> Option<UnixMillis> {
        let ttl = Ttl::from_seconds(self.ttl_s)
            .ok()
            .filter(|ttl| !ttl.is_zero());
        ttl.map(|ttl| UnixMillis::new(self.created_ms).saturating_add(ttl))
    }
}

/// 16 bytes as UUIDs are written.
pub(super) fn uuid(bytes: [u8; 16]) -> String {
    let mut text = hex::encode(bytes);
    for at in [20, 16, 12, 8] {
        text.insert(at, '-');
    }
    text
}

/// The accessor of a secret id: its digest under the key of its role.
pub(super) fn accessor(key: &[u8], secret_id: &Secret<String>) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, key);
    let digest = hmac::sign(&key, secret_id.expose().trim().as_bytes());
    let mut bytes = [0; 16];
    let length = bytes.len();
    bytes.copy_from_slice(&digest.as_ref()[..length]);
    uuid(bytes)
}

fn known_role(request: &Request<'_>) -> Result<Role, Refusal> {
    role::find(request)?.ok_or(NOT_FOUND)
}

/// The accessor of the secret id that a request holds.
fn accessor_of(request: &Request<'_>) -> Result<String, Refusal> {
    let role = known_role(request)?;
    let secret_id = request.secret(&SECRET_ID)?;
    let secret_id = secret_id.filter(|id| !id.expose().trim().is_empty());
    let secret_id = secret_id.ok_or_else(|| Refusal::argument(SECRET_ID.name, "it is needed"))?;
    Ok(accessor(role.key.expose(), &secret_id))
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    known_role(request)?;
    request.list_live::<SecretId>(&role::name(request))
}

pub(super) fn issue(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let secret_id = Secret::new(uuid(array(request.random)));
    register(request, &secret_id)
}

pub(super) fn take(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let wrong = |problem: &str| Refusal::argument(SECRET_ID.name, problem);
    let secret_id = request
        .secret(&SECRET_ID)?
        .ok_or_else(|| wrong("it is needed"))?;
    match secret_id.expose().trim().len() {
        0 => Err(wrong("it is needed")),
        1..=SECRET_ID_BYTES_MAX => register(request, &secret_id),
        _ => Err(wrong(&format!("at most {SECRET_ID_BYTES_MAX} bytes"))),
    }
}

fn register(request: &mut Request<'_>, secret_id: &Secret<String>) -> Result<Reply, Refusal> {
    let (name, role) = (role::name(request), known_role(request)?);
    if !role.bind_secret_id {
        return Err(Refusal::invalid(
            "bind_secret_id is not set on the role: it takes no secret id",
        ));
    }
    let within = |field: &Field, outer: &Cidrs| {
        let networks = request.networks(field)?.unwrap_or_default();
        match role::is_within(&networks, outer) {
            // Stored as written: Terraform replaces a secret ID whose networks read back differently.
            true => Ok(request.texts(field)?.unwrap_or_default()),
            false => Err(Refusal::argument(
                field.name,
                "not within the networks of the role",
            )),
        }
    };
    let now = request.context.now.get();
    let record = SecretId {
        uses_left: uses(request, &role)?,
        ttl_s: ttl(request, &role)?,
        created_ms: now,
        updated_ms: now,
        metadata: metadata(&request.text(&METADATA)?.unwrap_or_default(), &name)?,
        cidrs: within(&CIDR_LIST, &role.bound_cidrs()?)?,
        token_cidrs: within(&TOKEN_BOUND_CIDRS, &role.token.terms()?.bound_cidrs)?,
    };
    let accessor = accessor(role.key.expose(), secret_id);
    let at = (name.as_str(), accessor.as_str());
    if request.get_live::<SecretId>(at)?.is_some() {
        return Err(Refusal::argument(
            SECRET_ID.name,
            "it is registered already",
        ));
    }
    request.put_ending(at, &record)?;
    let made = json!({
        "secret_id": secret_id.expose(),
        "secret_id_accessor": accessor,
        "secret_id_num_uses": record.uses_left,
        "secret_id_ttl": record.ttl_s,
    });
    Ok(Reply::json(made.to_string()))
}

/// How often it can be used.
fn uses(request: &Request<'_>, role: &Role) -> Result<u64, Refusal> {
    let most = role.secret_id_uses;
    match request.number(&NUM_USES)? {
        None => Ok(most),
        Some(uses) if most == 0 || (1..=most).contains(&uses) => Ok(uses),
        Some(_) => {
            let problem = "more than the role's secret_id_num_uses";
            Err(Refusal::argument(NUM_USES.name, problem))
        }
    }
}

/// For how many seconds it is good. No longer than a token of the auth method could live.
fn ttl(request: &Request<'_>, role: &Role) -> Result<u64, Refusal> {
    let most = role.secret_id_ttl_s;
    let asked = match request.duration(&TTL)?.map(Ttl::as_seconds) {
        None => most,
        Some(ttl) if most == 0 || (1..=most).contains(&ttl) => ttl,
        Some(_) => {
            let problem = "longer than the role's secret_id_ttl";
            return Err(Refusal::argument(TTL.name, problem));
        }
    };
    let bounds = request.mount.bounds(request.context.ttl);
    Ok(asked.min(bounds.max_ttl().as_seconds()))
}

/// Named texts, as OpenBao takes them in one text: a JSON object, or key=value with commas, both also as base64.
fn metadata(text: &str, role: &str) -> Result<BTreeMap<String, String>, Refusal> {
    let wrong = || {
        let problem = "a text with a JSON object of texts, or key=value with commas in between";
        Refusal::argument(METADATA.name, problem)
    };
    let decoded = STANDARD.decode(text.trim()).ok();
    let decoded = decoded.and_then(|bytes| String::from_utf8(bytes).ok());
    let text = decoded.as_deref().unwrap_or(text).trim();
    let entries = match text.is_empty() {
        true => Some(BTreeMap::new()),
        false => objects(text).or_else(|| pairs(text)),
    };
    let entries = entries.ok_or_else(wrong)?;
    // A token says more than that.
    let meta = Meta::new(entries.clone().into_iter().chain([role_name(role)]));
    meta.map_err(|error| Refusal::argument(METADATA.name, error))?;
    Ok(entries)
}

/// What each token says of its role.
pub(super) fn role_name(role: &str) -> (String, String) {
    ("role_name".to_owned(), role.to_owned())
}

fn objects(text: &str) -> Option<BTreeMap<String, String>> {
    let entries = inner_object(text)?.into_iter();
    let entries = entries.map(|(name, value)| Some((name, string(value)?.into_owned())));
    entries.collect()
}

fn pairs(text: &str) -> Option<BTreeMap<String, String>> {
    let pairs = text
        .split(',')
        .map(str::trim)
        .filter(|pair| !pair.is_empty());
    let pairs = pairs.map(|pair| {
        let (name, value) = pair.split_once('=')?;
        let is_one = !name.trim().is_empty() && !value.contains('=');
        is_one.then(|| (name.trim().to_owned(), value.trim().to_owned()))
    });
    pairs.collect()
}

/// What is shown of one.
fn shown(accessor: &str, record: &SecretId) -> Reply {
    let at = |ms| time(UnixMillis::new(ms));
    let shown = json!({
        "cidr_list": record.cidrs,
        "creation_time": at(record.created_ms),
        // As Go writes that there is none.
        "expiration_time": record.ends().map_or("0001-01-01T00:00:00Z".to_owned(), time),
        "last_updated_time": at(record.updated_ms),
        "metadata": record.metadata,
        "secret_id_accessor": accessor,
        "secret_id_num_uses": record.uses_left,
        "secret_id_ttl": record.ttl_s,
        "token_bound_cidrs": record.token_cidrs,
    });
    Reply::json(shown.to_string())
}

pub(super) fn look_up(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let accessor = accessor_of(request)?;
    let found = request.get_live::<SecretId>((&role::name(request), &accessor))?;
    Ok(found.map_or_else(Reply::default, |found| shown(&accessor, &found)))
}

pub(super) fn destroy(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let accessor = accessor_of(request)?;
    end(request, &accessor)?;
    Ok(Reply::default())
}

fn given_accessor(request: &Request<'_>) -> Result<String, Refusal> {
    known_role(request)?;
    let accessor = request.text(&ACCESSOR[0])?.unwrap_or_default();
    match accessor.is_empty() {
        true => Err(Refusal::argument(ACCESSOR[0].name, "it is needed")),
        false => Ok(accessor),
    }
}

pub(super) fn look_up_accessor(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let accessor = given_accessor(request)?;
    let found = request.get_live::<SecretId>((&role::name(request), &accessor))?;
    Ok(shown(&accessor, &found.ok_or(NOT_FOUND)?))
}

pub(super) fn destroy_accessor(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let accessor = given_accessor(request)?;
    match end(request, &accessor)? {
        true => Ok(Reply::default()),
        false => Err(NOT_FOUND),
    }
}

/// Ends a secret id; false: there is none.
fn end(request: &mut Request<'_>, accessor: &str) -> Result<bool, Refusal> {
    let name = role::name(request);
    let found = request.get_live::<SecretId>((&name, accessor))?;
    if let Some(found) = &found {
        request.delete_ending((&name, accessor), found)?;
    }
    Ok(found.is_some())
}

pub(super) fn clear_ended(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    request.clear_ended::<SecretId>()
}

/// What it begins, the next minute ends.
pub(super) fn tidy(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    request.page.limit = PAGE_ROWS_MAX;
    clear_ended(request)?;
    let warning =
        "expired secret ids are refused at once, and cleared away each minute without being asked";
    Ok(Reply {
        warnings: vec![warning.to_owned()],
        partial_status: Some(202),
        ..Reply::default()
    })
}
