//! Lets a test see which rows its thread reads.

use std::{cell::RefCell, collections::BTreeSet};

use bytes::Bytes;

thread_local! {
    static KEYS: RefCell<Option<BTreeSet<Bytes>>> = const { RefCell::new(None) };
}

/// Records the read of a row, if this thread is recording.
pub fn record(key: &[u8]) {
    KEYS.with_borrow_mut(|keys| {
        if let Some(keys) = keys {
            keys.insert(Bytes::copy_from_slice(key));
        }
    });
}

/// Returns the result of `work`, and the keys that this thread's tasks read meanwhile.
pub async fn during<T>(work: impl Future<Output = T>) -> (T, BTreeSet<Bytes>) {
    KEYS.set(Some(BTreeSet::new()));
    let result = work.await;

    (result, KEYS.take().unwrap_or_default())
}
