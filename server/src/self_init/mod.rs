//! Self-initialization: a new cluster initializes itself, applies its configuration and revokes
//! its root token.
//!
//! | Step | Node | Code |
//! |---|---|---|
//! | Validate the configuration, ask the peers, consume the claim, initialize | the founder | `founding.rs` |
//! | Send the `initialize` requests, apply the files, revoke the root token | any active node | `configure.rs` |
//! | Record the cluster and its recovery shares in the claim | every member | `recording.rs` |
//!
//! **Invariants:** a claim is consumed before a cluster is bootstrapped, and only the volume that
//! consumed it can continue. The pending marker commits with the initialization, and is deleted
//! only once the root token is revoked. That token never leaves the process that uses it.

mod claim;
mod configure;
mod expression;
mod founding;
mod local_api;
mod recording;
mod requests;

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use tenure_core::{
    state::{SelfInits, Store, key_of},
    types::TokenId,
};
use tenure_raft::node::Node;
use tokio::time::sleep;

pub use self::{
    configure::Configurator,
    founding::Founding,
    local_api::{LocalApi, LocalResponse},
    recording::record_claim,
};
use crate::{config::ConfigurationFiles, error::Error, problems::Problems, state::StateView};

/// The delay before the first retry of a step. It doubles up to [`RETRY_DELAY_MAX`].
const RETRY_DELAY_MIN: Duration = Duration::from_millis(250);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);

/// Applies configuration files. The binary provides the implementation of `tenure apply`. Errors
/// are logged, so they must not contain secrets.
pub trait FileApplier: Send + Sync + 'static {
    /// Validates the files without a cluster. With `is_cluster_empty`, they must also declare
    /// everything that they refer to. Blocks.
    ///
    /// # Errors
    /// Describes what is invalid.
    fn validate(&self, files: &ConfigurationFiles, is_cluster_empty: bool) -> Result<(), String>;

    /// Reads the files and makes the cluster match them, reporting each change to `progress`, and
    /// each warning after `warning: `. Must converge when it is called again after an interruption.
    fn apply<'a>(
        &'a self,
        files: &'a ConfigurationFiles,
        api: &'a LocalApi,
        progress: fn(&str),
    ) -> BoxFuture<'a, Result<(), String>>;
}

/// The applier of a server. A server that is embedded in another program has none.
pub type Applier = Option<Arc<dyn FileApplier>>;

const NO_APPLIER: &str = "this program cannot apply configuration files";

/// Looks for the pending marker in an unsealed node's state. Once the marker is gone, only a restore
/// can bring it back, so repeated checks do not read from disk.
#[derive(Default)]
pub struct PendingCheck {
    /// The number of restores of the last state that had no marker.
    configured_at: Option<u64>,
}

impl PendingCheck {
    /// Returns whether self-initialization is pending, or `None` if that is not known yet.
    pub fn is_pending(&mut self, node: &Node) -> Option<bool> {
        let Ok(view) = node.view() else {
            return self.configured_at.map(|_| false);
        };
        let restores = Some(view.restores());
        if self.configured_at != restores {
            let marker = StateView(view).get(&key_of::<SelfInits>(&())).ok()?;
            self.configured_at = restores.filter(|_| marker.is_none());
        }
        Some(self.configured_at.is_none())
    }
}

/// Why a step cannot be completed yet.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Obstacle {
    /// Appears in health responses, which need no token.
    summary: String,
    /// Appears only in the log, because it may name users and paths.
    detail: Option<String>,
}

impl Obstacle {
    fn with_detail(summary: String, detail: &str) -> Self {
        let detail = TokenId::redact(detail, |_| "(a token)".to_owned());
        Self {
            summary,
            detail: Some(detail.into_owned()),
        }
    }
}

impl From<String> for Obstacle {
    fn from(summary: String) -> Self {
        let detail = None;
        Self { summary, detail }
    }
}

impl From<Error> for Obstacle {
    fn from(error: Error) -> Self {
        error.message.into()
    }
}

/// Reports the obstacles of a step as a health problem, and paces the step's retries. The problem
/// is cleared on drop.
struct Retries<'a> {
    problems: &'a Problems,
    kind: &'static str,
    prefix: &'static str,
    last: Option<Obstacle>,
    delay: Duration,
}

impl<'a> Retries<'a> {
    fn new(problems: &'a Problems, kind: &'static str, prefix: &'static str) -> Self {
        Self {
            problems,
            kind,
            prefix,
            last: None,
            delay: RETRY_DELAY_MIN,
        }
    }

    async fn wait_after(&mut self, obstacle: Obstacle) {
        let mut text = format!("{}: {}", self.prefix, obstacle.summary);
        let is_new = self.last.as_ref() != Some(&obstacle);
        match &obstacle.detail {
            Some(detail) => {
                if is_new {
                    tracing::warn!("{text}: {detail}");
                }
                text.push_str("; see this node's log");
            }
            // A problem is logged when it begins, but not when its text changes.
            None if is_new && self.last.is_some() => tracing::warn!("{text}"),
            None => {}
        }
        self.problems.set(self.kind, text);
        self.last = Some(obstacle);
        sleep(self.delay).await;
        self.delay = (self.delay * 2).min(RETRY_DELAY_MAX);
    }
}

impl Drop for Retries<'_> {
    fn drop(&mut self) {
        self.problems.clear(self.kind);
    }
}
