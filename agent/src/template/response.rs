//! Converts a server's response to the value that templates see, and decides how long it is valid.

use std::time::{Duration, SystemTime};

use super::certificate::Lifetime;
use super::language::{Map, Time, Value};

/// A fetched value and its validity.
#[derive(Debug)]
pub(super) struct Fetched {
    pub value: Value,
    pub validity: Validity,
}

/// How long a fetched value is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    /// The value may change at any time. A kv version 1 secret may suggest when to read it again.
    Static(Option<Duration>),
    /// The value is valid for the TTL of its lease, token, secret ID or certificate.
    Leased(Duration),
    /// The server rotates the value after this duration, unless an operator does so earlier.
    UntilRotation(Duration),
    /// The value is a certificate of `pkiCert`.
    Certificate(Lifetime),
    /// The value is a certificate of `pkiCert` that was checked, and keeps its time of renewal.
    KeptCertificate,
    /// A local file, which is polled.
    File,
}

/// A struct's field: its name in Go, its name in JSON, and the conversion of its JSON value.
type Field = (&'static str, &'static str, fn(Value) -> Value);

const SECRET: &[Field] = &[
    ("RequestID", "request_id", string),
    ("LeaseID", "lease_id", string),
    ("LeaseDuration", "lease_duration", integer),
    ("Renewable", "renewable", boolean),
    ("Data", "data", |data| Value::Map(map(data))),
    ("Warnings", "warnings", list),
    ("Auth", "auth", |auth| {
        to_struct("*dependency.SecretAuth", AUTH, &auth)
    }),
    ("WrapInfo", "wrap_info", |info| {
        to_struct("*dependency.SecretWrapInfo", WRAP_INFO, &info)
    }),
];

const AUTH: &[Field] = &[
    ("ClientToken", "client_token", string),
    ("Accessor", "accessor", string),
    ("Policies", "policies", list),
    ("Metadata", "metadata", |metadata| {
        Value::Map(map(metadata).with_only_strings())
    }),
    ("LeaseDuration", "lease_duration", integer),
    ("Renewable", "renewable", boolean),
];

const WRAP_INFO: &[Field] = &[
    ("Token", "token", string),
    ("TTL", "ttl", integer),
    ("CreationTime", "creation_time", |time| {
        time.as_str()
            .and_then(Time::from_rfc3339)
            .map_or(Value::NULL, Value::Time)
    }),
    ("WrappedAccessor", "wrapped_accessor", string),
];

fn string(value: Value) -> Value {
    Value::from(value.as_str().unwrap_or_default())
}

fn integer(value: Value) -> Value {
    Value::Int(
        value
            .as_str()
            .and_then(|text| text.parse().ok())
            .unwrap_or_default(),
    )
}

fn boolean(value: Value) -> Value {
    Value::Bool(value == Value::Bool(true))
}

pub(super) fn list(value: Value) -> Value {
    match value {
        Value::List(_) => value,
        _ => Value::List([].into()),
    }
}

fn map(value: Value) -> Map {
    match value {
        Value::Map(map) => map,
        _ => Map::default(),
    }
}

fn to_struct(type_name: &'static str, fields: &[Field], object: &Value) -> Value {
    let field = |(name, key, convert): &Field| (*name, convert(lookup(object, &[key])));
    match object {
        Value::Nil(_) => Value::NULL,
        _ => Value::new_struct(type_name, fields.iter().map(field).collect()),
    }
}

/// Returns a nested field, or nil.
pub(super) fn lookup(value: &Value, path: &[&str]) -> Value {
    path.iter()
        .try_fold(value.clone(), |value, name| value.field(name))
        .unwrap_or(Value::NULL)
}

/// Converts a response body to the result of `secret`.
pub(super) fn to_secret(response: &Value) -> Fetched {
    let seconds = |path: &[&str]| {
        lookup(response, path)
            .as_str()?
            .parse()
            .ok()
            .map(Duration::from_secs)
    };
    let ttl = |path: &[&str]| seconds(path).filter(|ttl| !ttl.is_zero());
    let has = |path: &[&str]| {
        lookup(response, path)
            .as_str()
            .is_some_and(|text| !text.is_empty())
    };

    let validity = if has(&["lease_id"]) {
        Validity::Leased(ttl(&["lease_duration"]).unwrap_or_default())
    } else if let Some(ttl) = ttl(&["auth", "lease_duration"]) {
        Validity::Leased(ttl)
    } else if has(&["data", "secret_id_accessor"])
        && let Some(ttl) = ttl(&["data", "secret_id_ttl"])
    {
        Validity::Leased(ttl)
    } else if has(&["data", "last_vault_rotation"])
        && let Some(ttl) = seconds(&["data", "ttl"])
    {
        Validity::UntilRotation(ttl)
    } else {
        Validity::Static(ttl(&["lease_duration"]))
    };

    Fetched {
        value: to_struct("*dependency.Secret", SECRET, response),
        validity,
    }
}

/// Like [`to_secret`], for the response to a write. A certificate without a lease is valid until it
/// expires. This must not apply to reads, because a kv secret can hold the same fields.
pub(super) fn to_written_secret(response: &Value) -> Fetched {
    let field = |name: &str| lookup(response, &["data", name]);
    let mut fetched = to_secret(response);
    if matches!(fetched.validity, Validity::Static(_))
        && field("certificate").as_str().is_some()
        && let Some(Ok(expiration)) = field("expiration").as_str().map(str::parse)
        && let Ok(now) = SystemTime::UNIX_EPOCH.elapsed()
        && let Some(ttl) = Duration::from_secs(expiration).checked_sub(now)
    {
        fetched.validity = Validity::Leased(ttl);
    }
    fetched
}

/// Returns the lease ID of a secret, or its accessor if it is a token.
pub(super) fn lease_or_accessor(value: &Value) -> Option<String> {
    let names = [
        lookup(value, &["LeaseID"]),
        lookup(value, &["Auth", "Accessor"]),
    ];
    names
        .iter()
        .filter_map(Value::as_str)
        .find(|name| !name.is_empty())
        .map(str::to_owned)
}

impl Fetched {
    /// Returns whether the value is a static role's credential with another user than `old`.
    pub fn switches_user(&self, old: &Value) -> bool {
        let field = |secret: &Value, name: &str| lookup(secret, &["Data", name]);

        field(&self.value, "last_vault_rotation") != Value::NULL
            && field(&self.value, "username") != field(old, "username")
    }

    /// Returns whether the value equals `old`, ignoring fields that differ in every response.
    pub fn is_same_as(&self, old: &Value) -> bool {
        if !matches!(old, Value::Struct(_)) || matches!(self.validity, Validity::Certificate(_)) {
            return self.value == *old;
        }
        let data = |secret: &Value| {
            let mut entries = map(lookup(secret, &["Data"])).entries().as_ref().clone();
            if matches!(self.validity, Validity::UntilRotation(_)) {
                entries.remove("ttl");
            }
            entries
        };
        let is_same_field = |name: &&str| self.value.field(name) == old.field(name);
        ["LeaseID", "Auth", "WrapInfo"].iter().all(is_same_field) && data(&self.value) == data(old)
    }
}
