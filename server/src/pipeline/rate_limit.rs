//! The pipeline's first stage. Rate limits apply before the token is looked up, so they also limit
//! token guessing.

use tenure_core::{
    namespace,
    policy::NameInPath,
    quota::{RateRule, RateRules},
    token,
    types::Namespace,
};
use tonic::{Request, Status};

use super::{AnyCall, CallOptions, Context, Pipeline, RequestedNamespace};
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

        // A malformed namespace is counted in the root, and rejected later.
        let requested = RequestedNamespace::from_request(request).ok();
        let requested = requested.as_ref().map_or("", |requested| requested.path());
        let rules = &limits.rules;
        let path = &call.path();
        let client = request.remote_addr();

        let rule = self.find_rate_rule(rules, requested, path);
        let headers = self
            .rates
            .take(rules, rule, client)
            .map_err(|limited| rejection(&limited))?;

        // A token or a lease ID can select another namespace, whose limit applies too. Only system
        // calls do that, so secrets and logins need no further read.
        if limits.has_namespaces
            && (path.starts_with("sys/") || path.starts_with("auth/token/"))
            && let Some(selected) = self.select_locally(request, call, requested)
            && let Some(other) = self.find_rate_rule(rules, selected.path(), path)
            && Some(other) != rule
        {
            return self
                .rates
                .take(rules, Some(other), client)
                .map_err(|limited| rejection(&limited));
        }

        Ok(headers)
    }

    /// Finds the limit for a path. While this node's state cannot be read, as during a snapshot install,
    /// the whole path counts as a case-insensitive name, so that no spelling escapes its limit.
    fn find_rate_rule<'r>(
        &self,
        rules: &'r RateRules,
        namespace: &str,
        path: &str,
    ) -> Option<&'r RateRule> {
        const WHOLE_PATH: NameInPath = NameInPath {
            segment: 0,
            is_rest: true,
            is_ascii: false,
        };

        if !rules.depends_on_case(path) {
            return rules.rule(namespace, path);
        }

        let found =
            self.peek_in_namespace(namespace, |context| NameInPath::find(context, path).ok());
        match found.unwrap_or(Some(WHOLE_PATH)) {
            Some(name) => rules.rule_for_name(namespace, path, name),
            None => rules.rule(namespace, path),
        }
    }

    /// Returns the namespace that the call selects, as far as this node knows.
    fn select_locally<T>(
        &self,
        request: &Request<T>,
        call: &dyn AnyCall,
        requested: &str,
    ) -> Option<Namespace> {
        let caller = Context::from_request(request, CallOptions::default()).ok()?;
        self.peek_in_namespace(requested, |context| {
            call.select_namespace(context, caller.token().ok()).ok()?
        })
    }

    /// Runs `read` on this node's state, if that is readable and has the namespace.
    fn peek_in_namespace<T>(
        &self,
        path: &str,
        read: impl FnOnce(token::Context<'_>) -> Option<T>,
    ) -> Option<T> {
        self.state.try_read_local(|root| {
            if path.is_empty() {
                return read(root);
            }

            let record = namespace::resolve(root, path).ok()??;
            root.in_namespace(&record.namespace, read)
        })
    }
}

fn rejection(limited: &RateLimited) -> Status {
    let mut status = Status::from(limited.error());
    limited.write_to(status.metadata_mut());
    status
}
