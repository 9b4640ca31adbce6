//! The connection of one attempt at a change. All of the attempt's requests pass through it, so it
//! knows whether the change can be repeated from its start.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use crate::{
    dispatch::Dispatcher,
    reading::cluster::{BoxFuture, Cluster, Method, Request, ResendRules, Response},
};

pub(super) struct ChangeCluster<'a> {
    cluster: &'a dyn Cluster,
    dispatcher: &'a Dispatcher<'a>,
    may_have_written: AtomicBool,
}

impl<'a> ChangeCluster<'a> {
    pub fn new(cluster: &'a dyn Cluster, dispatcher: &'a Dispatcher<'a>) -> Self {
        Self {
            cluster,
            dispatcher,
            may_have_written: AtomicBool::new(false),
        }
    }

    /// Returns whether a write was sent that the server did not reject.
    pub fn may_have_written(&self) -> bool {
        self.may_have_written.load(Relaxed)
    }
}

impl Cluster for ChangeCluster<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        Box::pin(async move {
            let is_write = matches!(request.method, Method::Post | Method::Delete);
            let may_continue = || !self.dispatcher.is_stopping();
            let rules = ResendRules {
                may_continue: &may_continue,
                // Until its first write, the dispatcher can repeat the whole change instead.
                includes_rate_limits: self.may_have_written(),
            };

            let result = self.cluster.send_with_rules(request, rules).await;
            if is_write && !result.as_ref().is_ok_and(Response::is_rejection) {
                self.may_have_written.store(true, Relaxed);
            }
            result
        })
    }

    fn namespace(&self) -> &str {
        self.cluster.namespace()
    }
}
