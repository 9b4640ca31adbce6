//! Controls when a connection's task polls its futures.

use std::future::poll_fn;
use std::pin::pin;
use std::task::Poll;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

/// Polls `future` only after it was woken itself, and not each time that its task is.
pub(super) async fn when_woken<T>(future: impl Future<Output = T>) -> T {
    match FuturesUnordered::from_iter([future]).next().await {
        Some(output) => output,
        None => std::future::pending().await,
    }
}

/// While `is_http2`, lets all other ready tasks run before each poll of `connection`. tokio runs
/// a woken task next, so an HTTP/2 connection would write each response with its own system call.
pub(super) async fn after_ready_tasks<T>(
    connection: impl Future<Output = T>,
    is_http2: impl Fn() -> bool,
) -> T {
    let mut connection = pin!(connection);
    let mut has_yielded = false;
    poll_fn(|cx| {
        has_yielded = !has_yielded && is_http2();
        if has_yielded {
            cx.waker().wake_by_ref();
            return Poll::Pending;
        }
        connection.as_mut().poll(cx)
    })
    .await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_future_is_polled_once_for_each_wakeup() {
        let (polls, (sender, mut receiver)) = (Cell::new(0), oneshot::channel());
        let mut future = pin!(when_woken(poll_fn(|cx| {
            polls.set(polls.get() + 1);
            receiver.poll_unpin(cx)
        })));
        for _ in 0..3 {
            assert!((&mut future).now_or_never().is_none());
        }
        sender.send(7).unwrap();
        assert_eq!((future.await, polls.get()), (Ok(7), 2));
    }

    #[tokio::test]
    async fn only_an_http2_connection_yields() {
        assert_eq!(
            after_ready_tasks(async {}, || false).now_or_never(),
            Some(())
        );
        let mut busy = pin!(after_ready_tasks(async {}, || true));
        assert!((&mut busy).now_or_never().is_none());
        assert!(busy.now_or_never().is_some());
    }
}
