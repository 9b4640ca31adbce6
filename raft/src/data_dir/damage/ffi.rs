//! The parts of RocksDB's C API that detect damage. The `rocksdb` crate has no wrappers for them.
#![allow(unsafe_code)]

use std::{
    ffi::{CStr, c_char, c_void},
    io, ptr,
};

use librocksdb_sys as sys;
use rocksdb::{AsRawPtr, DB, Options};

use crate::data_dir::fault::Fault;

/// `BackgroundErrorReason::kCompaction`.
const REASON_COMPACTION: u32 = 1;

type Handler = Box<dyn Fn(&Fault) -> bool + Send + Sync>;

/// Reads the blocks of all table files, one at a time, and verifies their checksums. Blocks.
pub(crate) fn verify_checksums(db: &DB) -> io::Result<()> {
    let mut error = ptr::null_mut();

    // SAFETY: `db` is borrowed, so its pointer is valid during the call, which is thread-safe.
    let message = unsafe {
        sys::rocksdb_verify_checksum(db.as_raw_ptr(), &raw mut error);
        take_message(error)
    };
    let Some(message) = message else {
        return Ok(());
    };
    Err(Fault::from_rocksdb(&message).map_or_else(|| io::Error::other(message), Into::into))
}

/// Calls `handler` with the error when a compaction finds damage. If it returns true, the database
/// keeps accepting writes. That is safe, because a failed compaction changes no live file.
pub(crate) fn on_compaction_damage(
    options: &mut Options,
    handler: impl Fn(&Fault) -> bool + Send + Sync + 'static,
) {
    let handler: Box<Handler> = Box::new(Box::new(handler));

    // SAFETY: the listener owns the handler until it calls `drop_handler`, and the options own the
    // listener. RocksDB calls every callback without a check, so none may be null.
    unsafe {
        let listener = sys::rocksdb_eventlistener_create(
            Box::into_raw(handler).cast(),
            Some(drop_handler),
            Some(ignore_job),
            Some(ignore_job),
            Some(ignore_job),
            Some(ignore_job),
            Some(ignore_event),
            Some(ignore_event),
            Some(ignore_job),
            Some(on_background_error),
            Some(ignore_event),
            Some(ignore_event),
        );
        sys::rocksdb_options_add_eventlistener(options.as_raw_ptr(), listener);
    }
}

unsafe extern "C" fn on_background_error(
    handler: *mut c_void,
    reason: u32,
    status: *mut sys::rocksdb_status_ptr_t,
) {
    if reason != REASON_COMPACTION {
        return;
    }

    // SAFETY: RocksDB passes the listener's handler, and a status that is valid during this call.
    unsafe {
        let handler = &*handler.cast::<Handler>();
        let mut error = ptr::null_mut();
        sys::rocksdb_status_ptr_get_error(status, &raw mut error);

        let fault = take_message(error).and_then(|message| Fault::from_rocksdb(&message));
        if fault.is_some_and(|fault| handler(&fault)) {
            sys::rocksdb_reset_status(status);
        }
    }
}

unsafe extern "C" fn drop_handler(handler: *mut c_void) {
    // SAFETY: the pointer came from `Box::into_raw`, and RocksDB calls this once, last.
    drop(unsafe { Box::from_raw(handler.cast::<Handler>()) });
}

extern "C" fn ignore_job<T>(_: *mut c_void, _: *mut sys::rocksdb_t, _: *const T) {}

extern "C" fn ignore_event<T>(_: *mut c_void, _: *const T) {}

/// Copies and frees an error message.
///
/// # Safety
/// `error` must be null, or a string that RocksDB allocated for the caller.
unsafe fn take_message(error: *mut c_char) -> Option<String> {
    if error.is_null() {
        return None;
    }

    // SAFETY: the caller guarantees it.
    unsafe {
        let message = CStr::from_ptr(error).to_string_lossy().into_owned();
        sys::rocksdb_free(error.cast());
        Some(message)
    }
}
