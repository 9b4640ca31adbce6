//! The functions through which the server calls backends. Each looks up a mount's backend in the
//! registry, and runs its endpoints or hooks or reads its declarations. Backends do not import this
//! module.

pub(crate) mod audit;
pub(crate) mod credentials;
pub(crate) mod entities;
pub(crate) mod locked_users;
pub(crate) mod login;
pub(crate) mod login_result;
pub(crate) mod names;
pub(crate) mod namespaces;
pub(crate) mod periodic;
pub(crate) mod rehearsal;
pub(crate) mod renewal;
pub(crate) mod restore;
pub(crate) mod rotation;
pub(crate) mod route;
pub(crate) mod subscription;
pub(crate) mod watch;
