//! The flags of `tenure server`, which every build accepts.

#[cfg(feature = "server")]
mod banner;
#[cfg(feature = "server")]
mod dev_tls;
#[cfg(feature = "server")]
mod start;

use std::path::PathBuf;

use clap::{ArgGroup, Args};
use tenure_edge::config::{LogFormat, LogLevel};

#[cfg(feature = "server")]
pub(crate) use self::start::run;

/// Help text for the environment variables that override the configuration, as in Vault.
const ENVIRONMENT: &str = "\
These environment variables override the configuration, so that all nodes can share one file. The
TENURE_ form takes precedence, and an empty variable counts as unset.

  TENURE_RAFT_NODE_ID, VAULT_RAFT_NODE_ID  Node name (node_id in storage \"raft\")
  TENURE_RAFT_PATH, VAULT_RAFT_PATH        Data directory (path in storage \"raft\")
  TENURE_API_ADDR, VAULT_API_ADDR          Address for clients (api_addr)
  TENURE_CLUSTER_ADDR, VAULT_CLUSTER_ADDR  Address for other nodes (cluster_addr)
  TENURE_LOG_LEVEL, VAULT_LOG_LEVEL        Log level (log_level)
  TENURE_LOG_FORMAT, VAULT_LOG_FORMAT      Log format (log_format)

A dev server or cluster reads only the two log variables, and these unless the flag is given:

  TENURE_DEV_ROOT_TOKEN_ID, VAULT_DEV_ROOT_TOKEN_ID    Same as -dev-root-token-id
  TENURE_DEV_LISTEN_ADDRESS, VAULT_DEV_LISTEN_ADDRESS  Same as -dev-listen-address";

/// Flags of `tenure server`.
#[derive(Args, Clone, Debug, Default)]
#[command(after_help = ENVIRONMENT, group = ArgGroup::new("dev_mode").multiple(true))]
pub(crate) struct ServerArgs {
    /// Configuration file (HCL) or directory; may be repeated. With -dev, only the TTL, log and
    /// audit settings apply, and under the name vault also listeners and storage
    #[arg(long, value_name = "PATH")]
    pub(crate) config: Vec<PathBuf>,

    /// Log level: trace, debug, info, warn or error. Overrides the environment and the configuration
    #[arg(long, value_name = "LEVEL", value_parser = LogLevel::parse)]
    pub(crate) log_level: Option<LogLevel>,

    /// Log format: standard or json. Overrides the environment and the configuration
    #[arg(long, value_name = "FORMAT", value_parser = LogFormat::parse)]
    pub(crate) log_format: Option<LogFormat>,

    /// Start a dev server: unsealed, without TLS, with data that is deleted on exit.
    /// Never use it for real secrets
    #[arg(long, group = "dev_mode")]
    pub(crate) dev: bool,

    /// Start a dev server with TLS, using a generated CA and certificate
    #[arg(long, group = "dev_mode")]
    pub(crate) dev_tls: bool,

    /// Existing directory in which -dev-tls creates or replaces vault-ca.pem, vault-cert.pem and
    /// vault-key.pem. Default: a temporary directory
    #[arg(
        long,
        value_name = "DIR",
        requires = "dev_tls",
        conflicts_with = "dev_cluster"
    )]
    pub(crate) dev_tls_cert_dir: Option<PathBuf>,

    /// Additional DNS name or IP address for the certificate of -dev-tls; may be repeated
    #[arg(
        long,
        value_name = "NAME",
        requires = "dev_tls",
        conflicts_with = "dev_cluster"
    )]
    pub(crate) dev_tls_san: Vec<String>,

    /// Start a dev server with kv version 1 at secret/, instead of version 2
    #[arg(long, group = "dev_mode")]
    pub(crate) dev_kv_v1: bool,

    /// Start a dev cluster: three unsealed nodes as separate processes on loopback, without TLS.
    /// Ctrl-C stops them and deletes their data. Never use it for real secrets
    #[arg(long, group = "dev_mode", conflicts_with_all = ["config", "dev", "dev_tls", "dev_kv_v1"])]
    pub(crate) dev_cluster: bool,

    /// Exit when the parent process does. A dev cluster starts its nodes with this flag
    #[arg(long, hide = true)]
    pub(crate) exit_with_parent: bool,

    /// Root token of the dev server. A dev cluster needs at least 4 characters. Default: random
    #[arg(long, value_name = "TOKEN")]
    pub(crate) dev_root_token_id: Option<String>,

    /// Listen address of the dev server; use 0.0.0.0:8200 in a container. Default: 127.0.0.1:8200
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) dev_listen_address: Option<String>,

    /// Do not store the dev server's root token in the token file or the token helper
    #[arg(long, requires = "dev_mode")]
    pub(crate) dev_no_store_token: bool,
}

#[cfg(not(feature = "server"))]
pub(crate) fn run(
    _: &ServerArgs,
    _: &crate::env::Env,
    _: &mut crate::console::Console,
) -> Result<u8, crate::failure::Failure> {
    Err(super::needs_server_build("server"))
}
