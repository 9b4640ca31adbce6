//! Decides whether this node may initialize a cluster, and initializes one if it is the founder.
//! A manual `operator init` passes the same checks, so that the two cannot both succeed.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use aws_lc_rs::digest::{SHA256, digest};
use tenure_core::{random, types::text};
use tenure_platform::blocking::spawn_blocking;
use tenure_raft::{
    data_dir::{files, layout::FOUNDER_KEY_FILE},
    node::Node,
};
use tokio::time::sleep;
use tonic::Code;

use super::{
    Applier, NO_APPLIER, Obstacle, Retries,
    claim::{Claim, ClaimState, StoredClaim},
    requests,
};
use crate::{
    config::{ClaimLocation, Config, RecoveryRecipients, SelfInitConfig},
    error::Error,
    problems::Problems,
    random::SystemRandom,
    seal::{InitGuard, InitKeys, InitPlan, Sealer},
};

/// This node has no cluster, and cannot found one.
const BLOCKED: &str = "self_init_blocked";
/// How long the other nodes wait for the founder before they report a problem.
const FOUNDER_WAIT: Duration = Duration::from_secs(10);

/// A node's part in founding a cluster.
pub struct Founding {
    config: SelfInitConfig,
    claim: ClaimLocation,
    name: String,
    data_dir: PathBuf,
    allows_api_audit: bool,
    node: Node,
    sealer: Arc<Sealer>,
    applier: Applier,
}

impl Founding {
    /// Returns `None` unless the configuration has a `self_init` stanza.
    pub fn new(config: &Config, node: Node, sealer: Arc<Sealer>, applier: Applier) -> Option<Self> {
        Some(Self {
            config: config.self_init.clone()?,
            claim: config.claim.clone()?,
            name: config.storage.node_id.as_str().to_owned(),
            data_dir: config.storage.path.clone(),
            allows_api_audit: config.audit.api_creation,
            node,
            sealer,
            applier,
        })
    }

    /// Runs until this node has a cluster: one that it founded, joined, or was initialized with.
    pub async fn run(&self, problems: &Problems) {
        let mut retries = Retries::new(problems, BLOCKED, "self-initialization is blocked");
        let founder = self.config.founder.as_str();
        if self.name != founder && !self.has_cluster() {
            sleep(FOUNDER_WAIT).await;
        }

        while !self.has_cluster() {
            let result = if self.name == founder {
                self.found_cluster().await
            } else {
                Err(format!(
                    "only node {founder:?} may found the cluster, and this node has found no \
                     cluster to join"
                )
                .into())
            };
            if let Err(obstacle) = result
                && !self.has_cluster()
            {
                retries.wait_after(obstacle).await;
            }
        }
    }

    /// Executes `operator init`. That call needs no token, so it takes over a consumed claim only if
    /// an administrator has allowed that in the claim, in order to restore a snapshot.
    ///
    /// # Errors
    /// As [`Sealer::init`], or INIT_BLOCKED.
    pub async fn init_manually(&self, plan: InitPlan) -> Result<InitKeys, Error> {
        let guard = Guard(self, ClaimState::InitializingManually);
        self.sealer.init_guarded(plan, &guard).await
    }

    fn has_cluster(&self) -> bool {
        self.node.has_joined() || self.sealer.is_initialized()
    }

    async fn found_cluster(&self) -> Result<(), Obstacle> {
        let guard = Guard(self, ClaimState::Initializing);
        // A consumed claim is the usual obstacle, and needs no call to the provider or the peers.
        guard.read_claim().await?;
        let config = self.config.clone();
        let applier = self.applier.clone();
        let allows_api_audit = self.allows_api_audit;
        // Find what would fail after initialization, as far as that is possible without a cluster.
        let plan = spawn_blocking(move || {
            requests::validate(&config.initialize, allows_api_audit)?;
            validate_files(&config, &applier)?;
            Ok::<_, Obstacle>(init_plan(config.recovery.as_ref())?)
        });
        let plan = plan.await.map_err(|error| error.to_string())??;
        Ok(self.sealer.self_init(plan, &guard).await?)
    }
}

fn validate_files(config: &SelfInitConfig, applier: &Applier) -> Result<(), Obstacle> {
    let Some(files) = &config.files else {
        return Ok(());
    };
    let applier = applier.as_ref().ok_or_else(|| NO_APPLIER.to_owned())?;
    let validated = applier.validate(files, config.initialize.is_empty());
    validated.map_err(|detail| {
        let summary = format!("the files in {} are invalid", files.directory.display());
        Obstacle::with_detail(summary, &detail)
    })
}

/// Reads the PGP keys. If recovery keys are waived, the plan has one share that nobody receives.
fn init_plan(recovery: Option<&RecoveryRecipients>) -> Result<InitPlan, String> {
    let mut keys = Vec::new();
    for file in recovery.iter().flat_map(|recovery| &recovery.pgp_key_files) {
        let bytes = std::fs::read(file)
            .map_err(|error| format!("failed to read PGP key {}: {error}", file.display()))?;
        let decoded = text::decode(&bytes).ok().map(|content| {
            text::decode_base64(&content).unwrap_or_else(|| content.as_bytes().to_vec())
        });
        keys.push(decoded.unwrap_or(bytes));
    }
    Ok(InitPlan {
        recovery_shares: u32::try_from(keys.len().max(1)).unwrap_or(u32::MAX),
        recovery_threshold: recovery.map_or(1, |recovery| recovery.threshold.into()),
        recovery_pgp_keys: keys,
        ..InitPlan::default()
    })
}

/// Returns the digest of the founder key, and first creates the key if there is none.
fn founder_key_digest(data_dir: &Path) -> io::Result<String> {
    let path = data_dir.join(FOUNDER_KEY_FILE);
    if !path.try_exists()? {
        files::replace_file(&path, &random::array::<32>(&mut SystemRandom))?;
    }
    Ok(hex::encode(digest(&SHA256, &std::fs::read(path)?)))
}

/// Guards one initialization, which puts the claim into the given state.
struct Guard<'a>(&'a Founding, ClaimState);

impl Guard<'_> {
    /// Returns the claim as it is stored and as this node needs it, if it may make that change.
    async fn read_claim(&self) -> Result<(StoredClaim, Claim), String> {
        let Self(founding, state) = self;
        let stored = founding.claim.read().await?;

        let founder_key = {
            // A manual initialization could otherwise create another key at the same time.
            static CREATING: std::sync::Mutex<()> = std::sync::Mutex::new(());
            let data_dir = founding.data_dir.clone();
            let created = spawn_blocking(move || {
                let _creating = CREATING.lock();
                founder_key_digest(&data_dir)
            });
            created
                .await
                .map_err(|error| error.to_string())?
                .map_err(|error| {
                    let path = founding.data_dir.join(FOUNDER_KEY_FILE);
                    format!(
                        "failed to store the founder key {}: {error}",
                        path.display()
                    )
                })?
        };

        let cluster_id = founding.node.cluster_id();
        let own = Claim {
            state: *state,
            founder: founding.name.clone(),
            founder_key,
            cluster_id: cluster_id.map(hex::encode).unwrap_or_default(),
            // The shares of a lost cluster still belong to its snapshots.
            recovery_keys: stored
                .claim
                .iter()
                .flat_map(|claim| claim.recovery_keys.clone())
                .collect(),
        };

        let is_allowed = *state == ClaimState::InitializingManually && stored.allows_manual_init;
        match may_take(stored.claim.as_ref(), &own) {
            Err(why) if !is_allowed => Err(format!(
                "the claim is already consumed ({}): {why}. If no node has any data, {}, run \
                 `tenure operator init` and restore a snapshot",
                founding.claim,
                founding.claim.how_to_allow_manual_init()
            )),
            _ => Ok((stored, own)),
        }
    }

    async fn take_claim(&self) -> Result<(), String> {
        let founding = self.0;
        let (stored, own) = self.read_claim().await?;
        let peers = &founding.config.peers;
        let founder = founding.config.founder.as_str();
        let sealer = &founding.sealer;
        let checked = sealer.check_peers_uninitialized(peers, &founding.name, founder);
        let checked = checked.await;

        if founding.node.has_found_cluster() {
            let peer = checked.err().map(|problem| format!(" ({problem})"));
            return Err(format!(
                "this node has found a cluster to join{}; if all of its voters are lost, stop its \
                 remaining nodes, including read replicas, move their data directories aside, and \
                 restart all nodes",
                peer.unwrap_or_default()
            ));
        }

        checked?;
        fail::fail_point!("self_init::before_claim", |_| std::process::abort());
        // Write even an unchanged claim: that proves that it was not taken in the meantime.
        if !founding.claim.replace(&stored, &own).await? {
            return Err("another node has just changed the claim".to_owned());
        }
        fail::fail_point!("self_init::after_claim", |_| std::process::abort());
        Ok(())
    }
}

#[tonic::async_trait]
impl InitGuard for Guard<'_> {
    async fn authorize(&self) -> Result<(), Error> {
        self.take_claim()
            .await
            .map_err(|message| Error::new(Code::FailedPrecondition, "INIT_BLOCKED", message))
    }
}

/// Returns why a node cannot replace the `stored` claim with its `own`, if it cannot.
fn may_take(stored: Option<&Claim>, own: &Claim) -> Result<(), String> {
    let Some(stored) = stored else {
        return Ok(());
    };
    let is_manual = own.state == ClaimState::InitializingManually;
    let is_same_volume = stored.founder_key == own.founder_key
        && (stored.cluster_id.is_empty() || stored.cluster_id == own.cluster_id);
    match stored.state {
        ClaimState::Initialized | ClaimState::Recorded => {
            Err("a cluster has been founded before, so this node waits to join it".to_owned())
        }
        _ if is_same_volume && (is_manual || stored.state == own.state) => Ok(()),
        _ => Err(format!(
            "node {:?} has started to initialize a cluster",
            stored.founder
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::{ClaimState::*, *};

    fn claim(state: ClaimState, founder_key: &str, cluster_id: &str) -> Claim {
        Claim {
            state,
            founder_key: founder_key.to_owned(),
            cluster_id: cluster_id.to_owned(),
            ..Claim::default()
        }
    }

    #[test]
    fn only_the_volume_that_consumed_a_claim_continues() {
        // The stored claim, this node's cluster ID, and whether a founder and an operator may act.
        for (stored, cluster_id, expected) in [
            (None, "", [true, true]),
            (Some(claim(Initializing, "own", "")), "", [true, true]),
            (Some(claim(Initializing, "own", "")), "a", [true, true]),
            (Some(claim(Initializing, "own", "a")), "a", [true, true]),
            // A copy of the volume from before the bootstrap, and a lost volume.
            (Some(claim(Initializing, "own", "a")), "", [false, false]),
            (Some(claim(Initializing, "own", "a")), "b", [false, false]),
            (Some(claim(Initializing, "old", "")), "", [false, false]),
            (
                Some(claim(InitializingManually, "own", "")),
                "",
                [false, true],
            ),
            (
                Some(claim(InitializingManually, "old", "")),
                "",
                [false, false],
            ),
            (Some(claim(Initialized, "own", "a")), "a", [false, false]),
            (Some(claim(Recorded, "", "a")), "", [false, false]),
        ] {
            let allowed = [Initializing, InitializingManually]
                .map(|state| may_take(stored.as_ref(), &claim(state, "own", cluster_id)).is_ok());
            assert_eq!(allowed, expected, "{stored:?} {cluster_id:?}");
        }
    }
}
