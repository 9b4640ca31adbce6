//! Maintenance calls that apply to all tokens or leases: token TTL tuning, and tidy.

use tenure_core::token::{self, Permit, TidyAction, TuneTokens, TuningChange};
use tenure_proto::v1;

use super::convert::{duration, ttl};
use crate::{
    error::Error,
    pipeline::{Access, Call, Planned, Scope},
    random::SystemRandom,
};

impl Call for v1::TuneTokensRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = TuneTokens;

    fn action(&self) -> Result<TuneTokens, Error> {
        Ok(TuneTokens::Change(TuningChange::default()))
    }

    fn plan(
        &self,
        permit: &Permit<'_, TuneTokens>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let ttl_update = |field, time: &Option<prost_types::Duration>| {
            let time = time.as_ref();
            time.map(|time| ttl(field, Some(time))).transpose()
        };
        let change = TuningChange {
            default_ttl: ttl_update("default_lease_ttl", &self.default_lease_ttl)?,
            max_ttl: ttl_update("max_lease_ttl", &self.max_lease_ttl)?,
        };
        let plan = token::tune(permit, change, &mut SystemRandom)?;
        Ok(Planned::new(plan.txn, v1::TuneTokensResponse {}))
    }
}

impl Call for v1::GetTokenTuningRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = TuneTokens;

    fn action(&self) -> Result<TuneTokens, Error> {
        Ok(TuneTokens::Show)
    }

    fn plan(
        &self,
        permit: &Permit<'_, TuneTokens>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let effective = token::show_tuning(permit)?.effective;
        Ok(Planned::read_only(v1::GetTokenTuningResponse {
            default_lease_ttl: Some(duration(effective.default_ttl())),
            max_lease_ttl: Some(duration(effective.max_ttl())),
        }))
    }
}

/// Implements a tidy call, which reports pending cleanup and changes nothing.
macro_rules! tidy {
    ($($request:ident -> $response:ident: $action:ident, $rows:literal;)*) => {$(
        impl Call for v1::$request {
            const ACCESS: Access = Access::Read;
            const IN_NAMESPACES: bool = true;
            type Action = TidyAction;

            fn action(&self) -> Result<TidyAction, Error> {
                Ok(TidyAction::$action)
            }

            fn plan(
                &self,
                permit: &Permit<'_, TidyAction>,
                _scope: &Scope<'_>,
            ) -> Result<Planned<Self::Answer>, Error> {
                let pending = token::pending_cleanup_count(permit).map_or_else(String::new, |count| {
                    format!("; {count} revocations are being cleaned up automatically")
                });
                let warning = format!("{}: there is nothing to tidy{pending}", $rows);
                Ok(Planned::read_only(v1::$response {
                    warnings: vec![warning],
                }))
            }
        }
    )*};
}

tidy! {
    TidyTokensRequest -> TidyTokensResponse: Tokens, "token records are always removed with their token";
    TidyLeasesRequest -> TidyLeasesResponse: Leases, "lease records are always removed with their lease";
}
