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
        cluster_addr,
        cluster_listen,
        cluster_name,
        default_lease_ttl: _,
        max_lease_ttl: _,
        seal,
        log: LogConfig { level: _, format },
        telemetry: TelemetryConfig { prometheus_address },
        audit: _,
        warnings: _,
    } = new;
    let mut changed = Changed::default();
    changed.note("api_addr", old.api_addr != *api_addr);
    changed.note("cluster_addr", old.cluster_addr != *cluster_addr);
    let listen = old.cluster_listen != *cluster_listen;
    changed.note("listener: cluster_address", listen);
    changed.note("cluster_name", old.cluster_name != *cluster_name);
    changed.note("seal", old.seal != *seal);
    changed.note("log_format", old.log.format != *format);
    let prometheus = old.telemetry.prometheus_address != *prometheus_address;
    changed.note("telemetry: prometheus_address", prometheus);
    of_storage(&mut changed, &old.storage, storage);
    let known = |among: &[Listener], one: &Listener| {
        among
            .iter()
            .any(|other| other.edge.address == one.edge.address)
    };
    let gone = old.listeners.iter().filter(|one| !known(listeners, one));
    let come = listeners.iter().filter(|one| !known(&old.listeners, one));
    for one in gone.chain(come) {
        let key = match one.edge.address {
            ListenAddress::Tcp(_) => "address",
            ListenAddress::Unix(_) => "address, socket_mode, socket_user or socket_group",
        };
        changed.note(one.edge.address.key(key), true);
    }
    for (old, new) in pairs(&old.listeners, listeners) {
        of_listener(&mut changed, old, new);
    }
    changed.0
}

/// Pairs the old and new listeners that have the same address.
pub fn pairs<'a>(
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

fn of_storage(changed: &mut Changed, old: &StorageConfig, new: &StorageConfig) {
    let StorageConfig {
        temporary,
        path,
        node_id,
        retry_join,
        join_token_required,
        timing,
        snapshot_threshold_bytes,
        trailing_logs,
    } = new;
    let of_raft = |key: &str| format!("storage \"raft\": {key}");
    // A temporary directory has a new path on every load.
    let is_kept = old.temporary.is_none() && temporary.is_none();
    changed.note("storage", old.temporary.is_some() != temporary.is_some());
    changed.note(of_raft("path"), is_kept && old.path != *path);
    changed.note(of_raft("node_id"), old.node_id != *node_id);
    changed.note(of_raft("retry_join"), old.retry_join != *retry_join);
    let is_other = old.join_token_required != *join_token_required;
    changed.note(of_raft("join_token_required"), is_other);
    changed.note(of_raft("performance"), old.timing != *timing);
    let threshold = old.snapshot_threshold_bytes != *snapshot_threshold_bytes;
    changed.note(of_raft("snapshot_threshold_bytes"), threshold);
    changed.note(
        of_raft("trailing_logs"),
        old.trailing_logs != *trailing_logs,
    );
}

fn of_listener(changed: &mut Changed, old: &Listener, new: &Listener) {
    let Listener {
        edge,
        // Only the first listener's value is used, and it is compared above as `cluster_listen`.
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
    let of_listener = |key: &str| address.key(key);
    let is_plain = |tls: &ListenerTls| *tls == ListenerTls::Disabled;
    changed.note(
        of_listener("tls_disable"),
        is_plain(&old.edge.tls) != is_plain(tls),
    );
    let health = old.edge.health_address != *health_address;
    changed.note(of_listener("health_address"), health);
    let forwarded_for = old.edge.proxies.forwarded_for != proxies.forwarded_for;
    changed.note(
        of_listener("x_forwarded_for_authorized_addrs"),
        forwarded_for,
    );
    let protocol = old.edge.proxies.protocol != proxies.protocol;
    changed.note(of_listener("proxy_protocol_behavior"), protocol);
    let rekey = old.unauthenticated_access.rekey != unauthenticated_access.rekey;
    changed.note(of_listener("disable_unauthed_rekey_endpoints"), rekey);
    let root = old.unauthenticated_access.generate_root != unauthenticated_access.generate_root;
    let key = of_listener("disable_unauthed_generate_root_endpoints");
    changed.note(key, root);
}

#[derive(Default)]
struct Changed(Vec<String>);

impl Changed {
    fn note(&mut self, key: impl Into<String>, differs: bool) {
        let key = key.into();
        if differs && !self.0.contains(&key) {
            self.0.push(key);
        }
    }
}
