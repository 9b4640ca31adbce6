//! Limits, quotas, and behaviour under many clients.

pub mod exhaustion;
mod fleet;
mod limits;
mod quotas;
