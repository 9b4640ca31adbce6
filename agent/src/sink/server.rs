//! Writes each new token to all sinks. A failing sink is retried without blocking the others.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use tenure_client::Secret;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::config::SinkConfig;
use super::{SinkToken, encrypted, file, wrap_info_json};
use crate::limits::{SINK_RETRY_MS_MAX, SINK_RETRY_MS_MIN};
use crate::wait::backoff_between;

/// Log target of the file sink.
const FILE_LOG: &str = "tenure_agent::sink::file";

/// One sink. A blocking write cannot be cancelled, so `newest_sequence` stops an old token from
/// overwriting a newer one.
struct Sink {
    config: SinkConfig,
    /// Sequence number of the newest token written. Locked during a write.
    newest_sequence: Mutex<u64>,
}

/// The task that writes tokens to all sinks.
pub(crate) struct SinkServer {
    sinks: Vec<Arc<Sink>>,
    sink_tokens: watch::Receiver<Option<Arc<SinkToken>>>,
}

impl SinkServer {
    /// Creates the server, after checking that every file is writable.
    ///
    /// # Errors
    /// A file is not writable. The message names it.
    pub(crate) fn new(
        sinks: &[SinkConfig],
        issued: watch::Receiver<Option<Arc<SinkToken>>>,
    ) -> Result<Self, String> {
        for sink in sinks {
            let path = sink.file.path.display();
            tracing::info!(target: FILE_LOG, "creating file sink");
            file::check(&sink.file).map_err(|error| format!("{path}: {error}"))?;
            tracing::info!(target: FILE_LOG, %path, "file sink configured");
        }
        let new_sink = |config: &SinkConfig| Sink {
            config: config.clone(),
            newest_sequence: Mutex::default(),
        };
        let sinks = sinks.iter().map(new_sink).map(Arc::new).collect();
        Ok(Self {
            sinks,
            sink_tokens: issued,
        })
    }

    /// Writes each new token. If `exit_after_write` is set, returns after the first.
    pub(crate) async fn run(mut self, exit_after_write: bool) {
        tracing::info!("starting sink server");

        let mut sequence = 0;
        while self.sink_tokens.changed().await.is_ok() {
            let Some(issued) = self.sink_tokens.borrow_and_update().clone() else {
                continue;
            };

            sequence += 1;
            let mut writing = JoinSet::new();
            for sink in &self.sinks {
                writing.spawn(write_with_retries(
                    Arc::clone(sink),
                    Arc::clone(&issued),
                    sequence,
                ));
            }

            tokio::select! {
                () = async { while writing.join_next().await.is_some() {} } => {
                    if exit_after_write {
                        return;
                    }
                }
                // Abandon the pending writes. The outer loop picks up the new token.
                changed = self.sink_tokens.changed() => match changed {
                    Ok(()) => self.sink_tokens.mark_changed(),
                    Err(_) => return,
                }
            }
        }
    }
}

async fn write_with_retries(sink: Arc<Sink>, issued: Arc<SinkToken>, sequence: u64) {
    let mut backoff = backoff_between(
        Duration::from_millis(SINK_RETRY_MS_MIN),
        Duration::from_millis(SINK_RETRY_MS_MAX),
    );
    loop {
        let path = sink.config.file.path.display();
        match write(&sink, &issued, sequence).await {
            Ok(()) => return tracing::info!(target: FILE_LOG, %path, "token written"),
            Err(problem) => {
                let wait = backoff.next_delay();
                tracing::error!(
                    %path, error = problem, backoff = ?wait,
                    "error returned by sink function, retrying"
                );
                sleep(wait).await;
            }
        }
    }
}

async fn write(sink: &Arc<Sink>, issued: &SinkToken, sequence: u64) -> Result<(), String> {
    let text = match (sink.config.wrap_ttl, &issued.authenticated) {
        (Some(ttl), Some((client, accessor))) => {
            let data = serde_json::json!({"token": issued.text.expose()}).to_string();
            let info = client
                .wrap_data(ttl, data.into_bytes())
                .await
                .map_err(|error| format!("error wrapping the token: {error}"))?;
            wrap_info_json(&info, accessor)
        }
        _ => issued.text.clone(),
    };

    let sink = Arc::clone(sink);
    let written = tokio::task::spawn_blocking(move || {
        let text: Secret = match &sink.config.encryption {
            Some(encryption) => encrypted::encrypt(encryption, &text)?,
            None => text,
        };

        let mut newest_sequence = sink
            .newest_sequence
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        if *newest_sequence > sequence {
            return Ok(());
        }

        *newest_sequence = sequence;
        file::write(&sink.config.file, text.expose()).map_err(|error| error.to_string())
    });

    written
        .await
        .unwrap_or_else(|_| Err("the write was interrupted".to_owned()))
}
