//! Workloads on a production configuration. Each service has its own JWT, token, entity and two
//! secrets. It is in four groups (team, department, company and project), and has seven policies,
//! two of them templated.

mod client;
mod dataset;
mod policies;
mod setup;
mod workload;

use std::{net::SocketAddr, rc::Rc, time::Duration};

use futures_util::future::try_join_all;
use tenure_tests::{Random, server_cluster::Outcome};

use self::{client::Client, setup::Tokens};
pub use self::{dataset::Dataset, workload::Workload};
use crate::{closed_loop::Worker, http_cluster::Cluster, limits::RSA_WARM_UP_KEYS, sample::Sample};

/// The least that an audited operation adds to the logs.
const AUDIT_BYTES_MIN: u64 = 500;

/// A cluster that holds the dataset.
pub struct Deployment {
    /// The cluster.
    pub cluster: Cluster,
    dataset: Rc<Dataset>,
    tokens: Rc<Tokens>,
    random: Random,
}

impl Deployment {
    /// Loads the dataset into a new cluster, and connects it to PostgreSQL if an address is given.
    ///
    /// # Errors
    /// Fails if a request fails repeatedly.
    pub async fn create(
        cluster: Cluster,
        dataset: Rc<Dataset>,
        postgres: Option<SocketAddr>,
    ) -> Outcome<Self> {
        let tokens = Rc::new(setup::run(&cluster, &dataset, postgres).await?);

        Ok(Self {
            cluster,
            dataset,
            tokens,
            random: Random::new(1),
        })
    }

    /// Returns the name and the token of each service.
    pub fn services(&self) -> impl Iterator<Item = (&str, &str)> {
        let services = self.dataset.services.iter().zip(&self.tokens.services);
        services.map(|(service, token)| (service.name.as_str(), token.as_str()))
    }

    /// Measures a workload and its CPU cost, with the clients spread over all nodes.
    ///
    /// # Errors
    /// Fails if a node is down, or the operations were not audited.
    pub async fn measure(&mut self, workload: Workload, measured: Duration) -> Outcome<Sample> {
        let mut clients = Vec::new();
        for number in 0..workload.clients() {
            clients.push(Client::connect(self, workload, number).await?);
        }

        if workload == Workload::PkiIssueRsa {
            empty_key_pool(&mut clients).await?;
        }

        let measured = measured * workload.duration_factor();
        self.measure_clients(clients, measured, workload.writes())
            .await
    }

    /// Measures connected clients and their CPU cost. `writes` is whether they change stored data.
    ///
    /// # Errors
    /// Fails if a node is down, or the operations were not audited.
    pub async fn measure_clients(
        &self,
        clients: Vec<impl Worker>,
        measured: Duration,
        writes: bool,
    ) -> Outcome<Sample> {
        self.cluster.truncate_audit_logs()?;
        let sample = self.cluster.measure(clients, measured, writes).await?;
        self.check_audited(sample.successes)?;
        Ok(sample)
    }

    /// Empties the audit logs.
    ///
    /// # Errors
    /// Fails if they were too small for this many operations.
    pub fn check_audited(&self, operations: u64) -> Outcome<()> {
        let audited = self.cluster.truncate_audit_logs()?;
        if audited < operations * AUDIT_BYTES_MIN {
            return Err(format!(
                "the audit logs have only {audited} bytes for {operations} operations"
            ));
        }
        Ok(())
    }
}

/// Uses the RSA keys that Tenure generated between rounds, which would inflate its rate.
async fn empty_key_pool(clients: &mut [Client]) -> Outcome<()> {
    for _ in 0..RSA_WARM_UP_KEYS.div_ceil(clients.len()) {
        try_join_all(clients.iter_mut().map(Worker::step)).await?;
    }
    Ok(())
}
