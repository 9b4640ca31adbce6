//! Sends audit records over a socket, and reconnects when necessary. Nothing acknowledges them: a
//! write succeeds once the kernel has accepted it.

use std::{
    io::{self, ErrorKind},
    time::{Duration, Instant},
};

use tokio::time::timeout;

use super::{connection::Connection, framing::frame_records};
use crate::config::SocketCollector;

/// After this long without a write, a timeout says nothing about the collector's current state.
const IDLE_TIME: Duration = Duration::from_secs(30);

pub(super) struct SocketSender {
    config: SocketCollector,
    prefix: String,
    connection: Option<Connection>,
    sent_at: Instant,
    /// Whether a connection was reset or timed out between writes, discarding its buffers.
    has_loss: bool,
}

impl SocketSender {
    pub(super) fn new(config: SocketCollector, prefix: &str) -> Self {
        Self {
            config,
            prefix: prefix.to_owned(),
            connection: None,
            sent_at: Instant::now(),
            has_loss: false,
        }
    }

    pub(super) fn take_loss(&mut self) -> bool {
        std::mem::take(&mut self.has_loss)
    }

    /// Connects if necessary and sends the lines, all within the device's timeout.
    pub(super) async fn send(&mut self, lines: &[u8]) -> Result<(), String> {
        let messages = frame_records(&self.config, &self.prefix, lines)?;

        let limit = self.config.timeout;
        let cause = match timeout(limit, self.send_messages(&messages)).await {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.to_string(),
            Err(_) => format!("timed out after {} ms", limit.as_millis()),
        };

        Err(format!(
            "failed to send to {}: {cause}",
            self.config.address
        ))
    }

    /// Owns the connection while it writes, so that an error or a timeout closes it. No record
    /// therefore follows a partial one.
    async fn send_messages(&mut self, messages: &[Vec<u8>]) -> io::Result<()> {
        let mut connection = match self.take_open_connection()? {
            Some(connection) => connection,
            None => Connection::open(&self.config).await?,
        };

        connection.send(messages).await?;
        self.connection = Some(connection);
        self.sent_at = Instant::now();
        Ok(())
    }

    /// Returns the connection, unless the collector has closed it. A write to such a connection
    /// would still succeed once.
    fn take_open_connection(&mut self) -> io::Result<Option<Connection>> {
        let Some(mut connection) = self.connection.take() else {
            return Ok(None);
        };
        let Some(error) = connection.close_reason() else {
            return Ok(Some(connection));
        };

        self.has_loss |= error.kind() != ErrorKind::UnexpectedEof;

        // A stalled collector's kernel would accept a new connection, and hide the failure.
        if error.kind() == ErrorKind::TimedOut && self.sent_at.elapsed() < IDLE_TIME {
            return Err(error);
        }
        Ok(None)
    }
}
