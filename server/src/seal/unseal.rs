//! Accepts the key shares submitted to this node: admission, verification, and unsealing once the
//! threshold is reached.

use std::{net::IpAddr, sync::Arc, time::Duration};

use tenure_core::{
    barrier::shamir::Share,
    state::{ShareDigestSets, ShareDigests, read_plain},
};
use tenure_places::{Claim, Network};
use tokio::{
    sync::OwnedSemaphorePermit,
    time::{Instant, sleep},
};
use tonic::Code;

use super::{CATCH_UP_WAIT, Sealer, Status, attempt::Standing, attempts};
use crate::{error::Error, state::StateView};

/// The maximum number of concurrent unseal requests, counted separately for known shares and for
/// all others. Unsealing needs no token.
pub(super) const UNSEAL_CALLS_MAX: usize = 8;
/// How long a submitted share waits for this node to find the cluster that it will join.
pub(super) const CLUSTER_WAIT: Duration = Duration::from_secs(20);
/// The polling interval during that wait.
const CLUSTER_LOOK_EVERY: Duration = Duration::from_millis(50);

impl Sealer {
    /// Returns a permit for an unseal request, or `None` if there are too many. Holders of a real
    /// share never wait behind clients that submit fake ones.
    pub fn turn(&self, is_holder: bool) -> Option<OwnedSemaphorePermit> {
        let turns = &self.turns[usize::from(is_holder)];
        Arc::clone(turns).try_acquire_owned().ok()
    }

    /// Returns whether this node is waiting for key shares.
    pub fn takes_shares(&self) -> bool {
        self.provider.is_none() && self.keys.is_sealed()
    }

    /// Returns the digests of the valid shares, from this node's state or from the cluster that it
    /// will join.
    fn digests(&self) -> Result<Option<ShareDigests>, Error> {
        if self.config()?.is_none() {
            return Ok(self.candidate().and_then(|candidate| candidate.digests));
        }
        let state = StateView(self.node.view()?);
        Ok(read_plain::<ShareDigestSets>(&state, &())?)
    }

    /// Returns whether a share matches one of the digests known to this node.
    pub fn knows_share(&self, share: &Share) -> bool {
        let digests = self.digests().ok().flatten();
        digests.is_some_and(|digests| digests.has(share))
    }

    /// Verifies a share against the digests, and rejects it if it is definitely invalid.
    async fn judge(&self, share: &Share) -> Result<Standing, Error> {
        if self.knows_share(share) {
            return Ok(Standing::Right);
        }
        if self.digests()?.is_none() {
            return Ok(Standing::Unjudged);
        }
        // The share may come from a rekey that this node has not applied yet.
        let deadline = Instant::now() + CATCH_UP_WAIT;
        let is_current = !self.node.is_initialized() || self.node.is_current(deadline).await;
        match (self.knows_share(share), is_current) {
            (true, _) => Ok(Standing::Right),
            (false, true) => Err(attempts::unknown_share()),
            (false, false) => Ok(Standing::Unjudged),
        }
    }

    /// Waits briefly for this node to find its cluster, so that a share submitted too early is not
    /// lost.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED if too many shares are waiting, from this address or in total.
    pub async fn wait_for_cluster(&self, by: Option<IpAddr>) -> Result<(), Error> {
        let looks = !self.retry_join.is_empty() && self.provider.is_none();
        if !looks || self.split()?.is_some() {
            return Ok(());
        }
        let place = self.early_shares.take(Network::of(by), Claim::Common);
        let _place = place.map_err(|_| {
            let message = "too many key shares are waiting for this node to find its cluster; submit \
                 the share again once the cluster is reachable";
            Error::new(Code::ResourceExhausted, "BUSY", message)
        })?;
        let deadline = Instant::now() + CLUSTER_WAIT;
        while self.split()?.is_none() && Instant::now() < deadline {
            sleep(CLUSTER_LOOK_EVERY).await;
        }
        Ok(())
    }

    /// Drops the shares that were submitted from this address.
    ///
    /// # Errors
    /// The state cannot be read.
    pub async fn reset(&self, by: Option<IpAddr>) -> Result<Status, Error> {
        let mut attempt = self.attempt.lock().await;
        attempt.take_back(by);
        self.show(&attempt);
        drop(attempt);
        self.status()
    }

    /// Submits one key share. The share that reaches the threshold unseals the node.
    ///
    /// # Errors
    /// INVALID_ARGUMENT for an invalid share, or shares that do not reconstruct the key.
    /// FAILED_PRECONDITION if the node has no cluster. If unsealing fails with UNAVAILABLE,
    /// verified shares are kept, and submitting any of them again retries it.
    pub async fn unseal(&self, share: Share, by: Option<IpAddr>) -> Result<Status, Error> {
        // With auto-unseal, shares are recovery shares and do not unseal the node.
        if self.provider.is_some() {
            return self.status();
        }
        if !self.keys.is_sealed() {
            return self.status();
        }
        let threshold = self.threshold()?;
        attempts::check_length(&share, threshold)?;
        let standing = self.judge(&share).await?;
        let mut attempt = self.attempt.lock().await;
        if !self.keys.is_sealed() {
            return self.status();
        }
        // The threshold may have changed while this request waited for the lock.
        let threshold = self.threshold()?;
        attempt.judge_again(|given| self.knows_share(given));
        let complete = attempt.add(share, standing, by, threshold);
        self.show(&attempt);
        drop(attempt);
        if let Some(shares) = complete {
            self.open_by_shares(&shares, standing).await?;
        }
        self.status()
    }

    async fn open_by_shares(&self, shares: &[Share], standing: Standing) -> Result<(), Error> {
        // These shares may be fake, so do not hold the lock: other clients must be able to submit
        // theirs.
        let found = self.try_out(shares).await;
        let mut attempt = self.attempt.lock().await;
        if !self.keys.is_sealed() {
            return Ok(());
        }
        let opened = match found {
            Ok(found) => self.open(found).await,
            Err(error) => Err(error),
        };
        match &opened {
            Ok(()) => attempt.clear(),
            Err(error) if standing == Standing::Right && error.code == Code::Unavailable => {}
            Err(_) => attempt.judged(shares),
        }
        self.show(&attempt);
        opened
    }

    fn threshold(&self) -> Result<u8, Error> {
        let split = self.split()?;
        split.map(|(_, threshold)| threshold).ok_or_else(|| {
            Error::new(
                Code::FailedPrecondition,
                "NOT_INITIALIZED",
                "this node is not initialized and has found no cluster to join",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tenure_core::types::Secret;
    use tenure_edge::config::HostPort;
    use tenure_places::Bounds;
    use tenure_raft::{
        clock::SystemClock,
        node::{Node, NodeConfig, TokensOnly},
        options::{ENTRIES_KEPT, SNAPSHOT_LOG_BYTES, Timing},
        state::NoObserver,
        tls::PeerTlsOptions,
    };
    use tokio::{task::JoinSet, time::timeout};

    use super::*;
    use crate::{config::RetryJoin, limits::EARLY_SHARES_MAX, seal::Candidate};

    /// An address that nothing listens on.
    const NOWHERE: &str = "127.0.0.1:1";

    /// Starts a node that is configured to join a cluster but has not found it.
    async fn lost(dir: &Path) -> Arc<Sealer> {
        let config = NodeConfig {
            data_dir: dir.to_owned(),
            name: "lost".to_owned(),
            peer_listen: "127.0.0.1:0".parse().unwrap(),
            peer_address: NOWHERE.to_owned(),
            api_address: format!("http://{NOWHERE}"),
            seeds: Vec::new(),
            timing: Timing::default(),
            snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
            entries_kept: ENTRIES_KEPT,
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
            None,
        ))
    }

    /// Simulates finding a cluster that has no share digests and has since become unreachable.
    fn find(sealer: &Sealer) {
        *sealer.candidate.lock().unwrap() = Some(Candidate {
            addresses: vec![NOWHERE.to_owned()],
            shares: 5,
            threshold: 2,
            digests: None,
        });
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn shares_wait_for_the_cluster_and_one_client_has_its_part_of_them() {
        let dir = tempfile::tempdir().unwrap();
        let sealer = lost(dir.path()).await;
        let [one, other] = [1, 2].map(|host| Some([10, 0, 0, host].into()));
        let wait = |by| {
            let sealer = Arc::clone(&sealer);
            async move { sealer.wait_for_cluster(by).await }
        };
        let mut waiting = JoinSet::new();
        let each = Bounds::shared(EARLY_SHARES_MAX).each;
        (0..each).for_each(|_| drop(waiting.spawn(wait(one))));
        while sealer.early_shares.taken() < each {
            sleep(Duration::from_millis(1)).await;
        }
        let refused = wait(one).await.unwrap_err();
        assert_eq!(refused.reason, "BUSY");
        waiting.spawn(wait(other));
        while sealer.early_shares.taken() == each {
            sleep(Duration::from_millis(1)).await;
        }
        find(&sealer);
        for waited in waiting.join_all().await {
            waited.unwrap();
        }
        assert_eq!(sealer.early_shares.taken(), 0);
        sealer.node.shutdown().await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn shares_that_are_tried_out_hold_up_nobody() {
        let dir = tempfile::tempdir().unwrap();
        let sealer = lost(dir.path()).await;
        find(&sealer);
        let give = |number| {
            let sealer = Arc::clone(&sealer);
            async move { sealer.unseal(Secret::new(vec![number; 33]), None).await }
        };
        assert_eq!(give(1).await.unwrap().progress, 1);
        let tried = tokio::spawn(give(2));
        while sealer.shown().progress == 1 {
            sleep(Duration::from_millis(1)).await;
        }
        let third = timeout(CLUSTER_WAIT / 2, give(3)).await;
        assert_eq!(
            third
                .expect("a share was blocked by another verification")
                .unwrap()
                .progress,
            1
        );
        assert!(!tried.is_finished());
        tried.abort();
        sealer.node.shutdown().await;
    }
}
