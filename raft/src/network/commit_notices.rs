//! Merges commit notices into the append requests that follow them.
//!
//! A commit notice is an append request without entries. openraft sends one after each commit, which
//! doubles the requests of a busy cluster. While entries follow each other closely, a notice waits
//! for the next entry instead, whose request has the commit index too.
//!
//! This only delays a follower's apply. A read on that follower waits for the apply, so the notice
//! that it needs is sent at once.

use std::time::Duration;

use futures_util::{
    StreamExt,
    stream::{self, BoxStream, Fuse},
};
use openraft::raft::AppendEntriesRequest;
use tenure_platform::reached;
use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

use crate::types::TypeConfig;

/// The longest time that a notice waits.
const DELAY_MAX: Duration = Duration::from_millis(10);
/// Notices wait only if the last two requests with entries were less than this far apart.
const BUSY_GAP_MAX: Duration = Duration::from_millis(20);

type Request = AppendEntriesRequest<TypeConfig>;

/// Returns the requests without the notices that a later request replaces. `needed_commit` is the
/// highest index that a read on the follower waits for.
pub(super) fn merge_commit_notices(
    requests: BoxStream<'static, Request>,
    needed_commit: watch::Receiver<u64>,
) -> BoxStream<'static, Request> {
    let merger = Merger {
        requests: requests.fuse(),
        needed_commit,
        sent_commit: 0,
        entries_sent_at: None,
        is_busy: false,
    };
    stream::unfold(merger, |mut merger| async {
        Some((merger.next().await?, merger))
    })
    .boxed()
}

struct Merger {
    requests: Fuse<BoxStream<'static, Request>>,
    needed_commit: watch::Receiver<u64>,
    sent_commit: u64,
    entries_sent_at: Option<Instant>,
    is_busy: bool,
}

impl Merger {
    async fn next(&mut self) -> Option<Request> {
        let mut request = self.requests.next().await?;

        let due = Instant::now() + DELAY_MAX;
        let sent_commit = self.sent_commit;
        while self.is_busy && request.entries.is_empty() {
            let later = tokio::select! {
                biased;
                later = self.requests.next() => later,
                _ = self.needed_commit.wait_for(|needed| *needed > sent_commit) => None,
                () = sleep_until(due) => None,
            };
            let Some(later) = later else { break };
            reached("commit notice merged");
            request = later;
        }

        if !request.entries.is_empty() {
            let previous = self.entries_sent_at.replace(Instant::now());
            self.is_busy = previous.is_some_and(|at| at.elapsed() < BUSY_GAP_MAX);
        }
        self.sent_commit = request.leader_commit.map_or(0, |commit| commit.index());
        Some(request)
    }
}

#[cfg(test)]
mod tests {
    use openraft::EntryPayload;
    use tokio::{sync::mpsc, time::sleep};
    use tokio_stream::wrappers::UnboundedReceiverStream;

    use super::*;
    use crate::types::{Entry, LogId, Vote};

    fn request(commit: u64, entries: usize) -> Request {
        let log_id = LogId::new(1.into(), commit);
        let payload = EntryPayload::Blank;
        Request {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: vec![Entry { log_id, payload }; entries],
            leader_commit: Some(log_id),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_notice_waits_only_under_load_and_never_delays_a_read() {
        let (input, requests) = mpsc::unbounded_channel();
        let needed_commit = watch::Sender::new(0);
        let requests = UnboundedReceiverStream::new(requests);
        let mut merged = merge_commit_notices(requests.boxed(), needed_commit.subscribe());
        // Returns the commit index and the entries of the next request, and its delay.
        let mut send = async |requests: &[(u64, usize)]| {
            let start = Instant::now();
            for (commit, entries) in requests {
                input.send(request(*commit, *entries)).unwrap();
            }
            let sent = merged.next().await.unwrap();
            let commit = sent.leader_commit.unwrap().index();
            (commit, sent.entries.len(), start.elapsed())
        };
        let at_once = Duration::ZERO;
        assert_eq!(send(&[(1, 1)]).await, (1, 1, at_once));
        assert_eq!(send(&[(2, 0)]).await, (2, 0, at_once));

        assert_eq!(send(&[(2, 1)]).await, (2, 1, at_once));
        assert_eq!(send(&[(3, 0), (4, 0), (4, 2)]).await, (4, 2, at_once));
        needed_commit.send_replace(5);
        assert_eq!(send(&[(5, 0)]).await, (5, 0, at_once));
        assert_eq!(send(&[(6, 0)]).await, (6, 0, DELAY_MAX));

        sleep(BUSY_GAP_MAX).await;
        assert_eq!(send(&[(6, 1)]).await, (6, 1, at_once));
        assert_eq!(send(&[(7, 0)]).await, (7, 0, at_once));
    }
}
