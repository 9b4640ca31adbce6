//! The files of a data directory, and their faults. Nothing here decides what a start does with
//! them: see [`crate::storage`].

pub(crate) mod completeness;
pub(crate) mod damage;
pub(crate) mod database_dir;
pub(crate) mod fault;
pub mod files;
pub mod layout;
pub(crate) mod permissions;
pub(crate) mod repair_record;
pub(crate) mod vault_data;
