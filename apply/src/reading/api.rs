//! JSON requests to a cluster. Errors quote only the server's message.

use futures_util::{StreamExt, stream};
use serde_json::Value;

use super::cluster::{BoxFuture, Cluster, Method, Request};
use crate::{
    error::{Error, Result},
    limits::CONCURRENT_READS_MAX,
    model::value::strings,
};

/// A successful response.
#[derive(Default)]
pub(crate) struct Reply {
    pub data: Value,
    pub warnings: Vec<String>,
    /// Whether a list of mounts reports that its namespace has children.
    pub has_namespaces: bool,
}

#[derive(Clone, Copy)]
pub(crate) struct Api<'a>(pub &'a dyn Cluster);

impl<'a> Api<'a> {
    /// Returns the path of the selected namespace. Empty for the root.
    pub fn namespace(self) -> &'a str {
        self.0.namespace()
    }

    pub async fn send(self, method: Method, path: &str, body: String) -> Result<Reply> {
        self.send_request(Request::new(method, path, body)).await
    }

    pub async fn send_request(self, request: Request) -> Result<Reply> {
        let path = format!("{}{}", self.namespace(), request.path);
        let verb = match request.method {
            Method::Get => "read",
            Method::List | Method::Scan => "list",
            Method::Post => "write",
            Method::Delete => "delete",
        };

        let response =
            self.0.send(request).await.map_err(|problem| {
                Error::transient(format!("failed to {verb} {path}: {problem}"))
            })?;
        let body = match response.body.as_slice() {
            [] => Ok(Value::Null),
            body => serde_json::from_slice::<Value>(body),
        };

        let status = response.status;
        match body {
            Ok(mut body) if (200..300).contains(&status) => Ok(Reply {
                data: body.get_mut("data").map(Value::take).unwrap_or_default(),
                warnings: strings(&body["warnings"]).map(str::to_owned).collect(),
                has_namespaces: body["has_namespaces"] == true,
            }),
            body => {
                let message = error_message(&body.unwrap_or_default());
                let mut error = Error::new(match message.as_str() {
                    "" => format!("failed to {verb} {path}: unexpected response (HTTP {status})"),
                    message => format!("failed to {verb} {path} (HTTP {status}): {message}"),
                });
                error.status = Some(status);
                error.has_server_message = !message.is_empty();
                error.retry_after = response.retry_after;
                error.is_transient = matches!(status, 412 | 429 | 500..);
                Err(error)
            }
        }
    }

    /// Returns the data at a path, or `None` if there is none.
    pub async fn find(self, method: Method, path: &str) -> Result<Option<Value>> {
        match self.send(method, path, String::new()).await {
            Err(error) if error.status == Some(404) => Ok(None),
            reply => Ok(Some(reply?.data)),
        }
    }

    /// Like [`Self::find`], with `null` for missing data.
    pub async fn get(self, path: &str) -> Result<Value> {
        Ok(self.find(Method::Get, path).await?.unwrap_or_default())
    }

    /// Returns the lookup of the caller's token, or `null` if that is denied.
    pub async fn lookup_self(self) -> Result<Value> {
        match self.get("auth/token/lookup-self").await {
            Err(error) if error.status == Some(403) => Ok(Value::Null),
            token => token,
        }
    }

    /// Returns the data of a list response, or `null` if there are no names.
    pub async fn list(self, path: &str) -> Result<Value> {
        Ok(self.find(Method::List, path).await?.unwrap_or_default())
    }

    /// Returns the data of a write's response, and adds its warnings to `warnings`.
    pub async fn post(self, path: &str, body: &Value, warnings: &mut Vec<String>) -> Result<Value> {
        let reply = self.send(Method::Post, path, body.to_string()).await?;
        warnings.extend(reply.warnings);
        Ok(reply.data)
    }
}

/// Returns the errors of a response on one line. Vault's phrase, which comes first, is omitted if the
/// next error starts with it.
fn error_message(body: &Value) -> String {
    let mut errors = Vec::from_iter(strings(&body["errors"]));
    if matches!(errors[..], [phrase, detail, ..] if detail.starts_with(phrase)) {
        errors.remove(0);
    }

    let words = errors.into_iter().flat_map(str::split_whitespace);
    words.collect::<Vec<_>>().join(" ")
}

/// Runs requests concurrently, and returns their results in order. The first failure ends all of
/// them, unless it is a denial.
pub(crate) async fn concurrently<T>(
    requests: Vec<BoxFuture<'_, Result<T>>>,
) -> Result<Vec<Result<T>>> {
    let mut results = Vec::with_capacity(requests.len());
    let mut responses = stream::iter(requests).buffered(CONCURRENT_READS_MAX);
    while let Some(result) = responses.next().await {
        match result {
            Err(error) if error.status != Some(403) => return Err(error),
            result => results.push(result),
        }
    }
    Ok(results)
}

/// Returns the details that a listing has for each key.
pub(crate) fn key_info(listing: &Value) -> impl Iterator<Item = (&String, &Value)> {
    listing["key_info"].as_object().into_iter().flatten()
}
