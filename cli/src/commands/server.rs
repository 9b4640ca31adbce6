//! `tenure server`. All logic is in the server crate.

use std::{io::Write, path::PathBuf, sync::Arc};

use clap::Args;
use rustix::process::{Signal, set_parent_process_death_signal};
use tenure_server::{Dev, DevReady, RunError, config::DevOptions};

use super::{dev_cluster, self_init::Applier};
use crate::{
    env::Env,
    failure::{Failure, code},
    token_file,
};

/// Help text for the environment variables that override the configuration, as in Vault.
const ENVIRONMENT: &str = "\
These environment variables override the configuration, so that all nodes can share one file. The
TENURE_ form takes precedence, and an empty variable counts as unset.

  TENURE_RAFT_NODE_ID, VAULT_RAFT_NODE_ID  Node name (node_id in storage \"raft\")
  TENURE_RAFT_PATH, VAULT_RAFT_PATH        Data directory (path in storage \"raft\")
  TENURE_API_ADDR, VAULT_API_ADDR          Address for clients (api_addr)
  TENURE_CLUSTER_ADDR, VAULT_CLUSTER_ADDR  Address for other nodes (cluster_addr)
  TENURE_LOG_LEVEL, VAULT_LOG_LEVEL        Log level (log_level)
  TENURE_LOG_FORMAT, VAULT_LOG_FORMAT      Log format (log_format)";

/// Flags of `tenure server`.
#[derive(Args, Clone, Debug, Default)]
#[command(after_help = ENVIRONMENT)]
pub(crate) struct ServerArgs {
    /// Configuration file (HCL) or directory; may be repeated. With -dev, only the TTL, log and
    /// audit settings apply
    #[arg(long, value_name = "PATH")]
    pub(crate) config: Vec<PathBuf>,

    /// Start a dev server: unsealed, on loopback without TLS, with data that is deleted on exit.
    /// Never use it for real secrets
    #[arg(long, group = "dev_mode")]
    pub(crate) dev: bool,

    /// Start a dev cluster: three unsealed nodes as separate processes on loopback, without TLS.
    /// Ctrl-C stops them and deletes their data. Never use it for real secrets
    #[arg(long, group = "dev_mode", conflicts_with = "config")]
    pub(crate) dev_cluster: bool,

    /// Exit when the parent process does. A dev cluster starts its nodes with this flag
    #[arg(long, hide = true)]
    pub(crate) exit_with_parent: bool,

    /// Root token of the dev server. Default: random
    #[arg(long, value_name = "TOKEN", requires = "dev_mode")]
    pub(crate) dev_root_token_id: Option<String>,

    /// Listen address of the dev server. Default: 127.0.0.1:8200
    #[arg(long, value_name = "HOST:PORT", requires = "dev_mode")]
    pub(crate) dev_listen_address: Option<String>,

    /// Do not write the dev server's root token to ~/.tenure-token
    #[arg(long, requires = "dev_mode")]
    pub(crate) dev_no_store_token: bool,
}

/// Runs the server until it stops, and returns the exit code.
pub(crate) fn run(args: &ServerArgs) -> Result<u8, Failure> {
    let failed = |error: RunError| Failure::local(format!("Error: {error}"));
    if args.exit_with_parent {
        set_parent_process_death_signal(Some(Signal::KILL))
            .map_err(|error| Failure::local(format!("Error: -exit-with-parent: {error}")))?;
    }
    if args.dev_cluster {
        return dev_cluster::run(&dev_cluster::Options {
            address: dev_settings(args)?.options.address,
            root_token: args.dev_root_token_id.clone(),
            store_token: !args.dev_no_store_token,
        });
    }
    match (args.dev, args.config.is_empty()) {
        (true, _) => tenure_server::dev(dev_settings(args)?).map_err(failed)?,
        (false, false) => tenure_server::serve(&args.config, Arc::new(Applier)).map_err(failed)?,
        (false, true) => {
            return Err(Failure::local(
                "Error: specify a configuration file with -config, or use -dev",
            ));
        }
    }
    Ok(code::OK)
}

fn dev_settings(args: &ServerArgs) -> Result<Dev, Failure> {
    let mut options = DevOptions::default();
    if let Some(address) = &args.dev_listen_address {
        options.address = address.parse().map_err(|_| {
            Failure::local(
                "Error: -dev-listen-address must be an IP address and a port, such as \
                 127.0.0.1:8200",
            )
        })?;
        options.cluster_port = 0;
    }
    if !options.address.ip().is_loopback() {
        return Err(Failure::local(
            "Error: -dev-listen-address must be a loopback address, because a dev server \
             does not use TLS",
        ));
    }
    let store_token = !args.dev_no_store_token;
    Ok(Dev {
        options,
        config: args.config.clone(),
        root_token: args.dev_root_token_id.clone(),
        on_ready: Box::new(move |ready| print_dev_banner(&ready, store_token)),
    })
}

/// Prints the dev server's banner. Like `operator init`, it deliberately prints the root token and
/// the unseal key.
fn print_dev_banner(ready: &DevReady<'_>, store_token: bool) {
    let mut text = format!(
        "==> DEVELOPMENT SERVER. It has no TLS and one unseal key, and its data is deleted \
         on exit.\n    Never use it for real secrets.\n\nIn another terminal:\n\n    export \
         TENURE_ADDR='{}'\n\nUnseal key: {}\nRoot token: {}\n",
        ready.address, ready.share, ready.root_token
    );
    if ready.has_console {
        text += &format!("\nThe web console is at {}/ui/\n", ready.address);
    }
    if store_token {
        match token_file::store(ready.root_token, &Env::process()) {
            Ok(path) => {
                text.push_str(&format!("\nThe root token is in {}.\n", path.display()));
            }
            Err(error) => {
                text.push_str(&format!("\nThe root token could not be stored: {error}\n"));
            }
        }
    }
    // Keep serving even if standard output is closed.
    let _ = std::io::stdout().write_all(text.as_bytes());
    let _ = std::io::stdout().flush();
}
