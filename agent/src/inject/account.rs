//! Selects the service account token that the agent logs in with: a volume named by an annotation,
//! the pod's own token, or a new one that only the agent mounts.

use serde_json::{Value, json};

use super::config::BY_TOKEN;
use super::pod::list;
use super::table;
use super::values::{Annotations, Refusal};

/// Mount path for a token that none of the pod's containers mounts.
const FOLDER: &str = "/var/run/secrets/vault.hashicorp.com/serviceaccount";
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
    folder: String,
    file: String,
}

impl AccountToken {
    fn new(name: &str, folder: &str, file: &str) -> Self {
        Self {
            mount: json!({ "name": name, "mountPath": folder, "readOnly": true }),
            volume: None,
            folder: folder.to_owned(),
            file: file.to_owned(),
        }
    }

    /// Returns the token's file path.
    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.folder, self.file)
    }
}

/// Finds the token. Returns `None` if the pod has none and the auth method needs none.
pub(super) fn find(
    pod: &Value,
    annotations: &Annotations<'_>,
) -> Result<Option<AccountToken>, Refusal> {
    let mounts = || {
        let containers = list(pod, "containers").iter();
        let mounts = containers.filter_map(|one| one["volumeMounts"].as_array());
        mounts
            .flatten()
            .filter_map(|mount| Some((mount["name"].as_str()?, mount["mountPath"].as_str()?)))
    };
    if let Some(name) = annotations.some(&table::ACCOUNT_TOKEN_VOLUME) {
        let refuse =
            |problem: String| Err(annotations.refuse(&table::ACCOUNT_TOKEN_VOLUME, None, problem));
        let mut volumes = list(pod, "volumes").iter();
        let Some(volume) = volumes.find(|volume| volume["name"] == name) else {
            return refuse(format!("the pod has no volume {name:?}"));
        };
        let sources = volume["projected"]["sources"].as_array();
        let mut sources = sources.into_iter().flatten();
        let Some(file) = sources.find_map(|one| one["serviceAccountToken"]["path"].as_str()) else {
            return refuse(format!("volume {name:?} has no service account token"));
        };
        let mounted = mounts().find(|(volume, _)| *volume == name);
        let folder = mounted.map_or(FOLDER, |(_, folder)| folder);
        return Ok(Some(AccountToken::new(name, folder, file)));
    }
    if let Some((name, folder)) = mounts().find(|(_, path)| path.contains("serviceaccount")) {
        return Ok(Some(AccountToken::new(name, folder, "token")));
    }
    if annotations.text(&table::AUTH_TYPE) != BY_TOKEN {
        return Ok(None);
    }
    let source = json!({ "path": "token", "expirationSeconds": TOKEN_SECONDS });
    Ok(Some(AccountToken {
        volume: Some(json!({
            "name": VOLUME,
            "projected": { "sources": [{ "serviceAccountToken": source }] },
        })),
        ..AccountToken::new(VOLUME, FOLDER, "token")
    }))
}
