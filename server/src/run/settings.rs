//! Derives the settings of the server's parts from its configuration.

use std::{sync::Arc, time::Duration};

use tenure_core::{
    token::{TtlConfig, TtlConfigError},
    types::{Ttl, TtlError},
};
use tenure_edge::{listen::bindable_address, process};
use tenure_raft::{
    clock::SystemClock, node::NodeConfig, options::Timing, tls::PeerTlsOptions, types::Member,
};

use super::RunError;
use crate::{
    config::{Config, ReadConfirmation},
    limits,
    telemetry::Collector,
};

pub(super) fn ttl_config(config: &Config) -> Result<TtlConfig, RunError> {
    let ttl = |duration: Duration| Ttl::from_seconds(duration.as_secs());
    let build = || -> Result<TtlConfig, TtlErrors> {
        Ok(TtlConfig::new(
            ttl(config.default_lease_ttl)?,
            ttl(config.max_lease_ttl)?,
        )?)
    };
    build().map_err(|error| RunError::Ttl(error.to_string()))
}

#[derive(Debug, thiserror::Error)]
enum TtlErrors {
    #[error(transparent)]
    Ttl(#[from] TtlError),
    #[error(transparent)]
    Config(#[from] TtlConfigError),
}

/// Returns the trace collector, if there is one. This reads its files.
pub(super) fn trace_collector(config: &Config) -> Result<Option<Collector>, RunError> {
    let collector = config.telemetry.otlp.as_ref().map(Collector::load);
    collector.transpose().map_err(RunError::Telemetry)
}

pub(super) fn node_config(config: &Config) -> NodeConfig {
    let timing = &config.storage.timing;
    let peer_port = config.peer_port.as_ref();

    NodeConfig {
        data_dir: config.storage.path.clone(),
        name: config.storage.node_id.as_str().to_owned(),
        peer_listen: peer_port.map(|port| bindable_address(port.listen)),
        peer_address: or_placeholder(peer_port.map(|port| port.advertised.to_string())),
        api_address: or_placeholder(config.api_addr.clone()),
        seeds: config
            .storage
            .retry_join
            .iter()
            .map(|target| target.peer_addr.to_string())
            .collect(),
        timing: Timing {
            heartbeat_ms: timing.heartbeat_ms,
            election_min_ms: timing.election_min_ms,
            election_max_ms: timing.election_max_ms,
            allows_lease_reads: config.storage.read_confirmation == ReadConfirmation::Lease,
        },
        snapshot_log_bytes: config.storage.snapshot_threshold_bytes,
        trailing_entries: config.storage.trailing_logs,
        cache_bytes: usize::try_from(config.storage.cache_size_bytes).unwrap_or(usize::MAX),
        clock: Arc::new(SystemClock),
        tls: PeerTlsOptions::default(),
    }
}

fn or_placeholder(address: Option<String>) -> String {
    address.unwrap_or_else(|| Member::NO_ADDRESS.to_owned())
}

/// Lowers the listeners' connection limits if together they exceed the process's open file limit.
pub(super) fn cap_connections(config: &mut Config) {
    let allowed = process::connections_allowed(limits::RESERVED_FILE_DESCRIPTORS);
    let limits = config
        .listeners
        .iter_mut()
        .map(|listener| &mut listener.edge.limits);
    let configured: Vec<_> = limits.map(|limits| &mut limits.connections_max).collect();
    let sum = configured
        .iter()
        .fold(0_usize, |sum, max| sum.saturating_add(**max));
    if sum <= allowed {
        return;
    }

    tracing::warn!(
        wanted = sum,
        allowed,
        "open file limit is too low for max_connections, so fewer connections will be \
         accepted; raise LimitNOFILE or ulimit -n"
    );

    let per_listener = (allowed / configured.len().max(1)).max(1);
    for max in configured {
        *max = per_listener.min(*max);
    }
}
