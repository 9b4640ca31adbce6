//! The Sprig functions that Vault Agent offers, with its `sprig_` prefix. Those that equal a Consul
//! Template function are declared as its alias.

pub(super) mod crypto;
pub(super) mod defaults;
pub(super) mod lists;
pub(super) mod maps;
pub(super) mod math;
pub(super) mod paths;
pub(super) mod strings;
pub(super) mod times;
pub(super) mod versions;
pub(super) mod words;

pub use self::paths::clean_path;
