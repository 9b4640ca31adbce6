//! `tenure server -dev-cluster`: runs three ordinary server processes on loopback, and sets them up
//! through the API as an operator would.

mod node;

use std::{
    fs::Permissions, net::SocketAddr, os::unix::fs::PermissionsExt, path::Path, time::Duration,
};

use futures_util::future::select_all;
use tenure_client::{
    Client, InitKeys, Secret,
    proto::{CreateTokenRequest, MemberRole, MountRequest},
};
use tenure_edge::signals::Signals;
use tokio::time::{sleep, timeout};

use self::node::Node;
use crate::{
    console::Console,
    env::Env,
    failure::{Failure, code},
    token_file,
};

/// How long the setup may take, on a slow or busy machine.
const SETUP_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Options of a dev cluster.
pub(crate) struct Options {
    /// API address of the first node. The other nodes get free ports.
    pub address: SocketAddr,
    /// The root token; a random one by default.
    pub root_token: Option<String>,
    /// Whether to write the root token to the token file.
    pub store_token: bool,
    /// Additional flags of each server.
    pub node_flags: Vec<String>,
}

/// Runs the cluster until SIGINT, SIGTERM or SIGHUP, then stops the nodes and deletes their data.
pub(crate) fn run(options: &Options) -> Result<u8, Failure> {
    // Each node receives a parent-death signal when the thread that spawned it exits, so the nodes
    // must be spawned from the main thread.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| failed("start the runtime", error))?;

    runtime.block_on(async {
        let mut signals = Signals::listen().map_err(|error| failed("handle signals", error))?;
        let directory = tempfile::Builder::new()
            .prefix("tenure-dev-cluster-")
            .permissions(Permissions::from_mode(0o700))
            .tempdir()
            .map_err(|error| failed("create a temporary directory", error))?;

        let mut nodes = node::start_all(directory.path(), options.address, &options.node_flags)?;
        let result = tokio::select! {
            failure = serve(&mut nodes, directory.path(), options) => Err(failure),
            _ = signals.next() => Ok(code::OK),
        };

        for node in &mut nodes {
            node.kill().await;
        }
        result
    })
}

/// Sets up the cluster and reports nodes that exit. Returns only on failure.
async fn serve(nodes: &mut Vec<Node>, directory: &Path, options: &Options) -> Failure {
    let urls: Vec<String> = nodes.iter().map(Node::url).collect();
    let keys = tokio::select! {
        keys = timeout(SETUP_TIMEOUT, set_up(&urls, options)) => {
            keys.unwrap_or_else(|_| Err(failed("set up the cluster", "timed out")))
        }
        (node, status) = next_exit(nodes) => {
            let reason = format!("{status}\n{}", node.log_tail());
            Err(failed(&format!("start {}", node.name), reason))
        }
    };

    let mut console = Console::new();
    match keys {
        // A closed terminal is no reason to stop serving.
        Ok(keys) => drop(console.print(&banner(nodes, directory, &keys, options))),
        Err(failure) => return failure,
    }

    while !nodes.is_empty() {
        let (node, status) = next_exit(nodes).await;
        console.error(&format!(
            "{} exited ({status}). To restart it, run the following. Ctrl-C here will not stop \
             that process.\n    {} &\n    tenure operator unseal -address={}",
            node.name,
            node.restart_command(),
            node.url(),
        ));
    }

    // Nodes that were restarted by hand still use the directory.
    console.error("Press Ctrl-C to delete the cluster's data.");
    std::future::pending().await
}

/// Waits until a node exits, and removes it from `nodes`, which must not be empty.
async fn next_exit(nodes: &mut Vec<Node>) -> (Node, String) {
    let (status, index, _) = select_all(nodes.iter_mut().map(|node| Box::pin(node.wait()))).await;
    (nodes.remove(index), status)
}

/// Initializes and unseals the nodes, waits until all of them vote, and mounts `secret/`.
async fn set_up(urls: &[String], options: &Options) -> Result<InitKeys, Failure> {
    let connect = |urls: &[String]| {
        let client = Client::builder().addresses(urls.to_vec()).build();
        client.map_err(|error| failed("create a client", error))
    };

    for url in urls {
        let client = connect(std::slice::from_ref(url))?;
        while client.seal_status().await.is_err() {
            sleep(POLL_INTERVAL).await;
        }
    }

    let cluster = connect(urls)?.with_deadline(SETUP_TIMEOUT);
    let mut keys = cluster
        .init(1, 1)
        .await
        .map_err(|error| failed("initialize the cluster", error))?;
    let root = cluster.with_token(keys.root_token.clone());
    let root = root.map_err(|error| failed("use the root token", error))?;

    for (node_index, url) in urls.iter().enumerate() {
        let client = connect(std::slice::from_ref(url))?.with_deadline(SETUP_TIMEOUT);
        for share in &keys.shares {
            client
                .unseal(share)
                .await
                .map_err(|error| failed(&format!("unseal {url}"), error))?;
        }
        while unsealed_voters(&root).await <= node_index {
            sleep(POLL_INTERVAL).await;
        }
    }

    let mount = MountRequest {
        path: "secret".to_owned(),
        r#type: "kv-v2".to_owned(),
        description: "key/value secret storage".to_owned(),
        ..MountRequest::default()
    };
    root.mount(mount)
        .await
        .map_err(|error| failed("mount secret/", error))?;

    if let Some(id) = &options.root_token {
        let request = CreateTokenRequest {
            id: Some(id.clone()),
            policies: vec!["root".to_owned()],
            no_parent: true,
            ..CreateTokenRequest::default()
        };
        root.create_token(request)
            .await
            .map_err(|error| failed("create the token of -dev-root-token-id", error))?;
        keys.root_token = Secret::new(id);
    }

    Ok(keys)
}

/// Returns the number of unsealed voters, or 0 while no node is active.
async fn unsealed_voters(root: &Client) -> usize {
    let members = root.cluster_status().await.unwrap_or_default().members;
    if !members.iter().any(|member| member.active) {
        return 0;
    }
    let voters = members.iter().filter(|member| {
        member.role() == MemberRole::Voter
            && member.state.as_ref().is_some_and(|state| !state.sealed)
    });
    voters.count()
}

/// Stores the root token if requested, and returns the instructions for the user.
fn banner(nodes: &[Node], directory: &Path, keys: &InitKeys, options: &Options) -> String {
    let mut text = "==> DEV CLUSTER: no TLS, one key share, and all data is deleted on exit.\n    \
                    Never use it for real secrets.\n\n"
        .to_owned();
    for node in nodes {
        text += &format!("{}  {}  pid {}\n", node.name, node.url(), node.pid);
    }

    let urls: Vec<String> = nodes.iter().map(Node::url).collect();
    let shares: Vec<String> = keys.shares.iter().map(hex::encode).collect();
    text += &format!(
        "\nIn another terminal:\n\n    export TENURE_ADDR='{}'\n\n\
         Unseal key: {}\nRoot token: {}\nLogs and data: {}\n\n",
        urls.join(","),
        shares.join(" "),
        keys.root_token.expose(),
        directory.display(),
    );
    if let Some(url) = urls.first() {
        text += &format!("The web console is at {url}/ui/\n");
    }

    if options.store_token {
        text += &match token_file::store(
            keys.root_token.expose(),
            &Env::process(),
            Some(&urls.join(",")),
        ) {
            Ok(path) => format!("The root token is in {}.\n", path.display()),
            Err(error) => format!("Failed to store the root token: {error}\n"),
        };
    }

    text + "Kill a node's pid to try a failover. Press Ctrl-C to stop the cluster.\n"
}

fn failed(action: &str, error: impl std::fmt::Display) -> Failure {
    Failure::local(format!("Error: failed to {action}: {error}"))
}
