//! Running a cluster: audit, backups, deployment, monitoring and reloading.

pub mod audit;
pub mod backup;
mod deploy;
mod logs;
pub mod monitoring;
mod reload;
mod service_registration;
mod systemd;
