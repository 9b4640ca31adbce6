//! Fetches secrets for templates through the agent's own proxy, so that they share its cache.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode};
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use tokio::io::AsyncReadExt as _;

use super::language::{Query, Value, clean_path, json, to_text};
use super::mount::{Engine, MountedPath};
use super::response::{Fetched, Validity, list, lookup, to_secret, to_written_secret};
use super::watcher::WatchTarget;
use super::{LOG, certificate};
use crate::limits::TEMPLATE_BYTES_MAX;
use crate::proxy::Proxy;

/// Executes the templates' requests.
pub trait Upstream: Clone + Send + Sync + 'static {
    /// Executes one `/v1/…` request.
    fn execute(&self, request: Request<Bytes>) -> impl Future<Output = Response<Bytes>> + Send;

    /// Returns the namespace of the requests. The root's path is empty.
    fn namespace(&self) -> &str {
        ""
    }
}

impl Upstream for Proxy {
    fn execute(&self, request: Request<Bytes>) -> impl Future<Output = Response<Bytes>> + Send {
        Proxy::execute_internal(self, request)
    }

    fn namespace(&self) -> &str {
        Proxy::namespace(self)
    }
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

/// A response's status and parsed body.
struct Reply {
    status: StatusCode,
    body: Value,
}

impl Reply {
    /// Returns the strings in the body's `errors` or `warnings`.
    fn messages(&self, field: &str) -> String {
        match self.body.field(field) {
            Some(Value::List(messages)) => messages
                .iter()
                .filter_map(Value::as_str)
                .collect::<Vec<_>>()
                .join("; "),
            _ => String::new(),
        }
    }

    fn into_body(self) -> Result<Value, String> {
        // Such a response is a success with an empty token, which must not be rendered.
        if lookup(&self.body, &["auth", "mfa_requirement", "mfa_request_id"])
            .as_str()
            .is_some()
        {
            return Err(
                "the login needs a second factor, which a template cannot supply".to_owned(),
            );
        }

        match self.status {
            status if status.is_success() => Ok(self.body),
            StatusCode::NOT_FOUND => Err("no secret exists at this path".to_owned()),
            status => Err(format!("{status}: {}", self.messages("errors"))),
        }
    }
}

/// Reads, writes and lists paths.
#[derive(Clone)]
pub(super) struct Fetcher<U> {
    upstream: U,
    /// Known mounts, by path.
    mounts: Arc<Mutex<BTreeMap<String, Engine>>>,
}

impl<U: Upstream> Fetcher<U> {
    pub fn new(upstream: U) -> Self {
        Self {
            upstream,
            mounts: Arc::default(),
        }
    }

    /// Executes a query. Also returns what to watch for changes, even if the secret is missing.
    pub async fn fetch(&self, query: &Query) -> (Result<Fetched, String>, Option<WatchTarget>) {
        let mut watch_target = None;
        let fetched = match query {
            Query::File(path) => return (read_file(path).await, None),
            Query::Read(path) => self.read(path, false, &mut watch_target).await,
            Query::Fields(path) => self.read(path, true, &mut watch_target).await,
            Query::Write(path, data) => self.write(path, data).await,
            Query::Certificate {
                path, parameters, ..
            } => self.issue(path, parameters).await,
            Query::List(path) => self.list(path).await,
        };
        if fetched.is_err() {
            // The mount may have been replaced by one of another kv version.
            self.mounts().clear();
        }
        (fetched, watch_target)
    }

    fn mounts(&self) -> MutexGuard<'_, BTreeMap<String, Engine>> {
        self.mounts.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn read(
        &self,
        target: &str,
        only_fields: bool,
        watch_target: &mut Option<WatchTarget>,
    ) -> Result<Fetched, String> {
        let (path, parameters) = target.split_at(target.find('?').unwrap_or(target.len()));
        let mount = self.find_mount(&clean_path(path)).await?;
        *watch_target = mount.watch_target();
        let path = mount.secret_path();
        let reply = self
            .send(Method::GET, &(path + parameters), Vec::new())
            .await?;
        let body = reply.into_body()?;
        if only_fields && mount.is_versioned_secret() {
            let data = ("Data", lookup(&body, &["data", "data"]));
            return Ok(Fetched {
                value: Value::new_struct("*dependency.Secret", vec![data]),
                validity: Validity::Static(None),
            });
        }
        Ok(to_secret(&body))
    }

    async fn write(&self, path: &str, data: &BTreeMap<String, String>) -> Result<Fetched, String> {
        let mount = self.find_mount(&clean_path(path)).await?;
        let body = match mount.engine {
            Engine::Kv2 => serde_json::json!({"data": data}),
            _ => serde_json::json!(data),
        };
        let reply = self
            .send(Method::PUT, &mount.secret_path(), body.to_string().into())
            .await?;
        Ok(to_written_secret(&reply.into_body()?))
    }

    async fn issue(&self, path: &str, data: &BTreeMap<String, String>) -> Result<Fetched, String> {
        let body = serde_json::json!(data).to_string();
        let reply = self
            .send(Method::PUT, &clean_path(path), body.into())
            .await?;
        certificate::from_response(&reply.into_body()?)
    }

    /// Returns a certificate that is not due yet, or a new one if its issuer was deleted. A failure
    /// keeps the certificate, because it may still work, and must not make the agent exit.
    pub async fn check_certificate(
        &self,
        path: &str,
        parameters: &BTreeMap<String, String>,
        value: Value,
    ) -> Fetched {
        if self.has_issuer_of(path, &value).await == Some(false) {
            tracing::info!(target: LOG, path, "replacing a certificate whose issuer was deleted");

            match self.issue(path, parameters).await {
                Ok(replacement) => return replacement,
                Err(error) => {
                    tracing::warn!(target: LOG, path, error, "failed to replace the certificate; keeping it until the next check");
                }
            }
        }

        let validity = Validity::KeptCertificate;
        Fetched { value, validity }
    }

    /// Returns whether a certificate from an earlier run may stand for one issued at `path`. That run
    /// may have used another namespace, so outside the root, the mount must be known to have its issuer.
    pub async fn may_reuse(&self, path: &str, certificate: &Value) -> bool {
        let has_issuer = self.has_issuer_of(path, certificate).await;

        has_issuer.unwrap_or(self.upstream.namespace().is_empty())
    }

    /// Returns whether the mount of `path` has a certificate's issuer. Returns `None` if that is unknown,
    /// as in an outage, or with an engine that lists no issuers.
    async fn has_issuer_of(&self, path: &str, certificate: &Value) -> Option<bool> {
        let mount = self.find_mount(&clean_path(path)).await.ok()?.mount;
        if mount.is_empty() {
            return None;
        }

        let read = async |path: String| {
            let reply = self.send(Method::GET, &path, Vec::new()).await.ok()?;
            reply.into_body().ok()
        };
        let listed = read(format!("{mount}issuers?list=true")).await?;
        let Value::List(issuers) = lookup(&listed, &["data", "keys"]) else {
            return None;
        };

        // Peers do not trust an issuer whose key the mount lacks.
        let is_keyless = |id: &str| {
            let key = lookup(&listed, &["data", "key_info", id, "key_id"]);
            key.as_str() == Some("")
        };

        let ids = issuers.iter().filter_map(Value::as_str);
        for id in ids.filter(|id| !is_keyless(id)) {
            let issuer = read(format!("{mount}issuer/{id}/json")).await?;
            if certificate::is_issued_by(certificate, &issuer)? {
                return Some(true);
            }
        }

        Some(false)
    }

    async fn list(&self, path: &str) -> Result<Fetched, String> {
        let (path, parameters) = path.split_once('?').unwrap_or((path, ""));
        let path = clean_path(path);

        // A path of the wrong kv version would look like an empty directory, so check it each time.
        self.mounts()
            .retain(|mount, _| !format!("{path}/").starts_with(mount.as_str()));
        let path = self.find_mount(&path).await?.list_path();

        let target = format!("{path}?list=true&{parameters}");
        let reply = self
            .send(Method::GET, target.trim_end_matches('&'), Vec::new())
            .await?;
        let body = match reply.status {
            StatusCode::NOT_FOUND => {
                let errors = reply.messages("errors");
                if !errors.is_empty() {
                    tracing::warn!(target: LOG, path, errors, "the path cannot be listed; rendering it as empty");
                }
                Value::NULL
            }
            _ => reply.into_body()?,
        };

        Ok(Fetched {
            value: list(lookup(&body, &["data", "keys"])),
            validity: Validity::Static(None),
        })
    }

    async fn send(&self, method: Method, path: &str, body: Vec<u8>) -> Result<Reply, String> {
        let uri = format!("/v1/{}", utf8_percent_encode(path, ESCAPED));
        let request = Request::builder()
            .method(method)
            .uri(uri)
            .body(Bytes::from(body));
        let response = self
            .upstream
            .execute(request.map_err(|_| "invalid path")?)
            .await;

        let status = response.status();
        let body = match json::parse_response(response.body()) {
            Some(body) => body,
            None if status == StatusCode::NO_CONTENT || !status.is_success() => Value::NULL,
            None => {
                return Err("the response is not valid JSON, or is nested too deeply".to_owned());
            }
        };

        let reply = Reply { status, body };
        let warnings = reply.messages("warnings");
        if !warnings.is_empty() {
            tracing::warn!(target: LOG, path, warnings, "the server returned a warning");
        }
        Ok(reply)
    }

    /// Splits a path at its mount.
    async fn find_mount(&self, path: &str) -> Result<MountedPath, String> {
        let unknown = || MountedPath::unknown(path);
        let cached = self
            .mounts()
            .iter()
            .find_map(|(mount, engine)| MountedPath::new(path, mount, *engine));
        if cached.is_some() || path.starts_with("auth/") || path.starts_with("sys/") {
            return Ok(cached.unwrap_or_else(unknown));
        }

        let lookup_path = format!("sys/internal/ui/mounts/{path}");
        let reply = self.send(Method::GET, &lookup_path, Vec::new()).await?;
        // The path is used unchanged if the token may not see its mount. After a transient failure
        // that would be a guess, which could read another secret.
        if matches!(reply.status.as_u16(), 400 | 403 | 404) {
            return Ok(unknown());
        }

        let data = lookup(&reply.into_body()?, &["data"]);
        let engine = match (
            lookup(&data, &["type"]).as_str(),
            lookup(&data, &["options", "version"]).as_str(),
        ) {
            (Some("kv" | "generic"), Some("2")) => Engine::Kv2,
            (Some("kv" | "generic"), _) => Engine::Kv1,
            (Some("database"), _) => Engine::Database,
            _ => Engine::Other,
        };

        let mount = lookup(&data, &["path"]).as_str().map(str::to_owned);
        self.mounts()
            .extend(mount.clone().map(|mount| (mount, engine)));
        Ok(mount
            .and_then(|mount| MountedPath::new(path, &mount, engine))
            .unwrap_or_else(unknown))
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Has a kv version 2 engine at `team/kv/`, and echoes each request in the field `keys`.
    #[derive(Clone)]
    struct Echo {
        mount_status: u16,
    }

    impl Upstream for Echo {
        async fn execute(&self, request: Request<Bytes>) -> Response<Bytes> {
            let (uri, body) = (
                request.uri().to_string(),
                String::from_utf8_lossy(request.body()),
            );
            let (status, data) = match &uri {
                uri if uri.contains("/ui/mounts/") => (
                    self.mount_status,
                    serde_json::json!({"path": "team/kv/", "type": "kv", "options": {"version": "2"}}),
                ),
                uri if uri.contains("/empty") => (404, serde_json::json!({})),
                uri => (200, serde_json::json!({"keys": [format!("{uri}{body}")]})),
            };
            let body = serde_json::json!({"data": data}).to_string();
            Response::builder()
                .status(status)
                .body(body.into())
                .unwrap()
        }
    }

    #[test]
    fn a_login_that_needs_a_second_factor_is_an_error() {
        let result = |body: &str| {
            let body = json::parse_response(body.as_bytes()).unwrap();
            Reply {
                status: StatusCode::OK,
                body,
            }
            .into_body()
        };

        let pending = r#"{"auth":{"client_token":"","mfa_requirement":{"mfa_request_id":"a"}}}"#;
        assert!(result(pending).unwrap_err().contains("second factor"));
        assert!(result(r#"{"auth":{"client_token":"t","mfa_requirement":null}}"#).is_ok());
    }

    #[tokio::test]
    async fn kv2_paths_are_resolved_as_in_vault() {
        let (read, list) = (
            |path: &str| Query::Read(path.into()),
            |path: &str| Query::List(path.into()),
        );
        let write = Query::Write("team/kv/a".into(), [("k".into(), "v".into())].into());
        for (mount_status, query, expected) in [
            (
                200,
                read("team/kv/a?version=2"),
                "[/v1/team/kv/data/a?version=2]",
            ),
            (200, read("team/kv/data//a"), "[/v1/team/kv/data/a]"),
            (200, read("team/kv/data"), "[/v1/team/kv/data/data]"),
            (
                200,
                read("team/kv/database/a"),
                "[/v1/team/kv/data/database/a]",
            ),
            (200, read("team/kv/metadata/a"), "[/v1/team/kv/metadata/a]"),
            (200, read("team/kv/subkeys/a"), "[/v1/team/kv/subkeys/a]"),
            (200, write, r#"[/v1/team/kv/data/a{"data":{"k":"v"}}]"#),
            (200, list("team/kv"), "[/v1/team/kv/metadata?list=true]"),
            (
                200,
                list("team/kv/metadata"),
                "[/v1/team/kv/metadata?list=true]",
            ),
            (200, list("team/kv/empty"), "[]"),
            (403, read("team/kv/a"), "[/v1/team/kv/a]"),
            // Guessing the path would render an empty list.
            (503, list("team/kv/empty"), "503 Service Unavailable: "),
        ] {
            let (fetched, _) = Fetcher::new(Echo { mount_status }).fetch(&query).await;
            let seen = fetched.map_or_else(
                |problem| problem,
                |fetched| match query {
                    Query::List(_) => fetched.value.to_string(),
                    _ => lookup(&fetched.value, &["Data", "keys"]).to_string(),
                },
            );
            assert_eq!(seen, expected);
        }
    }
}
