//! Tests of the corrections. A snapshot is a clone of the store.

mod history;
mod people;
mod tokens;

use crate::{
    cache::Cache,
    request_error::RequestError,
    state::View,
    testing::{self, MemoryStore, Restored},
    token::{Revocations, tests::TestCluster},
    types::TokenId,
};

impl TestCluster {
    pub(crate) fn try_restore(
        &mut self,
        snapshot: &MemoryStore,
        caller: &TokenId,
    ) -> Result<Restored, RequestError> {
        let view = View::root(&self.store, &self.barrier);
        let live = (&self.store, self.context(&view));
        let restored = testing::restore(snapshot, live, caller, |_, _| Ok(()))?;

        self.store = restored.store.clone();
        self.revocations = Revocations::load(&self.store).unwrap();
        self.cache = Cache::default();
        Ok(restored)
    }

    #[track_caller]
    pub(crate) fn restore(&mut self, snapshot: &MemoryStore, caller: &TokenId) -> Restored {
        self.try_restore(snapshot, caller).unwrap()
    }

    fn validity<const N: usize>(&self, tokens: [&TokenId; N]) -> [bool; N] {
        tokens.map(|token| self.is_valid(token))
    }
}
