//! A cluster under measurement, with the setup requests and commands that the rows share.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde_json::{Value, json};
use tenure_tests::server_cluster::{Outcome, tenure_binary};
use tokio::task::spawn_blocking;

use crate::{
    bulk::send_all,
    cpu_clock,
    http_cluster::{Certificates, Cluster, Product, Program},
    request::Request,
};

/// The value of the field `password` in every secret.
pub const PASSWORD: &str = "0123456789abcdef0123456789abcdef";

/// A running cluster.
pub struct Server {
    pub cluster: Cluster,
    /// The working directory of commands.
    dir: PathBuf,
    /// The CA certificate, if the cluster uses TLS.
    ca_file: Option<PathBuf>,
}

/// The result of a successful command.
pub struct Finished {
    pub output: String,
    pub cpu_ms: f64,
}

impl Server {
    /// Starts one Tenure node with kv version 2 at `kv/`.
    pub async fn start_with_kv(dir: &Path, certificates: Option<&Certificates>) -> Outcome<Self> {
        let server = Self::start(&tenure()?, dir, 1, certificates).await?;

        let mount = json!({ "type": "kv", "options": { "version": "2" } });
        server.write("sys/mounts/kv", mount).await?;
        Ok(server)
    }

    /// Starts Tenure, and then a peer with as many nodes.
    pub async fn start_beside(
        product: Product,
        path: &Path,
        dir: &Path,
        nodes: usize,
    ) -> Outcome<[Self; 2]> {
        let path = path.to_owned();

        Ok([
            Self::start(&tenure()?, dir, nodes, None).await?,
            Self::start(&Program { product, path }, dir, nodes, None).await?,
        ])
    }

    async fn start(
        program: &Program,
        dir: &Path,
        nodes: usize,
        certificates: Option<&Certificates>,
    ) -> Outcome<Self> {
        Ok(Self {
            cluster: Cluster::start_nodes(program, dir, nodes, certificates).await?,
            dir: dir.to_owned(),
            ca_file: certificates.map(Certificates::ca_file),
        })
    }

    /// Sends a GET request as root, and returns the response.
    pub async fn read(&self, path: &str) -> Outcome<Value> {
        let request = Request::get(path, &self.cluster.root);
        Ok(self.send([request]).await?.remove(0))
    }

    /// Sends a POST request as root, and returns the response.
    pub async fn write(&self, path: &str, body: Value) -> Outcome<Value> {
        Ok(self.write_all([(path, body)]).await?.remove(0))
    }

    /// Sends POST requests concurrently as root, and returns the responses in the same order.
    pub async fn write_all(
        &self,
        writes: impl IntoIterator<Item = (impl AsRef<str>, Value)>,
    ) -> Outcome<Vec<Value>> {
        let requests = writes
            .into_iter()
            .map(|(path, body)| Request::post(path.as_ref(), &self.cluster.root, &body));

        self.send(requests).await
    }

    async fn send(&self, requests: impl IntoIterator<Item = Request<'_>>) -> Outcome<Vec<Value>> {
        let responses = send_all(&self.cluster.active().await?.api, requests).await;
        responses.map_err(|error| format!("{}: {error}", self.cluster.product.name()))
    }

    /// Fails unless the list at `path` has `expected` keys.
    pub async fn check_key_count(&self, path: &str, expected: usize) -> Outcome<()> {
        let list = self.read(&format!("{path}?list=true")).await?;
        let found = list["data"]["keys"].as_array().map_or(0, Vec::len);

        if found != expected {
            let name = self.cluster.product.name();
            return Err(format!("{name}: {path} has {found} keys, not {expected}"));
        }
        Ok(())
    }

    /// Writes secrets with [`PASSWORD`] at these API paths.
    pub async fn write_secrets(&self, paths: &[impl AsRef<str>]) -> Outcome<()> {
        let secret = json!({ "data": { "password": PASSWORD } });
        let writes = paths.iter().map(|path| (path, secret.clone()));

        self.write_all(writes).await.map(drop)
    }

    /// Mounts `pki/` with a P-256 CA, and the role `web` for keys of this type.
    pub async fn set_up_pki(&self, key_type: &str) -> Outcome<()> {
        let ca = json!({ "common_name": "Root", "key_type": "ec", "ttl": "700h" });
        let role = json!({ "allow_any_name": true, "key_type": key_type, "ttl": "24h" });

        for (path, body) in [
            ("sys/mounts/pki", json!({ "type": "pki" })),
            ("pki/root/generate/internal", ca),
            ("pki/roles/web", role),
        ] {
            self.write(path, body).await?;
        }
        Ok(())
    }

    /// Writes a file into the commands' working directory.
    pub fn write_file(&self, name: &str, contents: &str) -> Outcome<()> {
        fs::write(self.dir.join(name), contents).map_err(|error| format!("{name}: {error}"))
    }

    /// Removes a file from the commands' working directory, and returns its contents.
    pub fn take_file(&self, name: &str) -> Outcome<String> {
        let path = self.dir.join(name);
        let failed = |error: io::Error| format!("{name}: {error}");

        let contents = fs::read_to_string(&path).map_err(failed)?;
        fs::remove_file(path).map_err(failed)?;
        Ok(contents)
    }

    /// Returns a command whose environment selects the first node and the root token.
    pub fn command(&self, program: &Path) -> Outcome<Command> {
        let program = std::path::absolute(program).map_err(|error| error.to_string())?;
        let address = self.cluster.nodes[0].api.address;
        let scheme = self.ca_file.as_ref().map_or("http", |_| "https");

        let mut command = tenure_tests::command(program);
        command
            .current_dir(&self.dir)
            .env("TENURE_ADDR", format!("{scheme}://{address}"))
            .env("TENURE_TOKEN", &self.cluster.root)
            .envs(self.ca_file.iter().map(|file| ("TENURE_CACERT", file)))
            .stdin(Stdio::null());
        Ok(command)
    }

    /// Like [`Self::command`], for `tenure` with these arguments.
    pub fn tenure_command(&self, arguments: &[&str]) -> Outcome<Command> {
        let mut command = self.command(&tenure_binary()?)?;
        command.args(arguments);
        Ok(command)
    }
}

fn tenure() -> Outcome<Program> {
    Ok(Program {
        product: Product::Tenure,
        path: tenure_binary()?,
    })
}

/// Runs a command that must succeed. No other child process may be reaped meanwhile, because its
/// CPU time would be included.
pub async fn run_command(mut command: Command) -> Outcome<Finished> {
    let first_argument = command.get_args().next().unwrap_or_default().display();
    let name = format!("{} {first_argument}", command.get_program().display());

    let cpu_before = cpu_clock::exited_children_time()?;
    let output = spawn_blocking(move || command.output()).await;
    let cpu_time = cpu_clock::exited_children_time()? - cpu_before;

    let output = output.map_err(io::Error::other).flatten();
    let output = output.map_err(|error| format!("failed to run `{name}`: {error}"))?;
    if !output.status.success() {
        let error = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`{name}` failed with {}: {error}", output.status));
    }

    Ok(Finished {
        output: String::from_utf8_lossy(&output.stdout).into_owned(),
        cpu_ms: cpu_time.as_secs_f64() * 1_000.0,
    })
}
