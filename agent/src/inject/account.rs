//! Selects the service account token that the agent logs in with: a volume named by an annotation,
//! the pod's own token, or a new one that only the agent mounts.

use serde_json::{Value, json};

use super::spec::list;
use super::table;
use super::values::{AnnotationError, Annotations};

/// The auth method that uses a service account token.
pub(super) const KUBERNETES_AUTH: &str = "kubernetes";
/// Mount path for a token that none of the pod's containers mounts.
const TOKEN_DIR: &str = "/var/run/secrets/vault.hashicorp.com/serviceaccount";
/// Name of the volume created for such a token.
const VOLUME: &str = "vault-agent-account";
/// The token's TTL. The kubelet replaces it after 80% of this time.
const TOKEN_SECONDS: u32 = 3_600;

/// The location of a service account token.
#[derive(Debug)]
pub(super) struct AccountToken {
    /// The volume mount for the agent's containers.
    pub mount: Value,
    /// A volume to add to the pod, if needed.
    pub volume: Option<Value>,
    dir: String,
    file: String,
}

impl AccountToken {
    fn new(name: &str, dir: &str, file: &str) -> Self {
        Self {
            mount: json!({ "name": name, "mountPath": dir, "readOnly": true }),
            volume: None,
            dir: dir.to_owned(),
            file: file.to_owned(),
        }
    }

    /// Returns the token's file path.
    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.dir, self.file)
    }
}

/// Returns whether `path` is where Kubernetes mounts a pod's own token. Cloud providers mount tokens
/// for their own audiences at similar paths.
pub(super) fn is_standard_token_dir(path: &str) -> bool {
    let path = path.strip_prefix("/var").unwrap_or(path);
    path.trim_end_matches('/') == "/run/secrets/kubernetes.io/serviceaccount"
}

/// Finds the token. Returns `None` if the pod has none and the auth method needs none.
pub(super) fn find(
    pod: &Value,
    annotations: &Annotations<'_>,
) -> Result<Option<AccountToken>, AnnotationError> {
    let mounts = || {
        list(pod, "containers")
            .iter()
            .filter_map(|item| item["volumeMounts"].as_array())
            .flatten()
            .filter_map(|mount| Some((mount["name"].as_str()?, mount["mountPath"].as_str()?)))
    };

    if let Some(name) = annotations.non_empty(&table::ACCOUNT_TOKEN_VOLUME) {
        let reject =
            |problem: String| Err(annotations.error(&table::ACCOUNT_TOKEN_VOLUME, None, problem));
        let mut volumes = list(pod, "volumes").iter();
        let Some(volume) = volumes.find(|volume| volume["name"] == name) else {
            return reject(format!("the pod has no volume {name:?}"));
        };

        let mut sources = volume["projected"]["sources"]
            .as_array()
            .into_iter()
            .flatten();
        let Some(file) = sources.find_map(|item| item["serviceAccountToken"]["path"].as_str())
        else {
            return reject(format!("volume {name:?} has no service account token"));
        };

        let mounted = mounts().find(|(volume, _)| *volume == name);
        let dir = mounted.map_or(TOKEN_DIR, |(_, dir)| dir);
        return Ok(Some(AccountToken::new(name, dir, file)));
    }

    if let Some((name, dir)) = mounts().find(|(_, path)| is_standard_token_dir(path)) {
        return Ok(Some(AccountToken::new(name, dir, "token")));
    }
    if annotations.text(&table::AUTH_TYPE) != KUBERNETES_AUTH {
        return Ok(None);
    }

    let source = json!({ "path": "token", "expirationSeconds": TOKEN_SECONDS });
    Ok(Some(AccountToken {
        volume: Some(json!({
            "name": VOLUME,
            "projected": { "sources": [{ "serviceAccountToken": source }] },
        })),
        ..AccountToken::new(VOLUME, TOKEN_DIR, "token")
    }))
}
