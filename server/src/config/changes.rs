//! Compares the running configuration with a reloaded one. It reports only the names of changed
//! keys, never their values.

use tenure_edge::config::{ListenAddress, ListenerConfig, ListenerTls, LogConfig};

use super::{Config, Listener, StorageConfig, TelemetryConfig};

/// Returns the changed settings that require a restart. The server keeps their old values until
/// then.
pub fn needs_restart(old: &Config, new: &Config) -> Vec<String> {
    // Destructure exhaustively, so that each new setting needs a decision here.
    let Config {
        listeners,
        storage,
        api_addr,
        peer_port,
        cluster_name,
        ui,
        default_lease_ttl: _,
        max_lease_ttl: _,
        seal,
        log: LogConfig { level: _, format },
        telemetry:
            TelemetryConfig {
                prometheus_address,
                slow_request_threshold: _,
                otlp: _,
            },
        audit: _,
        service_registration,
        self_init,
        claim,
        snapshot_schedules,
        empty_directories: _,
        warnings: _,
    } = new;

    let mut changed = ChangedKeys::default();
    changed.record("api_addr", old.api_addr != *api_addr);
    if let (Some(old), Some(new)) = (&old.peer_port, peer_port) {
        changed.record("cluster_addr", old.advertised != new.advertised);
        changed.record("listener: cluster_address", old.listen != new.listen);
    }
    changed.record("storage", old.peer_port.is_some() != peer_port.is_some());
    changed.record("cluster_name", old.cluster_name != *cluster_name);
    changed.record("ui", old.ui != *ui);
    changed.record("seal", old.seal != *seal);
    changed.record("log_format", old.log.format != *format);
    let prometheus = old.telemetry.prometheus_address != *prometheus_address;
    changed.record("telemetry: prometheus_address", prometheus);
    let registration = old.service_registration != *service_registration;
    changed.record("service_registration", registration);
    changed.record(
        "self_init",
        old.self_init != *self_init || old.claim != *claim,
    );
    let schedules = old.snapshot_schedules != *snapshot_schedules;
    changed.record("snapshot_auto", schedules);
    let kind = if peer_port.is_some() { "raft" } else { "file" };
    compare_storage(&mut changed, kind, &old.storage, storage);

    let contains = |candidates: &[Listener], listener: &Listener| {
        candidates
            .iter()
            .any(|other| other.edge.address == listener.edge.address)
    };
    let removed = old
        .listeners
        .iter()
        .filter(|listener| !contains(listeners, listener));
    let added = listeners
        .iter()
        .filter(|listener| !contains(&old.listeners, listener));

    for listener in removed.chain(added) {
        let key = match listener.edge.address {
            ListenAddress::Tcp(_) => "address",
            ListenAddress::Unix(_) => "address, socket_mode, socket_user or socket_group",
        };
        changed.record(listener.edge.address.key(key), true);
    }

    for (old, new) in matching_listeners(&old.listeners, listeners) {
        compare_listener(&mut changed, old, new);
    }

    changed.0
}

/// Pairs the old and new listeners that have the same address.
pub fn matching_listeners<'a>(
    old: &'a [Listener],
    new: &'a [Listener],
) -> impl Iterator<Item = (&'a Listener, &'a Listener)> {
    old.iter().filter_map(|old| {
        let new = new
            .iter()
            .find(|new| new.edge.address == old.edge.address)?;
        Some((old, new))
    })
}

fn compare_storage(
    changed: &mut ChangedKeys,
    kind: &str,
    old: &StorageConfig,
    new: &StorageConfig,
) {
    let StorageConfig {
        temporary,
        path,
        node_id,
        retry_join,
        role,
        join_token_required,
        timing,
        read_confirmation,
        // A reload applies it.
        state_check: _,
        snapshot_threshold_bytes,
        trailing_logs,
        cache_size_bytes,
    } = new;
    let storage_key = |key: &str| format!("storage {kind:?}: {key}");

    // A temporary directory has a new path on every load.
    let is_persistent = old.temporary.is_none() && temporary.is_none();
    changed.record("storage", old.temporary.is_some() != temporary.is_some());
    changed.record(storage_key("path"), is_persistent && old.path != *path);
    changed.record(storage_key("node_id"), old.node_id != *node_id);
    changed.record(storage_key("retry_join"), old.retry_join != *retry_join);
    changed.record(storage_key("retry_join_as_non_voter"), old.role != *role);
    let differs = old.join_token_required != *join_token_required;
    changed.record(storage_key("join_token_required"), differs);
    changed.record(storage_key("performance"), old.timing != *timing);
    let differs = old.read_confirmation != *read_confirmation;
    changed.record(storage_key("read_confirmation"), differs);
    let cache_size = old.cache_size_bytes != *cache_size_bytes;
    changed.record(storage_key("cache_size_bytes"), cache_size);
    let threshold = old.snapshot_threshold_bytes != *snapshot_threshold_bytes;
    changed.record(storage_key("snapshot_threshold_bytes"), threshold);
    changed.record(
        storage_key("trailing_logs"),
        old.trailing_logs != *trailing_logs,
    );
}

fn compare_listener(changed: &mut ChangedKeys, old: &Listener, new: &Listener) {
    let Listener {
        edge,
        // Only the first listener's value is used, and it is compared above in `peer_port`.
        cluster_address: _,
        unauthenticated_access,
    } = new;
    let ListenerConfig {
        address,
        tls,
        health_address,
        limits: _,
        proxies,
    } = edge;

    let listener_key = |key: &str| address.key(key);
    let is_tls_disabled = |tls: &ListenerTls| *tls == ListenerTls::Disabled;

    changed.record(
        listener_key("tls_disable"),
        is_tls_disabled(&old.edge.tls) != is_tls_disabled(tls),
    );
    let health = old.edge.health_address != *health_address;
    changed.record(listener_key("health_address"), health);

    let forwarded_for = old.edge.proxies.forwarded_for != proxies.forwarded_for;
    changed.record(
        listener_key("x_forwarded_for_authorized_addrs"),
        forwarded_for,
    );
    let protocol = old.edge.proxies.protocol != proxies.protocol;
    changed.record(listener_key("proxy_protocol_behavior"), protocol);

    let rekey = old.unauthenticated_access.rekey != unauthenticated_access.rekey;
    changed.record(listener_key("disable_unauthed_rekey_endpoints"), rekey);
    let root = old.unauthenticated_access.generate_root != unauthenticated_access.generate_root;
    let key = listener_key("disable_unauthed_generate_root_endpoints");
    changed.record(key, root);
}

#[derive(Default)]
struct ChangedKeys(Vec<String>);

impl ChangedKeys {
    fn record(&mut self, key: impl Into<String>, differs: bool) {
        let key = key.into();
        if differs && !self.0.contains(&key) {
            self.0.push(key);
        }
    }
}
