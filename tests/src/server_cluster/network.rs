//! A private network for partition tests. Each node has its own network namespace and address. A
//! bridge in a separate namespace connects them, so the host's packet filters do not interfere.
//!
//! A link is cut silently and in one direction, by a neighbour entry that points to an unused MAC
//! address. Clients are also attached to the bridge, and can reach every node during a partition.
//!
//! Requires root and `ip` (Debian package iproute2). The network is deleted on drop.

use std::net::{IpAddr, Ipv4Addr};

use super::Outcome;

/// A locally administered MAC address that no interface has.
const UNUSED_MAC: &str = "02:00:00:00:00:01";

/// The network identity of one node.
#[derive(Clone, Debug)]
pub struct Host {
    /// The IP address.
    pub ip: IpAddr,
    /// The network namespace.
    pub namespace: String,
}

impl Host {
    /// Returns a command prefix that runs a program in this namespace. It execs the program, so
    /// signals reach the node directly.
    pub fn launcher(&self) -> Vec<String> {
        ["ip", "netns", "exec", &self.namespace]
            .map(str::to_owned)
            .to_vec()
    }
}

/// A set of network namespaces and their links.
#[derive(Debug)]
pub struct Network {
    name: String,
    subnet: [u8; 3],
    hosts: Vec<Host>,
}

/// Returns whether this process may create network and mount namespaces. In an ordinary container,
/// even root may not.
pub fn can_create_networks() -> bool {
    tenure_testing::require_system_tier("namespaces");

    let mut probe = crate::command("unshare");
    let probed = probe.args(["--net", "--mount", "true"]).output();
    probed.is_ok_and(|output| output.status.success())
}

impl Network {
    /// Creates a network with `hosts` hosts.
    pub fn new(hosts: usize) -> Outcome<Self> {
        let pid = std::process::id();
        let mut network = Self {
            name: format!("tn{pid}"),
            subnet: free_subnet(pid)?,
            hosts: Vec::new(),
        };
        network.build(hosts).map(|()| network)
    }

    fn build(&mut self, hosts: usize) -> Outcome<()> {
        let bridge_namespace = format!("{}-hub", self.name);
        run_ip(&format!("netns add {bridge_namespace}"))?;
        run_ip(&format!("-n {bridge_namespace} link add br0 type bridge"))?;
        run_ip(&format!("-n {bridge_namespace} link set br0 up"))?;
        for index in 0..hosts {
            let namespace = format!("{}-{index}", self.name);
            run_ip(&format!("netns add {namespace}"))?;
            let address = self.address(index as u8 + 1);
            self.hosts.push(Host {
                ip: IpAddr::V4(address),
                namespace: namespace.clone(),
            });
            run_ip(&format!(
                "-n {bridge_namespace} link add p{index} type veth peer name eth0 netns {namespace}"
            ))?;
            run_ip(&format!(
                "-n {bridge_namespace} link set p{index} master br0 up"
            ))?;
            run_ip(&format!("-n {namespace} address add {address}/24 dev eth0"))?;
            run_ip(&format!("-n {namespace} link set eth0 up"))?;
            run_ip(&format!("-n {namespace} link set lo up"))?;
        }
        // The clients' interface, in the test's own namespace.
        let (client_interface, host_address) = (&self.name, self.address(254));
        run_ip(&format!(
            "-n {bridge_namespace} link add clients type veth peer name {client_interface} netns {}",
            std::process::id()
        ))?;
        run_ip(&format!(
            "-n {bridge_namespace} link set clients master br0 up"
        ))?;
        run_ip(&format!(
            "address add {host_address}/24 dev {client_interface}"
        ))?;
        run_ip(&format!("link set {client_interface} up")).map(drop)
    }

    fn address(&self, host: u8) -> Ipv4Addr {
        let [a, b, c] = self.subnet;
        Ipv4Addr::new(a, b, c, host)
    }

    /// Returns the hosts.
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Drops all packets from `from` to `to`.
    pub fn cut(&self, from: usize, to: usize) -> Outcome<()> {
        let (namespace, to) = self.link(from, to)?;
        run_ip(&format!(
            "-n {namespace} neighbour replace {to} lladdr {UNUSED_MAC} dev eth0 nud permanent"
        ))
        .map(drop)
    }

    /// Restores the link from `from` to `to`.
    pub fn heal(&self, from: usize, to: usize) -> Outcome<()> {
        let (namespace, to) = self.link(from, to)?;
        run_ip(&format!("-n {namespace} neighbour delete {to} dev eth0")).map(drop)
    }

    fn link(&self, from: usize, to: usize) -> Outcome<(&str, IpAddr)> {
        let host = |index: usize| {
            let found = self.hosts.get(index);
            found.ok_or_else(|| format!("there is no host {index}"))
        };
        Ok((&host(from)?.namespace, host(to)?.ip))
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        // Links are deleted with their namespace, which exists until its last process exits.
        let _ = run_ip(&format!("link delete {}", self.name));
        for host in &self.hosts {
            let _ = run_ip(&format!("netns delete {}", host.namespace));
        }
        let _ = run_ip(&format!("netns delete {}-hub", self.name));
    }
}

/// Finds a subnet with no route on this machine, since a concurrent run may be using the first
/// choice. All of 198.18.0.0/15 is reserved for testing.
fn free_subnet(pid: u32) -> Outcome<[u8; 3]> {
    for number in pid..pid + 512 {
        let [a, b, c] = [198, 18 | (number >> 8) as u8 & 1, number as u8];
        if run_ip(&format!("route show {a}.{b}.{c}.0/24"))?.is_empty() {
            return Ok([a, b, c]);
        }
    }
    Err("no subnet is free".to_owned())
}

/// Runs `ip` with these arguments and returns its output.
fn run_ip(arguments: &str) -> Outcome<String> {
    let output = crate::command("ip").args(arguments.split(' ')).output();
    let output =
        output.map_err(|error| format!("failed to run `ip` (install iproute2): {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("ip {arguments}: {}", stderr.trim()))
}
