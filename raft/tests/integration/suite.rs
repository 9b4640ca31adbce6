//! openraft's own conformance suite, run against the log store and the state machine.

use std::sync::Arc;

use openraft::{
    StorageError,
    testing::log::{StoreBuilder, Suite},
};
use tempfile::TempDir;
use tenure_raft::{
    log::LogStore,
    state::{NoObserver, StateMachine},
    storage::{self, Storage},
    types::TypeConfig,
};

struct OnDisk;

impl StoreBuilder<TypeConfig, LogStore, StateMachine, TempDir> for OnDisk {
    async fn build(&self) -> Result<(TempDir, LogStore, StateMachine), StorageError<TypeConfig>> {
        let dir = TempDir::new().expect("a temporary directory");
        let opened = storage::open(dir.path(), [7; 16], Arc::new(NoObserver)).await;
        let Storage { log, state, .. } = opened.expect("an empty directory");
        Ok((dir, log, StateMachine::new(state)))
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_stores_conform() {
    Suite::test_all(OnDisk).await.expect("conformance");
}
