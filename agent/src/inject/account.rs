//! The token of a service account by which the agent logs in: the pod's own, one that the pod names, or one
//! that the agent alone sees.

use serde_json::{Value, json};

use super::config::BY_TOKEN;
use super::pod::list;
use super::table;
use super::values::{Annotations, Refusal};

/// Where a token is that no container of the pod has.
const FOLDER: &str = "/var/run/secrets/vault.hashicorp.com/serviceaccount";
/// The volume for it.
const VOLUME: &str = "vault-agent-account";
/// The kubelet replaces the token when four fifths of this are over.
const TOKEN_SECONDS: u32 = 3_600;

/// Where the token is.
#[derive(Debug)]
pub(super) struct AccountToken {
    /// How the agent's containers see it.
    pub mount: Value,
    /// A volume that has to be made for it.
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

    /// Its file.
    pub(super) fn path(&self) -> String {
        format!("{}/{}", self.folder, self.file)
    }
}

/// Finds the token. None: the login needs none, and the pod has none.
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
            return refuse(format!("there is no volume {name:?}"));
        };
        let sources = volume["projected"]["sources"].as_array();
        let mut sources = sources.into_iter().flatten();
        let Some(file) = sources.find_map(|one| one["serviceAccountToken"]["path"].as_str()) else {
            return refuse(format!("volume {name:?} has no token of a service account"));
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
