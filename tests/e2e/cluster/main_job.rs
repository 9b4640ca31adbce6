//! The main job from start to end, on three real processes. The leader is stable and the clocks are
//! shifted, so that no step depends on the machine's speed.

use tenure_client::proto::GrantLeaseRequest;
use tenure_client::{Client, Secret};
use tenure_tests::server_cluster::{ServerCluster, ServerOptions, WAIT_TIMEOUT, wait_until};

use crate::{TestResult, create_token, run, seconds, stable_cluster, start, token_request};

/// A one-hour token, and its lease.
struct Service {
    token: Secret,
    lease_id: String,
}

impl Service {
    /// Creates the token and the lease through one node.
    async fn create(cluster: &ServerCluster, index: usize, name: &str) -> TestResult<Self> {
        let (token, _) = create_token(&cluster.root_at(index)?, token_request(name)).await?;

        let request =
            GrantLeaseRequest { path: name.to_owned(), ttl: seconds(3600), ..Default::default() };
        let lease = cluster.node(index)?.client_with_token(&token).grant_lease(request).await?;

        Ok(Self { token, lease_id: lease.lease_id })
    }

    async fn ensure_valid(&self, cluster: &ServerCluster, index: usize) -> TestResult {
        cluster.node(index)?.ensure_accepts(&self.token).await?;

        let has_lease = self.has_lease(&cluster.root_at(index)?).await?;
        ensure!(has_lease, "node {index} has lost {}", self.lease_id);
        Ok(())
    }

    async fn ensure_invalid(&self, cluster: &ServerCluster, index: usize) -> TestResult {
        cluster.node(index)?.ensure_rejects(&self.token).await?;

        let has_lease = self.has_lease(&cluster.root_at(index)?).await?;
        ensure!(!has_lease, "node {index} still returns {}", self.lease_id);
        Ok(())
    }

    async fn has_lease(&self, root: &Client) -> TestResult<bool> {
        match root.lookup_lease(&self.lease_id).await {
            Ok(_) => Ok(true),
            Err(error) if error.reason() == Some("LEASE_NOT_FOUND") => Ok(false),
            Err(error) => Err(error.into()),
        }
    }
}

#[test]
fn each_node_needs_a_quorum_of_key_shares() {
    run(async |scenario| {
        let options = ServerOptions::new(3)?;
        let mut cluster = ServerCluster::spawn(scenario.dir(), &scenario.logs(), options).await?;
        let keys = cluster.init(5, 3).await?;

        for node in &cluster.nodes {
            for share in &keys.shares[..2] {
                let status = node.client().unseal(share).await?;
                ensure!(status.sealed, "{} needs fewer than three shares", node.name);
            }

            node.unseal(&keys.shares[2..]).await?;
            node.ensure_accepts(&keys.root).await?;
        }

        Ok(cluster.wait_converged().await?)
    });
}

#[test]
fn forwarded_writes_survive_a_failover() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let active = cluster.wait_active().await?;
        let standby = cluster.standby().await?;

        let valid = Service::create(&cluster, standby, "valid").await?;
        let revoked = Service::create(&cluster, standby, "revoked").await?;
        cluster.root_at(standby)?.revoke_token(&revoked.token).await?;

        cluster.node_mut(active)?.kill();
        let successor = cluster.wait_active().await?;
        cluster.wait_writable(WAIT_TIMEOUT).await?;
        let later = Service::create(&cluster, successor, "later").await?;

        cluster.restart(active).await?;
        ensure!(cluster.node(active)?.status().await?.sealed, "a node restarted unsealed");
        cluster.unseal(active).await?;

        for index in crate::ALL_NODES {
            valid.ensure_valid(&cluster, index).await?;
            later.ensure_valid(&cluster, index).await?;
            revoked.ensure_invalid(&cluster, index).await?;
        }
        Ok(())
    });
}

#[test]
fn a_token_and_its_lease_expire_on_every_node() {
    run(async |scenario| {
        let options = ServerOptions { adjustable_clocks: true, ..ServerOptions::new(3)? };
        let mut cluster = start(scenario, options).await?;
        let standby = cluster.standby().await?;
        let service = Service::create(&cluster, standby, "expiring").await?;

        cluster.simulate_outage(2 * 3_600_000).await?;

        let root = cluster.client()?;
        wait_until("the lease expires", WAIT_TIMEOUT, async || {
            match service.has_lease(&root).await {
                Ok(false) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await?;
        for index in crate::ALL_NODES {
            service.ensure_invalid(&cluster, index).await?;
        }
        Ok(())
    });
}
