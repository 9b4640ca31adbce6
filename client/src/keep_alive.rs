//! Renewing many leases over one stream, across nodes and failovers. What was sent and not
//! answered is sent again: renewing twice is as good as once.

use std::time::Duration;

use tenure_proto::v1;
use tokio::{
    sync::mpsc,
    time::{Instant, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::{
    call::Client,
    error::Error,
    leases::service,
    limits::{KEEP_ALIVE_ANSWER_MS, KEEP_ALIVE_LEASES_MAX},
    retry::{Effect, backoff, may_repeat},
};

/// Why the server renewed a lease not, though it can be: the message was full.
pub(crate) const NOT_TRIED: &str = "NOT_TRIED";
/// The reason with which a node refuses a stream that it has no room for.
pub(crate) const TOO_MANY_STREAMS: &str = "TOO_MANY_STREAMS";

/// A keep-alive stream: see [`Client::keep_alive`].
pub struct KeepAlive {
    client: Client,
    open: Option<Open>,
    /// Whether it goes on trying where a node has no room for another stream.
    waits_for_room: bool,
}

struct Open {
    send: mpsc::Sender<v1::KeepAliveRequest>,
    answers: Streaming<v1::KeepAliveResponse>,
    address: String,
}

impl Client {
    /// A stream over which leases are renewed by the thousand. It is opened with the first
    /// renewal.
    pub fn keep_alive(&self) -> KeepAlive {
        KeepAlive {
            client: self.clone(),
            open: None,
            waits_for_room: true,
        }
    }
}

impl KeepAlive {
    /// Fails at the first node that has no room for it: its owner has another way to renew.
    pub(crate) fn without_waiting_for_room(mut self) -> Self {
        self.waits_for_room = false;
        self
    }

    /// Renews leases, in as many messages as it takes, and says of each what came of it, in
    /// order. No lease may be named twice.
    ///
    /// # Errors
    /// What a second try can't mend, or the client's deadline has passed: some of the leases may
    /// be renewed. What is wrong with a single lease is in its answer.
    pub async fn renew(
        &mut self,
        renewals: Vec<v1::LeaseRenewal>,
    ) -> Result<Vec<v1::LeaseRenewed>, Error> {
        self.renew_within(renewals, self.client.deadline()).await
    }

    /// The same with another deadline.
    pub(crate) async fn renew_within(
        &mut self,
        renewals: Vec<v1::LeaseRenewal>,
        deadline: Duration,
    ) -> Result<Vec<v1::LeaseRenewed>, Error> {
        let end = Instant::now() + deadline;
        let mut results: Vec<v1::LeaseRenewed> = Vec::with_capacity(renewals.len());
        while let Some(left) = renewals
            .get(results.len()..)
            .filter(|left| !left.is_empty())
        {
            let message = v1::KeepAliveRequest {
                renewals: left.iter().take(KEEP_ALIVE_LEASES_MAX).cloned().collect(),
                tokens: Vec::new(),
            };
            let left = end.saturating_duration_since(Instant::now());
            // The rest of a message that was full is sent again.
            let tried = self.exchange(&message, left).await?.results.into_iter();
            let before = results.len();
            results.extend(tried.take_while(|result| result.reason != NOT_TRIED));
            if results.len() == before {
                return Err(Error::protocol("no lease of a message was tried"));
            }
        }
        Ok(results)
    }

    /// Sends one message, which may name tokens that it acts for, and gives its answer, which has as many
    /// parts. Sent again over nodes and failovers: renewing twice is as good as once.
    ///
    /// # Errors
    /// What a second try can't mend, or the deadline has passed. What is wrong with a single lease or a
    /// token that is named is in its part of the answer.
    pub async fn exchange(
        &mut self,
        message: &v1::KeepAliveRequest,
        deadline: Duration,
    ) -> Result<v1::KeepAliveResponse, Error> {
        let last_start = Instant::now() + deadline;
        let mut failures = 0;
        loop {
            let left = last_start.saturating_duration_since(Instant::now());
            let error = match self.send(message.clone(), left).await {
                Ok(answer) if is_answered(message, &answer) => return Ok(answer),
                Ok(_) => return Err(Error::protocol("an answer for each lease was asked for")),
                Err(error) => error,
            };
            self.open = None;
            let gives_up = !self.waits_for_room && error.reason() == Some(TOO_MANY_STREAMS);
            if gives_up || !may_repeat(Effect::Repeatable, &error) {
                return Err(error);
            }
            self.client.avoid(&error);
            let next = Instant::now()
                + if failures == 0 {
                    Duration::ZERO
                } else {
                    backoff(failures - 1)
                };
            failures += 1;
            if next >= last_start {
                return Err(error);
            }
            sleep_until(next).await;
        }
    }

    async fn send(
        &mut self,
        message: v1::KeepAliveRequest,
        left: Duration,
    ) -> Result<v1::KeepAliveResponse, Error> {
        // It is put back with its answer alone: the answer to a call that was given up must not be
        // taken for that of the next one.
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.reopen(left).await?,
        };
        let wait = Duration::from_millis(KEEP_ALIVE_ANSWER_MS).min(left);
        // A stream that ended says why where answers are read.
        let _ = open.send.send(message).await;
        match timeout(wait, open.answers.message()).await {
            Ok(Ok(Some(answer))) => {
                self.open = Some(open);
                Ok(answer)
            }
            Ok(Ok(None)) => {
                let ended = Status::new(Code::Unavailable, "the stream ended");
                Err(Error::from_status(&ended, &open.address))
            }
            Ok(Err(status)) => Err(Error::from_status(&status, &open.address)),
            Err(_) => Err(Error::deadline(wait, &open.address)),
        }
    }

    async fn reopen(&self, left: Duration) -> Result<Open, Error> {
        let (send, messages) = mpsc::channel(1);
        let (answers, address) = self
            .client
            .with_deadline(left)
            .open(|channel, sign| {
                let request = sign.request(ReceiverStream::new(messages));
                async move { service(channel).keep_alive(request?).await }
            })
            .await?;
        Ok(Open {
            send,
            answers,
            address,
        })
    }
}

/// Whether there is an answer to each part of a message.
fn is_answered(message: &v1::KeepAliveRequest, answer: &v1::KeepAliveResponse) -> bool {
    let mut tokens = message.tokens.iter().zip(&answer.tokens);
    answer.results.len() == message.renewals.len()
        && answer.tokens.len() == message.tokens.len()
        && tokens.all(|(asked, answer)| answer.results.len() == asked.renewals.len())
}
