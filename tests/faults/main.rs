//! Seeded fault tests on bare Raft nodes: kills, failpoints, power loss and clock errors.
#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic)]
#![allow(clippy::print_stdout)]

mod clock;
mod failpoints;
mod kill;
mod lostwrite;
mod membership;
mod power;
mod restore;
mod snapshot;
