//! Sets up the development server so that it is ready to use. A regular server never runs this
//! code.

use std::{path::Path, time::Duration};

use tenure_core::types::{Secret, TokenId, limits::TOKEN_ID_CUSTOM_BYTES_MIN};
use tenure_edge::listen::Deadline;
use tenure_proto::v1;
use tenure_raft::identity::NodeIdentity;
use tokio::time::{Instant, sleep};
use tonic::Request;

use super::RunError;
use crate::{
    config::{Config, ConfigSources, DevOptions},
    error::Error,
    ha::MONITOR_INTERVAL,
    pipeline::{AnyCall, CallOptions, Pipeline},
    seal::{InitPlan, Sealer},
};

/// The timeout for mounting `secret/`.
const DEV_MOUNT_TIMEOUT: Duration = Duration::from_secs(10);

/// Options for a development server, which deletes its data on exit unless its files configure
/// storage.
pub struct Dev {
    /// Where the server listens.
    pub options: DevOptions,
    /// Additional configuration files and flags.
    pub config: ConfigSources,
    /// Whether the files may be a regular server's. See [`Config::dev_with`].
    pub is_lenient: bool,
    /// Whether `secret/` is kv version 1 instead of version 2.
    pub kv_v1: bool,
    /// The root token, or `None` to generate one.
    pub root_token: Option<String>,
    /// Called once the server is ready.
    pub on_ready: Box<dyn FnOnce(DevReady<'_>) + Send>,
}

/// The details needed to use a development server.
pub struct DevReady<'a> {
    /// URL of the server.
    pub address: &'a str,
    /// The root token.
    pub root_token: &'a str,
    /// The only key share, in hex.
    pub share: &'a str,
    /// Whether the server serves the web console.
    pub has_console: bool,
    /// The configured data directory, or `None` if the data is deleted on exit.
    pub data_directory: Option<&'a Path>,
}

/// Fails if the storage already belongs to a cluster. A development server cannot unseal it, because
/// no unseal key is ever stored.
pub(super) fn check_uninitialized(config: &Config) -> Result<(), RunError> {
    // The start reports an unreadable identity.
    if !matches!(NodeIdentity::load(&config.storage.path), Ok(Some(_))) {
        return Ok(());
    }

    Err(RunError::Dev(format!(
        "Vault is already initialized: {} contains data from an earlier start. To use the data, run \
         without -dev, and unseal with its unseal key. To start empty, remove the storage stanza, \
         or change its path",
        config.storage.path.display()
    )))
}

/// Initializes and unseals a development server, waits until it is active, and mounts `secret/`.
pub(super) async fn set_up(
    sealer: &Sealer,
    pipeline: &Pipeline,
    config: &Config,
    dev: Dev,
) -> Result<(), RunError> {
    let to_run_error = |error: Error| RunError::Dev(error.message);
    let root = dev.root_token.as_deref().map(root_token_id).transpose()?;

    let plan = InitPlan {
        shares: 1,
        threshold: 1,
        ..InitPlan::default()
    };
    let initialized = sealer.init_with(plan, root).await.map_err(to_run_error)?;

    for share in &initialized.shares {
        sealer
            .unseal(share.clone(), None, false)
            .await
            .map_err(to_run_error)?;
    }
    while !pipeline.state.node.is_active() {
        sleep(MONITOR_INTERVAL).await;
    }

    let mount = mount_secret(&initialized.root_token, dev.kv_v1)?;
    pipeline
        .call(mount, CallOptions::default())
        .await
        .map_err(|status| RunError::Dev(status.message().to_owned()))?;

    let share = initialized
        .shares
        .first()
        .map_or_else(String::new, |share| hex::encode(share.expose()));
    let storage = &config.storage;
    (dev.on_ready)(DevReady {
        address: config.api_addr.as_deref().unwrap_or_default(),
        root_token: initialized.root_token.expose(),
        share: &share,
        has_console: config.ui,
        data_directory: storage.temporary.is_none().then_some(&storage.path),
    });
    Ok(())
}

/// Parses the root token, which may be shorter than other custom token IDs.
fn root_token_id(text: &str) -> Result<TokenId, RunError> {
    let id = if text.len() < TOKEN_ID_CUSTOM_BYTES_MIN && !text.contains('.') {
        TokenId::parse(text)
    } else {
        TokenId::custom(text)
    };

    id.map_err(|error| RunError::Dev(format!("invalid root token: {error}")))
}

/// Builds the request that mounts kv at `secret/`, as Vault's development server does.
fn mount_secret(root: &Secret<String>, kv_v1: bool) -> Result<Request<Box<dyn AnyCall>>, RunError> {
    let mount: Box<dyn AnyCall> = Box::new(v1::MountRequest {
        path: "secret".to_owned(),
        r#type: if kv_v1 { "kv" } else { "kv-v2" }.to_owned(),
        description: "key/value secret storage".to_owned(),
        ..v1::MountRequest::default()
    });
    let mut request = Request::new(mount);
    let token = root.expose().parse();
    let token = token
        .map_err(|_| RunError::Dev("the root token is not a valid header value".to_owned()))?;
    request.metadata_mut().insert("x-vault-token", token);
    let deadline = Instant::now() + DEV_MOUNT_TIMEOUT;
    request.extensions_mut().insert(Deadline(deadline));
    Ok(request)
}
