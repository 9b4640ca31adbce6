//! TTL arithmetic. Only a root token requested without a TTL never expires. Every other token and
//! every lease expires, and no renewal exceeds the max TTL.

use super::TokenPrecondition;
use crate::{
    state::TokenRecord,
    types::{Expiry, Ttl, TtlRequest, UnixMillis, limits::TTL_SYSTEM_SECONDS_DEFAULT},
};

/// A default TTL and a max TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TtlConfig {
    default: Ttl,
    max: Ttl,
}

/// The error for an invalid combination of default and max TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the default TTL must be greater than zero and must not exceed the max TTL")]
pub struct TtlConfigError;

impl TtlConfig {
    /// Creates a configuration. Fails unless `default` is nonzero and at most `max`.
    pub fn new(default: Ttl, max: Ttl) -> Result<Self, TtlConfigError> {
        if default.is_zero() || default > max {
            Err(TtlConfigError)
        } else {
            Ok(Self { default, max })
        }
    }

    /// Returns this configuration with its TTLs capped at `max`.
    pub(super) fn capped_at(self, max: TtlRequest) -> Self {
        let max = max.requested().map_or(self.max, |max| max.min(self.max));
        Self {
            default: self.default.min(max),
            max,
        }
    }

    /// Returns the TTL to use when none is requested.
    pub fn default_ttl(&self) -> Ttl {
        self.default
    }

    /// Returns the max TTL.
    pub fn max_ttl(&self) -> Ttl {
        self.max
    }
}

impl Default for TtlConfig {
    fn default() -> Self {
        let ttl = Ttl::from_seconds(TTL_SYSTEM_SECONDS_DEFAULT).unwrap_or_default();
        Self {
            default: ttl,
            max: ttl,
        }
    }
}

/// The TTL settings of a request.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RequestedTtls {
    pub(crate) ttl: TtlRequest,
    pub(crate) explicit_max: TtlRequest,
    pub(crate) period: TtlRequest,
    /// Whether the token has the root policy.
    pub(crate) root: bool,
}

/// The TTL granted to a new token or lease.
#[derive(Debug)]
pub(crate) struct GrantedTtl {
    /// `None` if it never expires.
    pub(crate) ttl: Option<Ttl>,
    pub(crate) expiry: Expiry,
    pub(crate) warnings: Vec<String>,
}

/// Computes the TTL of a new token or lease.
pub(crate) fn grant(
    config: &TtlConfig,
    requested_ttls: RequestedTtls,
    now: UnixMillis,
) -> GrantedTtl {
    let mut warnings = Vec::new();
    let explicit_max = requested_ttls
        .explicit_max
        .requested()
        .map(|requested| cap("explicit max TTL", requested, config.max, &mut warnings));
    let period = requested_ttls.period.requested();

    if requested_ttls.root
        && requested_ttls.ttl.requested().is_none()
        && explicit_max.is_none()
        && period.is_none()
    {
        return GrantedTtl {
            ttl: None,
            expiry: Expiry::Never,
            warnings,
        };
    }

    let max = explicit_max.unwrap_or(config.max);
    let ttl = match (period, requested_ttls.ttl.requested()) {
        (Some(period), _) => cap("period", period, max, &mut warnings),
        (None, Some(requested)) => cap("TTL", requested, max, &mut warnings),
        (None, None) => cap("default TTL", config.default, max, &mut warnings),
    };

    GrantedTtl {
        ttl: Some(ttl),
        expiry: Expiry::At(now.saturating_add(ttl)),
        warnings,
    }
}

/// Computes the new expiry of a token that is renewed now.
pub(super) fn renewal(
    config: &TtlConfig,
    record: &TokenRecord,
    increment: TtlRequest,
    now: UnixMillis,
) -> Result<(Expiry, Vec<String>), TokenPrecondition> {
    if record.expiry == Expiry::Never || !record.renewable {
        return Err(TokenPrecondition::NotRenewable);
    }

    let mut warnings = Vec::new();
    let explicit_max = record.explicit_max_ttl.map(|max| max.min(config.max));
    let (requested, max) = match record.period {
        // A periodic token can be renewed indefinitely, unless it has an explicit max TTL.
        Some(period) => (
            cap("period", period, config.max, &mut warnings),
            explicit_max,
        ),
        None => {
            let requested = increment
                .requested()
                .or(record.last_increment)
                .or(record.creation_ttl)
                .unwrap_or(config.default);
            (requested, Some(explicit_max.unwrap_or(config.max)))
        }
    };

    let Some(max) = max else {
        return Ok((Expiry::At(now.saturating_add(requested)), warnings));
    };
    let end = extend(requested, max, record.created, now, &mut warnings)
        .ok_or(TokenPrecondition::MaxTtlReached)?;
    Ok((Expiry::At(end), warnings))
}

/// Returns the new expiry time, `now + requested`, capped at `created + max`. Returns `None` if
/// that cap has already passed.
pub(crate) fn extend(
    requested: Ttl,
    max: Ttl,
    created: UnixMillis,
    now: UnixMillis,
    warnings: &mut Vec<String>,
) -> Option<UnixMillis> {
    let end = now.saturating_add(requested);
    let latest_expiry = created.saturating_add(max);
    if latest_expiry <= now {
        return None;
    }
    if end > latest_expiry {
        let remaining = latest_expiry.remaining(now);
        warnings.push(format!(
            "TTL of {requested} exceeds the time remaining under the max TTL of {max}; it is \
             capped to {remaining}"
        ));
    }
    Some(end.min(latest_expiry))
}

/// Returns the smaller of two optional TTLs.
pub(super) fn min_ttl(one: Option<Ttl>, other: Option<Ttl>) -> Option<Ttl> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        (one, other) => one.or(other),
    }
}

pub(super) fn cap(label: &str, requested: Ttl, max: Ttl, warnings: &mut Vec<String>) -> Ttl {
    if requested > max {
        warnings.push(format!(
            "{label} of {requested} exceeds the effective maximum of {max}; it is capped"
        ));
    }
    requested.min(max)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{
        testing::TestRandom,
        types::{
            Accessor, Cidrs, DisplayName, Meta, Namespace, PolicySet, limits::TTL_SECONDS_MAX,
        },
    };

    const NOW: UnixMillis = UnixMillis::new(1_700_000_000_000);

    fn ttl(text: &str) -> Ttl {
        text.parse().unwrap()
    }

    fn ttl_request(text: &str) -> TtlRequest {
        TtlRequest::from(ttl(text))
    }

    /// Returns the record of a token with this grant and these requested TTLs.
    fn record(
        grant: &GrantedTtl,
        requested_ttls: RequestedTtls,
        config: &TtlConfig,
    ) -> TokenRecord {
        TokenRecord {
            namespace: Namespace::ROOT,
            accessor: Some(Accessor::issue(&mut TestRandom::new(1))),
            ancestors: vec![],
            policies: PolicySet::default(),
            path: String::new(),
            display_name: DisplayName::root(),
            meta: Meta::default(),
            uses_left: None,
            created: NOW,
            expiry: grant.expiry,
            creation_ttl: grant.ttl,
            explicit_max_ttl: requested_ttls
                .explicit_max
                .requested()
                .map(|max| max.min(config.max)),
            period: requested_ttls.period.requested(),
            renewable: true,
            last_renewal: None,
            last_increment: None,
            role: None,
            bound_cidrs: Cidrs::default(),
            entity: None,
            login: None,
            creators: Vec::new(),
            confined: false,
        }
    }

    fn grant_with_defaults(requested_ttls: RequestedTtls) -> GrantedTtl {
        grant(&TtlConfig::default(), requested_ttls, NOW)
    }

    #[test]
    fn default_ttl_applies_when_none_is_requested() {
        let grant = grant_with_defaults(RequestedTtls::default());
        assert_eq!((grant.ttl, grant.warnings.len()), (Some(ttl("768h")), 0));
        // The explicit max TTL caps the default, with a warning even though no TTL was requested.
        let grant = grant_with_defaults(RequestedTtls {
            explicit_max: ttl_request("1h"),
            ..RequestedTtls::default()
        });
        assert_eq!((grant.ttl, grant.warnings.len()), (Some(ttl("1h")), 1));
    }

    #[test]
    fn cap_warning_names_both_ttls() {
        let grant = grant_with_defaults(RequestedTtls {
            ttl: ttl_request("9000h"),
            ..RequestedTtls::default()
        });
        assert_eq!(grant.ttl, Some(ttl("768h")));
        assert_eq!(
            grant.warnings,
            ["TTL of 9000h exceeds the effective maximum of 768h; it is capped"]
        );
    }

    #[test]
    fn root_token_never_expires_unless_a_ttl_is_requested() {
        let root = RequestedTtls {
            root: true,
            ..RequestedTtls::default()
        };
        assert_eq!(grant_with_defaults(root).expiry, Expiry::Never);
        assert_eq!(
            grant_with_defaults(RequestedTtls {
                ttl: ttl_request("1h"),
                ..root
            })
            .ttl,
            Some(ttl("1h"))
        );
        assert_eq!(
            grant_with_defaults(RequestedTtls {
                period: ttl_request("1h"),
                ..root
            })
            .ttl,
            Some(ttl("1h"))
        );
        // The explicit max TTL cannot exceed the system maximum.
        let grant = grant_with_defaults(RequestedTtls {
            explicit_max: ttl_request("9000h"),
            ..root
        });
        assert_eq!(grant.ttl, Some(ttl("768h")));
    }

    #[test]
    fn a_period_is_the_ttl() {
        let requested_ttls = RequestedTtls {
            period: ttl_request("1h"),
            ttl: ttl_request("5m"),
            ..RequestedTtls::default()
        };
        let grant = grant_with_defaults(requested_ttls);
        assert_eq!(grant.ttl, Some(ttl("1h")));
        let record = record(&grant, requested_ttls, &TtlConfig::default());
        // Each renewal grants exactly the period, regardless of the increment and the max TTL.
        let later = NOW.saturating_add(ttl("10000h"));
        let (end, warnings) =
            renewal(&TtlConfig::default(), &record, ttl_request("9h"), later).unwrap();
        assert_eq!(
            (end, warnings.len()),
            (Expiry::At(later.saturating_add(ttl("1h"))), 0)
        );
        let record = TokenRecord {
            explicit_max_ttl: Some(ttl("90m")),
            ..record
        };
        let (end, warnings) = renewal(
            &TtlConfig::default(),
            &record,
            ttl_request("9h"),
            NOW.saturating_add(ttl("40m")),
        )
        .unwrap();
        assert_eq!(
            (end, warnings.len()),
            (Expiry::At(NOW.saturating_add(ttl("90m"))), 1)
        );
    }

    #[test]
    fn renewal_counts_from_now_and_may_shorten() {
        let requested_ttls = RequestedTtls {
            ttl: ttl_request("2h"),
            ..RequestedTtls::default()
        };
        let record = record(
            &grant_with_defaults(requested_ttls),
            requested_ttls,
            &TtlConfig::default(),
        );
        let config = TtlConfig::default();
        let renew = |increment, now| renewal(&config, &record, increment, now).unwrap().0;
        let later = NOW.saturating_add(ttl("1h"));
        assert_eq!(
            renew(TtlRequest::Default, later),
            Expiry::At(later.saturating_add(ttl("2h")))
        );
        assert_eq!(
            renew(ttl_request("5m"), later),
            Expiry::At(later.saturating_add(ttl("5m")))
        );
        assert_eq!(
            renew(ttl_request("9000h"), later),
            Expiry::At(NOW.saturating_add(ttl("768h")))
        );
        let past = NOW.saturating_add(ttl("768h"));
        assert_eq!(
            renewal(&config, &record, ttl_request("1h"), past).err(),
            Some(TokenPrecondition::MaxTtlReached)
        );
        let non_renewable = TokenRecord {
            renewable: false,
            ..record.clone()
        };
        assert_eq!(
            renewal(&config, &non_renewable, ttl_request("1h"), NOW).err(),
            Some(TokenPrecondition::NotRenewable)
        );
        let root = TokenRecord {
            expiry: Expiry::Never,
            ..record.clone()
        };
        assert_eq!(
            renewal(&config, &root, ttl_request("1h"), NOW).err(),
            Some(TokenPrecondition::NotRenewable)
        );
    }

    #[test]
    fn invalid_ttl_config_is_rejected() {
        assert!(TtlConfig::new(Ttl::ZERO, ttl("1h")).is_err());
        assert!(TtlConfig::new(ttl("2h"), ttl("1h")).is_err());
        assert!(TtlConfig::new(ttl("1h"), ttl("1h")).is_ok());
    }

    fn any_request() -> impl Strategy<Value = TtlRequest> {
        let seconds = prop_oneof![
            Just(0),
            1u64..100_000,
            Just(TTL_SECONDS_MAX),
            0..=TTL_SECONDS_MAX
        ];
        seconds.prop_map(|s| TtlRequest::from(Ttl::from_seconds(s).unwrap()))
    }

    proptest! {
        #![proptest_config(crate::testing::cases(100_000))]

        /// Guarantee G7 in `GUARANTEES.md`: only root tokens can be non-expiring, and no renewal
        /// exceeds the max TTL.
        #[test]
        fn nothing_but_root_is_immortal(
            (ttl, explicit_max, period) in (any_request(), any_request(), any_request()),
            root: bool,
            renewals in prop::collection::vec((any_request(), 0u64..4_000_000), 0..8),
            (default, more) in (1u64..3_000_000, 0u64..3_000_000),
        ) {
            let max = Ttl::from_seconds(default + more).unwrap();
            let config = TtlConfig::new(Ttl::from_seconds(default).unwrap(), max).unwrap();
            let requested_ttls = RequestedTtls { ttl, explicit_max, period, root };
            let grant = grant(&config, requested_ttls, NOW);
            let no_limit_set = [ttl, explicit_max, period].iter().all(|r| r.requested().is_none());
            prop_assert_eq!(grant.expiry == Expiry::Never, root && no_limit_set);
            prop_assert_eq!(grant.ttl.is_none(), grant.expiry == Expiry::Never);
            let Expiry::At(first_end) = grant.expiry else { return Ok(()) };
            prop_assert!(first_end > NOW && first_end <= NOW.saturating_add(max));

            let mut record = record(&grant, requested_ttls, &config);
            let longest = record.explicit_max_ttl.unwrap_or(max);
            let mut now = NOW;
            for (increment, wait) in renewals {
                now = now.saturating_add(Ttl::from_seconds(wait).unwrap());
                if record.expiry.is_past(now) {
                    break;
                }
                let (expiry, _) = match renewal(&config, &record, increment, now) {
                    Ok(renewed) => renewed,
                    Err(reason) => {
                        prop_assert_eq!(reason, TokenPrecondition::MaxTtlReached);
                        continue;
                    }
                };
                let Expiry::At(end) = expiry else { panic!("a renewal made the token non-expiring") };
                prop_assert!(end > now && end <= now.saturating_add(max));
                if record.period.is_none() || record.explicit_max_ttl.is_some() {
                    prop_assert!(end <= NOW.saturating_add(longest));
                }
                record.expiry = expiry;
            }
        }
    }
}
