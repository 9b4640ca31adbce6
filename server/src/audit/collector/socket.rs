//! Sends audit records over a socket, and reconnects when necessary. Nothing acknowledges them: a
//! write succeeds once the kernel has accepted it, unless the peer is known to discard records.

use std::{
    io::{self, ErrorKind},
    time::{Duration, Instant},
};

use tokio::time::{self, error::Elapsed, timeout, timeout_at};

use super::{connection::Connection, discard::DiscardDetector, framing::frame_records};
use crate::{audit::record::test_line, config::SocketCollector};

/// After this long without a write, a timeout says nothing about the collector's current state.
const IDLE_TIME: Duration = Duration::from_secs(30);

pub(super) struct SocketSender {
    config: SocketCollector,
    prefix: String,
    connection: Option<Connection>,
    /// A trial's second connection, which carries nothing.
    witness: Option<Connection>,
    sent_at: Instant,
    detector: DiscardDetector,
    /// The timeout that closed the last connection, until a write reports it.
    stall: Option<io::Error>,
    /// Whether the records of successful writes may be lost.
    has_loss: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum Payload {
    Records,
    /// A trial's test record, whose loss is harmless.
    Test,
}

impl SocketSender {
    pub(super) fn new(config: SocketCollector, prefix: &str) -> Self {
        Self {
            config,
            prefix: prefix.to_owned(),
            connection: None,
            witness: None,
            sent_at: Instant::now(),
            detector: DiscardDetector::default(),
            stall: None,
            has_loss: false,
        }
    }

    pub(super) fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_loss)
    }

    /// Connects if necessary and sends the lines, all within the device's timeout.
    pub(super) async fn send(&mut self, lines: &[u8]) -> Result<(), String> {
        self.poll_connection().await;

        // A stalled collector's kernel would accept a new connection, and hide the failure.
        let result = match self.stall.take() {
            Some(error) if self.sent_at.elapsed() < IDLE_TIME => Err(error),
            _ => self.write(lines, Payload::Records).await,
        };
        result.map_err(|cause| format!("failed to send to {}: {cause}", self.config.address))?;

        self.ensure_not_discarding()
    }

    pub(super) fn needs_checks(&self) -> bool {
        self.detector.needs_checks(Instant::now())
    }

    /// Notices a closed connection between writes, and sends the test records of a trial.
    pub(super) async fn check(&mut self) -> Result<(), String> {
        self.poll_connection().await;

        if self.detector.needs_test_record(Instant::now()) {
            // A restarting collector misses nothing if it is back before the next record.
            let _ = self.write(&test_line(), Payload::Test).await;
        } else if self.detector.take_witness_request(Instant::now()) {
            let opened = timeout(self.config.timeout, Connection::open(&self.config)).await;
            self.witness = opened.ok().and_then(Result::ok);
        }

        self.ensure_not_discarding()
    }

    pub(super) fn is_discarding(&self) -> bool {
        self.detector.is_discarding()
    }

    fn ensure_not_discarding(&self) -> Result<(), String> {
        if !self.is_discarding() {
            return Ok(());
        }

        Err(format!(
            "{} keeps closing connections that are in use, and probably discards their records; \
             check the framing that the collector expects, and the backend of any proxy",
            self.config.address
        ))
    }

    /// Owns the connection while it writes, so that an error or a timeout closes it. No record
    /// therefore follows a partial one.
    async fn write(&mut self, lines: &[u8], payload: Payload) -> io::Result<()> {
        let messages = frame_records(&self.config, &self.prefix, lines);
        let deadline = time::Instant::now() + self.config.timeout;
        let mut connection = match self.connection.take() {
            Some(connection) => connection,
            None => self.connect(deadline).await?,
        };

        if let Some(largest) = messages.iter().map(Vec::len).max() {
            self.detector.note_write(Instant::now());
            if payload == Payload::Records {
                self.detector.note_record(largest);
            }
        }

        let sent = timeout_at(deadline, connection.send(&messages)).await;
        self.describe_timeout(sent)
            .inspect_err(|error| self.note_close(error))?;

        self.connection = Some(connection);
        self.sent_at = Instant::now();
        Ok(())
    }

    async fn connect(&mut self, deadline: time::Instant) -> io::Result<Connection> {
        let opened = timeout_at(deadline, Connection::open(&self.config)).await;
        let opened = self.describe_timeout(opened);

        match opened.as_ref().map_err(io::Error::kind) {
            // The collector has exited, which explains why it closed the last connection.
            Err(ErrorKind::ConnectionRefused | ErrorKind::NotFound) => {
                self.detector = DiscardDetector::default();
            }
            Err(ErrorKind::TimedOut) => self.detector.note_connect_timeout(),
            Ok(Connection::Stream(_)) => self.detector.note_open(Instant::now()),
            _ => {}
        }
        self.has_loss |= self.detector.note_attempt();

        opened
    }

    fn describe_timeout<T>(&self, result: Result<io::Result<T>, Elapsed>) -> io::Result<T> {
        result.unwrap_or_else(|_| {
            let message = format!("timed out after {} ms", self.config.timeout.as_millis());
            Err(io::Error::new(ErrorKind::TimedOut, message))
        })
    }

    /// Drops the connection if it has closed. A write to it would still succeed once.
    async fn poll_connection(&mut self) {
        let Some(error) = self.connection.as_mut().and_then(Connection::close_reason) else {
            self.detector.note_still_open(Instant::now());
            self.witness
                .take_if(|witness| !self.detector.has_trial() || witness.close_reason().is_some());
            return;
        };

        if let Some(witness) = self.witness.take()
            && witness.closes_soon().await
        {
            self.detector.note_restart();
        }

        self.connection = None;
        self.note_close(&error);
        if error.kind() == ErrorKind::TimedOut {
            self.stall = Some(error);
        }
    }

    fn note_close(&mut self, reason: &io::Error) {
        self.witness = None;

        // A reset or a timeout discards the connection's buffers.
        self.has_loss |= reason.kind() != ErrorKind::UnexpectedEof && self.detector.has_records();

        if reason.kind() == ErrorKind::TimedOut {
            self.detector = DiscardDetector::default();
        } else {
            self.detector.note_close(Instant::now());
        }
    }
}
