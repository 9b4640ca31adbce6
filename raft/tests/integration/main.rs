//! Integration tests of the stores and the peer port. The memory tests measure their whole process,
//! so each has its own binary.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]

mod conflict;
mod frozen;
mod join;
mod peers;
mod suite;
