//! Finds the mounts of all namespaces, for background tasks.

use std::time::Duration;

use tenure_core::{
    mount::{self, MountPage},
    state::View,
    types::MountId,
};
use tokio::time::Instant;

use super::{State, StateView};
use crate::error::Error;

/// The timeout for reading one page.
const PAGE_TIMEOUT: Duration = Duration::from_secs(10);

impl State {
    /// Returns the mounts of these backend types, from this node's state.
    pub(crate) async fn all_mounts(
        &self,
        backends: Vec<&'static str>,
    ) -> Result<Vec<MountId>, Error> {
        let mut mounts = Vec::new();

        for backend in backends {
            let mut after = None;
            loop {
                let page = self.mount_page(backend, after).await?;
                mounts.extend(page.mounts);

                after = page.next;
                if after.is_none() {
                    break;
                }

                tokio::task::yield_now().await;
            }
        }

        Ok(mounts)
    }

    async fn mount_page(&self, backend: &str, after: Option<MountId>) -> Result<MountPage, Error> {
        let pinned = self.pin_local(Instant::now() + PAGE_TIMEOUT).await?;
        self.read(&pinned, |root| Ok(mount::all_mounts(root, backend, after)?))
    }

    /// Returns the ID of a mount's namespace for a log record, or `None` in the root namespace.
    pub(crate) fn namespace_label(&self, mount: MountId) -> Option<String> {
        let store = StateView(self.node.view().ok()?);
        let keys = self.keys.get()?;

        let namespace = mount::namespace_of(&View::root(&store, &keys.barrier), mount).ok()?;
        (!namespace.is_root()).then(|| namespace.id().to_string())
    }
}
