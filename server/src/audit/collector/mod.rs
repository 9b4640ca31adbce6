//! Sends audit records to a log collector, for the `socket`, `syslog` and `http` devices.

mod connection;
mod framing;
mod http;
mod socket;
#[cfg(test)]
mod tests;
mod truncate;

use std::{
    io, thread,
    time::{Duration, Instant},
};

use tokio::{
    runtime::{Builder, Runtime},
    task::yield_now,
};

use self::{http::HttpSender, socket::SocketSender};
use crate::config::CollectorConfig;

/// Minimum time from a failure to the next attempt, so that a busy node does not flood a failing
/// collector with connections.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// A blocking client for one collector.
pub(super) struct CollectorSink {
    sender: Sender,
    /// Runs only during a write, on the device's thread. That thread also creates it, because a
    /// runtime must not be dropped inside another one.
    runtime: Option<Runtime>,
    failed_at: Option<Instant>,
}

enum Sender {
    Socket(Box<SocketSender>),
    Http(Box<HttpSender>),
}

impl CollectorSink {
    pub(super) fn new(config: &CollectorConfig, prefix: &str) -> Self {
        let sender = match config.clone() {
            CollectorConfig::Socket(config) => {
                Sender::Socket(Box::new(SocketSender::new(config, prefix)))
            }
            CollectorConfig::Http(config) => Sender::Http(Box::new(HttpSender::new(config))),
        };

        Self {
            sender,
            runtime: None,
            failed_at: None,
        }
    }

    /// Sends complete lines. Without any, it checks that the collector is reachable.
    pub(super) fn write(&mut self, lines: &[u8]) -> io::Result<()> {
        if let Some(failed_at) = self.failed_at {
            thread::sleep(RETRY_DELAY.saturating_sub(failed_at.elapsed()));
        }

        let runtime = match self.runtime.take() {
            Some(runtime) => runtime,
            None => Builder::new_current_thread().enable_all().build()?,
        };
        let result = runtime.block_on(async {
            // Let the runtime poll its sockets, which may have closed since the last write.
            yield_now().await;

            match &mut self.sender {
                Sender::Socket(sender) => sender.send(lines).await,
                Sender::Http(sender) => sender.send(lines).await,
            }
        });

        self.runtime = Some(runtime);
        self.failed_at = result.is_err().then(Instant::now);
        result.map_err(io::Error::other)
    }

    pub(super) fn accepts_batches(&self) -> bool {
        match &self.sender {
            Sender::Socket(_) => true,
            Sender::Http(sender) => sender.accepts_batches(),
        }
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
