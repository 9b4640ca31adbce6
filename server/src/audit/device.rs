//! An audit device: a thread that writes queued records in batches and acknowledges each one.
//! Callers wait at most `WRITE_TIMEOUT`, and not at all once the device is known to be hung.

use std::{
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
        mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    },
    time::{Duration, Instant},
};

use tokio::{sync::oneshot, time::timeout};

use super::{record::test_line, sink::Sink};
use crate::{
    config::AuditDevice,
    limits::{AUDIT_BATCH_BYTES, AUDIT_QUEUED_BYTES_MAX, AUDIT_RETRY_MS, AUDIT_WRITE_MS_MAX},
};

const WAIT: Duration = Duration::from_millis(AUDIT_WRITE_MS_MAX);

/// An enabled audit device. When it is dropped, its thread writes the queued records and exits.
pub struct Device {
    /// The device's configuration.
    pub config: AuditDevice,
    jobs: Sender<Job>,
    condition: Arc<Condition>,
}

/// Set if a request was rejected because no device wrote its record in time. Devices then skip the
/// record.
pub(super) type Refused = Arc<AtomicBool>;

struct Job {
    lines: Vec<u8>,
    refused: Refused,
    written: oneshot::Sender<bool>,
}

/// A device's health, shared with its thread.
#[derive(Default)]
struct Condition {
    now: Mutex<Now>,
    /// The size of the queued records, in bytes.
    queued: AtomicUsize,
}

#[derive(Default)]
struct Now {
    /// When the current open or write started.
    busy_since: Option<Instant>,
    /// The error from the last open or write, if it failed.
    error: Option<String>,
}

impl Device {
    /// Starts a device, whose thread opens the target. Until then the device reports `problem`,
    /// inherited from the device that it replaces, so that a reload alone does not make the node
    /// look healthy.
    pub(super) fn start(config: AuditDevice, problem: Option<String>) -> Self {
        let (jobs, given) = channel();
        let condition = Arc::new(Condition::default());
        condition.now().error = problem;
        let (sink, of_thread) = (Sink::new(config.file.clone()), Arc::clone(&condition));
        let started = std::thread::Builder::new()
            .name("audit".into())
            .spawn(move || run(sink, &given, &of_thread));
        if let Err(error) = started {
            condition.now().error = Some(error.to_string());
        }
        Self {
            config,
            jobs,
            condition,
        }
    }

    /// Queues complete lines, and returns a future that reports whether they were written. They are
    /// written even if the future is dropped.
    pub(super) fn write(
        &self,
        lines: Vec<u8>,
        refused: &Refused,
    ) -> impl Future<Output = bool> + Send + use<> {
        let done = self.queue(lines, refused);
        async move {
            match done {
                Some(done) => matches!(timeout(WAIT, done).await, Ok(Ok(true))),
                None => false,
            }
        }
    }

    fn queue(&self, lines: Vec<u8>, refused: &Refused) -> Option<oneshot::Receiver<bool>> {
        let queued = &self.condition.queued;
        if self.condition.hangs() || queued.load(Ordering::Relaxed) > AUDIT_QUEUED_BYTES_MAX {
            return None;
        }
        let (written, done) = oneshot::channel();
        let refused = Arc::clone(refused);
        queued.fetch_add(lines.len(), Ordering::Relaxed);
        let job = Job {
            lines,
            refused,
            written,
        };
        self.jobs.send(job).ok().map(|()| done)
    }

    /// Returns whether the target can be opened.
    pub(super) async fn opens(&self) -> bool {
        self.write(Vec::new(), &Refused::default()).await
    }

    /// Returns the device's current error, if any.
    pub(super) fn problem(&self) -> Option<String> {
        match self.condition.hangs() {
            true => Some("the device is not responding".to_owned()),
            false => self.condition.now().error.clone(),
        }
    }
}

impl Condition {
    fn now(&self) -> MutexGuard<'_, Now> {
        self.now.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn hangs(&self) -> bool {
        let since = self.now().busy_since;
        since.is_some_and(|since| since.elapsed() >= WAIT)
    }

    /// Runs an I/O operation, recording its start time and result. Returns whether it succeeded.
    fn during(&self, work: impl FnOnce() -> std::io::Result<()>) -> bool {
        self.now().busy_since = Some(Instant::now());
        let error = work().err().map(|error| error.to_string());
        let mut now = self.now();
        now.busy_since = None;
        now.error = error;
        now.error.is_none()
    }
}

fn run(mut sink: Sink, jobs: &Receiver<Job>, condition: &Condition) {
    let mut works = condition.during(|| sink.open());
    loop {
        let first = match works {
            true => jobs.recv().map_err(RecvTimeoutError::from),
            false => jobs.recv_timeout(Duration::from_millis(AUDIT_RETRY_MS)),
        };
        let mut next = match first {
            Ok(job) => Some(job),
            // An unready node receives no requests, so the device must detect its own recovery.
            Err(RecvTimeoutError::Timeout) => {
                works = condition.during(|| sink.write(&test_line()));
                continue;
            }
            Err(RecvTimeoutError::Disconnected) => return,
        };
        let (mut lines, mut waiting, mut taken) = (Vec::new(), Vec::new(), 0);
        while let Some(job) = next {
            taken += job.lines.len();
            if !job.refused.load(Ordering::Relaxed) {
                lines.extend_from_slice(&job.lines);
                waiting.push(job.written);
            }
            let has_room = taken < AUDIT_BATCH_BYTES;
            next = has_room.then(|| jobs.try_recv().ok()).flatten();
        }
        if !waiting.is_empty() {
            works = condition.during(|| sink.write(&lines));
        }
        condition.queued.fetch_sub(taken, Ordering::Relaxed);
        for written in waiting {
            let _ = written.send(works);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeMap, fs, path::Path};

    use super::*;

    fn device(file: &Path) -> Device {
        let options = BTreeMap::from([("file_path".into(), file.display().to_string())]);
        Device::start(
            AuditDevice::new("a", "file", "", options, false).unwrap(),
            None,
        )
    }

    #[tokio::test]
    async fn a_record_is_there_when_its_caller_hears_so() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.log");
        let device = device(&path);
        let refused = Refused::default();
        for count in 1..50 {
            let writes = (0..count).map(|_| device.write(b"line\n".to_vec(), &refused));
            let written = futures_util::future::join_all(writes).await;
            assert!(written.into_iter().all(|written| written));
        }
        let lines = (1..50).sum::<usize>();
        assert_eq!(fs::read_to_string(&path).unwrap(), "line\n".repeat(lines));
        assert_eq!(device.problem(), None);
    }

    #[tokio::test]
    async fn a_record_that_nobody_waits_for_is_written_unless_its_call_was_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("a.log");
        let device = device(&path);
        drop(device.write(b"kept\n".to_vec(), &Refused::default()));
        drop(device.write(b"refused\n".to_vec(), &Arc::new(AtomicBool::new(true))));
        assert!(device.opens().await);
        assert_eq!(fs::read_to_string(&path).unwrap(), "kept\n");
    }

    #[tokio::test]
    async fn a_replacement_has_the_problem_until_it_opens() {
        let folder = tempfile::tempdir().unwrap();
        let pipe = folder.path().join("pipe");
        let made = std::process::Command::new("mkfifo").arg(&pipe).status();
        assert!(made.unwrap().success());
        let options = BTreeMap::from([("file_path".into(), pipe.display().to_string())]);
        let config = AuditDevice::new("a", "file", "", options, false).unwrap();
        let device = Device::start(config, Some("the device is not responding".to_owned()));
        assert_eq!(
            device.problem().as_deref(),
            Some("the device is not responding")
        );
        let reader = std::thread::spawn(|| fs::File::open(pipe).unwrap());
        assert!(device.opens().await);
        assert_eq!(device.problem(), None);
        drop(reader.join().unwrap());
    }

    #[tokio::test]
    async fn one_that_fails_comes_back_by_itself() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("later/a.log");
        let device = device(&path);
        assert!(!device.opens().await);
        assert!(device.problem().is_some());
        fs::create_dir(folder.path().join("later")).unwrap();
        let by = Instant::now() + Duration::from_secs(30);
        while device.problem().is_some() && Instant::now() < by {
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
