//! Measures what namespaces cost a request. Each contender has a cluster of its own. They take turns
//! in short rounds, so that changes in the machine's speed affect them alike.

use std::{
    num::NonZeroUsize,
    path::{Path, PathBuf},
    time::Duration,
};

use bytes::Bytes;
use serde_json::json;
use tempfile::TempDir;
use tenure_tests::server_cluster::{Outcome, ServerOptions, tenure_binary};

use super::temp_dir;
use crate::{
    closed_loop::{Repeat, Window, measure},
    operation::TargetNode,
    report::Report,
    request::{Connection, Request, string_at},
    sample::{Sample, median},
    tenure::Tenure,
};

/// The root's target rate, as a share of the baseline's.
const ROOT_TARGET: f64 = 0.95;
/// A tenant's target rate, as a share of the root's.
const TENANT_TARGET: f64 = 0.9;
const CLIENTS: usize = 64;
const WINDOW: Window = Window {
    warm_up: Duration::from_millis(100),
    measured: Duration::from_millis(300),
};

/// Options of the namespace benchmark.
#[derive(Debug, clap::Args)]
pub struct Arguments {
    /// Also compare the root namespace with this `tenure` binary, such as one without namespaces
    #[arg(long)]
    baseline: Option<PathBuf>,
    /// Add this many idle namespaces to the clusters of the root and the tenant
    #[arg(long, default_value = "0")]
    namespaces: usize,
    /// Number of rounds, of 300 ms for each cluster
    #[arg(long, default_value = "101")]
    rounds: NonZeroUsize,
}

#[derive(Clone, Copy)]
enum Workload {
    Read,
    Login,
}

/// A cluster, and the namespace that takes its load.
struct Contender {
    name: &'static str,
    /// The target rate, as a share of the previous contender's.
    target: f64,
    tenure: Tenure,
    /// The namespace's path, which starts the path of each request.
    prefix: &'static str,
    token: String,
    credentials: Bytes,
    _directory: TempDir,
}

/// Measures kv reads and AppRole logins over HTTP.
///
/// # Errors
/// Fails if a request fails or a target is missed.
pub async fn run(arguments: Arguments, dir: &Path) -> Outcome<()> {
    let mut contenders = Vec::new();
    for (name, binary, prefix, target) in [
        ("baseline", arguments.baseline, "", 0.0),
        ("root", Some(tenure_binary()?), "", ROOT_TARGET),
        ("tenant", Some(tenure_binary()?), "shop/", TENANT_TARGET),
    ] {
        if let Some(binary) = binary {
            contenders.push(Contender::start(dir, binary, name, prefix, target).await?);
        }
    }

    for contender in contenders.iter_mut().filter(|one| one.name != "baseline") {
        create_many(&mut contender.tenure, arguments.namespaces).await?;
    }

    let mut report = Report::default();
    for (table, workload) in [("kv reads", Workload::Read), ("logins", Workload::Login)] {
        let mut samples = vec![Vec::new(); contenders.len()];
        for round in 0..arguments.rounds.get() {
            for turn in 0..contenders.len() {
                let index = (round + turn) % contenders.len();
                samples[index].push(contenders[index].measure(workload).await?);
            }
        }

        report.start_table(table, &["", "Per second (p99)", "Ratio to the row above"]);
        add_rows(&mut report, &contenders, &samples);
    }

    report.finish(None)
}

fn add_rows(report: &mut Report, contenders: &[Contender], samples: &[Vec<Sample>]) {
    let mut previous: &[Sample] = &[];

    for (contender, rounds) in contenders.iter().zip(samples) {
        let pairs = rounds.iter().zip(previous);
        let ratio = median(pairs.map(|(own, other)| own.rate / other.rate));
        previous = rounds;

        report.add_row(&[
            contender.name.to_owned(),
            Sample::median(rounds).to_string(),
            ratio.map_or_else(String::new, |ratio| format!("{ratio:.3}")),
        ]);

        if let Some(ratio) = ratio {
            let target = format!("a ratio of {}", contender.target);
            report.check_target(contender.name, &target, ratio >= contender.target);
        }
    }
}

impl Contender {
    async fn start(
        dir: &Path,
        binary: PathBuf,
        name: &'static str,
        prefix: &'static str,
        target: f64,
    ) -> Outcome<Self> {
        let directory = temp_dir(dir)?;
        let options = ServerOptions {
            binary,
            ..Tenure::options(3, false)?
        };

        let mut tenure = Tenure::start_with(directory.path(), options).await?;
        let (token, credentials) = set_up(&mut tenure, prefix).await?;

        Ok(Self {
            name,
            target,
            tenure,
            prefix,
            token,
            credentials,
            _directory: directory,
        })
    }

    async fn measure(&mut self, workload: Workload) -> Outcome<Sample> {
        let endpoint = self.tenure.http_endpoint(TargetNode::Active).await?;
        let (path, token, body, expected) = match workload {
            Workload::Read => ("kv/data/app", self.token.as_str(), None, "password"),
            Workload::Login => {
                let body = Some(&self.credentials);
                ("auth/approle/login", "", body, "client_token")
            }
        };

        let mut workers = Vec::new();
        for _ in 0..CLIENTS {
            let mut connection = Connection::open(&endpoint).await?;
            let path = [self.prefix, path].concat();
            let token = token.to_owned();
            let body = body.cloned();

            workers.push(Repeat(async move || {
                let request = Request::new(&path, &token, body.clone()).expecting(expected);
                connection.send(&request).await.map(drop)
            }));
        }

        let sample = measure(workers, WINDOW).await?;
        match &sample.first_failure {
            Some(reason) => Err(format!("{}: {reason}", self.name)),
            None => Ok(sample),
        }
    }
}

/// Creates the namespace, a secret and a role. Returns a token of the role, and its login request.
async fn set_up(tenure: &mut Tenure, prefix: &str) -> Outcome<(String, Bytes)> {
    let mut connection = Connection::open(&tenure.http_endpoint(TargetNode::Active).await?).await?;
    let root = tenure.keys.root.expose();

    if let Some(name) = prefix.strip_suffix('/') {
        create(&mut connection, root, name).await?;
    }

    let policy = r#"path "kv/*" { capabilities = ["read"] }"#;
    for (path, body) in [
        ("sys/mounts/kv", json!({"type": "kv-v2"})),
        ("kv/data/app", json!({"data": {"password": "example"}})),
        ("sys/policies/acl/app", json!({"policy": policy})),
        ("sys/auth/approle", json!({"type": "approle"})),
        ("auth/approle/role/app", json!({"token_policies": "app"})),
        ("auth/approle/role/app/role-id", json!({"role_id": "app"})),
    ] {
        let request = Request::post(&[prefix, path].concat(), root, &body);
        connection.send(&request).await?;
    }

    let path = format!("{prefix}auth/approle/role/app/secret-id");
    let issued = connection
        .json(&Request::post(&path, root, &json!({})))
        .await?;
    let secret_id = string_at(&issued, "/data/secret_id")?;
    let credentials = json!({"role_id": "app", "secret_id": secret_id});

    let login = Request::post(&format!("{prefix}auth/approle/login"), "", &credentials);
    let token = string_at(&connection.json(&login).await?, "/auth/client_token")?;

    Ok((token, credentials.to_string().into()))
}

/// Creates `count` namespaces, each with a kv mount.
pub(super) async fn create_many(tenure: &mut Tenure, count: usize) -> Outcome<()> {
    let mut connection = Connection::open(&tenure.http_endpoint(TargetNode::Active).await?).await?;
    let root = tenure.keys.root.expose();

    for index in 0..count {
        let name = format!("team-{index}");
        create(&mut connection, root, &name).await?;

        let path = format!("{name}/sys/mounts/kv");
        let mount = Request::post(&path, root, &json!({"type": "kv-v2"}));
        connection.send(&mount).await?;
    }

    Ok(())
}

async fn create(connection: &mut Connection, root: &str, name: &str) -> Outcome<()> {
    let request = Request::post(&format!("sys/namespaces/{name}"), root, &json!({}));
    connection.send(&request).await.map(drop)
}
