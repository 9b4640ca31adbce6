//! The workloads. Each makes calls through random nodes and reports the outcomes to the model. None
//! knows which faults are being injected.

mod access;
mod calls;
mod entities;
mod expiry;
mod fleets;
mod follow;
mod kv;
mod leases;
mod logins;
mod mfa;
mod own_access;
mod quota;
pub mod restore;
mod retries;
pub mod revival;
mod sessions;
mod tenants;
mod traffic;
mod trees;
mod uses;

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    ops::RangeInclusive,
    time::Duration,
};

use futures_util::future::join_all;
use tenure_proto::v1;
use tokio::{sync::Semaphore, time::sleep};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::calls::{LEASE_PREFIX, Lease, Token};
pub use self::kv::{mount_request, put_request, settle};
use crate::{
    client::Client,
    liveness::Traffic,
    world::{model, random, world},
};

/// The policy of the workloads' tokens.
const POLICY: &str = "worker";

/// A kind of workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// Reads, writes and check-and-set on a few secrets, with a watch.
    Secrets,
    /// Token trees that grow while they are revoked.
    Trees,
    /// Tokens and leases that are renewed just before they expire.
    Expiry,
    /// Concurrent calls with use-limited tokens.
    Uses,
    /// Leases under a lease count quota.
    Quota,
    /// Access that a policy or a group grants and withdraws.
    Access,
    /// Short-lived tokens that hold `Watch` and `KeepAlive` streams.
    Sessions,
    /// Leases that are granted, renewed and revoked.
    Leases,
    /// Logins with use-limited secret IDs, and with a second factor.
    Logins,
    /// Entities whose tokens create children while they are revoked.
    Entities,
    /// Clients that log in again while their revoked tokens are cleaned up.
    Fleets,
    /// Namespaces that are deleted while they are in use, and created again.
    Tenants,
}

impl Workload {
    /// The workloads that the seeds take turns through. `Tenants` runs beside them.
    pub const ROTATION: &[Self] = &[
        Self::Secrets,
        Self::Trees,
        Self::Expiry,
        Self::Uses,
        Self::Quota,
        Self::Access,
        Self::Sessions,
        Self::Leases,
        Self::Logins,
        Self::Entities,
        Self::Fleets,
    ];

    /// Returns how many of its rounds have succeeded. A round is one pass through its calls.
    pub fn rounds(self) -> u64 {
        world().counted("round", &format!("{self:?}"))
    }

    fn count_round(self) {
        world().count("round", &format!("{self:?}"));
    }

    /// Sets up the workload and starts its tasks.
    async fn start(self, load: &'static Load) {
        world().count("workload", &format!("{self:?}"));
        match self {
            Self::Secrets => kv::start(load).await,
            Self::Trees => trees::start(load),
            Self::Expiry => expiry::start(load),
            Self::Uses => uses::start(load),
            Self::Quota => quota::start(load).await,
            Self::Access => access::start(load).await,
            Self::Sessions => sessions::start(load),
            Self::Leases => leases::start(load),
            Self::Logins => logins::start(load).await,
            Self::Entities => entities::start(load).await,
            Self::Fleets => fleets::start(load),
            Self::Tenants => tenants::start(load).await,
        }
    }
}

/// The running workloads.
pub struct Load {
    client: &'static Client,
    /// Cancelled once every workload is set up. Rounds wait for that, because they can overload a slow
    /// cluster, and the setup's calls would then rarely succeed.
    set_up: CancellationToken,
    /// Cancelled when no more work is to begin.
    stop: CancellationToken,
    tasks: TaskTracker,
    /// Limits the concurrent changes to policies.
    policy_changes: Semaphore,
    /// All tokens and leases whose creation was acknowledged.
    tokens: RefCell<Vec<Token>>,
    leases: RefCell<Vec<Lease>>,
    /// The last version of each secret that the watch has received.
    watched_versions: RefCell<BTreeMap<String, u64>>,
    /// Whether that watch has stopped, because the next events were deleted.
    is_watch_compacted: Cell<bool>,
}

impl Load {
    /// Starts the plan's workloads.
    pub async fn start(client: &'static Client) -> &'static Self {
        let load: &'static Self = Box::leak(Box::new(Self {
            client,
            set_up: CancellationToken::new(),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            policy_changes: Semaphore::new(access::concurrent_changes_max()),
            tokens: RefCell::default(),
            leases: RefCell::default(),
            watched_versions: RefCell::default(),
            is_watch_compacted: Cell::default(),
        }));
        let mount = mount_request();
        let mut policy = policy_request(POLICY, "*", r#""create", "read", "update""#);
        let all_leases = format!("sys/leases/watch/{LEASE_PREFIX}*");
        policy.policy += "\n";
        policy.policy += &policy_request(POLICY, &all_leases, r#""read", "sudo""#).policy;
        tokio::join!(client.insist(&mount), client.insist(&policy));
        let workloads = &world().plan.workloads;
        let has_leases = |one: &Workload| {
            matches!(
                one,
                Workload::Expiry | Workload::Sessions | Workload::Leases
            )
        };
        if workloads.iter().any(has_leases) {
            leases::start_watchers(load).await;
            load.spawn(sessions::renew_throughout(load));
        }
        join_all(workloads.iter().map(|workload| workload.start(load))).await;

        load.set_up.cancel();
        load
    }

    /// Stops the workloads, and takes a last look at everything that they wrote.
    pub async fn finish(&'static self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
        let (tokens, leases) = (self.tokens.take(), self.leases.take());
        tokio::join!(
            join_all(tokens.iter().map(|token| self.settle_token(token))),
            join_all(leases.iter().map(|lease| self.settle_lease(lease))),
            self.check_token_list(),
            kv::finish(self),
            quota::finish(self),
        );
        // A lost write would also keep the watches waiting, so report it first.
        let checked = model().check_calls();
        checked.unwrap_or_else(|problem| world().fail(problem));
        kv::wait_for_watch(self).await;
        leases::wait_for_watchers(self, &leases).await;
    }

    /// Starts a task, which `finish` waits for.
    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        self.tasks.spawn_local(task);
    }

    /// Starts a workload's round again and again, and only in a quiet run waits for the previous one.
    /// A round returns `None` unless it has succeeded.
    fn every<F: Future<Output = Option<()>> + 'static>(
        &'static self,
        workload: Workload,
        interval_ms: RangeInclusive<u64>,
        round: impl Fn(&'static Self) -> F + 'static,
    ) {
        self.spawn(async move {
            self.set_up.cancelled().await;

            while self.wait(interval_ms.clone()).await {
                let round = round(self);
                let round = async move {
                    if round.await.is_some() {
                        workload.count_round();
                    }
                };
                match world().plan.traffic() {
                    Some(Traffic::Quiet) => round.await,
                    _ => self.spawn(round),
                }
            }
        });
    }

    /// Makes a call on every node at once, and a few more times soon after, while the nodes are still
    /// acting on the last change.
    async fn probe_everywhere<T>(&self, call: impl AsyncFn(usize) -> T) {
        let spread_ms = random().pick(&[30, 100, 300]);
        let probes = (0..world().plan.nodes)
            .flat_map(|node| [0, spread_ms, spread_ms, spread_ms].map(|ms_max| (node, ms_max)));
        join_all(probes.map(async |(node, ms_max)| {
            self.wait(0..=ms_max).await;
            call(node).await
        }))
        .await;
    }

    /// Sleeps for a random time. Returns false if the workloads are stopping.
    async fn wait(&self, ms: RangeInclusive<u64>) -> bool {
        let sleep = sleep(random().millis(ms));
        self.stop.run_until_cancelled(sleep).await.is_some()
    }
}

fn policy_request(name: &str, path: &str, capabilities: &str) -> v1::WritePolicyRequest {
    v1::WritePolicyRequest {
        name: name.to_owned(),
        policy: format!(r#"path "{path}" {{ capabilities = [{capabilities}] }}"#),
        ..Default::default()
    }
}

/// Sends more than twice the writes that the server may queue, and soon gives up on them.
pub async fn flood(client: &Client) {
    let grant = v1::GrantLeaseRequest {
        path: "flood".to_owned(),
        payload: vec![0; 64 << 10],
        ttl: calls::duration(Some(1_000)),
        ..Default::default()
    };
    let (node, root, limit) = (
        world().last_active.get(),
        client.root(),
        Duration::from_secs(1),
    );
    join_all((0..160).map(|_| client.call(node, &root, &grant, limit, false))).await;
}
