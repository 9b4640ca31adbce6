//! Identifies both clusters, and checks that the right one receives the writes.

use serde_json::Value;
use tenure_core::cluster_version::{ClusterVersion, RAISE_COMMAND};
use tenure_outbound::api_transport::{ApiTransport, REQUEST_TIMEOUT, SealStatus};
use zeroize::Zeroizing;

use crate::{
    error::{Error, SetupError},
    http::Http,
    namespaces::ancestor_paths,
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

impl Clusters {
    /// Contacts both clusters. `namespace` is the one that `source` selects.
    ///
    /// # Errors
    /// A cluster is unavailable, or the target cannot receive a copy of the source.
    pub async fn connect(
        source: ApiTransport,
        namespace: &str,
        target: ApiTransport,
    ) -> Result<Self, SetupError> {
        let source_status = seal_status("the source", &source).await?;
        let target_status = seal_status("Tenure", &target).await?;
        let pair = pair_name(&source_status, namespace, &target_status)?;

        let mut target = Target::read_only(target);
        let state_key = state_key(&target).await.map_err(|error| {
            SetupError::Rejected(format!("Error reading Tenure's mounts: {}", error.problem))
        })?;
        let version = check_cluster_version(&target).await?;
        target.supports_mfa = version >= u64::from(ClusterVersion::V7.get());

        Ok(Self {
            pair,
            source: source_with_ancestors(source, namespace, &source_status)?,
            target,
            state_key,
        })
    }
}

fn source_with_ancestors(
    transport: ApiTransport,
    namespace: &str,
    status: &SealStatus,
) -> Result<Source, SetupError> {
    let mut ancestors = Vec::new();
    for path in ancestor_paths(namespace) {
        let transport = transport.in_namespace(path).map_err(SetupError::Local)?;
        let ancestor = Source::new(Http::new("The source", transport), status);
        ancestors.push((path.to_owned(), ancestor));
    }

    let mut source = Source::new(Http::new("The source", transport), status);
    source.ancestors = ancestors;
    Ok(source)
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
/// Returns its cluster version.
async fn check_cluster_version(target: &Target) -> Result<u64, SetupError> {
    let status = target.read("sys/cluster-version").await;
    let status = status.and_then(|data| data.map(|data| data.parse::<Value>()).transpose());
    let status = status.map_err(|Error { problem, .. }| {
        SetupError::Rejected(format!("Error reading Tenure's cluster version: {problem}"))
    })?;
    let required = ClusterVersion::V5;
    let version = status.unwrap_or_default()["cluster_version"]
        .as_u64()
        .unwrap_or_default();
    if version >= u64::from(required.get()) {
        Ok(version)
    } else {
        Err(SetupError::Local(format!(
            "Error: a migration requires cluster version {required}: upgrade every node, then run \
             `{RAISE_COMMAND}`"
        )))
    }
}

/// Returns the UUID of `sys/`, which Tenure derives from its barrier keys.
async fn state_key(target: &Target) -> Result<Zeroizing<String>, Error> {
    let mounts = target.read("sys/mounts").await?;
    let mounts: Value = mounts.ok_or_else(Error::malformed)?.parse()?;
    let uuid = mounts["sys/"]["uuid"]
        .as_str()
        .ok_or_else(Error::malformed)?;
    Ok(Zeroizing::new(uuid.to_owned()))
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
