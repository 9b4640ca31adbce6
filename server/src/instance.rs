//! The components of a running node, bundled for operator requests. Each component takes only its
//! own dependencies; code below the pipeline must not depend on this struct.

use std::sync::Arc;

use crate::{
    audit::Audit,
    problems::Problems,
    seal::{Attempts, Sealer, ShareRateLimiter},
    self_init::Founding,
    state::State,
    telemetry::{NodeMetrics, Tracer},
};

/// A running node.
pub struct Instance {
    /// The replicated state.
    pub state: State,
    /// This node's seal.
    pub sealer: Arc<Sealer>,
    /// Guards initialization, if the node has a `self_init` stanza.
    pub founding: Option<Arc<Founding>>,
    /// Rekey and generate-root attempts in progress.
    pub attempts: Attempts,
    /// The rate limit for key share submissions.
    pub share_rate: Arc<ShareRateLimiter>,
    /// The cluster's display name.
    pub cluster_name: String,
    /// This node's metrics.
    pub metrics: NodeMetrics,
    /// Reports the stages of requests.
    pub tracer: Arc<Tracer>,
    /// The audit devices.
    pub audit: Arc<Audit>,
    /// This node's current health problems.
    pub problems: Arc<Problems>,
}
