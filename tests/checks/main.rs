//! The checks that need no cluster from the harness, in one binary to save linking.
#![allow(clippy::unwrap_used, clippy::panic)]

#[path = "../docs/mod.rs"]
mod docs;
#[path = "../fuzz/corpus.rs"]
mod fuzz;
mod scripts;
