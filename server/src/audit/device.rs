//! An audit device: a thread that writes queued records in batches and acknowledges each one.
//! Callers wait at most `WRITE_TIMEOUT`, and not at all once the device is known to be hung.

#[cfg(test)]
mod http_tests;
mod writer;

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{Sender, channel},
    },
    time::{Duration, Instant},
};

use tenure_platform::parking::{Unparker, spawn_parking_worker};
use tokio::{sync::oneshot, task::yield_now, time::timeout};

use self::writer::Writer;
use crate::{
    config::AuditDevice,
    limits::{AUDIT_QUEUED_BYTES_MAX, AUDIT_WRITE_MS_MAX},
};

const WRITE_TIMEOUT: Duration = Duration::from_millis(AUDIT_WRITE_MS_MAX);
/// How long a device reports that it dropped records. A stalled or slow collector fails only
/// intermittently, which monitoring would otherwise miss.
const DROP_REPORT_TIME: Duration = Duration::from_secs(60);

/// An enabled audit device. When it is dropped, its thread writes the queued records and exits.
pub struct Device {
    /// The device's configuration.
    pub config: AuditDevice,
    jobs: Sender<WriteJob>,
    /// Declared after `jobs`, so that the thread finds the queue closed when a drop wakes it.
    writer: WakeOnDrop,
    health: Arc<DeviceHealth>,
}

/// Wakes a device's thread, if it has started. Queuing a job does not.
#[derive(Clone)]
struct WakeOnDrop(Option<Unparker>);

impl Drop for WakeOnDrop {
    fn drop(&mut self) {
        self.0.iter().for_each(Unparker::unpark);
    }
}

/// Set if a request was rejected because no device wrote its record in time. Devices then skip the
/// record.
pub(super) type RejectedFlag = Arc<AtomicBool>;

struct WriteJob {
    lines: Vec<u8>,
    /// When it was queued, if it goes to a collector.
    queued_at: Option<Instant>,
    rejected: RejectedFlag,
    written: oneshot::Sender<bool>,
}

/// A device's health, shared with its thread.
#[derive(Default)]
struct DeviceHealth {
    status: Mutex<IoStatus>,
    /// The size of the queued records, in bytes.
    queued_bytes: AtomicUsize,
    /// When a record was last dropped, or may have been. Shared with the device that this one
    /// replaced, which may still discard its queue.
    dropped_at: Arc<Mutex<Option<Instant>>>,
}

#[derive(Default)]
struct IoStatus {
    /// When the current open or write started, or last made progress.
    busy_since: Option<Instant>,
    /// When the oldest record that a collector has not received was queued.
    waiting_since: Option<Instant>,
    /// The error from the last open or write, if it failed.
    error: Option<String>,
    /// Whether the collector throttles or discards records.
    awaits_collector: bool,
}

impl Device {
    /// Starts a device, whose thread opens the target. Until then the device reports the problem of
    /// the `old` one that it replaces, so that a reload alone does not make the node look healthy.
    pub(super) fn start(config: AuditDevice, old: Option<&Self>) -> Self {
        let health = Arc::new(DeviceHealth {
            dropped_at: old
                .map(|old| Arc::clone(&old.health.dropped_at))
                .unwrap_or_default(),
            ..DeviceHealth::default()
        });
        health.lock_status().error = old.and_then(Self::problem);

        let (jobs, receiver) = channel();
        let writer = Writer::new(&config, receiver, Arc::clone(&health));
        let started = spawn_parking_worker("audit", |parker| writer.run(parker));
        if let Err(error) = &started {
            health.lock_status().error = Some(error.to_string());
        }
        Self {
            config,
            jobs,
            writer: WakeOnDrop(started.ok()),
            health,
        }
    }

    /// Queues complete lines, and returns a future that reports whether they were written. They are
    /// written even if the future is dropped.
    pub(super) fn write(
        &self,
        lines: Vec<u8>,
        rejected: &RejectedFlag,
    ) -> impl Future<Output = bool> + Send + use<> {
        let ack = self.queue(lines, rejected);
        let writer = self.writer.clone();
        async move {
            // Let the other ready requests queue their records, so that all share one write.
            yield_now().await;
            drop(writer);
            match ack {
                Some(ack) => matches!(timeout(WRITE_TIMEOUT, ack).await, Ok(Ok(true))),
                None => false,
            }
        }
    }

    fn queue(
        &self,
        mut lines: Vec<u8>,
        rejected: &RejectedFlag,
    ) -> Option<oneshot::Receiver<bool>> {
        let queued_bytes = &self.health.queued_bytes;
        if self.health.is_hung() || queued_bytes.load(Ordering::Relaxed) > AUDIT_QUEUED_BYTES_MAX {
            self.health.note_drop();
            return None;
        }

        // A collector's queue can stay full, so its limit must cover the allocated memory.
        let is_collector = self.config.collector.is_some();
        if is_collector {
            lines.shrink_to_fit();
        }

        let (written, ack) = oneshot::channel();
        let rejected = Arc::clone(rejected);
        queued_bytes.fetch_add(lines.len(), Ordering::Relaxed);
        let job = WriteJob {
            lines,
            queued_at: is_collector.then(Instant::now),
            rejected,
            written,
        };
        self.jobs.send(job).ok().map(|()| ack)
    }

    /// Waits for the queued records, and returns whether the target can be opened.
    pub(super) async fn can_open(&self) -> bool {
        self.write(Vec::new(), &RejectedFlag::default()).await
    }

    /// Returns whether the device's collector may have missed a record recently.
    pub(super) fn has_dropped_records(&self) -> bool {
        let dropped_at = *self.health.lock_dropped_at();
        self.config.collector.is_some()
            && dropped_at.is_some_and(|at| at.elapsed() < DROP_REPORT_TIME)
    }

    /// Returns the device's current error, if any.
    pub(super) fn problem(&self) -> Option<String> {
        if self.health.is_hung() {
            return Some("the device is not responding".to_owned());
        }

        // A request that depends on such a device times out, although every write succeeds.
        let status = self.health.lock_status();
        let is_behind = status
            .waiting_since
            .is_some_and(|at| at.elapsed() >= WRITE_TIMEOUT);
        let backlog =
            is_behind.then(|| "records arrive faster than the collector accepts them".to_owned());

        status.error.clone().or(backlog)
    }

    /// Returns whether the device waits for its collector to stop throttling or discarding records.
    pub(super) fn awaits_collector(&self) -> bool {
        self.health.lock_status().awaits_collector
    }

    /// Returns whether the device's writes succeed, even if it is behind.
    pub(super) fn is_working(&self) -> bool {
        !self.health.is_hung() && self.health.lock_status().error.is_none()
    }
}

impl DeviceHealth {
    fn lock_status(&self) -> MutexGuard<'_, IoStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn lock_dropped_at(&self) -> MutexGuard<'_, Option<Instant>> {
        self.dropped_at
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn note_drop(&self) {
        *self.lock_dropped_at() = Some(Instant::now());
    }

    fn is_hung(&self) -> bool {
        let since = self.lock_status().busy_since;
        since.is_some_and(|since| since.elapsed() >= WRITE_TIMEOUT)
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, fs, path::Path};

    use super::*;
    use crate::frozen_clock::FrozenClock;

    fn device(file: &Path) -> Device {
        let options = BTreeMap::from([("file_path".into(), file.display().to_string())]);
        Device::start(
            AuditDevice::new("a", "file", "", options, false).unwrap(),
            None,
        )
    }

    #[tokio::test]
    async fn acknowledged_records_are_in_the_file() {
        let _frozen = FrozenClock::start();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.log");
        let device = device(&path);
        let rejected = RejectedFlag::default();
        for count in 1..50 {
            let writes = (0..count).map(|_| device.write(b"line\n".to_vec(), &rejected));
            let written = futures_util::future::join_all(writes).await;
            assert!(written.into_iter().all(|written| written));
        }
        let lines = (1..50).sum::<usize>();
        assert_eq!(fs::read_to_string(&path).unwrap(), "line\n".repeat(lines));
        assert_eq!(device.problem(), None);
    }

    #[tokio::test]
    async fn unawaited_record_is_written_unless_request_was_rejected() {
        let _frozen = FrozenClock::start();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a.log");
        let device = device(&path);
        drop(device.write(b"kept\n".to_vec(), &RejectedFlag::default()));
        drop(device.write(b"refused\n".to_vec(), &Arc::new(AtomicBool::new(true))));
        assert!(device.can_open().await);
        assert_eq!(fs::read_to_string(&path).unwrap(), "kept\n");
    }

    #[tokio::test]
    #[ignore = "system: real time"]
    async fn replacement_inherits_problem_until_it_opens() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        let mkfifo = std::process::Command::new("mkfifo").arg(&pipe).status();
        assert!(mkfifo.unwrap().success());
        let options = BTreeMap::from([("file_path".into(), pipe.display().to_string())]);
        let config = AuditDevice::new("a", "file", "", options, false).unwrap();
        let old = device(&dir.path().join("missing/a.log"));
        assert!(!old.can_open().await);
        let device = Device::start(config, Some(&old));
        assert_eq!(device.problem().unwrap(), old.problem().unwrap());
        let reader = std::thread::spawn(|| fs::File::open(pipe).unwrap());
        assert!(device.can_open().await);
        assert_eq!(device.problem(), None);
        drop(reader.join().unwrap());
    }

    #[tokio::test]
    async fn failed_device_recovers_without_requests() {
        let frozen = FrozenClock::start();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("later/a.log");
        let device = device(&path);
        assert!(!device.can_open().await);
        assert!(device.problem().is_some());
        drop(frozen);
        fs::create_dir(dir.path().join("later")).unwrap();
        let deadline = Instant::now() + tenure_testing::time_limit(Duration::from_secs(30));
        while device.problem().is_some() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        assert_eq!(device.problem(), None);
        assert!(
            fs::read_to_string(&path)
                .unwrap()
                .contains("sys/audit/test")
        );
    }
}
