//! The `LeaseService` calls that grant, read, renew and revoke leases.

use tenure_backends::{
    credential_ttls,
    follow_up::{AwaitedRevocation, FollowUp},
    renew_credential,
};
use tenure_core::{
    barrier::{NameChain, TokenHash},
    lease::{
        self, GrantLease, GrantRequest, LeaseInfo, LookupLease, ReadPayload, RenewLease,
        RevokeLease, RevokePrefix,
        credential::{self, RevocationTarget},
    },
    state::Urgency,
    token::{Context, Permit},
    types::{Accessor, LeaseId, Namespace, Path, Secret, TokenId},
};
use tenure_proto::v1;

use super::convert::{duration, timestamp, ttl};
use crate::{
    error::Error,
    pipeline::{Access, Call, Planned, Scope},
    random::SystemRandom,
};

impl Call for v1::GrantLeaseRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = GrantLease;

    fn action(&self) -> Result<GrantLease, Error> {
        parse_path("path", &self.path).map(GrantLease)
    }

    fn plan(
        &self,
        permit: &Permit<'_, GrantLease>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let request = GrantRequest {
            payload: Secret::new(self.payload.clone()),
            ttl: ttl("ttl", self.ttl.as_ref())?,
            renewable: self.renewable.unwrap_or(true),
        };
        let plan = lease::grant(permit, request, &mut SystemRandom)?;
        let granted = plan.response;
        Ok(Planned::new(
            plan.txn,
            v1::GrantLeaseResponse {
                lease_id: granted.info.id.text(),
                lease_duration: granted.info.ttl.map(duration),
                renewable: granted.info.renewable,
                expire_time: granted.info.expire_time.map(timestamp),
                token_expire_time: granted.info.token_expire_time.map(timestamp),
                warnings: granted.warnings,
            },
        ))
    }
}

impl Call for v1::LookupLeaseRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = LookupLease;

    fn select_namespace(
        &self,
        context: Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        self.action().map_or(Ok(None), |action| {
            Ok(lease::select_namespace(context, token, &action.0, &action)?)
        })
    }

    fn runs_in_closing_namespace(&self, _context: Context<'_>) -> bool {
        true
    }

    fn action(&self) -> Result<LookupLease, Error> {
        Ok(LookupLease(lease_id(&self.lease_id)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, LookupLease>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let found = lease::lookup(permit)?;
        Ok(Planned::read_only(v1::LookupLeaseResponse {
            lease: Some(lease_to_proto(found)),
        }))
    }
}

impl Call for v1::ReadLeasePayloadRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ReadPayload;

    fn select_namespace(
        &self,
        context: Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        self.action().map_or(Ok(None), |action| {
            Ok(lease::select_namespace(context, token, &action.0, &action)?)
        })
    }

    fn action(&self) -> Result<ReadPayload, Error> {
        Ok(ReadPayload(lease_id(&self.lease_id)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ReadPayload>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let found = lease::payload(permit)?;
        Ok(Planned::read_only(v1::ReadLeasePayloadResponse {
            lease: Some(lease_to_proto(found)),
        }))
    }
}

impl Call for v1::RenewLeaseRequest {
    const ACCESS: Access = Access::Write;
    const URGENCY: Urgency = Urgency::Renewal;
    const IN_NAMESPACES: bool = true;
    type Action = RenewLease;

    fn select_namespace(
        &self,
        context: Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        self.action().map_or(Ok(None), |action| {
            Ok(lease::select_namespace(context, token, &action.0, &action)?)
        })
    }

    fn action(&self) -> Result<RenewLease, Error> {
        let increment = ttl("increment", self.increment.as_ref())?;
        Ok(RenewLease(lease_id(&self.lease_id)?, increment))
    }

    fn plan(
        &self,
        permit: &Permit<'_, RenewLease>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = lease::renew(
            permit,
            |record, issued| credential_ttls(permit.context(), record, issued).map_err(Error::from),
            &mut SystemRandom,
        )?;

        let renewed = plan.response;
        if let Some(credential) = &renewed.credential {
            let ttl = renewed.info.ttl.unwrap_or_default();
            renew_credential(permit.context(), credential, ttl, scope.external_results)?;
        }

        Ok(Planned::new(
            plan.txn,
            v1::RenewLeaseResponse {
                lease_id: renewed.info.id.text(),
                lease_duration: renewed.info.ttl.map(duration),
                renewable: renewed.info.renewable,
                expire_time: renewed.info.expire_time.map(timestamp),
                token_expire_time: renewed.info.token_expire_time.map(timestamp),
                warnings: renewed.warnings,
            },
        ))
    }
}

impl Call for v1::RevokeLeaseRequest {
    const ACCESS: Access = Access::Write;
    const URGENCY: Urgency = Urgency::Revocation;
    const IN_NAMESPACES: bool = true;
    type Action = RevokeLease;

    fn select_namespace(
        &self,
        context: Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        self.action().map_or(Ok(None), |action| {
            Ok(lease::select_namespace(context, token, &action.0, &action)?)
        })
    }

    fn runs_in_closing_namespace(&self, _context: Context<'_>) -> bool {
        true
    }

    fn action(&self) -> Result<RevokeLease, Error> {
        Ok(RevokeLease(lease_id(&self.lease_id)?))
    }

    fn plan(
        &self,
        permit: &Permit<'_, RevokeLease>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = lease::revoke(permit, &mut SystemRandom)?;
        let follow_up = if self.no_wait {
            None
        } else {
            awaited_revocation(scope, lease::key_of_lease(permit)?, None, false)?
        };

        Ok(Planned::new(plan.txn, v1::RevokeLeaseResponse {}).with_follow_up(follow_up))
    }
}

impl Call for v1::RevokePrefixRequest {
    const ACCESS: Access = Access::Write;
    const URGENCY: Urgency = Urgency::Revocation;
    const IN_NAMESPACES: bool = true;
    type Action = RevokePrefix;

    fn runs_in_closing_namespace(&self, _context: Context<'_>) -> bool {
        true
    }

    fn action(&self) -> Result<RevokePrefix, Error> {
        let prefix = parse_path("prefix", &self.prefix)?;
        match (self.force, self.own_leases_only) {
            (false, false) => Ok(RevokePrefix::Normal(prefix)),
            (false, true) => Ok(RevokePrefix::Own(prefix)),
            (true, false) => Ok(RevokePrefix::Forced(prefix)),
            (true, true) => Err(Error::invalid_argument(
                "own_leases_only: cannot be combined with force",
            )),
        }
    }

    fn plan(
        &self,
        permit: &Permit<'_, RevokePrefix>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let plan = lease::revoke_prefix(permit, &mut SystemRandom)?;
        let follow_up = if self.force || !self.no_wait {
            let caller = permit.caller().entry();
            let owner = self.own_leases_only.then(|| *caller.hash());
            let path = permit.action().prefix().segments();
            awaited_revocation(
                scope,
                scope.context.view.name_chain(path),
                owner,
                self.force,
            )?
        } else {
            None
        };

        let mut warnings = Vec::from_iter(lease::prefix_warning(permit)?);
        warnings.extend(lease::moved_mount_warnings(permit)?);
        if scope.is_retry == Some(false) && lease::matches_nothing(permit)? {
            warnings.push(tenure_proto::PREFIX_NOT_MATCHED.to_owned());
        }
        warnings.extend(super::descendants::omitted(permit)?);

        let response = v1::RevokePrefixResponse {
            own_leases_only: self.own_leases_only,
            warnings,
        };
        Ok(Planned::new(plan.txn, response).with_follow_up(follow_up))
    }
}

/// Returns the follow-up that makes a call wait until the external credentials under `prefix`, if
/// there are any, have been revoked in the external system too.
fn awaited_revocation(
    scope: &Scope<'_>,
    prefix: NameChain,
    owner: Option<TokenHash>,
    force: bool,
) -> Result<Option<FollowUp>, Error> {
    let view = scope.context.view;
    if !credential::any_under_prefix(view, &prefix)? {
        return Ok(None);
    }

    Ok(Some(FollowUp::Revoke(AwaitedRevocation {
        credentials: RevocationTarget::Prefix(prefix, owner),
        force,
    })))
}

pub(super) fn lease_id(text: &str) -> Result<LeaseId, Error> {
    let invalid = |error| format!("lease_id: invalid lease ID: {error}");
    LeaseId::parse(text).map_err(|error| Error::invalid_argument(invalid(error)))
}

fn parse_path(field: &str, text: &str) -> Result<Path, Error> {
    Path::parse(text).map_err(|error| Error::invalid_argument(format!("{field}: {error}")))
}

/// Parses a lease prefix. An empty string matches everything.
pub(super) fn prefix(text: &str) -> Result<Option<Path>, Error> {
    match text {
        "" => Ok(None),
        text => parse_path("prefix", text).map(Some),
    }
}

/// Returns the accessor, or an empty string if it is absent or hidden.
pub(super) fn accessor(accessor: Option<Accessor>) -> String {
    accessor.map_or_else(String::new, |accessor| accessor.as_str().to_owned())
}

fn lease_to_proto(info: LeaseInfo) -> v1::LeaseInfo {
    v1::LeaseInfo {
        lease_id: info.id.text(),
        payload: info.payload.map(|payload| payload.expose().clone()),
        renewable: info.renewable,
        issue_time: Some(timestamp(info.issue_time)),
        expire_time: info.expire_time.map(timestamp),
        token_expire_time: info.token_expire_time.map(timestamp),
        last_renewal_time: info.last_renewal.map(timestamp),
        ttl: info.ttl.map(duration),
        creation_ttl: info.creation_ttl.map(duration),
        owner_accessor: accessor(info.owner_accessor),
        owner_display_name: info.owner_name.as_str().to_owned(),
    }
}
