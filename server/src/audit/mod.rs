//! A node's audit devices. Each record is written to every device. A request proceeds once one
//! device has its record, and is rejected if none does.
//!
//! `record/` defines the record format. `pipeline/audit.rs` decides when records are written, and
//! `incoming.rs` records requests that never reach the pipeline.

mod call;
mod device;
mod hashed;
mod incoming;
mod message;
mod record;
mod sink;

use std::sync::{Arc, atomic::Ordering};

use arc_swap::ArcSwap;
use futures_util::{StreamExt, future::join_all, stream::FuturesUnordered};
use tenure_core::barrier::Barrier;
use tokio::sync::Mutex;
use tonic::Code;

use self::device::{Device, Refused};
pub use self::{
    call::{AuditedHeader, CallRecord, Noted},
    incoming::{Incoming, code_of},
    message::fields_of,
    record::{Outcome, Record, Request, lines},
};
use crate::{
    config::{AuditConfig, AuditDevice},
    error::Error,
    problems::Problems,
};

/// Health problem: an audit device is failing, but another one works.
const DEVICE_FAILS: &str = "audit_device";
/// Health problem: no audit device works, so requests are rejected.
pub const BLOCKED: &str = "audit_blocked";

/// A node's set of audit devices. With no devices, auditing does no work.
#[derive(Default)]
pub struct Audit {
    in_force: ArcSwap<InForce>,
    /// Serializes changes to the set of devices.
    changes: Mutex<()>,
}

#[derive(Default)]
struct InForce {
    /// The audit configuration.
    config: AuditConfig,
    /// The configured devices, followed by those created through the API.
    devices: Vec<Arc<Device>>,
    /// Errors from new targets that failed to open. Their old targets are still in use.
    not_replaced: Vec<String>,
}

impl Audit {
    /// Applies the configuration and reopens every device, including those created through the API.
    /// A working device is kept if its replacement cannot be opened.
    pub async fn configure(&self, config: AuditConfig) {
        let _one = self.changes.lock().await;
        let old = self.in_force.load_full();
        let is_free = |made: &&AuditDevice| config.devices.iter().all(|new| new.path != made.path);
        let made = old.made().filter(is_free);
        let all = config.devices.iter().chain(made).cloned();
        let opened = all.map(|new| old.replaced_by(new));
        let (devices, problems): (Vec<_>, Vec<_>) = join_all(opened).await.into_iter().unzip();
        self.in_force.store(Arc::new(InForce {
            config,
            devices,
            not_replaced: problems.into_iter().flatten().collect(),
        }));
    }

    /// Reopens all targets, so that new records go to whichever file now has the configured name.
    pub async fn reopen(&self) {
        let config = self.in_force.load().config.clone();
        self.configure(config).await;
    }

    /// Returns whether any device is enabled.
    pub fn is_on(&self) -> bool {
        !self.in_force.load().devices.is_empty()
    }

    /// Queues the records that `encode` produces for each device, and returns a future that waits
    /// until one device has written them. All devices receive the records even if the future is
    /// dropped.
    ///
    /// # Errors
    /// No device wrote the records.
    pub fn write(
        &self,
        make: &dyn Fn(&AuditDevice) -> Vec<u8>,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        let now = self.in_force.load();
        let refused = Refused::default();
        let writes = now
            .devices
            .iter()
            .map(|device| device.write(make(&device.config), &refused));
        let mut writes: FuturesUnordered<_> = writes.collect();
        async move {
            let is_on = !writes.is_empty();
            while let Some(written) = writes.next().await {
                if written {
                    return Ok(());
                }
            }
            refused.store(is_on, Ordering::Relaxed);
            match is_on {
                true => Err(Error::not_audited()),
                false => Ok(()),
            }
        }
    }

    /// Returns the devices, sorted by path.
    pub fn list(&self) -> Vec<AuditDevice> {
        let now = self.in_force.load();
        let mut all: Vec<_> = now
            .devices
            .iter()
            .map(|found| found.config.clone())
            .collect();
        all.sort_by(|one, other| one.path.cmp(&other.path));
        all
    }

    /// Checks that devices can be created through the API, and returns whether they may have a line
    /// prefix.
    ///
    /// # Errors
    /// The configuration does not allow creating devices through the API.
    pub fn may_be_made(&self) -> Result<bool, Error> {
        let config = &self.in_force.load().config;
        match config.api_creation {
            true => Ok(config.prefixing),
            false => Err(Error::invalid_argument(
                "cannot enable audit device via API; use declarative, config-based audit device \
                 management instead",
            )),
        }
    }

    /// Enables a device on this node only, until the process exits.
    ///
    /// # Errors
    /// The path is in use, or the test record cannot be written.
    pub async fn enable(&self, config: AuditDevice) -> Result<(), Error> {
        let taken = || Error::invalid_argument("path already in use");
        let is_taken = |now: &InForce| now.find(&config.path).is_some();
        if is_taken(&self.in_force.load()) {
            return Err(taken());
        }
        let device = Device::start(config.clone(), None);
        if !device.write(record::test_line(), &Refused::default()).await {
            let why = device.problem().unwrap_or_default();
            let message = format!("audit backend failed test message: {why}");
            return Err(Error::invalid_argument(message));
        }
        let _one = self.changes.lock().await;
        let now = self.in_force.load_full();
        if is_taken(&now) {
            return Err(taken());
        }
        self.in_force.store(Arc::new(InForce {
            config: now.config.clone(),
            devices: [&now.devices[..], &[Arc::new(device)]].concat(),
            not_replaced: now.not_replaced.clone(),
        }));
        tracing::warn!(device = config.path, "audit device enabled through the API");
        Ok(())
    }

    /// Disables a device that was created through the API. Succeeds if the device does not exist.
    ///
    /// # Errors
    /// The device is defined in the configuration.
    pub async fn disable(&self, path: &str) -> Result<(), Error> {
        let _one = self.changes.lock().await;
        let now = self.in_force.load_full();
        if now.config.devices.iter().any(|device| device.path == path) {
            let message = "cannot disable configuration-managed audit device";
            return Err(Error::invalid_argument(message));
        }
        let mut devices = now.devices.clone();
        devices.retain(|device| device.config.path != path);
        if devices.len() < now.devices.len() {
            tracing::warn!(device = path, "audit device disabled through the API");
            self.in_force.store(Arc::new(InForce {
                config: now.config.clone(),
                devices,
                not_replaced: now.not_replaced.clone(),
            }));
        }
        Ok(())
    }

    /// Returns the HMAC that represents a value in a device's records.
    ///
    /// # Errors
    /// This node has no such device.
    pub fn hash(&self, barrier: &Barrier, path: &str, value: &str) -> Result<String, Error> {
        match self.in_force.load().find(path) {
            Some(_) => Ok(barrier.audit_key(path).hash(value)),
            None => Err(Error::invalid_argument("unknown audit backend")),
        }
    }

    /// Updates the audit health problems. Returns false if every device is failing.
    pub fn look(&self, problems: &Problems) -> bool {
        let now = self.in_force.load();
        let failing = now.devices.iter().filter_map(|device| {
            let problem = device.problem()?;
            Some(format!("{}/: {problem}", device.config.path))
        });
        let mut failing: Vec<_> = failing.collect();
        let is_blocked = !failing.is_empty() && failing.len() == now.devices.len();
        failing.extend_from_slice(&now.not_replaced);
        let told = failing.join("; ");
        match (failing.is_empty(), is_blocked) {
            (true, _) => {
                problems.clear(DEVICE_FAILS);
                problems.clear(BLOCKED);
            }
            (false, false) => {
                problems.clear(BLOCKED);
                problems.set(
                    DEVICE_FAILS,
                    format!(
                        "requests are being audited, but not on all configured devices: {told}"
                    ),
                );
            }
            (false, true) => {
                problems.clear(DEVICE_FAILS);
                problems.set(
                    BLOCKED,
                    format!("all audit devices are failing, so this node rejects requests: {told}"),
                );
            }
        }
        !is_blocked
    }
}

impl InForce {
    fn find(&self, path: &str) -> Option<&Arc<Device>> {
        self.devices
            .iter()
            .find(|device| device.config.path == path)
    }

    /// Returns the devices that were created through the API.
    fn made(&self) -> impl Iterator<Item = &AuditDevice> {
        let all = self.devices.iter().map(|device| &device.config);
        all.filter(|device| {
            self.config
                .devices
                .iter()
                .all(|known| known.path != device.path)
        })
    }

    /// Opens a replacement for the device with the same path. If that fails and the old device
    /// works, returns the old device and the error.
    async fn replaced_by(&self, new: AuditDevice) -> (Arc<Device>, Option<String>) {
        let old = self.find(&new.path);
        let problem = old.and_then(|old| old.problem());
        let works = problem.is_none();
        let device = Arc::new(Device::start(new, problem));
        match old.filter(|_| works) {
            Some(old) if !device.opens().await => {
                let (path, problem) = (&device.config.path, device.problem().unwrap_or_default());
                tracing::error!(
                    device = path,
                    problem,
                    "failed to open the new audit target; keeping the old one"
                );
                let told = format!("{path}/: failed to open the new target: {problem}");
                (Arc::clone(old), Some(told))
            }
            _ => (device, None),
        }
    }
}

impl Error {
    /// No device recorded the request, so it is not executed or its response is withheld.
    pub fn not_audited() -> Self {
        let message = "failed to write to any audit device; nothing was applied";
        Self::new(Code::Unavailable, "NOT_AUDITED", message)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, fs, path::PathBuf, process::Command, time::Instant};

    use super::*;

    fn config(files: &[(&str, PathBuf)]) -> AuditConfig {
        let device = |(name, file): &(&str, PathBuf)| {
            let options = BTreeMap::from([("file_path".into(), file.display().to_string())]);
            AuditDevice::new(name, "file", "", options, false).unwrap()
        };
        AuditConfig {
            devices: files.iter().map(device).collect(),
            ..AuditConfig::default()
        }
    }

    #[tokio::test]
    async fn what_works_is_not_replaced_by_what_does_not() {
        let folder = tempfile::tempdir().unwrap();
        let (good, bad) = (
            folder.path().join("a.log"),
            folder.path().join("none/a.log"),
        );
        let audit = Audit::default();
        audit.configure(config(&[("a", good.clone())])).await;
        audit.write(&|_| b"1\n".to_vec()).await.unwrap();
        audit.configure(config(&[("a", bad)])).await;
        assert_eq!(audit.in_force.load().not_replaced.len(), 1);
        audit.write(&|_| b"2\n".to_vec()).await.unwrap();
        assert_eq!(fs::read_to_string(&good).unwrap(), "1\n2\n");
        assert_eq!(audit.in_force.load().made().count(), 0);
        let other = folder.path().join("b.log");
        audit.configure(config(&[("a", other.clone())])).await;
        audit.write(&|_| b"3\n".to_vec()).await.unwrap();
        assert_eq!(fs::read_to_string(&other).unwrap(), "3\n");
        assert!(audit.in_force.load().not_replaced.is_empty());
    }

    #[tokio::test]
    async fn one_device_is_enough_and_a_slow_one_not_waited_for() {
        let folder = tempfile::tempdir().unwrap();
        let (pipe, file) = (folder.path().join("pipe"), folder.path().join("a.log"));
        assert!(
            Command::new("mkfifo")
                .arg(&pipe)
                .status()
                .unwrap()
                .success()
        );
        let audit = Audit::default();
        audit
            .configure(config(&[("pipe", pipe), ("file", file)]))
            .await;
        let asked = Instant::now();
        audit.write(&|_| b"1\n".to_vec()).await.unwrap();
        assert!(asked.elapsed().as_millis() < 2_000, "{:?}", asked.elapsed());
    }
}
