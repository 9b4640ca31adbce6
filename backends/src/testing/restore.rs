//! Restores and unmounts. A snapshot is a clone of the store.

use tenure_core::{
    cache::Cache,
    mount::{self, ManageMounts},
    request_error::RequestError,
    restore::Report,
    state::Txn,
    testing::{self, MemoryStore},
    token::{Plan, Revocations, authorize, identify},
    types::{Namespace, Path},
};

use super::TestCluster;

impl TestCluster {
    /// Restores a snapshot with the root token.
    pub fn restore(&mut self, snapshot: &MemoryStore) -> Report {
        let current = self.store.clone();
        let root = self.root.clone();
        let restored = self.commit(|context, _| {
            let response = context.in_namespace(&Namespace::ROOT, |live| {
                testing::restore(snapshot, (&current, live), &root, crate::correct_mounts)
            })?;
            let txn = Txn::default();
            Ok::<_, RequestError>(Plan { txn, response })
        });

        let restored = restored.unwrap();
        self.store = restored.store;
        self.revocations = Revocations::load(&self.store).unwrap();
        self.cache = Cache::default();
        restored.report
    }

    /// Deletes a mount that has no credentials.
    pub fn delete_mount(&mut self, path: &str) {
        let root = self.root.clone();
        let path = Path::parse(path).unwrap();
        let unmounted = self.commit(|context, random| {
            let caller = identify(context, &root)?;
            let permit = authorize(context, &caller, ManageMounts::Unmount(path.clone()))?;
            mount::unmount(&permit, &path, random)
        });
        unmounted.unwrap();
    }
}
