//! Fetches secrets for templates through the agent's own proxy, so that they share its cache.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use gotmpl::Value;
use http::{Method, Request, Response, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::Value as Json;
use tokio::io::AsyncReadExt as _;

use super::language::{Query, json, to_text};
use crate::limits::TEMPLATE_BYTES_MAX;
use crate::proxy::Proxy;

/// Executes the templates' requests.
pub trait Upstream: Clone + Send + Sync + 'static {
    /// Executes one `/v1/…` request.
    fn execute(&self, request: Request<Bytes>) -> impl Future<Output = Response<Bytes>> + Send;
}

impl Upstream for Proxy {
    fn execute(&self, request: Request<Bytes>) -> impl Future<Output = Response<Bytes>> + Send {
        Proxy::execute_internal(self, request)
    }
}

/// A fetched value and its validity.
#[derive(Debug)]
pub(super) struct Fetched {
    pub value: Value,
    pub validity: Validity,
}

/// How long a fetched value is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Validity {
    /// The response has no TTL, so the value is polled.
    Unknown,
    /// The value is valid for the TTL of its lease or token.
    Leased(Duration),
    /// The value is valid until the server rotates it, after this duration.
    UntilRotation(Duration),
    /// A local file, which is polled.
    File,
}

/// Characters to percent-encode in a path. `?` is left alone, because it starts the query.
const ESCAPED: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'"')
    .add(b'#')
    .add(b'<')
    .add(b'>')
    .add(b'\\')
    .add(b'^')
    .add(b'`')
    .add(b'{')
    .add(b'|')
    .add(b'}');

/// Reads, writes and lists paths.
#[derive(Clone)]
pub(super) struct Fetcher<U> {
    upstream: U,
    /// Known mounts, and whether each is a kv version 2 engine.
    mounts: Arc<Mutex<BTreeMap<String, bool>>>,
}

impl<U: Upstream> Fetcher<U> {
    pub fn new(upstream: U) -> Self {
        Self {
            upstream,
            mounts: Arc::default(),
        }
    }

    /// Executes a query.
    pub async fn fetch(&self, query: &Query) -> Result<Fetched, String> {
        match query {
            Query::File(path) => read_file(path).await,
            Query::Read(path) => {
                let path = self.kv2_path(path, "data").await;
                secret_from_response(&self.send(Method::GET, &path, None).await?)
            }
            Query::Write(path, data) => {
                let data = serde_json::to_vec(data).map_err(|error| error.to_string())?;
                secret_from_response(&self.send(Method::PUT, path, Some(data)).await?)
            }
            Query::List(path) => {
                let path = self.kv2_path(path, "metadata").await;
                let sign = if path.contains('?') { '&' } else { '?' };
                let path = format!("{path}{sign}list=true");
                let response = self.send(Method::GET, &path, None).await?;
                let keys = response.pointer("/data/keys").and_then(Json::as_array);
                let keys = keys.ok_or("the response has no list of keys")?;
                Ok(Fetched {
                    value: Value::List(keys.iter().map(json::read).collect()),
                    validity: Validity::Unknown,
                })
            }
        }
    }

    async fn send(
        &self,
        method: Method,
        path: &str,
        body: Option<Vec<u8>>,
    ) -> Result<Json, String> {
        let path = utf8_percent_encode(path, ESCAPED);
        let request = Request::builder().method(method).uri(format!("/v1/{path}"));
        let request = request.body(Bytes::from(body.unwrap_or_default()));
        let response = self
            .upstream
            .execute(request.map_err(|_| "invalid path".to_owned())?)
            .await;
        let body = serde_json::from_slice(response.body()).unwrap_or(Json::Null);
        match response.status() {
            StatusCode::NOT_FOUND => Err("no secret exists at this path".to_owned()),
            status if status.is_success() => Ok(body),
            status => {
                let errors = body.get("errors").and_then(Json::as_array);
                let errors = errors.into_iter().flatten().filter_map(Json::as_str);
                let errors = errors.collect::<Vec<_>>().join("; ");
                Err(format!("{status}: {errors}"))
            }
        }
    }

    /// Inserts `data` or `metadata` into a kv version 2 path if the template omitted it.
    async fn kv2_path(&self, path: &str, segment: &str) -> String {
        if path.split('/').nth(1) == Some(segment) {
            return path.to_owned();
        }
        let Some((mount, true)) = self.find_mount(path).await else {
            return path.to_owned();
        };
        match format!("{path}/").strip_prefix(&mount) {
            Some(rest) if !rest.starts_with(&format!("{segment}/")) => {
                let rest = rest.trim_end_matches('/');
                format!("{mount}{segment}/{rest}")
            }
            _ => path.to_owned(),
        }
    }

    async fn find_mount(&self, path: &str) -> Option<(String, bool)> {
        let find_cached = |mounts: &BTreeMap<String, bool>| {
            let path = format!("{path}/");
            let mut mounts = mounts.iter();
            let found = mounts.find(|(mount, _)| path.starts_with(mount.as_str()));
            found.map(|(mount, versioned)| (mount.clone(), *versioned))
        };
        let found = find_cached(&self.mounts.lock().unwrap_or_else(PoisonError::into_inner));
        if found.is_some() {
            return found;
        }
        let bare = path.split('?').next().unwrap_or(path);
        let lookup_path = format!("sys/internal/ui/mounts/{bare}");
        // If the mount cannot be looked up, the path is used unchanged.
        let response = self.send(Method::GET, &lookup_path, None).await.ok()?;
        let mount = response.pointer("/data/path")?.as_str()?.to_owned();
        let version = response.pointer("/data/options/version");
        let versioned = version.and_then(Json::as_str) == Some("2");
        let mut mounts = self.mounts.lock().unwrap_or_else(PoisonError::into_inner);
        mounts.insert(mount.clone(), versioned);
        Some((mount, versioned))
    }
}

async fn read_file(path: &Path) -> Result<Fetched, String> {
    let max_bytes = u64::try_from(TEMPLATE_BYTES_MAX).unwrap_or(u64::MAX);
    let read = async {
        let mut text = Vec::new();
        let file = tokio::fs::File::open(path).await?;
        file.take(max_bytes + 1).read_to_end(&mut text).await?;
        std::io::Result::Ok(text)
    };
    let text = read.await.map_err(|error| error.to_string())?;
    if text.len() > TEMPLATE_BYTES_MAX {
        return Err(format!("is larger than {max_bytes} bytes"));
    }
    Ok(Fetched {
        value: Value::from(to_text(&text)),
        validity: Validity::File,
    })
}

/// Converts a response to the value that templates see.
fn secret_from_response(response: &Json) -> Result<Fetched, String> {
    let field = |name: &str| response.get(name).unwrap_or(&Json::Null);
    let as_integer = |value: &Json| value.as_u64().unwrap_or_default();
    let seconds = as_integer(field("lease_duration"));
    let data = field("data");
    let map_fields = |from: &Json, names: &[(&str, &str)]| match from {
        Json::Object(_) => Value::Map(Arc::new(
            names
                .iter()
                .map(|(name, key)| {
                    let value = json::read(from.get(*key).unwrap_or(&Json::Null));
                    (Arc::from(*name), value)
                })
                .collect(),
        )),
        _ => Value::Nil,
    };
    let text = |name: &str| Value::from(field(name).as_str().unwrap_or_default());
    let warnings = field("warnings").as_array().map(Vec::as_slice);
    let entries = [
        ("RequestID", text("request_id")),
        ("LeaseID", text("lease_id")),
        (
            "LeaseDuration",
            Value::Int(i64::try_from(seconds).unwrap_or(i64::MAX)),
        ),
        (
            "Renewable",
            Value::Bool(field("renewable").as_bool().unwrap_or_default()),
        ),
        ("Data", json::read(data)),
        (
            "Warnings",
            Value::List(
                warnings
                    .unwrap_or_default()
                    .iter()
                    .map(json::read)
                    .collect(),
            ),
        ),
        ("Auth", map_fields(field("auth"), AUTH_FIELDS)),
        ("WrapInfo", map_fields(field("wrap_info"), WRAP_INFO_FIELDS)),
    ];
    let token_ttl = as_integer(field("auth").get("lease_duration").unwrap_or(&Json::Null));
    let rotation_ttl = data
        .get("rotation_period")
        .and(data.get("ttl"))
        .and_then(Json::as_u64);
    let validity = match (field("lease_id").as_str(), rotation_ttl) {
        (Some(id), _) if !id.is_empty() => Validity::Leased(Duration::from_secs(seconds)),
        _ if token_ttl > 0 => Validity::Leased(Duration::from_secs(token_ttl)),
        (_, Some(ttl)) => Validity::UntilRotation(Duration::from_secs(ttl)),
        _ => Validity::Unknown,
    };
    let entries = entries.map(|(name, value)| (Arc::from(name), value));
    Ok(Fetched {
        value: Value::Map(Arc::new(entries.into_iter().collect())),
        validity,
    })
}

const AUTH_FIELDS: &[(&str, &str)] = &[
    ("ClientToken", "client_token"),
    ("Accessor", "accessor"),
    ("Policies", "policies"),
    ("Metadata", "metadata"),
    ("LeaseDuration", "lease_duration"),
    ("Renewable", "renewable"),
];

const WRAP_INFO_FIELDS: &[(&str, &str)] = &[
    ("Token", "token"),
    ("TTL", "ttl"),
    ("CreationTime", "creation_time"),
    ("WrappedAccessor", "wrapped_accessor"),
];

/// Returns the lease ID of a secret, or its accessor if it is a token.
pub(super) fn lease_or_accessor(value: &Value) -> Option<&str> {
    let accessor = value.field("Auth").and_then(|auth| auth.field("Accessor"));
    let names = [value.field("LeaseID"), accessor].into_iter().flatten();
    names
        .filter_map(Value::as_str)
        .find(|name| !name.is_empty())
}

/// Returns whether two values are equal, ignoring fields that differ in every response.
pub(super) fn is_same(one: &Value, other: &Value) -> bool {
    let (Value::Map(_), Value::Map(_)) = (one, other) else {
        return one == other;
    };
    let fields = ["Data", "LeaseID", "Auth", "WrapInfo"];
    fields
        .iter()
        .all(|name| one.field(name) == other.field(name))
}
