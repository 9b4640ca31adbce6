//! The objects of a configuration: their types, addresses and values. It performs no I/O.

pub(crate) mod acme;
pub(crate) mod address;
pub(crate) mod audit_record;
pub(crate) mod issuer;
pub(crate) mod mfa;
pub(crate) mod name_routes;
pub(crate) mod names;
pub(crate) mod namespace;
pub(crate) mod namespace_path;
pub(crate) mod object;
pub(crate) mod reference;
pub(crate) mod schema;
pub(crate) mod stored;
pub(crate) mod system;
pub(crate) mod value;
