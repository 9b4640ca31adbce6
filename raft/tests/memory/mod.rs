//! Helpers for the memory tests. A child process fills the state, and the test then measures peak
//! memory growth in two ways: Rust allocations through a counting allocator, and the process's
//! resident high-water mark, which includes RocksDB.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    env, fs,
    path::Path,
    process,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use bytes::Bytes;
use futures_util::stream;
use openraft::{EntryPayload, storage::RaftStateMachine};
use prost::Message;
use tenure_proto::internal::{Command, Operation, Put, SwapIn, Transaction, operation};
use tenure_raft::{
    state::{NoObserver, State, StateMachine},
    types::{self, Entry, LogId},
};

const MEMORY_BYTES_MAX: usize = 16 << 20;
const ROW_BYTES: usize = 1024;
const ROWS_PER_ENTRY: usize = 1024;
/// Size of the values that one call of [`rows`] returns.
pub const ENTRY_BYTES: usize = ROW_BYTES * ROWS_PER_ENTRY;
pub const CLUSTER: [u8; 16] = [7; 16];
/// Environment variable with the directory to fill. It is set only in the child process.
const FILL_DIR: &str = "TENURE_TEST_FILL_DIR";

struct CountingAllocator;

static CURRENT_BYTES: AtomicUsize = AtomicUsize::new(0);
static PEAK_BYTES: AtomicUsize = AtomicUsize::new(0);

// SAFETY: every call is passed on unchanged to the system's allocator; counting touches
// atomics only.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let now = CURRENT_BYTES.fetch_add(layout.size(), Ordering::Relaxed) + layout.size();
        PEAK_BYTES.fetch_max(now, Ordering::Relaxed);
        // SAFETY: the caller keeps the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        CURRENT_BYTES.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the caller keeps the contract of `dealloc`.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

pub fn open(dir: &Path) -> (State, StateMachine) {
    let state = State::open(dir, CLUSTER, Arc::new(NoObserver)).expect("a state");
    (state.clone(), StateMachine::new(state))
}

/// Returns an entry with `puts`, whose index and revision are both `index`.
pub fn entry(index: u64, puts: Vec<(Vec<u8>, Vec<u8>)>, swap_in: Option<SwapIn>) -> Entry {
    let operations = puts.into_iter().map(|(key, value)| Operation {
        operation: Some(operation::Operation::Put(Put {
            key: key.into(),
            value: value.into(),
            create_revision: None,
        })),
    });
    let command = Command {
        format: 1,
        time_ms: index,
        first_revision: index,
        transactions: vec![Transaction {
            operations: operations.collect(),
        }],
        swap_in,
        time_ahead_ms: 0,
    };
    Entry {
        log_id: LogId::new(1.into(), index),
        payload: EntryPayload::Normal(types::Command(Bytes::from(command.encode_to_vec()))),
    }
}

/// Returns one entry's rows. The keys are in random order, like hashed keys.
pub fn rows(index: u64, rng_state: &mut u64) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut row = |row: u64| {
        let mut value = Vec::with_capacity(ROW_BYTES);
        while value.len() < ROW_BYTES {
            *rng_state ^= *rng_state << 13;
            *rng_state ^= *rng_state >> 7;
            *rng_state ^= *rng_state << 17;
            value.extend_from_slice(&rng_state.to_le_bytes());
        }
        let numbers = [
            rng_state.to_le_bytes(),
            index.to_be_bytes(),
            row.to_be_bytes(),
        ];
        ([b"\x02".as_slice(), &numbers.concat()].concat(), value)
    };
    (0..ROWS_PER_ENTRY as u64).map(&mut row).collect()
}

/// Applies one entry.
pub async fn apply(machine: &mut StateMachine, entry: Entry) {
    let item = stream::iter([Ok((entry, None))]);
    machine.apply(item).await.expect("apply");
}

/// Returns the directory to fill, if this is the child process.
pub fn dir_to_fill() -> Option<String> {
    env::var(FILL_DIR).ok()
}

/// Reruns this test in a child process to fill `dir`, so that this process stays small.
pub fn fill_in_child_process(dir: &Path) {
    let status = process::Command::new(env::current_exe().expect("this test"))
        .arg("--include-ignored")
        .env(FILL_DIR, dir)
        .status()
        .expect("the filling process");
    assert!(status.success());
}

/// Returns a field of `/proc/self/status`, in bytes.
fn status_bytes(name: &str) -> usize {
    let status = fs::read_to_string("/proc/self/status").expect("procfs");
    let line = status
        .lines()
        .find(|line| line.starts_with(name))
        .expect("a known field");
    let kib = line.split_whitespace().nth(1).expect("a number");
    kib.parse::<usize>().expect("a number") << 10
}

/// Runs `operation` and asserts that its peak allocated and resident growth are within the limit.
pub async fn assert_bounded_memory(label: &str, operation: impl Future<Output = ()>) {
    // Reset the high-water mark to the current resident size.
    fs::write("/proc/self/clear_refs", "5").expect("procfs");
    let resident_before = status_bytes("VmRSS:");
    let allocated_before = CURRENT_BYTES.load(Ordering::Relaxed);
    PEAK_BYTES.store(allocated_before, Ordering::Relaxed);
    operation.await;
    let allocated = PEAK_BYTES.load(Ordering::Relaxed) - allocated_before;
    let resident = status_bytes("VmHWM:").saturating_sub(resident_before);
    println!("{label}: peak growth of {allocated} bytes allocated, {resident} bytes resident");
    assert!(
        allocated <= MEMORY_BYTES_MAX,
        "{label}: {allocated} bytes allocated"
    );
    assert!(
        resident <= MEMORY_BYTES_MAX,
        "{label}: {resident} bytes resident"
    );
}
