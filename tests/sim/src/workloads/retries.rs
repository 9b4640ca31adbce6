//! Repeats requests that have a request ID: after an unknown outcome, or while the first attempt is
//! still in progress.

use std::cell::RefCell;

use prost::Message as _;
use tenure_proto::Rpc;
use tokio::time::sleep;

use super::Load;
use crate::{
    client::Reply,
    model::{Effect, Span},
    world::{random, world},
};

const ATTEMPTS_MAX: usize = 4;
/// The share of attempts that race with a copy of themselves.
const RACES_PERCENT: u64 = 15;

impl Load {
    /// Sends a request. If it has a request ID, sends it again while its outcome is unknown. Returns
    /// the response, and a span that covers all attempts.
    pub(super) async fn send_with_retries<R: Rpc>(
        &self,
        token: &str,
        request: &R,
        has_request_id: bool,
        record: impl FnMut(&Reply<R::Answer>),
    ) -> Option<(R::Answer, Span)> {
        let (start, record) = (world().now(), RefCell::new(record));
        let send = async || {
            let reply = self.client.send(token, request).await;
            record.borrow_mut()(&reply);
            reply
        };
        for attempt in 0..ATTEMPTS_MAX {
            let reply = if has_request_id && random().chance(RACES_PERCENT) {
                race::<R>(&send).await
            } else {
                send().await
            };
            match reply.result {
                Ok(response) => {
                    if attempt > 0 {
                        world().count("path", "request repeated with its request ID");
                    }
                    return Some((response, Span::new(start, reply.span.end)));
                }
                Err(failure) if failure.effect == Effect::NotApplied || !has_request_id => break,
                Err(_) => {}
            }
        }
        None
    }
}

/// Makes two overlapping attempts, which must not get different responses. Returns the reply with
/// the stronger effect.
async fn race<R: Rpc>(send: impl AsyncFn() -> Reply<R::Answer>) -> Reply<R::Answer> {
    let delay_ms_max = random().pick(&[0, 20, 200]);
    let (first, second) = tokio::join!(send(), async {
        sleep(random().millis(0..=delay_ms_max)).await;
        send().await
    });
    if let (Ok(one), Ok(other)) = (&first.result, &second.result) {
        world().count("path", "request raced its own retry");
        if one.encode_to_vec() != other.encode_to_vec() {
            let (method, first, second) = (R::METHOD, first.span, second.span);
            world().fail(format_args!(
                "one request ID got different responses to {method} in {first} and {second}"
            ));
        }
    }
    std::cmp::max_by_key(first, second, Reply::effect)
}
