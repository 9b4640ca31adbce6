//! Runs the manifests' pods as local processes, imitating the kubelet. Pods keep their ports, and
//! each has its own loopback address. When run as root, it also applies the manifests' user and
//! volume ownership.

use std::fs::{self, Permissions};
use std::io::{Read, Write};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::fs::{PermissionsExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use serde_json::Value;
use tenure_client::{Client, Health};
use tenure_tests::ports::loopback;
use tenure_tests::server_cluster::{TestCa, WAIT_TIMEOUT, tenure_binary, wait_until};
use tenure_tests::{Process, Scenario};

use super::arguments::config_path;
use super::checks::PROBES;
use super::files::{Files, Manifests, NAMESPACE, Pod, array_at, number_at, string_at};
use crate::{TestResult, run_with_input};

/// The keys that initialization returned.
pub struct Keys {
    shares: Vec<String>,
    root: String,
}

/// The user and group of the processes, and the group that owns the volumes.
struct User {
    uid: u32,
    gid: u32,
    fs_group: u32,
}

/// The running pods.
pub struct Pods {
    manifests: Manifests,
    pods: Vec<Pod>,
    processes: Vec<Option<Process>>,
    /// Set only when the test runs as root.
    user: Option<User>,
    binary: PathBuf,
    dir: PathBuf,
    logs: PathBuf,
    start_count: usize,
}

/// Returns a pod's loopback address, which no other test process uses (see `tenure_tests::ports`).
fn pod_ip(index: usize) -> IpAddr {
    match loopback() {
        IpAddr::V4(test_ip) => {
            let [a, b, c, d] = test_ip.octets();
            let high_bits = [64, 128, 192][index % 3];
            IpAddr::V4(Ipv4Addr::new(a, high_bits | (b & 63), c, d))
        }
        other => other,
    }
}

impl Pods {
    /// Populates the volumes and starts all pods at once, as `podManagementPolicy: Parallel` does.
    pub fn start(scenario: &Scenario, files: &Files) -> TestResult<Self> {
        let manifests = Manifests::parse(files)?;
        let pods: TestResult<Vec<Pod>> =
            (0..manifests.replicas()?).map(|i| manifests.pod(i)).collect();
        let security = &manifests.template()["spec"]["securityContext"];
        let id = |key: &str| TestResult::Ok(number_at(security, key)? as u32);
        let user = if rustix::process::geteuid().is_root() {
            Some(User {
                uid: id("/runAsUser")?,
                gid: id("/runAsGroup")?,
                fs_group: id("/fsGroup")?,
            })
        } else {
            None
        };
        let dir = scenario.dir().to_owned();
        // The pods' user must be able to reach the volumes and the binary.
        fs::set_permissions(&dir, Permissions::from_mode(0o711))?;
        let mut binary = tenure_binary()?;
        if user.is_some() {
            let copy = dir.join("tenure");
            fs::copy(&binary, &copy)?;
            binary = copy;
        }
        let pods = pods?;
        let mut started = Self {
            processes: pods.iter().map(|_| None).collect(),
            manifests,
            pods,
            user,
            binary,
            dir,
            logs: scenario.logs(),
            start_count: 0,
        };
        let ca = TestCa::new()?;
        for index in 0..started.len() {
            started.fill_volumes(index, &ca)?;
        }
        for index in 0..started.len() {
            started.launch(index)?;
        }
        Ok(started)
    }

    /// Returns the number of pods.
    pub fn len(&self) -> usize {
        self.pods.len()
    }

    fn pod_dir(&self, index: usize) -> PathBuf {
        self.dir.join(&self.pods[index].name)
    }

    /// Replaces the pod's addresses and paths in `text` with local ones.
    fn localize(&self, index: usize, text: &str) -> TestResult<String> {
        let service = string_at(&self.manifests.stateful_set, "/spec/serviceName")?;
        let mut text = text.to_owned();
        for (other, pod) in self.pods.iter().enumerate() {
            let name = format!("{}.{service}", pod.name);
            for name in [format!("{name}.{NAMESPACE}.svc"), name] {
                text = text.replace(&name, &pod_ip(other).to_string());
            }
        }
        for local_host in ["[::]", "127.0.0.1"] {
            text = text.replace(local_host, &format!("<{local_host}>"));
        }
        for local_host in ["<[::]>", "<127.0.0.1>"] {
            text = text.replace(local_host, &pod_ip(index).to_string());
        }
        for (path, volume) in self.manifests.mounts()? {
            let dir = self.pod_dir(index).join(volume);
            text = text.replace(&path.display().to_string(), &dir.display().to_string());
        }
        Ok(text)
    }

    /// Creates a pod's volumes: an empty claim, the TLS secret and the config map.
    fn fill_volumes(&self, index: usize, ca: &TestCa) -> TestResult {
        for volume in self.manifests.mounts()?.into_values() {
            let dir = self.pod_dir(index).join(volume);
            fs::create_dir_all(&dir)?;
            // Like `fsGroup`, make the volume owned by root and writable by the group.
            self.set_ownership(&dir, 0o2770)?;
        }
        let secret = self.pod_dir(index).join("tls");
        let staging = self.pod_dir(index).join("made");
        let (certificate, key) = ca.issue_server_certificate(&staging, pod_ip(index))?;
        fs::write(secret.join("ca.crt"), ca.pem())?;
        fs::rename(certificate, secret.join("tls.crt"))?;
        fs::rename(key, secret.join("tls.key"))?;
        for file in ["ca.crt", "tls.crt", "tls.key"] {
            self.set_ownership(&secret.join(file), 0o440)?;
        }
        let config = config_path(&self.pods[index])?;
        let content = self.localize(index, self.manifests.config_text(&config)?)?;
        let config = self.localize(index, &config.display().to_string())?;
        fs::write(&config, content)?;
        self.set_ownership(Path::new(&config), 0o444)
    }

    fn set_ownership(&self, path: &Path, mode: u32) -> TestResult {
        if let Some(user) = &self.user {
            chown(path, None, Some(user.fs_group))?;
        }
        Ok(fs::set_permissions(path, Permissions::from_mode(mode))?)
    }

    /// Returns a command with a pod's environment and user.
    fn command(&self, index: usize) -> TestResult<Command> {
        let mut command = tenure_tests::command(&self.binary);
        command.current_dir("/");
        for (name, value) in &self.pods[index].environment {
            command.env(name, self.localize(index, value)?);
        }
        if let Some(user) = &self.user {
            // No supplementary groups are set, because the volumes' group is the primary group.
            command.uid(user.uid).gid(user.gid);
        }
        Ok(command)
    }

    /// Starts a pod's process.
    pub fn launch(&mut self, index: usize) -> TestResult {
        let mut command = self.command(index)?;
        for word in &self.pods[index].arguments {
            command.arg(self.localize(index, word)?);
        }
        self.start_count += 1;
        let log = format!("{}.{}", self.pods[index].name, self.start_count);
        let process = Process::spawn(command, &self.logs, &log)?;
        self.processes[index] = Some(process);
        Ok(())
    }

    /// Sends SIGTERM and waits as long as Kubernetes would.
    pub fn stop(&mut self, index: usize) -> TestResult<ExitStatus> {
        let grace = number_at(self.manifests.template(), "/spec/terminationGracePeriodSeconds")?;
        let pause = number_at(self.manifests.container(), "/lifecycle/preStop/sleep/seconds")?;
        let process = self.processes[index].as_mut().ok_or("the pod is not running")?;
        process.terminate();
        Ok(process.wait_exit(Duration::from_secs(grace - pause))?)
    }

    /// Runs the CLI in a pod, like `kubectl exec`. Returns the exit code and the output.
    pub fn run_cli(
        &self,
        index: usize,
        args: &[&str],
        input: &str,
    ) -> TestResult<(Option<i32>, String)> {
        self.run_cli_with_token(index, args, input, None)
    }

    fn run_cli_with_token(
        &self,
        index: usize,
        args: &[&str],
        input: &str,
        token: Option<&str>,
    ) -> TestResult<(Option<i32>, String)> {
        let mut command = self.command(index)?;
        if let Some(token) = token {
            command.env("TENURE_TOKEN", token);
        }
        let result = run_with_input(command.args(args), input)?;
        let mut output = String::from_utf8_lossy(&result.stdout).into_owned();
        if !result.status.success() {
            output.push_str(&String::from_utf8_lossy(&result.stderr));
        }
        Ok((result.status.code(), output))
    }

    /// Waits until every port in the manifests has a listener, and checks the metrics port.
    pub async fn check_ports(&mut self) -> TestResult {
        let ports = array_at(self.manifests.container(), "/ports").to_vec();
        for (index, process) in self.processes.iter_mut().enumerate() {
            for port in &ports {
                let socket_address =
                    SocketAddr::new(pod_ip(index), number_at(port, "/containerPort")? as u16);
                wait_until(&format!("{socket_address} listens"), WAIT_TIMEOUT, async || {
                    if let Some(process) = process.as_mut()
                        && let Some(exit) = process.exited()
                    {
                        return Ok(Err(failure!(
                            "the pod exited: {exit}\n{}",
                            process.log_tail(20)
                        )));
                    }
                    TcpStream::connect(socket_address).map(|_| Ok(()))
                })
                .await??;
                if port["name"] == "metrics" {
                    let metrics = fetch_metrics(socket_address)?;
                    ensure!(metrics.contains("tenure_unsealed"), "{metrics}");
                }
            }
        }
        Ok(())
    }

    /// Waits until each probe in the manifests returns the expected status.
    pub async fn check_probes(&self, index: usize, ready: bool) -> TestResult {
        for (probe, _) in PROBES {
            let grpc_probe = &self.manifests.container()[probe]["grpc"];
            let service = string_at(grpc_probe, "/service")?;
            let url = format!("http://{}:{}", pod_ip(index), number_at(grpc_probe, "/port")?);
            let client = Client::builder().address(url).build()?;
            let expected = if probe == "readinessProbe" && !ready {
                Health::NotServing
            } else {
                Health::Serving
            };
            let label = format!("{}: {probe} gets {expected:?}", self.pods[index].name);
            wait_until(&label, WAIT_TIMEOUT, async || match client.health(service).await {
                Ok(health) if health == expected => Ok(()),
                other => Err(failure!("{other:?}")),
            })
            .await?;
        }
        Ok(())
    }

    /// Initializes the cluster in the first pod.
    pub fn init(&self) -> TestResult<Keys> {
        let (code, output) = self.run_cli(0, &["operator", "init", "-format=json"], "")?;
        ensure!(code == Some(0), "init: {output}");
        let created: Value = serde_json::from_str(&output)?;
        let shares = array_at(&created, "/unseal_keys_b64").iter();
        Ok(Keys {
            shares: shares.filter_map(Value::as_str).map(str::to_owned).collect(),
            root: string_at(&created, "/root_token")?.to_owned(),
        })
    }

    /// Submits shares until the pod is unsealed.
    pub async fn unseal(&self, index: usize, keys: &Keys) -> TestResult {
        // A new node must first find the cluster through `retry_join`.
        wait_until(&format!("pod {index} is unsealed"), WAIT_TIMEOUT, async || {
            for share in &keys.shares[..3] {
                let (code, output) = self.run_cli(index, &["operator", "unseal", "-"], share)?;
                ensure!(code == Some(0), "{output}");
            }
            let (code, output) = self.run_cli(index, &["status"], "")?;
            ensure!(code == Some(0), "{output}");
            Ok(())
        })
        .await?;
        Ok(())
    }

    fn peers(&self, keys: &Keys) -> TestResult<Value> {
        let args = ["operator", "raft", "list-peers", "-format=json"];
        let (code, output) = self.run_cli_with_token(0, &args, "", Some(&keys.root))?;
        ensure!(code == Some(0), "{output}");
        Ok(serde_json::from_str(&output)?)
    }

    /// Returns the index of the active pod.
    pub fn active(&self, keys: &Keys) -> TestResult<usize> {
        let peers = self.peers(keys)?;
        let mut servers = array_at(&peers, "/data/config/servers").iter();
        let active = servers.find(|peer| peer["active"] == true).ok_or("none is active")?;
        let found = self.pods.iter().position(|pod| active["node_id"] == *pod.name);
        found.ok_or_else(|| failure!("{active} is not a pod"))
    }

    /// Waits until every pod is an unsealed voter with the expected name and address.
    pub async fn wait_all_voters(&self, keys: &Keys) -> TestResult {
        wait_until("all pods are voters", WAIT_TIMEOUT, async || {
            let peers = self.peers(keys)?;
            let peers = array_at(&peers, "/data/config/servers");
            ensure!(peers.len() == self.len(), "{peers:?}");
            for (index, pod) in self.pods.iter().enumerate() {
                let member = peers.iter().find(|peer| peer["node_id"] == *pod.name);
                let member = member.ok_or_else(|| format!("{} is not a member", pod.name))?;
                let cluster_addr = self.localize(index, pod.variable("TENURE_CLUSTER_ADDR"))?;
                let is_expected = member["voter"] == true
                    && member["sealed"] == false
                    && cluster_addr == format!("https://{}", string_at(member, "/address")?);
                ensure!(is_expected, "{member}");
            }
            Ok(())
        })
        .await?;
        Ok(())
    }
}

fn fetch_metrics(socket_address: SocketAddr) -> TestResult<String> {
    let mut stream = TcpStream::connect(socket_address)?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    let request = b"GET /metrics HTTP/1.1\r\nHost: tenure\r\nConnection: close\r\n\r\n";
    stream.write_all(request)?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}
