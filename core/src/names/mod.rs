//! The directory tree of a mount's secret names. A name is added with the first secret that uses it
//! and removed with the last. Names can be listed by level or recursively. This module knows
//! nothing about secret values or engines.

mod tree;
mod walk;

#[cfg(test)]
mod tests;

pub use tree::{NameError, NamePage, NamePath, resolve};
pub use walk::PathPage;
