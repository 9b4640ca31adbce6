//! Restores a copy of a [`MemoryStore`] with its corrections, as the server does.

use super::{MemoryStore, TestRandom};
use crate::{
    cache::Cache,
    request_error::RequestError,
    restore::{self, Correction, Corrections, OperatorAccess, Report, States},
    state::{ReadError, RestoreMarks, Txn, View},
    token::{Context, Revocations},
    types::TokenId,
};

const CLUSTER_ID: [u8; 16] = [1; 16];

/// The result of [`restore`].
pub struct Restored {
    /// The new state.
    pub store: MemoryStore,
    /// What stayed invalid, and what returned.
    pub report: Report,
    /// How an operator can authenticate.
    pub access: OperatorAccess,
}

/// Restores `saved` over the state `current`, which `live` reads in the root namespace.
/// `correct_mounts` stands for the backends.
///
/// # Errors
/// The restore is rejected.
pub fn restore(
    saved: &MemoryStore,
    (current, live): (&MemoryStore, Context<'_>),
    caller: &TokenId,
    correct_mounts: fn(States<'_>, &mut Corrections<'_>) -> Result<(), RequestError>,
) -> Result<Restored, RequestError> {
    restore::check_history(CLUSTER_ID, saved, current)?;

    let snapshot = Context {
        view: &View::root(saved, live.view.barrier()),
        revocations: &Revocations::load(saved).map_err(ReadError::from)?,
        cache: &Cache::default(),
        ..live
    };
    let states = States { snapshot, live };

    let mut store = saved.clone();
    let mut report = Report::default();
    let mut out = Corrections {
        sink: &mut |Correction { key, record }| {
            match record {
                Some(record) => store.records.insert(key, record),
                None => store.records.remove(&key),
            };
            Ok(())
        },
        revision: current.revision,
        random: &mut TestRandom::new(!current.revision),
        report: &mut report,
    };

    restore::correct_credentials(states, &mut out)?;
    let root_tokens = restore::find_root_tokens(states, caller)?;
    restore::correct_access(states, &mut out)?;
    correct_mounts(states, &mut out)?;
    let access = restore::keep_operator(states, caller, &root_tokens, &mut out)?;

    let mut txn = Txn::default();
    txn.insert_key::<RestoreMarks>(&());
    restore::record_origin(&mut txn, CLUSTER_ID, saved, current)?;
    store.revision = current.revision + 1_000;
    store.commit(txn.into_ops());

    Ok(Restored {
        store,
        report,
        access,
    })
}
