//! Lists the HTTP endpoints, and encodes their requests.

use bytes::Bytes;
use http::{Request, header::CONTENT_TYPE};
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value;

use super::{
    operation::{Arguments, Operation},
    server::{ROOT_TOKEN, Server},
};

/// Returns the endpoints of the root namespace, which has all of them.
pub async fn operations(server: &Server) -> Vec<Operation> {
    let read = request("GET", "sys/internal/specs/openapi", String::new());
    let response = server.send("root", ROOT_TOKEN, read).await;
    let document: Value = serde_json::from_str(&response.text).unwrap();

    let mut operations = Vec::new();
    for (path, item) in document["paths"].as_object().unwrap() {
        for method in ["GET", "HEAD", "POST", "PATCH", "DELETE"] {
            let Some(description) = item.get(method.to_lowercase()) else {
                continue;
            };

            let path = path.trim_start_matches('/').to_owned();
            let mut parameters = fields(&document, description);
            parameters.extend(
                path.split('/')
                    .filter(|part| part.starts_with('{'))
                    .map(str::to_owned),
            );

            operations.push(Operation {
                name: format!("{method}:{path}"),
                parameters,
                encode: Box::new(move |arguments: &Arguments| encode(method, &path, arguments)),
            });
        }
    }

    operations
}

/// Returns the fields of the query or the body. A body that accepts any field gets `value`.
fn fields(document: &Value, description: &Value) -> Vec<String> {
    let Some(content) = description["requestBody"]["content"].as_object() else {
        let query = description["parameters"].as_array().into_iter().flatten();
        return query
            .filter_map(|field| field["name"].as_str())
            .map(str::to_owned)
            .collect();
    };

    content
        .values()
        .find_map(|media| media["schema"]["$ref"].as_str()?.strip_prefix('#'))
        .and_then(|pointer| document.pointer(pointer)?["properties"].as_object())
        .filter(|properties| !properties.is_empty())
        .map_or_else(
            || vec!["value".to_owned()],
            |properties| properties.keys().cloned().collect(),
        )
}

fn encode(method: &str, path: &str, arguments: &Arguments) -> Request<Bytes> {
    let mut target = path.to_owned();
    let mut query = Vec::new();
    let mut body = Arguments::new();

    for (name, value) in arguments {
        let text = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        if name.starts_with('{') {
            target = target.replace(name, &text);
        } else if matches!(method, "POST" | "PATCH") {
            body.insert(name.clone(), value.clone());
        } else {
            query.push(format!(
                "{name}={}",
                utf8_percent_encode(&text, NON_ALPHANUMERIC)
            ));
        }
    }

    if !query.is_empty() {
        target = format!("{target}?{}", query.join("&"));
    }
    let body = (!body.is_empty()).then(|| Value::Object(body).to_string());

    request(method, &target, body.unwrap_or_default())
}

/// Returns a request for a path under `/v1/`.
pub fn request(method: &str, target: &str, body: String) -> Request<Bytes> {
    let content_type = match method {
        "PATCH" => "application/merge-patch+json",
        _ => "application/json",
    };

    let mut request = Request::builder()
        .method(method)
        .uri(format!("/v1/{target}"))
        .header(CONTENT_TYPE, content_type);
    if target == "sys/wrapping/wrap" {
        request = request.header("x-vault-wrap-ttl", "1h");
    }

    request.body(body.into()).unwrap()
}
