//! Generates an injected agent's JSON configuration, with Vault Agent's key names.

use serde_json::{Map, Value, json};

use super::account::{AccountToken, KUBERNETES_AUTH};
use super::annotation::Annotation;
use super::secrets::{self, SecretFile};
use super::spec::{HOME, Role};
use super::table;
use super::values::{AnnotationError, Annotations};

/// Returns the configuration for the sidecar, or for the init container, which exits once all files
/// are written.
pub(super) fn generate(
    annotations: &Annotations<'_>,
    files: &[SecretFile<'_>],
    token: Option<&AccountToken>,
    role: Role,
) -> Result<Value, AnnotationError> {
    let mut sinks = vec![format!("{HOME}/.vault-token")];
    if annotations.flag(&table::INJECT_TOKEN) {
        sinks.push(format!(
            "{}/token",
            secrets::volume_path(annotations, None)?
        ));
    }
    let sinks = sinks
        .into_iter()
        .map(|path| json!({ "type": "file", "config": { "path": path } }));

    let mut config = json!({
        "exit_after_auth": role == Role::Init,
        "pid_file": format!("{HOME}/.pid"),
        "vault": cluster(annotations)?,
        "auto_auth": { "method": method(annotations, token)?, "sink": sinks.collect::<Vec<_>>() },
        "template_config": template_config(annotations),
    });
    if !files.is_empty() {
        let templates = files.iter().map(|file| file.template(annotations));
        config["template"] = templates.collect();
    }

    if let Some(stanza) = super::spiffe::stanza(annotations, role) {
        config["spiffe"] = stanza;
    }

    let cache = annotations.flag(&table::CACHE_ENABLE);
    let quit = annotations.flag(&table::ENABLE_QUIT);
    if role == Role::Sidecar && (cache || quit) {
        let port = annotations.count(&table::CACHE_PORT);
        if !(1..=u32::from(u16::MAX)).contains(&port) {
            return Err(annotations.error(
                &table::CACHE_PORT,
                None,
                format!("{port} is not a valid port"),
            ));
        }

        let address = format!("127.0.0.1:{port}");
        let mut listener = json!({ "type": "tcp", "address": address, "tls_disable": true });
        if quit {
            listener["agent_api"] = json!({ "enable_quit": true });
        }
        config["listener"] = json!([listener]);
        config["cache"] = if cache {
            json!({ "use_auto_auth_token": annotations.text(&table::CACHE_TOKEN) })
        } else {
            json!({})
        };
    }

    Ok(config)
}

/// Returns the `vault` stanza.
fn cluster(annotations: &Annotations<'_>) -> Result<Value, AnnotationError> {
    let address = annotations.non_empty(&table::SERVICE).ok_or_else(|| {
        let problem = "is required unless the injector sets -vault-address";
        annotations.error(&table::SERVICE, None, problem)
    })?;
    let mut cluster = Map::from_iter([("address".to_owned(), address.into())]);
    for (key, annotation) in TLS {
        if let Some(value) = annotations.non_empty(annotation) {
            cluster.insert(key.to_owned(), value.into());
        }
    }
    Ok(cluster.into())
}

const TLS: [(&str, &Annotation); 5] = [
    ("ca_cert", &table::CA_CERT),
    ("ca_path", &table::CA_KEY),
    ("client_cert", &table::CLIENT_CERT),
    ("client_key", &table::CLIENT_KEY),
    ("tls_server_name", &table::TLS_SERVER_NAME),
];

/// Returns the key of a method's `config` that names the role, if the method logs in as one.
fn role_key(kind: &str) -> Option<&'static str> {
    match kind {
        "aws" | "jwt" | KUBERNETES_AUTH => Some("role"),
        "cert" => Some("name"),
        _ => None,
    }
}

/// Returns a warning if the pod names a role for an auth method that takes none.
pub(super) fn unused_role_warning(annotations: &Annotations<'_>) -> Option<String> {
    let kind = annotations.text(&table::AUTH_TYPE);
    let is_unused = role_key(kind).is_none() && annotations.non_empty(&table::ROLE).is_some();
    is_unused.then(|| format!("annotation role is ignored: the {kind} auth method takes no role"))
}

/// Returns the `method` stanza.
fn method(
    annotations: &Annotations<'_>,
    token: Option<&AccountToken>,
) -> Result<Value, AnnotationError> {
    let mut config = Map::new();
    let kind = annotations.text(&table::AUTH_TYPE);
    if let Some(token) = token.filter(|_| kind == KUBERNETES_AUTH) {
        config.insert("token_path".to_owned(), token.path().into());
    }
    for (key, value) in annotations.suffixed_values(&table::AUTH_CONFIG) {
        config.insert(key.replace('-', "_"), value.into());
    }
    if let Some((key, role)) = role_key(kind).zip(annotations.non_empty(&table::ROLE)) {
        config.insert(key.to_owned(), role.into());
    }

    if kind == KUBERNETES_AUTH && !config.contains_key("role") {
        let problem = "is required for the kubernetes auth method";
        return Err(annotations.error(&table::ROLE, None, problem));
    }

    let mut method = json!({
        "type": kind,
        "mount_path": annotations.configured(&table::AUTH_PATH).map_or(format!("auth/{kind}"), str::to_owned),
        "config": config,
    });
    for (key, annotation) in [
        ("namespace", &table::NAMESPACE),
        ("min_backoff", &table::AUTH_MIN_BACKOFF),
        ("max_backoff", &table::AUTH_MAX_BACKOFF),
    ] {
        if let Some(value) = annotations.configured(annotation) {
            method[key] = value.into();
        }
    }
    if annotations.flag(&table::EXIT_ON_ERR) {
        method["exit_on_err"] = true.into();
    }

    Ok(method)
}

/// Returns the `template_config` stanza.
fn template_config(annotations: &Annotations<'_>) -> Value {
    let exit = annotations.flag(&table::EXIT_ON_RETRY_FAILURE);
    let mut config = json!({ "exit_on_retry_failure": exit });
    if let Some(interval) = annotations.configured(&table::RENDER_INTERVAL) {
        config["static_secret_render_interval"] = interval.into();
    }
    let threshold = annotations.configured(&table::LEASE_THRESHOLD);
    if let Some(fraction) = threshold.and_then(|fraction| fraction.parse::<f64>().ok()) {
        config["lease_renewal_threshold"] = fraction.into();
    }
    config
}
