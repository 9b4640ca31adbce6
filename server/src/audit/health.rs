//! Reports the state of the audit devices as health problems.

use super::{ActiveDevices, Audit};
use crate::problems::Problems;

/// Health problem: an audit device is failing, but another one works.
const DEVICE_FAILING: &str = "audit_device";
/// Health problem: no audit device works, so requests are rejected.
pub const BLOCKED: &str = "audit_blocked";
/// Health problem: a collector may have missed records recently, even if its device works now.
const RECORDS_DROPPED: &str = "audit_records_dropped";

impl Audit {
    /// Updates the audit health problems. Returns false if no device can record a request.
    pub fn report_problems(&self, problems: &Problems) -> bool {
        let active = self.active.load();
        report_dropped_records(&active, problems);

        let mut failing = Vec::new();
        let mut is_blocked = !active.devices.is_empty();
        for device in &active.devices {
            match device.problem() {
                Some(problem) => failing.push(format!("{}/: {problem}", device.config.path)),
                None => is_blocked &= device.config.is_best_effort(),
            }
        }

        failing.extend_from_slice(&active.reopen_errors);
        let details = failing.join("; ");

        match (failing.is_empty(), is_blocked) {
            (true, _) => {
                problems.clear(DEVICE_FAILING);
                problems.clear(BLOCKED);
            }
            (false, false) => {
                problems.clear(BLOCKED);
                problems.set(
                    DEVICE_FAILING,
                    format!(
                        "requests are being audited, but not on all configured devices: {details}"
                    ),
                );
            }
            (false, true) => {
                problems.clear(DEVICE_FAILING);
                problems.set(
                    BLOCKED,
                    format!(
                        "all audit devices are failing, so this node rejects requests: {details}"
                    ),
                );
            }
        }

        !is_blocked
    }
}

fn report_dropped_records(active: &ActiveDevices, problems: &Problems) {
    let devices = active
        .devices
        .iter()
        .filter(|device| device.has_dropped_records());
    let names: Vec<_> = devices
        .map(|device| format!("{}/", device.config.path))
        .collect();

    if names.is_empty() {
        problems.clear(RECORDS_DROPPED);
    } else {
        let names = names.join(", ");
        let text = format!("audit collectors may have missed records in the last minute: {names}");
        problems.set(RECORDS_DROPPED, text);
    }
}
