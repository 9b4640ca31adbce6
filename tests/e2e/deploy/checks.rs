//! Static checks of every name, number, path and flag in the manifests against the binary's command
//! line, configuration and limits. All findings are collected, so that one run reports everything.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tenure_edge::config::{Environment, ListenerTls};
use tenure_edge::limits::LOG_FLUSH_MS_MAX;
use tenure_server::config::Config;
use tenure_server::ha::health::{SERVICE_LIVE, SERVICE_READY};
use tenure_server::limits;
use tenure_tests::server_cluster::Outcome;

use super::arguments::{SERVER_VARIABLES, config_path, environment, manual};
use super::files::{Files, Manifests, NAMESPACE, Pod, list, number, string};
use super::image;
use super::network;
use super::template;
use crate::text;

/// Time in the grace period for closing the store, which has no timeout of its own.
const CLOSING_SECONDS: u64 = 20;
/// A disk may stall this long without a pod restart, which would leave the node sealed.
const DISK_STALL_SECONDS: u64 = 60;

/// The problems found so far.
#[derive(Default)]
pub struct Findings(pub Vec<String>);

impl Findings {
    /// Records `message` unless `condition` is true.
    pub fn expect(&mut self, condition: bool, message: impl FnOnce() -> String) {
        if !condition {
            self.0.push(message());
        }
    }

    /// Records a finding if the values differ.
    pub fn same<T: PartialEq + Debug + ?Sized>(&mut self, label: &str, one: &T, other: &T) {
        self.expect(one == other, || format!("{label}: {one:?} and {other:?}"));
    }
}

/// Runs all checks and returns the findings.
pub fn check(files: &Files) -> Vec<String> {
    let mut found = Findings::default();
    if let Err(reason) = check_all(files, &mut found) {
        found.0.push(reason);
    }
    found.0
}

fn check_all(files: &Files, found: &mut Findings) -> Outcome<()> {
    let manifests = Manifests::parse(files)?;
    image::check(files, &manifests, found)?;
    template::check(&manifests, found)?;
    network::check(&manifests, found)?;
    environment(&manifests.pod(0)?, found);
    let mut ports = BTreeSet::new();
    for ordinal in 0..manifests.replicas()? {
        let pod = manifests.pod(ordinal)?;
        let config = load(&manifests, &pod)?;
        ports = addresses(&manifests, &pod, &config, found)?;
        paths(&manifests, &pod, &config, found)?;
        grace(&manifests, &config, found)?;
    }
    services(&manifests, &ports, found)?;
    probes(&manifests, found)?;
    manual(files.get("deploy/README.md")?, found);
    Ok(())
}

/// Loads a pod's configuration as the server would.
fn load(manifests: &Manifests, pod: &Pod) -> Outcome<Config> {
    let path = config_path(pod)?;
    let dir = tempfile::tempdir().map_err(text)?;
    let file = dir.path().join(path.file_name().unwrap_or_default());
    fs::write(&file, manifests.config_text(&path)?).map_err(text)?;
    let names = SERVER_VARIABLES.map(|name| format!("TENURE_{name}"));
    let variables = names
        .each_ref()
        .map(|name| (name.as_str(), pod.variable(name)));
    let environment = Environment::from_pairs(variables, Some(&pod.name));
    Config::load(&[file], &environment).map_err(text)
}

/// Checks a pod's names and ports against its configuration. Returns the named ports.
fn addresses(
    manifests: &Manifests,
    pod: &Pod,
    config: &Config,
    found: &mut Findings,
) -> Outcome<BTreeSet<(String, u64)>> {
    let [listener] = &config.listeners[..] else {
        return Err("the configuration must have exactly one listener".to_owned());
    };
    let port = |address: Option<std::net::SocketAddr>| address.map_or(0, |a| u64::from(a.port()));
    let clients = listener.edge.address.tcp();
    let expected = BTreeSet::from([
        ("grpc".to_owned(), port(clients)),
        ("peers".to_owned(), port(Some(config.cluster_listen))),
        ("health".to_owned(), port(listener.edge.health_address)),
        (
            "metrics".to_owned(),
            port(config.telemetry.prometheus_address),
        ),
    ]);
    let mut ports = BTreeSet::new();
    for port in list(manifests.container(), "/ports") {
        let named = (string(port, "/name")?, number(port, "/containerPort")?);
        ports.insert((named.0.to_owned(), named.1));
    }
    found.same("container ports vs. configuration", &ports, &expected);
    let every = [
        clients,
        Some(config.cluster_listen),
        listener.edge.health_address,
    ];
    for address in every.into_iter().flatten() {
        found.expect(address.ip().is_unspecified(), || {
            format!("{address}: unreachable from other pods")
        });
    }

    let service = string(&manifests.set, "/spec/serviceName")?;
    let name = &pod.name;
    found.same("node_id, pod", config.storage.node_id.as_str(), name);
    let peers = config.cluster_listen.port();
    let peer = format!("{name}.{service}:{peers}");
    found.same("cluster_addr", &config.cluster_addr.to_string(), &peer);
    let api = format!("https://{name}.{service}.{NAMESPACE}.svc:{}", port(clients));
    found.same("api_addr", &config.api_addr.to_string(), &api);
    let joins = config.storage.retry_join.iter();
    let joins: BTreeSet<String> = joins.map(|join| join.peer_addr.to_string()).collect();
    let mut all = BTreeSet::new();
    for ordinal in 0..manifests.replicas()? {
        all.insert(format!(
            "{}.{service}:{peers}",
            manifests.pod(ordinal)?.name
        ));
    }
    found.same("retry_join, all pods", &joins, &all);
    let warnings = config.warnings.iter();
    let unexpected = warnings.filter(|warning| !warning.contains("prometheus_address"));
    found.same("warnings", &unexpected.collect::<Vec<_>>(), &Vec::new());
    Ok(ports)
}

/// Checks that every configured path is in the right kind of volume.
fn paths(manifests: &Manifests, pod: &Pod, config: &Config, found: &mut Findings) -> Outcome<()> {
    let (volume, rest) = manifests.find_volume(&config.storage.path)?;
    let claims = list(&manifests.set, "/spec/volumeClaimTemplates");
    let claimed = claims
        .iter()
        .any(|claim| claim["metadata"]["name"] == volume.as_str());
    found.expect(claimed, || {
        format!("data is in {volume}, which is not a persistent volume claim")
    });
    found.expect(rest.components().count() == 1, || {
        format!("data is not in a directory directly below its volume: {rest:?}")
    });
    let ListenerTls::Files(tls) = &config.listeners[0].edge.tls else {
        return Err("clients are served in plain text".to_owned());
    };
    let authority = Path::new(pod.variable("TENURE_CACERT"));
    let files = [
        (tls.cert_file.as_path(), "tls.crt"),
        (tls.key_file.as_path(), "tls.key"),
        (authority, "ca.crt"),
    ];
    for (path, key) in files {
        let (volume, rest) = manifests.find_volume(path)?;
        let secret = &manifests.volume(&volume)?["secret"]["secretName"];
        found.expect(secret == "tenure-tls", || {
            format!("{} is not in the TLS secret", path.display())
        });
        found.same("key of the secret", &rest, &PathBuf::from(key));
    }
    for mount in list(manifests.container(), "/volumeMounts") {
        let data = mount["name"] == volume.as_str();
        let readable = mount["readOnly"] == true;
        found.expect(data != readable, || format!("readOnly is wrong: {mount}"));
    }
    let clients = config.listeners[0].edge.address.tcp();
    let url = format!("https://127.0.0.1:{}", clients.map_or(0, |a| a.port()));
    found.same("TENURE_ADDR", pod.variable("TENURE_ADDR"), &url);
    Ok(())
}

/// Checks that the termination grace period exceeds the server's longest shutdown.
fn grace(manifests: &Manifests, config: &Config, found: &mut Findings) -> Outcome<()> {
    let drains = config
        .listeners
        .iter()
        .map(|listener| listener.edge.limits.drain_max);
    let timeouts = [
        limits::LEADERSHIP_TRANSFER_MS_MAX,
        limits::RUNTIME_SHUTDOWN_MS_MAX,
        LOG_FLUSH_MS_MAX,
    ];
    let drain = drains.max().unwrap_or_default();
    let least = timeouts.iter().sum::<u64>().div_ceil(1000) + drain.as_secs() + CLOSING_SECONDS;
    let container = manifests.container();
    let pause = number(container, "/lifecycle/preStop/sleep/seconds")?;
    let grace = number(manifests.template(), "/spec/terminationGracePeriodSeconds")?;
    found.expect(grace >= least + pause, || {
        format!("a grace of {grace} s is shorter than {least} s after {pause} s of preStop")
    });
    Ok(())
}

/// Checks that services, disruption budgets and scheduling rules select the pods and name existing
/// ports.
fn services(
    manifests: &Manifests,
    ports: &BTreeSet<(String, u64)>,
    found: &mut Findings,
) -> Outcome<()> {
    let named: BTreeMap<&str, u64> = ports.iter().map(|(k, v)| (k.as_str(), *v)).collect();
    let labels = &manifests.template()["metadata"]["labels"];
    let mut selectors = vec![&manifests.set["spec"]["selector"]["matchLabels"]];
    let affinity = "/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution";
    let apart = list(manifests.template(), affinity);
    let by_machine = apart
        .iter()
        .any(|term| term["topologyKey"] == "kubernetes.io/hostname");
    found.expect(by_machine, || {
        "podAntiAffinity: two pods may run on one machine".to_owned()
    });
    let spreads = apart.iter();
    let spreads = spreads.chain(list(
        manifests.template(),
        "/spec/topologySpreadConstraints",
    ));
    selectors.extend(spreads.map(|term| &term["labelSelector"]["matchLabels"]));
    let budgets = manifests.kind("PodDisruptionBudget");
    selectors.extend(budgets.map(|one| &one["spec"]["selector"]["matchLabels"]));
    for service in manifests.kind("Service") {
        selectors.push(&service["spec"]["selector"]);
        for port in list(service, "/spec/ports") {
            let target = string(port, "/targetPort")?;
            let number = number(port, "/port")?;
            // The service and container ports must be equal, because addresses refer to pods and
            // services interchangeably.
            found.same(
                "Service: port, targetPort",
                &Some(&number),
                &named.get(target),
            );
        }
    }
    for selector in selectors {
        found.same("selector, labels of the pods", selector, labels);
    }
    let headless = manifests.resource("Service", string(&manifests.set, "/spec/serviceName")?)?;
    found.same(
        "clusterIP",
        &headless["spec"]["clusterIP"],
        &Value::from("None"),
    );
    let early = &headless["spec"]["publishNotReadyAddresses"];
    found.same("publishNotReadyAddresses", early, &Value::from(true));
    let clients = manifests.resource("Service", "tenure")?;
    found.expect(clients["spec"]["publishNotReadyAddresses"] != true, || {
        "clients are sent to sealed pods".to_owned()
    });
    Ok(())
}

/// Checks that each probe queries the right health service, with a timeout longer than the server's
/// disk check.
fn probes(manifests: &Manifests, found: &mut Findings) -> Outcome<()> {
    let ports = list(manifests.container(), "/ports").iter();
    let mut health = ports.filter(|port| port["name"] == "health");
    let health = health.next().map(|port| &port["containerPort"]);
    for (probe, service) in PROBES {
        let probe_at = &manifests.container()[probe];
        found.same(
            &format!("{probe}: port"),
            &probe_at["grpc"].get("port"),
            &health,
        );
        let actual_service = string(probe_at, "/grpc/service")?;
        found.same(&format!("{probe}: service"), actual_service, service);
        let timeout_ms = number(probe_at, "/timeoutSeconds")? * 1_000;
        found.expect(timeout_ms > limits::DISK_PROBE_MS_MAX, || {
            format!("{probe}: its {timeout_ms} ms timeout expires before the disk check's")
        });
    }
    let liveness = &manifests.container()["livenessProbe"];
    let tolerance = number(liveness, "/periodSeconds")? * number(liveness, "/failureThreshold")?;
    found.expect(tolerance >= DISK_STALL_SECONDS, || {
        format!("livenessProbe: restarts after {tolerance} s of a stalled disk")
    });
    Ok(())
}

/// Each probe and the health service that it must query.
pub const PROBES: [(&str, &str); 3] = [
    ("startupProbe", SERVICE_LIVE),
    ("livenessProbe", SERVICE_LIVE),
    ("readinessProbe", SERVICE_READY),
];
