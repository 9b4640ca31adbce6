//! Namespaces: the tree of tenants that share a cluster.
//!
//! Nothing is loaded for a namespace until a request names it.

mod lookup;

#[cfg(any(test, feature = "testing"))]
pub(crate) use lookup::name_key;
pub use lookup::{child, find, is_open, resolve};
