//! Identifies both clusters, and checks that the right one receives the writes.

use serde_json::Value;
use tenure_core::{
    cluster_version::{ClusterVersion, RAISE_COMMAND},
    types::namespace::is_root,
};
use tenure_outbound::api_transport::{ApiTransport, REQUEST_TIMEOUT, SealStatus};
use zeroize::Zeroizing;

use crate::{
    error::{Error, SetupError},
    http::{Http, check_path},
    namespaces::{describe, digest},
    source::Source,
    target::Target,
};

/// Two different, unsealed clusters, of which the target is Tenure.
pub struct Clusters {
    /// Identifies this source and target. It is a valid file name.
    pub pair: String,
    pub(crate) source: Source,
    /// It is read-only.
    pub(crate) target: Target,
    /// A value that only authenticated clients of the target can read.
    pub(crate) state_key: Zeroizing<String>,
}

/// The namespaces that the user has selected. The default on both sides is the root.
pub struct Namespaces {
    /// The namespace to copy, as the user wrote it.
    pub source: Option<String>,
    /// The namespace that receives it: a valid path that is empty or ends in a slash.
    pub target: Option<String>,
}

impl Clusters {
    /// Contacts both clusters. The transports must select no namespace.
    ///
    /// # Errors
    /// A cluster is unavailable, or the target cannot receive a copy of the source.
    pub async fn connect(
        source: ApiTransport,
        target: ApiTransport,
        namespaces: &Namespaces,
    ) -> Result<Self, SetupError> {
        let from = namespaces.source_path()?;
        let to = namespaces.target.as_deref().unwrap_or_default();

        let source_status = seal_status("the source", &source).await?;
        let target_status = seal_status("Tenure", &target).await?;
        let mut pair = pair_name(&source_status, from.trim_end_matches('/'), &target_status)?;
        if !to.is_empty() {
            pair = format!("{pair}-{}", digest(&[to]));
        }

        let source = Source::new(Http::new("The source", source), &source_status)
            .in_namespace(&from)
            .map_err(|error| SetupError::Local(format!("Error: {}", error.problem)))?;

        // A recovery must not move secrets to other readers because one setting was forgotten.
        if source.is_snapshot
            && from != to
            && (namespaces.source.is_none() || namespaces.target.is_none())
        {
            return Err(SetupError::Local(format!(
                "Error: this would copy from the snapshot's {} to Tenure's {}; set both \
                 -source-namespace and -namespace",
                describe(&from),
                describe(to)
            )));
        }

        let (target, state_key) = match to {
            "" => open_root(Target::read_only(target)).await?,
            path => open_namespace(&Target::read_only(target), path).await?,
        };
        Ok(Self {
            pair,
            source,
            target,
            state_key,
        })
    }
}

impl Namespaces {
    /// Returns the source's path. Its names need not be valid in Tenure.
    fn source_path(&self) -> Result<String, SetupError> {
        let path = self.source.as_deref().unwrap_or_default();
        if is_root(path) {
            return Ok(String::new());
        }

        let path = path.trim().trim_matches('/');
        match check_path(path) {
            Ok(()) => Ok(format!("{path}/")),
            Err(_) => Err(SetupError::Local(
                "Error: the source namespace has an empty, `.` or `..` segment".to_owned(),
            )),
        }
    }
}

/// Returns the client for Tenure's root, and the key of the state file.
async fn open_root(target: Target) -> Result<(Target, Zeroizing<String>), SetupError> {
    let key = target.uuid().await.map_err(|error| {
        SetupError::Rejected(format!("Error reading Tenure's mounts: {}", error.problem))
    })?;

    check_cluster_version(&target).await?;
    Ok((target, key))
}

/// Like [`open_root`], for a namespace, whose tokens cannot read the cluster version.
async fn open_namespace(
    root: &Target,
    path: &str,
) -> Result<(Target, Zeroizing<String>), SetupError> {
    let target = root
        .in_namespace(path)
        .map_err(|error| SetupError::Local(format!("Error: {}", error.problem)))?;

    let key = target.uuid().await.map_err(|error| {
        SetupError::Rejected(format!(
            "Error reading the mounts of Tenure's namespace {path}: {}. Check the token, or \
             create the namespace with `tenure namespace create`",
            error.problem
        ))
    })?;

    if root.uuid().await.is_ok_and(|uuid| uuid == key) {
        return Err(SetupError::Local(format!(
            "Error: requests for {path} and for the root reach the same namespace; check that no \
             proxy removes or replaces the X-Vault-Namespace header"
        )));
    }
    Ok((target, key))
}

async fn seal_status(name: &str, cluster: &ApiTransport) -> Result<SealStatus, SetupError> {
    cluster
        .find_unsealed_node(REQUEST_TIMEOUT)
        .await
        .map_err(|problem| SetupError::Local(format!("Error connecting to {name}: {problem}")))
}

/// Checks the direction of the copy, and returns a name for it.
fn pair_name(
    source: &SealStatus,
    namespace: &str,
    target: &SealStatus,
) -> Result<String, SetupError> {
    if target.tenure_version.is_none() {
        let message = "Error: the target is not a Tenure server; check TENURE_ADDR or -address";
        return Err(SetupError::Local(message.to_owned()));
    }
    if target.snapshot_time.is_some() {
        let message = "Error: the target is a read-only snapshot; select the snapshot with \
            VAULT_ADDR and VAULT_TOKEN, and the cluster with TENURE_ADDR and TENURE_TOKEN";
        return Err(SetupError::Local(message.to_owned()));
    }
    if source.cluster_id == target.cluster_id {
        let message = "Error: the source and the target are the same cluster";
        return Err(SetupError::Local(message.to_owned()));
    }
    let namespace = match namespace {
        "" | "root" => String::new(),
        namespace => format!("-{}", hex::encode(namespace)),
    };

    // A snapshot gets a new cluster ID whenever it is opened, but a copy must be able to resume.
    let origin = match &source.snapshot_time {
        Some(time) => format!("snapshot-{time}"),
        None => source.cluster_id.clone(),
    };

    let name = format!("{origin}{namespace}-to-{}", target.cluster_id);
    Ok(name.replace(|letter: char| !letter.is_ascii_alphanumeric(), "-"))
}

/// Checks that Tenure can store the settings that make policies and aliases behave as on the source.
async fn check_cluster_version(target: &Target) -> Result<(), SetupError> {
    let status = target.read("sys/cluster-version").await;
    let status = status.and_then(|data| data.map(|data| data.parse::<Value>()).transpose());
    let status = status.map_err(|Error { problem, .. }| {
        SetupError::Rejected(format!("Error reading Tenure's cluster version: {problem}"))
    })?;
    let required = ClusterVersion::MINIMUM;
    let version = status.unwrap_or_default()["cluster_version"]
        .as_u64()
        .unwrap_or_default();
    if version >= u64::from(required.get()) {
        Ok(())
    } else {
        Err(SetupError::Local(format!(
            "Error: a migration requires cluster version {required}: upgrade every node, then run \
             `{RAISE_COMMAND}`"
        )))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_target_must_be_another_cluster_and_run_tenure() {
        let status = |id: &str, is_tenure: bool| SealStatus {
            sealed: false,
            cluster_id: id.to_owned(),
            version: String::new(),
            tenure_version: is_tenure.then(String::new),
            snapshot_time: None,
        };
        let (vault, tenure) = (status("../v", false), status("t", true));
        assert_eq!(pair_name(&vault, "", &tenure).unwrap(), "---v-to-t");
        assert_eq!(pair_name(&vault, "a", &tenure).unwrap(), "---v-61-to-t");
        assert!(pair_name(&tenure, "", &vault).is_err());
        assert!(pair_name(&tenure, "", &tenure).is_err());
    }
}
