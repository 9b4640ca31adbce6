//! The types and helpers that backends are written with. Nothing here imports a backend or the
//! registry. The crate root re-exports these modules.

pub mod aws;
pub(crate) mod aws_unsupported;
pub mod backend;
pub(crate) mod coercion;
pub mod database;
pub mod declare;
pub mod document;
pub(crate) mod errors;
pub(crate) mod expiring;
pub mod external_call;
pub(crate) mod failed_logins;
pub mod fields;
pub mod follow_up;
pub mod google;
pub mod help;
pub mod hooks;
pub mod https_server;
pub mod intent;
pub(crate) mod join;
pub mod ldap;
pub(crate) mod lockout;
pub(crate) mod name_template;
pub(crate) mod parameters;
pub(crate) mod pattern;
pub mod postgres_url;
pub(crate) mod records;
pub(crate) mod request;
mod request_fields;
pub mod resource;
pub(crate) mod secret_bytes;
pub mod setting;
pub mod unsupported;
pub(crate) mod values;
pub(crate) mod watch;
