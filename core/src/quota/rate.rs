//! Fixed-window rate limiting: finds the limit for a path and checks a client's usage against it.
//! Times are milliseconds on any monotonic clock.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use super::{QuotaPath, path::is_within};
use crate::{
    policy::{NameInPath, has_capitals},
    state::RateLimitsRecord,
};

/// All rate limits, indexed for lookup.
#[derive(Debug, Default)]
pub struct RateRules {
    /// Keyed by normalized path.
    rules: BTreeMap<String, RateRule>,
    /// The IDs of the limits that cover descendant namespaces.
    inheritable: BTreeSet<u64>,
    exempt: Vec<QuotaPath>,
    /// Whether a limit or an exemption may have a case-insensitive name that is not in lower case.
    has_capitals: bool,
    /// Whether responses include rate limit headers.
    pub headers: bool,
}

/// The parameters of one rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateRule {
    /// An ID that changes whenever the limit is rewritten.
    pub id: u64,
    /// The maximum number of requests per interval.
    pub rate: u32,
    /// The length of an interval in milliseconds.
    pub interval_ms: u64,
    /// How long to block a client that exceeds the limit, in milliseconds. `None` rejects it only
    /// until the interval ends.
    pub block_ms: Option<u64>,
}

/// Omits an empty string that an earlier release stored, which would exempt every request.
pub(super) fn effective_exemptions(stored: &[QuotaPath]) -> Vec<QuotaPath> {
    stored
        .iter()
        .filter(|path| !path.as_str().is_empty())
        .cloned()
        .collect()
}

/// Returns whether a quota's path can have such a name, whichever of its segments are namespaces.
fn may_have_capitalized_name(path: &str) -> bool {
    std::iter::successors(Some(path), |path| Some(path.split_once('/')?.1))
        .any(|local| NameInPath::is_possible(local) && has_capitals(local))
}

impl RateRules {
    /// Builds the index from the stored record.
    pub fn new(record: &RateLimitsRecord) -> Self {
        let rules = record.limits.iter().map(|limit| {
            let rule = RateRule {
                id: limit.id,
                rate: limit.rate,
                interval_ms: limit.interval.as_millis(),
                block_ms: limit.block.map(|block| block.as_millis()),
            };
            (limit.path.normalized().to_owned(), rule)
        });

        let mut paths = record
            .limits
            .iter()
            .map(|limit| &limit.path)
            .chain(&record.exempt)
            .map(QuotaPath::normalized);

        Self {
            has_capitals: paths.any(may_have_capitalized_name),
            inheritable: record
                .limits
                .iter()
                .filter(|limit| limit.inheritable)
                .map(|limit| limit.id)
                .collect(),
            rules: rules.collect(),
            exempt: effective_exemptions(&record.exempt),
            headers: record.headers,
        }
    }

    /// Returns whether there are no limits.
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Returns whether the limit for `path` can depend on a case-insensitive name in it.
    pub fn depends_on_case(&self, path: &str) -> bool {
        !self.rules.is_empty()
            && NameInPath::is_possible(path)
            && (self.has_capitals || has_capitals(path))
    }

    /// Like [`Self::rule`], for a path with a case-insensitive name. Of several limits on that name,
    /// the one with the lowest rate applies.
    pub fn rule_for_name(
        &self,
        namespace: &str,
        local: &str,
        name: NameInPath,
    ) -> Option<&RateRule> {
        let local = name.normalize(local);
        if !self.has_capitals {
            return self.rule(namespace, &local);
        }

        let path = [namespace, &local].concat();
        let name = NameInPath {
            segment: name.segment + namespace.matches('/').count(),
            ..name
        };

        let covered_length = |quota: &str| {
            let quota = name.normalize(quota);
            is_within(&path, &quota).then_some(quota.len())
        };
        if self
            .exempt
            .iter()
            .any(|exempt| covered_length(exempt.normalized()).is_some())
        {
            return None;
        }

        let before_name: String = path.split_inclusive('/').take(name.segment).collect();
        let covering = self
            .rules
            .range(before_name.clone()..)
            .take_while(|(quota, _)| quota.starts_with(&before_name))
            .filter_map(|(quota, rule)| Some((covered_length(quota)?, rule)));
        let spacing =
            |rule: &RateRule| (u128::from(rule.interval_ms) << 32) / u128::from(rule.rate.max(1));
        covering
            .max_by_key(|(length, rule)| (*length, spacing(rule)))
            .map(|(_, rule)| rule)
            .or_else(|| self.rule(namespace, &local))
    }

    /// Returns the limit with the longest path that covers `local` in a namespace, whose path is empty or
    /// ends in a slash. Only that limit applies. Returns `None` if there is none or the path is exempt.
    pub fn rule(&self, namespace: &str, local: &str) -> Option<&RateRule> {
        let path = match namespace {
            "" => Cow::Borrowed(local),
            _ => Cow::Owned([namespace, local].concat()),
        };
        if self.rules.is_empty() || self.exempt.iter().any(|exempt| exempt.covers(&path)) {
            return None;
        }

        let mut prefix = path.trim_end_matches('/');
        loop {
            let is_ancestor = prefix.len() + 1 < namespace.len();
            if let Some(rule) = self.rules.get(prefix)
                && (!is_ancestor || self.inheritable.contains(&rule.id))
            {
                return Some(rule);
            }
            prefix = match prefix.rsplit_once('/') {
                Some((parent, _)) => parent,
                None if prefix.is_empty() => return None,
                None => "",
            };
        }
    }
}

/// One client's usage of a rate limit. The default value represents a client that has made no
/// requests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RateWindow {
    /// The number of requests in the current interval.
    used: u32,
    /// The end of the current interval. The first request starts one.
    interval_end_ms: u64,
    /// The time until which the client is blocked.
    blocked_until_ms: u64,
}

/// The result of checking a request against a rate limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateDecision {
    /// The request is allowed. Holds the number of requests left in the interval.
    Allowed(u32),
    /// The request is rejected. Holds the milliseconds until a retry may succeed, at least 1.
    Rejected(u64),
}

impl RateWindow {
    /// Checks one request against `rule` and counts it if it is allowed.
    pub fn try_acquire(&mut self, rule: &RateRule, now_ms: u64) -> RateDecision {
        if now_ms < self.blocked_until_ms {
            return RateDecision::Rejected(self.blocked_until_ms - now_ms);
        }

        if now_ms >= self.interval_end_ms {
            self.used = 0;
            self.interval_end_ms = now_ms.saturating_add(rule.interval_ms);
        }

        if self.used < rule.rate {
            self.used += 1;
            return RateDecision::Allowed(rule.rate - self.used);
        }

        if let Some(block_ms) = rule.block_ms {
            self.blocked_until_ms = now_ms.saturating_add(block_ms);
        }
        RateDecision::Rejected(
            self.interval_end_ms
                .max(self.blocked_until_ms)
                .saturating_sub(now_ms)
                .max(1),
        )
    }

    /// Returns whether the window is equivalent to a new one, and can therefore be discarded.
    pub fn is_expired(&self, now_ms: u64) -> bool {
        now_ms >= self.interval_end_ms && now_ms >= self.blocked_until_ms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_empty_exemption_has_no_effect() {
        let exempt = ["", "*", "a"].map(|path| QuotaPath::parse(path).unwrap());
        let effective = effective_exemptions(&exempt);
        assert!(effective.iter().map(QuotaPath::as_str).eq(["*", "a"]));
    }
}
