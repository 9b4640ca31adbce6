//! Async polling with a timeout, and bounded concurrency.

use std::fmt::Display;
use std::time::Duration;

use tokio::time::sleep;

use super::Outcome;
use crate::wait::Deadline;

/// The timeout for anything that takes a healthy cluster a second or two.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Polls until `probe` succeeds. After `timeout`, fails with its last error.
pub async fn wait_until<T, E: Display>(
    description: &str,
    timeout: Duration,
    mut probe: impl AsyncFnMut() -> Result<T, E>,
) -> Outcome<T> {
    let mut deadline = Deadline::after(timeout);
    loop {
        match probe().await {
            Ok(value) => return deadline.met(description, value),
            Err(reason) => match deadline.next_delay() {
                Some(delay) => sleep(delay).await,
                None => return Err(deadline.missed(description, reason)),
            },
        }
    }
}

/// Runs `work` on each item, at most `workers` at a time, and returns the first error.
pub async fn in_parallel<T, E, F>(
    items: Vec<T>,
    workers: usize,
    work: impl Fn(T) -> F,
) -> Result<(), E>
where
    E: From<String> + Send + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
{
    let mut tasks = tokio::task::JoinSet::new();
    let joined = |done: Result<Result<(), E>, tokio::task::JoinError>| {
        done.unwrap_or_else(|error| Err(format!("a task failed: {error}").into()))
    };
    for item in items {
        while tasks.len() >= workers.max(1) {
            match tasks.join_next().await {
                Some(done) => joined(done)?,
                None => break,
            }
        }
        tasks.spawn(work(item));
    }
    while let Some(done) = tasks.join_next().await {
        joined(done)?;
    }
    Ok(())
}
