//! Sends audit records to a log collector, for the `socket`, `syslog` and `http` devices.

mod connection;
mod discard;
mod framing;
mod http;
mod socket;
#[cfg(test)]
mod tests;
mod truncate;

use std::{
    thread,
    time::{Duration, Instant},
};

use tokio::{
    runtime::{Builder, Runtime},
    task::yield_now,
};

use self::{http::HttpSender, socket::SocketSender};
use super::sink::{OnProgress, WriteError};
use crate::config::CollectorConfig;

/// The size at which a batch is full.
const BATCH_BYTES: usize = 512 << 10;
/// Minimum time from a failure to the next attempt, so that a busy node does not flood a failing
/// collector with connections.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// A blocking client for one collector.
pub(super) struct CollectorSink {
    sender: Sender,
    /// Runs only during a call, on the device's thread. That thread also creates it, because a
    /// runtime must not be dropped inside another one.
    runtime: Option<Runtime>,
    failed_at: Option<Instant>,
}

enum Sender {
    Socket(Box<SocketSender>),
    Http(Box<HttpSender>),
}

impl CollectorSink {
    pub(super) fn new(config: &CollectorConfig, prefix: &str, on_progress: OnProgress) -> Self {
        let sender = match config.clone() {
            CollectorConfig::Socket(config) => {
                Sender::Socket(Box::new(SocketSender::new(config, prefix)))
            }
            CollectorConfig::Http(config) => {
                Sender::Http(Box::new(HttpSender::new(config, prefix, on_progress)))
            }
        };

        Self {
            sender,
            runtime: None,
            failed_at: None,
        }
    }

    /// Sends complete lines. Without any, it checks that the collector is reachable.
    pub(super) fn write(&mut self, lines: &[u8]) -> Result<(), WriteError> {
        if let Some(failed_at) = self.failed_at {
            thread::sleep(RETRY_DELAY.saturating_sub(failed_at.elapsed()));
        }

        let result = self.block_on(async |sender| match sender {
            Sender::Socket(sender) => sender.send(lines).await.map_err(WriteError::Failed),
            Sender::Http(sender) => sender.send(lines).await,
        });

        self.failed_at = result.is_err().then(Instant::now);
        result
    }

    pub(super) fn needs_checks(&self) -> bool {
        matches!(&self.sender, Sender::Socket(sender) if sender.needs_checks())
    }

    pub(super) fn check(&mut self) -> Result<(), WriteError> {
        self.block_on(async |sender| match sender {
            Sender::Socket(sender) => sender.check().await.map_err(WriteError::Failed),
            Sender::Http(_) => Ok(()),
        })
    }

    fn block_on(
        &mut self,
        operation: impl AsyncFnOnce(&mut Sender) -> Result<(), WriteError>,
    ) -> Result<(), WriteError> {
        let runtime = match self.runtime.take() {
            Some(runtime) => runtime,
            None => Builder::new_current_thread().enable_all().build()?,
        };

        self.runtime.insert(runtime).block_on(async {
            // Let the runtime poll its sockets, which may have closed since the last call.
            yield_now().await;
            operation(&mut self.sender).await
        })
    }

    pub(super) fn batch_bytes(&self) -> Option<usize> {
        match &self.sender {
            Sender::Socket(_) => Some(BATCH_BYTES),
            Sender::Http(sender) => sender.batch_bytes(),
        }
    }

    pub(super) fn is_discarding(&self) -> bool {
        matches!(&self.sender, Sender::Socket(sender) if sender.is_discarding())
    }

    pub(super) fn take_loss(&mut self) -> bool {
        match &mut self.sender {
            Sender::Socket(sender) => sender.take_loss(),
            Sender::Http(_) => false,
        }
    }
}

/// Splits lines into records, each with its newline.
fn records(lines: &[u8]) -> impl Iterator<Item = &[u8]> {
    lines.split_inclusive(|byte| *byte == b'\n')
}
