//! The `tenure` command line.

pub mod basics;
mod dev_cluster;
mod extreme_values;
pub mod generic_commands;
mod login;
mod token_commands;
