//! Reuses the token in a sink after a restart. The login credentials may be gone by then, such as a
//! single-use or wrapped secret ID, while the token is still valid.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use tenure_client::proto::TokenInfo;
use tenure_client::{Client, Secret};

use super::methods::read_secret;
use crate::sink::config::SinkConfig;

/// The group and other write permission bits.
const WRITABLE_BY_OTHERS: u32 = 0o022;

/// Returns a valid token from a sink, if it was issued by a login at this mount, in the client's
/// namespace.
pub(super) async fn find(
    client: &Client,
    mount: &str,
    sinks: &[SinkConfig],
) -> Option<(Client, TokenInfo)> {
    let login_prefix = format!("auth/{mount}/");
    // Only sinks that are neither wrapped nor encrypted can be read back.
    for sink in sinks.iter().filter(|sink| sink.is_plain()) {
        let path = sink.file.path.clone();
        let read = tokio::task::spawn_blocking(move || read(&path));
        let Some(token) = read.await.ok().flatten() else {
            continue;
        };
        let Ok(authenticated) = client.with_token(token) else {
            continue;
        };
        match authenticated.lookup_self().await {
            // Another namespace can have a mount with the same path.
            Ok(info)
                if info.namespace_path == client.namespace()
                    && info.path.starts_with(&login_prefix) =>
            {
                return Some((authenticated, info));
            }
            Ok(_) | Err(_) => {}
        }
    }
    None
}

/// Reads a file only if it belongs to the agent's user and no other user can write to it.
fn read(path: &Path) -> Option<Secret> {
    let metadata = std::fs::symlink_metadata(path).ok()?;
    let is_owned_by_agent = metadata.uid() == rustix::process::geteuid().as_raw();
    if !metadata.is_file() || !is_owned_by_agent || metadata.mode() & WRITABLE_BY_OTHERS != 0 {
        return None;
    }
    read_secret(path).ok().flatten()
}
