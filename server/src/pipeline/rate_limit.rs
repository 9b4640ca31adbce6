//! The pipeline's first stage. Rate limits apply before the token is looked up, so they also limit
//! token guessing.

use tenure_core::{policy::NameInPath, state::View};
use tonic::{Request, Status};

use super::{AnyCall, Pipeline};
use crate::state::{RateLimitHeaders, RateLimited};

/// Marks a request that this node makes itself while it configures a new cluster. That configuration
/// may contain a rate limit, which must not prevent its own completion. Requests to an open snapshot
/// are exempt too.
#[derive(Clone, Copy)]
pub struct RateLimitExempt;

impl Pipeline {
    /// Applies the path's rate limit to a request whose body is a file or a stream.
    ///
    /// # Errors
    /// The rate limit is exceeded.
    pub fn admit<T>(&self, request: &Request<T>, call: &dyn AnyCall) -> Result<(), Status> {
        self.check_rate_limit(request, call)?;
        self.mark_authenticated(request);
        Ok(())
    }

    /// Counts the request against its path's rate limit. A sealed node cannot read the limits, and
    /// rejects the request anyway.
    pub(super) fn check_rate_limit<T>(
        &self,
        request: &Request<T>,
        call: &dyn AnyCall,
    ) -> Result<RateLimitHeaders, Status> {
        let is_limited = request.extensions().get::<RateLimitExempt>().is_none();
        let Some(keys) = self.state.keys.get().filter(|_| is_limited) else {
            return Ok(RateLimitHeaders::default());
        };
        let limits = self.rates.limits(&keys, &self.state.node)?;
        if limits.rules.is_empty() {
            return Ok(RateLimitHeaders::default());
        }

        let path = &call.path();
        let name = limits
            .rules
            .depends_on_case(path)
            .then(|| self.find_name(path))
            .flatten();

        let admitted = self.rates.take(&limits, path, name, request.remote_addr());
        admitted.map_err(|limited: RateLimited| {
            let mut status = Status::from(limited.error());
            limited.write_to(status.metadata_mut());
            status
        })
    }

    /// Finds the case-insensitive name in a path. While this node's state cannot be read, as during a
    /// snapshot install, the whole path counts as one, so that no spelling escapes its limit.
    fn find_name(&self, path: &str) -> Option<NameInPath> {
        let found = self.state.try_pin_local().and_then(|(pinned, keys)| {
            let view = View::root(&pinned.state, &keys.barrier);
            let ttl = self.state.ttl.load();
            NameInPath::find(pinned.context(&view, &keys, &ttl, &(), None), path).ok()
        });
        found.unwrap_or(Some(NameInPath {
            segment: 0,
            is_rest: true,
            is_ascii: false,
        }))
    }
}
