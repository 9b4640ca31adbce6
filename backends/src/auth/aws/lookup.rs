//! Looks up IAM users and roles, in the account of `config/client` or through a role in
//! `config/sts`.

use tenure_core::request_error::RequestError;

use super::{config::ClientConfig, principal::Principal, sts_role::StsRole};
use crate::{
    aws::{AwsAccount, AwsAction, AwsCall, AwsKeys, AwsOperation, AwsOutcome, AwsValues},
    errors::external_unreachable,
    external_call::{ExternalCall, ExternalResult},
    limits::AWS_STS_TTL_S_MIN,
    request::Request,
};

/// Returns IAM's description of a principal, or `None` if the account in which it is looked up has
/// no such principal.
pub(super) fn look_up<'a>(
    request: &Request<'a>,
    client: &ClientConfig,
    principal: &Principal,
) -> Result<Option<&'a AwsValues>, RequestError> {
    let action = if principal.is_role {
        AwsAction::iam("GetRole").with("RoleName", principal.name.clone())
    } else {
        AwsAction::iam("GetUser").with("UserName", principal.name.clone())
    };
    let call = AwsCall {
        account: credentials_for(request, client, &principal.account)?,
        operation: AwsOperation::Action(action),
    };

    let result = request.call_external(ExternalCall::Aws(Box::new(call.clone())))?;
    if matches!(result, ExternalResult::Aws(AwsOutcome::Refused { code, .. }) if code == "NoSuchEntity")
    {
        return Ok(None);
    }
    let values = request.call_aws(call)?;

    // IAM looks up the name in the caller's account, which may not be the principal's.
    let found = values.get("Arn").and_then(Principal::parse);
    let is_same = found.is_some_and(|found| found.canonical() == principal.canonical());
    Ok(is_same.then_some(values))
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

/// Assumes the role that is configured for an account. Without one, returns the client's own
/// credentials.
fn credentials_for(
    request: &Request<'_>,
    client: &ClientConfig,
    account_id: &str,
) -> Result<AwsAccount, RequestError> {
    let Some(role) = request.get::<StsRole>(account_id)? else {
        return Ok(client.account(request));
    };

    let assume = AwsAction::sts("AssumeRole")
        .with("RoleArn", role.arn)
        .with("RoleSessionName", "tenure-auth")
        .with("DurationSeconds", AWS_STS_TTL_S_MIN.to_string())
        .with("ExternalId", role.external_id);
    let values = request.call_aws(AwsCall {
        account: client.account(request),
        operation: AwsOperation::Action(assume),
    })?;

    let (Some(id), Some(secret)) = (values.get("AccessKeyId"), values.get("SecretAccessKey"))
    else {
        return Err(external_unreachable("the response contains no credentials"));
    };
    Ok(AwsAccount {
        keys: Some(AwsKeys::new(id, secret, values.get("SessionToken"))),
        ..client.account(request)
    })
}
