//! Accepts the key shares submitted to this node: admission, verification, and unsealing once the
//! threshold is reached.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tenure_admission::{ClientNetwork, SlotClass};
use tenure_core::{
    barrier::shamir::Share,
    state::{RestoreMarks, ShareDigestSets, ShareDigests, read_plain},
};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep},
};
use tonic::Code;

use super::{CATCH_UP_WAIT, SealStatus, Sealer, attempt::ShareValidity, attempts};
use crate::{error::Error, ha::fencing, state::StateView};

/// How long a node tries to join a cluster that has no leader.
pub(super) const CLUSTER_WAIT: Duration = Duration::from_secs(20);
/// How long a submitted share waits for this node to find the cluster that it will join. It exceeds
/// the 30 seconds for which Kubernetes DNS caches a failed lookup of a new pod's name.
const DISCOVERY_WAIT: Duration = Duration::from_secs(40);
/// How long a join waits for the seal configuration to be replicated. It succeeds either way.
const SEAL_CONFIG_WAIT: Duration = Duration::from_secs(5);
/// The polling interval during those waits.
const CLUSTER_POLL_INTERVAL: Duration = Duration::from_millis(50);

impl Sealer {
    /// Returns a permit for an unseal request, or `None` if there are too many. Holders of a real
    /// share never wait behind clients that submit fake ones.
    pub fn try_acquire_unseal_permit(&self, is_known_share: bool) -> Option<OwnedSemaphorePermit> {
        let permits = &self.unseal_permits[usize::from(is_known_share)];
        Arc::clone(permits).try_acquire_owned().ok()
    }

    /// Returns whether this node would use a key share with this `migrate` flag. It ignores shares
    /// once it is unsealed, and with auto-unseal unless `migrate` is set.
    pub fn accepts_shares(&self, migrate: bool) -> bool {
        (migrate || self.seals.provider.is_none()) && self.keys.is_sealed()
    }

    /// Returns the digests of the valid shares, from this node's state or from the cluster that it
    /// will join.
    fn digests(&self) -> Result<Option<ShareDigests>, Error> {
        if self.config()?.is_none() {
            return Ok(self.join_target().and_then(|target| target.digests));
        }
        let state = StateView(self.node.view()?);
        Ok(read_plain::<ShareDigestSets>(&state, &())?)
    }

    /// Returns whether a share matches one of the digests known to this node.
    pub fn knows_share(&self, share: &Share) -> bool {
        let digests = self.digests().ok().flatten();
        digests.is_some_and(|digests| digests.contains(share))
    }

    /// Verifies a share against the digests, and rejects it if it is definitely invalid.
    async fn check_share(&self, share: &Share) -> Result<ShareValidity, Error> {
        if self.knows_share(share) {
            return Ok(ShareValidity::Verified);
        }
        if self.digests()?.is_none() {
            return Ok(ShareValidity::Unverified);
        }
        // The share may come from a rekey that this node has not applied yet.
        let is_current = self.catch_up().await;
        match (self.knows_share(share), is_current) {
            (true, _) => Ok(ShareValidity::Verified),
            (false, true) => Err(self.with_rekey_hint(attempts::unknown_share(), is_current)),
            (false, false) => Ok(ShareValidity::Unverified),
        }
    }

    /// Waits for this node to find its cluster, so that a share submitted too early is not lost.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED if too many shares are waiting, from this address or in total.
    pub async fn wait_for_cluster(&self, source: Option<IpAddr>) -> Result<(), Error> {
        // A node that joined with a token learns the threshold only through replication.
        let is_joining = !self.retry_join.is_empty() || self.node.has_joined();
        if !is_joining || self.seals.provider.is_some() || self.share_config()?.is_some() {
            return Ok(());
        }

        let slot = self
            .join_wait_limiter
            .acquire(ClientNetwork::from_address(source), SlotClass::Common);
        let _slot = slot.map_err(|_| {
            let message = "too many key shares are waiting for this node to find its cluster; submit \
                 the share again once the cluster is reachable";
            Error::new(Code::ResourceExhausted, "BUSY", message)
        })?;

        self.wait_for_threshold(DISCOVERY_WAIT).await;
        Ok(())
    }

    /// Waits briefly after a join by token, so that the next status reports an initialized node.
    pub async fn wait_for_seal_config(&self) {
        self.wait_for_threshold(SEAL_CONFIG_WAIT).await;
    }

    async fn wait_for_threshold(&self, wait: Duration) {
        let deadline = Instant::now() + wait;
        while matches!(self.share_config(), Ok(None)) && Instant::now() < deadline {
            sleep(CLUSTER_POLL_INTERVAL).await;
        }
    }

    /// Drops the shares that were submitted from this address.
    ///
    /// # Errors
    /// The state cannot be read.
    pub async fn reset(&self, source: Option<IpAddr>) -> Result<SealStatus, Error> {
        let mut attempt = self.submitted_shares.lock().await;
        attempt.reset_from(source);
        self.publish_progress(&attempt);
        drop(attempt);
        self.status()
    }

    /// Submits one key share. The share that reaches the threshold unseals the node.
    ///
    /// # Errors
    /// INVALID_ARGUMENT for an invalid share, or shares that do not reconstruct the key.
    /// FAILED_PRECONDITION if the node has no cluster, or `migrate` is wrong for its configuration.
    /// If unsealing fails with UNAVAILABLE, verified shares are kept, and submitting any of them
    /// again retries it.
    pub async fn unseal(
        &self,
        share: Share,
        source: Option<IpAddr>,
        migrate: bool,
    ) -> Result<SealStatus, Error> {
        fencing::check_not_fenced(&self.node)?;

        if self.keys.is_sealed() {
            self.catch_up_and_check_migrate_flag(migrate).await?;
        } else if migrate {
            self.check_migrate_flag_when_unsealed()?;
        }

        // With auto-unseal, shares are recovery shares and unseal only for a migration.
        if !self.accepts_shares(migrate) {
            return self.status();
        }

        self.explain_rejection(async {
            match self.collect_share(share, source).await? {
                Some((shares, validity)) => {
                    self.unseal_with_shares(&shares, validity, migrate).await
                }
                None => Ok(()),
            }
        })
        .await?;

        self.wait_until_active().await;
        self.status()
    }

    /// Runs the submission of a share. If it rejects shares and may lack a rekey, the error
    /// reports that, so that the holders of the right shares do not conclude that they are lost.
    pub(super) async fn explain_rejection(
        &self,
        submission: impl Future<Output = Result<(), Error>>,
    ) -> Result<(), Error> {
        match submission.await {
            Err(error) if error.reason == "WRONG_SHARES" => {
                let is_current = self.catch_up().await;
                Err(self.with_rekey_hint(error, is_current))
            }
            result => result,
        }
    }

    /// Adds to a rejection of shares the ways in which this node may lack a rekey.
    fn with_rekey_hint(&self, mut error: Error, is_current: bool) -> Error {
        let may_be_behind = !is_current && !self.is_only_voter();
        if may_be_behind {
            error.message.push_str(
                ". This node has not caught up with a quorum, so it may have missed a rekey: if the \
                 shares are current, make sure that the other nodes are running and submit the \
                 shares again",
            );
        }

        // A recovered node may not have applied the recovery yet.
        let may_be_recovering = !is_current && !may_be_behind;
        if may_be_recovering || self.was_restored() {
            error.message.push_str(
                ". A quorum recovery or a restore can undo a rekey: in that case, submit the shares \
                 from before the rekey",
            );
        }

        error
    }

    pub(super) fn is_only_voter(&self) -> bool {
        self.node.status().is_some_and(|status| {
            let voters = status.members.iter().filter(|member| member.voter);
            voters.map(|member| member.id).eq([status.id])
        })
    }

    fn was_restored(&self) -> bool {
        self.node.view().is_ok_and(|view| {
            matches!(
                read_plain::<RestoreMarks>(&StateView(view), &()),
                Ok(Some(()))
            )
        })
    }

    /// Waits briefly for a current state, and returns false if it may still be stale.
    async fn catch_up(&self) -> bool {
        !self.node.is_initialized() || self.node.is_current(Instant::now() + CATCH_UP_WAIT).await
    }

    /// Verifies a share and adds it to the attempt. Returns the shares once they reach the
    /// threshold, unless the node has been unsealed meanwhile.
    pub(super) async fn collect_share(
        &self,
        share: Share,
        source: Option<IpAddr>,
    ) -> Result<Option<(Vec<Share>, ShareValidity)>, Error> {
        // A rekey that this node has not applied yet may have changed the length of the shares.
        if attempts::check_length(&share, self.threshold()?).is_err() {
            let is_current = self.catch_up().await;
            let checked = attempts::check_length(&share, self.threshold()?);
            checked.map_err(|error| self.with_rekey_hint(error, is_current))?;
        }
        let validity = self.check_share(&share).await?;

        let mut attempt = self.submitted_shares.lock().await;
        if !self.keys.is_sealed() {
            return Ok(None);
        }

        // The threshold may have changed while this request waited for the lock.
        let threshold = self.threshold()?;
        attempt.retain_valid(|submitted| self.knows_share(submitted));
        let complete = attempt.add(share, validity, source, threshold);
        self.publish_progress(&attempt);
        Ok(complete.map(|shares| (shares, validity)))
    }

    async fn unseal_with_shares(
        &self,
        shares: &[Share],
        validity: ShareValidity,
        migrate: bool,
    ) -> Result<(), Error> {
        // These shares may be fake, so do not hold the lock: other clients must be able to submit
        // theirs.
        let verified = self.verify_shares(shares, migrate).await;
        let mut attempt = self.submitted_shares.lock().await;
        if !self.keys.is_sealed() {
            return Ok(());
        }
        let result = match verified {
            Ok(verified) => self.unseal_verified(verified).await,
            Err(error) => Err(error),
        };
        attempt.finish(shares, validity, &result);
        self.publish_progress(&attempt);
        result
    }

    fn threshold(&self) -> Result<u8, Error> {
        match self.share_config()? {
            Some((_, threshold)) => Ok(threshold),
            None if self.node.has_joined() => Err(Error::new(
                Code::Unavailable,
                "NOT_REPLICATED",
                "this node has joined but has not received the cluster's state yet; check that the \
                 leader can reach its cluster_addr, and submit the share again later",
            )),
            None => Err(Error::new(
                Code::FailedPrecondition,
                "NOT_INITIALIZED",
                "this node is not initialized and has found no cluster to join; check its \
                 retry_join addresses and its log. For a new cluster, initialize only one node",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tenure_admission::SlotLimits;
    use tenure_core::types::Secret;
    use tenure_edge::config::HostPort;
    use tenure_raft::{
        clock::SystemClock,
        node::{Node, NodeConfig, TokensOnly},
        options::{SNAPSHOT_LOG_BYTES, TRAILING_ENTRIES, Timing},
        state::NoObserver,
        tls::PeerTlsOptions,
    };
    use tokio::{task::JoinSet, time::timeout};

    use super::*;
    use crate::{config::RetryJoin, limits::EARLY_SHARES_MAX, seal::JoinTarget};

    /// An address that nothing listens on.
    const UNREACHABLE: &str = "127.0.0.1:1";

    /// Starts a node that is configured to join a cluster but has not found it.
    async fn joining_node(dir: &Path) -> Arc<Sealer> {
        let config = NodeConfig {
            data_dir: dir.to_owned(),
            name: "lost".to_owned(),
            peer_listen: Some("127.0.0.1:0".parse().unwrap()),
            peer_address: UNREACHABLE.to_owned(),
            api_address: format!("http://{UNREACHABLE}"),
            seeds: Vec::new(),
            timing: Timing::default(),
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            trailing_entries: TRAILING_ENTRIES,
            cache_bytes: tenure_raft::rocks::STATE_CACHE_BYTES,
            clock: Arc::new(SystemClock),
            tls: PeerTlsOptions::default(),
        };
        let routes = tonic::service::Routes::default();
        let node = Node::start(config, Arc::new(NoObserver), Arc::new(TokensOnly), routes);
        let target = RetryJoin {
            peer_addr: HostPort::new("127.0.0.1", 1).unwrap(),
            api_addr: None,
            join_token_file: None,
        };
        Arc::new(Sealer::new(
            node.await.unwrap(),
            Arc::default(),
            String::new(),
            vec![target],
            Default::default(),
            Arc::default(),
        ))
    }

    /// Simulates finding a cluster that has no share digests and has since become unreachable.
    fn find_cluster(sealer: &Sealer) {
        *sealer.join_target.lock().unwrap() = Some(JoinTarget {
            addresses: vec![UNREACHABLE.to_owned()],
            role: Default::default(),
            shares: 5,
            threshold: 2,
            digests: None,
        });
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn early_shares_wait_for_the_cluster_with_a_per_client_limit() {
        let dir = tempfile::tempdir().unwrap();
        let sealer = joining_node(dir.path()).await;
        let [one, other] = [1, 2].map(|host| Some([10, 0, 0, host].into()));
        let wait = |source| {
            let sealer = Arc::clone(&sealer);
            async move { sealer.wait_for_cluster(source).await }
        };
        let mut waiting = JoinSet::new();
        let per_client = SlotLimits::with_total(EARLY_SHARES_MAX).per_client;
        (0..per_client).for_each(|_| drop(waiting.spawn(wait(one))));
        while sealer.join_wait_limiter.in_use() < per_client {
            sleep(Duration::from_millis(1)).await;
        }
        let error = wait(one).await.unwrap_err();
        assert_eq!(error.reason, "BUSY");
        waiting.spawn(wait(other));
        while sealer.join_wait_limiter.in_use() == per_client {
            sleep(Duration::from_millis(1)).await;
        }
        find_cluster(&sealer);
        for waited in waiting.join_all().await {
            waited.unwrap();
        }
        assert_eq!(sealer.join_wait_limiter.in_use(), 0);
        sealer.node.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "system: real time"]
    async fn verifying_shares_does_not_block_other_submissions() {
        let dir = tempfile::tempdir().unwrap();
        let sealer = joining_node(dir.path()).await;
        find_cluster(&sealer);
        let submit = |number| {
            let sealer = Arc::clone(&sealer);
            async move {
                sealer
                    .unseal(Secret::new(vec![number; 33]), None, false)
                    .await
            }
        };
        assert_eq!(submit(1).await.unwrap().progress, 1);
        let verification = tokio::spawn(submit(2));
        while sealer.progress_snapshot().progress == 1 {
            sleep(Duration::from_millis(1)).await;
        }
        let third = timeout(CLUSTER_WAIT / 2, submit(3)).await;
        assert_eq!(
            third
                .expect("a share was blocked by another verification")
                .unwrap()
                .progress,
            1
        );
        assert!(!verification.is_finished());
        verification.abort();
        sealer.node.shutdown().await;
    }
}
