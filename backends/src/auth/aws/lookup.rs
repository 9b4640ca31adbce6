//! Looks up IAM users and roles, in the account of `config/client` or through a role in
//! `config/sts`.

use tenure_core::request_error::RequestError;

use super::{config::ClientConfig, principal::Principal, sts_role::StsRole};
use crate::{
    aws::{AwsAction, AwsCall, AwsLookup, AwsLookupKey, AwsOperation, AwsValues, NO_SUCH_ENTITY},
    errors::external_unreachable,
    limits::AWS_STS_TTL_S_MIN,
    request::Request,
};

/// Returns IAM's current description of a principal, or `None` if the account in which it is looked
/// up has no such principal.
pub(super) fn look_up<'a>(
    request: &Request<'a>,
    client: &ClientConfig,
    principal: &Principal,
) -> Result<Option<&'a AwsValues>, RequestError> {
    look_up_with(request, client, principal, None)
}

/// Like [`look_up`], but through the node's cache, as logins and renewals must be. All callers in an
/// AWS account share IAM's rate limit.
pub(super) fn look_up_cached<'a>(
    request: &Request<'a>,
    client: &ClientConfig,
    role: &Principal,
    unique_id: &str,
) -> Result<Option<&'a AwsValues>, RequestError> {
    let key = AwsLookupKey {
        mount: request.mount.id,
        unique_id: unique_id.to_owned(),
        config_revisions: [
            request.mod_revision::<ClientConfig>("")?,
            request.mod_revision::<StsRole>(&role.account)?,
        ],
    };

    look_up_with(request, client, role, Some(key))
}

fn look_up_with<'a>(
    request: &Request<'a>,
    client: &ClientConfig,
    principal: &Principal,
    cache: Option<AwsLookupKey>,
) -> Result<Option<&'a AwsValues>, RequestError> {
    let action = if principal.is_role {
        AwsAction::iam("GetRole").with("RoleName", principal.name.clone())
    } else {
        AwsAction::iam("GetUser").with("UserName", principal.name.clone())
    };
    let assume_role = request.get::<StsRole>(&principal.account)?.map(|role| {
        AwsAction::sts("AssumeRole")
            .with("RoleArn", role.arn)
            .with("RoleSessionName", "tenure-auth")
            .with("DurationSeconds", AWS_STS_TTL_S_MIN.to_string())
            .with("ExternalId", role.external_id)
    });

    let call = AwsCall {
        account: client.account(request),
        operation: AwsOperation::LookUp(AwsLookup {
            assume_role,
            action,
            cache,
        }),
    };
    let values = request.call_aws_unless(NO_SUCH_ENTITY, call)?;

    // IAM looks up the name in the caller's account, which may not be the principal's.
    Ok(values.filter(|values| {
        let found = values.get("Arn").and_then(Principal::parse);
        found.is_some_and(|found| found.canonical() == principal.canonical())
    }))
}

/// Returns whether Tenure has credentials for an account: its own, or a role in `config/sts`.
pub(super) fn has_access_to(
    request: &Request<'_>,
    client: &ClientConfig,
    account_id: &str,
) -> Result<bool, RequestError> {
    if request.get::<StsRole>(account_id)?.is_some() {
        return Ok(true);
    }
    let identity = request.call_aws(AwsCall {
        account: client.account(request),
        operation: AwsOperation::Action(AwsAction::sts("GetCallerIdentity")),
    })?;
    match identity.get("Account").filter(|own| !own.is_empty()) {
        Some(own) => Ok(own == account_id),
        None => Err(external_unreachable("the response contains no account ID")),
    }
}
