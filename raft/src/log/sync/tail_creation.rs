//! When and how the sync thread creates the tails.

use std::{
    io,
    time::{Duration, Instant},
};

use tenure_platform::reached;

use super::SyncThread;
use crate::{
    data_dir::files,
    limits::TAILS_CLUSTER_VERSION,
    log::{
        marker::Mark,
        tail::{self, NewTails, Tails},
    },
};

/// The time between attempts to create the tails, as on a full disk.
const CREATION_RETRY_DELAY: Duration = Duration::from_secs(60);
/// The tails must not take the last of the disk's space.
const CREATION_FREE_BYTES_MIN: u64 = 8 << 20;

impl SyncThread {
    /// Creates the tails if the log has lost one, or if the cluster version allows them. An earlier
    /// release would ignore them, and so lose acknowledged entries.
    pub(super) async fn create_tails_if_due(&mut self) {
        if self.tails.is_some() || self.failure.is_some() {
            return;
        }

        let is_allowed = self.marker.mark().has_tails
            || self.inner.applied_cluster_version() >= Some(TAILS_CLUSTER_VERSION);
        let must_wait = (self.creation_failed_at)
            .is_some_and(|failed_at| failed_at.elapsed() < CREATION_RETRY_DELAY);
        if !is_allowed || must_wait {
            return;
        }

        match self.create_tail_files() {
            Ok(tails) => {
                self.tails = tails;
                let recorded = self.record_tails().await;
                self.record_failure(&recorded);
                reached("tails created");
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    "failed to create the Raft log's tail files, so commits are slower; retrying in \
                     {CREATION_RETRY_DELAY:?}"
                );
                self.creation_failed_at = Some(Instant::now());
            }
        }
    }

    fn create_tail_files(&self) -> io::Result<Option<Tails>> {
        if files::disk_space(&self.inner.data_dir)?.free < CREATION_FREE_BYTES_MIN {
            return Err(io::ErrorKind::StorageFull.into());
        }

        let mut tails = NewTails::new()?;
        for name in tail::FILES {
            let _timer = self.inner.sync_timer.start();
            tails.create(&self.inner.data_dir.join(name))?;
        }
        Tails::start(tails.files)
    }

    /// Records in both slots of the marker that the tails exist.
    async fn record_tails(&mut self) -> io::Result<()> {
        let _timer = self.inner.sync_timer.start();
        let mark = Mark {
            has_tails: true,
            ..self.marker.mark()
        };

        self.marker.set(mark).await?;
        self.marker.duplicate().await
    }
}
