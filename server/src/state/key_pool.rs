//! Private keys that are generated in advance, so that a request does not wait for a prime search.
//!
//! Each kind of key has a bounded channel and one thread that fills it. Receiving a key moves it to
//! one request, so no key is used twice. Dropping the pool wipes the waiting keys. A key that is being
//! generated then has no receiver, and is wiped as soon as it is complete.

use std::{
    collections::BTreeMap,
    io,
    num::NonZero,
    sync::{
        Mutex, PoisonError,
        mpsc::{Receiver, sync_channel},
    },
};

use tenure_backends::external_call::{Computation, Output};
use tenure_platform::{blocking::spawn_thread, is_simulated};
use tracing::warn;
use zeroize::Zeroizing;

/// The name and the input of the computation that generates a key.
type GeneratorId = (&'static str, Vec<u8>);
/// An encoded private key.
type Key = Zeroizing<Vec<u8>>;

/// The unused keys of an unsealed node.
#[derive(Default)]
pub(crate) struct KeyPool(Mutex<BTreeMap<GeneratorId, Receiver<Key>>>);

impl KeyPool {
    /// Removes and returns an output of `generate`, if one is ready. The first call for a kind of key
    /// starts to generate them, and from then on the pool holds up to `capacity`.
    pub fn take(&self, generate: Computation, input: &[u8], capacity: NonZero<usize>) -> Output {
        // A simulation has no threads.
        if is_simulated() {
            return None;
        }

        let mut kinds = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let keys = kinds
            .entry((generate.name, input.to_vec()))
            .or_insert_with(|| start_filling(generate, input.to_vec(), capacity));

        keys.try_recv().ok()
    }
}

/// Starts a thread that generates keys until the receiver is dropped. If that fails, the channel
/// stays empty, and each request generates its own key.
fn start_filling(generate: Computation, input: Vec<u8>, capacity: NonZero<usize>) -> Receiver<Key> {
    // The thread holds one more key while it waits for a free slot.
    let (sender, receiver) = sync_channel(capacity.get() - 1);

    let fill = move || {
        if let Err(error) = run_only_when_idle() {
            warn!(%error, "failed to set a thread's scheduling policy; RSA keys are not pooled");
            return;
        }

        while let Some(key) = (generate.run)(&input) {
            if sender.send(key).is_err() {
                return;
            }
        }

        warn!("failed to generate a key; RSA keys of its size are no longer pooled");
    };

    if let Err(error) = spawn_thread("key-pool", fill) {
        warn!(%error, "failed to start a thread; RSA keys are not pooled");
    }

    receiver
}

/// Gives the calling thread the `SCHED_IDLE` policy, which needs no privilege. Unlike a thread with a
/// high nice value, it loses its core as soon as any other thread wakes.
#[allow(unsafe_code)]
fn run_only_when_idle() -> io::Result<()> {
    let parameters = libc::sched_param { sched_priority: 0 };

    // SAFETY: `parameters` outlives the call, which only reads it. rustix has no wrapper for it.
    match unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &raw const parameters) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

#[cfg(test)]
mod tests;
