//! Rate limits key share submissions, per address and per node. Shares cannot be guessed, so this
//! only bounds the cost of processing attempts. It stores addresses and counts, never shares.

use std::{
    collections::HashMap,
    net::{IpAddr, Ipv6Addr, SocketAddr},
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use crate::{
    error::Error,
    limits::{
        SHARE_ADDRESSES_MAX, SHARE_BURST_PER_ADDRESS, SHARE_BURST_PER_NODE,
        SHARES_PER_SECOND_PER_ADDRESS, SHARES_PER_SECOND_PER_NODE,
    },
};

/// A node's share rate limits. Authorized callers have separate limits, so that unauthenticated
/// clients cannot delay them.
#[derive(Default)]
pub struct ShareRateLimiter {
    unauthenticated: BucketSet,
    authorized: BucketSet,
}

struct BucketSet(Mutex<Buckets>);

struct Buckets {
    node: Bucket,
    addresses: HashMap<IpAddr, Bucket>,
    /// Shared by clients whose address is unknown or does not fit in the map.
    overflow: Bucket,
}

/// A token bucket that refills at `per_second` up to `capacity`.
struct Bucket {
    tokens: f64,
    capacity: f64,
    per_second: f64,
    refilled_at: Instant,
}

impl Bucket {
    fn new(capacity: u32, per_second: u32, now: Instant) -> Self {
        Self {
            tokens: capacity.into(),
            capacity: capacity.into(),
            per_second: per_second.into(),
            refilled_at: now,
        }
    }

    fn for_address(now: Instant) -> Self {
        Self::new(SHARE_BURST_PER_ADDRESS, SHARES_PER_SECOND_PER_ADDRESS, now)
    }

    fn refill(&mut self, now: Instant) {
        let elapsed_seconds = now
            .saturating_duration_since(self.refilled_at)
            .as_secs_f64();
        self.tokens = (self.tokens + elapsed_seconds * self.per_second).min(self.capacity);
        self.refilled_at = now;
    }

    /// Returns the time until a token is available, or zero if one is.
    fn time_until_token(&self) -> Duration {
        Duration::try_from_secs_f64((1.0 - self.tokens).max(0.0) / self.per_second)
            .unwrap_or(Duration::from_secs(1))
    }
}

impl Default for BucketSet {
    fn default() -> Self {
        let now = Instant::now();
        Self(Mutex::new(Buckets {
            node: Bucket::new(SHARE_BURST_PER_NODE, SHARES_PER_SECOND_PER_NODE, now),
            addresses: HashMap::new(),
            overflow: Bucket::for_address(now),
        }))
    }
}

/// Returns the IP address in `remote`, without its port.
pub fn parse_client_ip(remote: &str) -> Option<IpAddr> {
    remote
        .parse::<SocketAddr>()
        .map(|address| address.ip())
        .or_else(|_| remote.parse())
        .ok()
        .map(|address| address.to_canonical())
}

/// Maps an IPv6 address to its /64, because a client usually controls the whole network.
fn network_of(address: IpAddr) -> IpAddr {
    let IpAddr::V6(v6) = address else {
        return address;
    };
    let [a, b, c, d, ..] = v6.segments();
    Ipv6Addr::new(a, b, c, d, 0, 0, 0, 0).into()
}

impl ShareRateLimiter {
    /// Counts one share from `remote`. `is_authorized` is true for an authorized caller.
    ///
    /// # Errors
    /// RESOURCE_EXHAUSTED, with a retry delay, if the limit is exceeded.
    pub fn spend(&self, remote: &str, is_authorized: bool) -> Result<(), Error> {
        let buckets = if is_authorized {
            &self.authorized
        } else {
            &self.unauthenticated
        };
        buckets
            .spend_at(parse_client_ip(remote).map(network_of), Instant::now())
            .map_err(Error::too_many_shares)
    }
}

impl BucketSet {
    fn spend_at(&self, address: Option<IpAddr>, now: Instant) -> Result<(), Duration> {
        let mut buckets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Buckets {
            node,
            addresses,
            overflow,
        } = &mut *buckets;

        let is_known = address.is_some_and(|address| addresses.contains_key(&address));
        if !is_known && addresses.len() >= SHARE_ADDRESSES_MAX {
            // A full bucket is the same as a new one, so it can be dropped.
            addresses.retain(|_, bucket| {
                bucket.refill(now);
                bucket.tokens < bucket.capacity
            });
        }

        let client = match address {
            Some(address) if is_known || addresses.len() < SHARE_ADDRESSES_MAX => addresses
                .entry(address)
                .or_insert_with(|| Bucket::for_address(now)),
            _ => overflow,
        };

        client.refill(now);
        node.refill(now);
        let wait = client.time_until_token().max(node.time_until_token());
        if wait > Duration::ZERO {
            return Err(wait);
        }

        client.tokens -= 1.0;
        node.tokens -= 1.0;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_allowed(rate: &BucketSet, address: u32, count: u32, now: Instant) -> u32 {
        let address = Some(IpAddr::V4(address.into()));
        (0..count)
            .map(|_| u32::from(rate.spend_at(address, now).is_ok()))
            .sum()
    }

    #[test]
    fn address_and_node_limits_both_apply() {
        let rate = BucketSet::default();
        let start = Instant::now();
        assert_eq!(
            count_allowed(&rate, 1, 1_000, start),
            SHARE_BURST_PER_ADDRESS
        );
        let wait = rate.spend_at(Some(IpAddr::V4(1.into())), start);
        let wait = wait.unwrap_err();
        assert!(wait > Duration::ZERO && wait <= Duration::from_secs(1));
        // Other addresses are unaffected.
        assert_eq!(count_allowed(&rate, 2, 10, start), 10);
        let later = start + Duration::from_secs(2);
        assert_eq!(
            count_allowed(&rate, 1, 1_000, later),
            2 * SHARES_PER_SECOND_PER_ADDRESS
        );
        // The node-wide limit applies to all addresses together.
        let taken: u32 = (10..1_000)
            .map(|a| count_allowed(&rate, a, 100, later))
            .sum();
        assert!(taken <= SHARE_BURST_PER_NODE, "{taken}");
        assert_eq!(count_allowed(&rate, 2_000, 10, later), 0);
    }

    #[test]
    fn unauthenticated_clients_do_not_use_up_the_authorized_limit() {
        let rate = ShareRateLimiter::default();
        let spend = |is_authorized| rate.spend("10.0.0.1:1", is_authorized);
        while spend(false).is_ok() {}
        assert!(spend(true).is_ok());
    }

    #[test]
    fn memory_is_bounded() {
        let rate = BucketSet::default();
        let mut now = Instant::now();
        for address in 0..20_000 {
            now += Duration::from_millis(20);
            count_allowed(&rate, address, 1, now);
            let known = rate.0.lock().unwrap().addresses.len();
            assert!(known <= SHARE_ADDRESSES_MAX);
        }
    }

    #[test]
    fn ports_are_ignored_and_ipv6_is_grouped_by_network() {
        assert_eq!(
            parse_client_ip("127.0.0.1:1"),
            parse_client_ip("127.0.0.1:2")
        );
        assert_eq!(parse_client_ip("[::1]:1"), parse_client_ip("::1"));
        assert_eq!(
            parse_client_ip("[::ffff:10.0.0.1]:1"),
            parse_client_ip("10.0.0.1:9")
        );
        assert_eq!(parse_client_ip(""), None);
        let network = |text: &str| parse_client_ip(text).map(network_of);
        assert_eq!(network("[2001:db8::1]:1"), network("2001:db8::9:1"));
        assert_ne!(network("2001:db8::1"), network("2001:db8:0:1::1"));
        assert_ne!(network("10.0.0.1"), network("10.0.0.2"));
    }
}
