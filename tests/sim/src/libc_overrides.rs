//! Replaces the functions of the C library that dependencies call directly: h2 reads the clock,
//! RocksDB and the log write and sync files, and hash maps, tokio's `select!` and openraft's election
//! timeouts take random seeds. Other threads than the simulation's, such as RocksDB's, get the real
//! clock and randomness.

#![allow(unsafe_code)]

use std::{
    cell::Cell,
    hash::{BuildHasher, RandomState},
    os::fd::BorrowedFd,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::{
    machine::{record_sync, record_write},
    random::Random,
};

thread_local! {
    /// The monotonic clock and the wall clock of the machine that is running.
    static CLOCKS: Cell<Option<(Duration, Duration)>> = const { Cell::new(None) };
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
    static IS_SEED_USED: Cell<bool> = const { Cell::new(false) };
}

/// Sets what this thread's clocks read from now on.
pub fn set_clocks(monotonic: Duration, wall: Duration) {
    CLOCKS.set(Some((monotonic, wall)));
}

/// Takes over a new thread's clocks and random source. Returns whether the standard library uses
/// the replacements, which depends on the linker.
pub fn install(seed: u64) -> bool {
    SEED.set(Some(seed));
    set_clocks(Duration::ZERO, Duration::ZERO);
    RandomState::new().hash_one(());
    IS_SEED_USED.get() && SystemTime::now() == UNIX_EPOCH
}

/// Exits without running RocksDB's destructors, which abort while a database is open.
pub fn exit(code: i32) -> ! {
    // SAFETY: `_exit` has no preconditions.
    unsafe { libc::_exit(code) }
}

/// # Safety
/// `time` must be valid for writes.
#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: libc::clockid_t, time: *mut libc::timespec) -> i32 {
    let now = match (CLOCKS.get(), clock) {
        (Some((monotonic, _)), libc::CLOCK_MONOTONIC) => monotonic,
        (Some((_, wall)), libc::CLOCK_REALTIME) => wall,
        // SAFETY: the arguments are the caller's.
        _ => return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) as i32 },
    };
    let (tv_sec, tv_nsec) = (now.as_secs().cast_signed(), now.subsec_nanos().into());
    // SAFETY: guaranteed by the caller.
    unsafe { time.write(libc::timespec { tv_sec, tv_nsec }) };
    0
}

/// Returns the same bytes for every call, so that it does not matter how often aws-lc reseeds.
///
/// # Safety
/// `buffer` must be valid for writes of `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut u8, length: usize, flags: u32) -> isize {
    let Some(seed) = SEED.get() else {
        // SAFETY: the arguments are the caller's.
        return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) as isize };
    };
    IS_SEED_USED.set(true);
    let random = Random::new(seed);
    for offset in 0..length {
        // SAFETY: the offset is within the caller's buffer.
        unsafe { buffer.add(offset).write(random.next() as u8) };
    }
    length.cast_signed()
}

/// Records the overwritten bytes for a simulated power loss, and then writes.
///
/// # Safety
/// `file` must be an open file descriptor, and `buffer` valid for reads of `length` bytes.
#[unsafe(no_mangle)]
unsafe extern "C" fn pwrite64(file: i32, buffer: *const u8, length: usize, offset: i64) -> isize {
    let start = offset.cast_unsigned();
    // SAFETY: guaranteed by the caller.
    let borrowed = unsafe { BorrowedFd::borrow_raw(file) };
    if record_write(borrowed, start..start + length as u64).is_err() {
        return fail_with_io_error() as isize;
    }

    // SAFETY: the arguments are the caller's.
    unsafe { libc::syscall(libc::SYS_pwrite64, file, buffer, length, offset) as isize }
}

fn fail_with_io_error() -> i32 {
    // SAFETY: the C library returns a valid pointer to this thread's `errno`.
    unsafe { libc::__errno_location().write(libc::EIO) };
    -1
}

/// Records the sync for a simulated power loss. The real disk is not involved.
///
/// # Safety
/// `file` must be an open file descriptor.
#[unsafe(no_mangle)]
unsafe extern "C" fn fsync(file: i32) -> i32 {
    // SAFETY: guaranteed by the caller.
    let file = unsafe { BorrowedFd::borrow_raw(file) };
    record_sync(file).map_or_else(|_| fail_with_io_error(), |()| 0)
}

/// # Safety
/// As for [`fsync`].
#[unsafe(no_mangle)]
unsafe extern "C" fn fdatasync(file: i32) -> i32 {
    // SAFETY: guaranteed by the caller.
    unsafe { fsync(file) }
}
