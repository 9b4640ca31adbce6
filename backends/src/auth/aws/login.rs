//! AWS IAM login and renewal. STS identifies the signer of the client's request, and a role decides
//! whether that principal gets a token.

use prost::Message;
use tenure_core::{
    request_error::RequestError,
    token::{TokenError, TokenPrecondition},
    types::Meta,
};

use super::{
    config::ClientConfig,
    principal::Principal,
    role::Role,
    signed_request::{self, BODY, HEADERS, METHOD, URL},
};
use crate::{
    aws::{AwsCall, AwsOperation, AwsOutcome, AwsValues},
    backend::{Login, Reply},
    errors::{LOGIN_DENIED, UNREACHABLE},
    external_call::{ExternalCall, ExternalResult},
    fields::{Field, FieldKind},
    request::Request,
};

const ROLE: Field = Field::new(
    "role",
    FieldKind::Text,
    "Role to log in with. Defaults to the name of the IAM user or role.",
);

pub(super) const FIELDS: &[Field] = &[ROLE, METHOD, URL, BODY, HEADERS];

/// The data stored with a token for renewal.
#[derive(Clone, PartialEq, prost::Message)]
struct Renewal {
    #[prost(string, tag = "1")]
    role: String,
    #[prost(string, tag = "2")]
    arn: String,
    #[prost(string, tag = "3")]
    id: String,
}

/// Forwards the client's signed request to STS, and returns the signer's identity.
fn verify_identity<'a>(
    request: &Request<'a>,
    client: &ClientConfig,
) -> Result<&'a AwsValues, RequestError> {
    let (signed, region) = signed_request::rebuild(request, client)?;
    let mut account = client.account(request);
    if client.use_sts_region_from_client {
        account.sts_region.clone_from(&region);
    }

    let call = AwsCall {
        account,
        operation: AwsOperation::VerifyIdentity(signed),
    };
    match request.call_external(ExternalCall::Aws(Box::new(call)))? {
        ExternalResult::Aws(AwsOutcome::Done(values)) => Ok(values),
        ExternalResult::Aws(AwsOutcome::Refused { code, message })
            if code == "SignatureDoesNotMatch" && message.contains("scoped to a valid region") =>
        {
            Err(signed_request::region_rejected(client, &region))
        }
        ExternalResult::Aws(AwsOutcome::Refused { .. }) => {
            Err(LOGIN_DENIED.with_cause("STS rejected the signed request"))
        }
        _ => Err(UNREACHABLE),
    }
}

pub(super) fn log_in(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let client = ClientConfig::load(request)?;
    let values = verify_identity(request, &client)?;

    let arn = values.get("Arn").unwrap_or_default();
    // For an assumed role, the session name follows the role's ID.
    let id = values.get("UserId").unwrap_or_default();
    let id = id.split(':').next().unwrap_or_default();
    let principal = Principal::parse(arn)
        .filter(|_| !id.is_empty())
        .ok_or(LOGIN_DENIED.with_cause("the signer is not an IAM user or role"))?;

    let role = request.text(&ROLE)?.filter(|role| !role.is_empty());
    let renewal = Renewal {
        role: role.unwrap_or_else(|| principal.name.clone()),
        arn: arn.to_owned(),
        id: id.to_owned(),
    };
    let Some(login) = authorize_principal(request, &client, &principal, renewal)? else {
        return Err(LOGIN_DENIED.with_cause(
            "the AWS auth role does not exist, or does not allow this principal; to match a role \
             path in another account, config/sts must have that account",
        ));
    };

    Ok(Reply {
        login: Some(login),
        ..Reply::default()
    })
}

/// Renews a token if its role still exists and still allows the principal. The principal is not
/// verified with STS again, because its signature was valid for only minutes.
pub(super) fn renew(request: &mut Request<'_>, renewal: &[u8]) -> Result<Login, RequestError> {
    let not_renewable = || TokenError::from(TokenPrecondition::NoLogin);
    let renewal = Renewal::decode(renewal).map_err(|_| not_renewable())?;
    let client = ClientConfig::load(request)?;
    let principal = Principal::parse(&renewal.arn).ok_or_else(not_renewable)?;
    let login = authorize_principal(request, &client, &principal, renewal)?;
    Ok(login.ok_or_else(not_renewable)?)
}

/// Returns the login for a principal, or `None` if the role does not exist or does not allow it.
fn authorize_principal(
    request: &Request<'_>,
    client: &ClientConfig,
    principal: &Principal,
    renewal: Renewal,
) -> Result<Option<Login>, RequestError> {
    let Some(role) = request.get::<Role>(&renewal.role)? else {
        return Ok(None);
    };
    if !role.allows(request, client, (principal, &renewal.arn, &renewal.id))? {
        return Ok(None);
    }

    let mut params = role.token.to_params()?;
    params.display_name = match principal.session.as_str() {
        "" => principal.name.clone(),
        session => format!("{}-{session}", principal.name),
    };
    let meta = Meta::new([
        ("account_id".to_owned(), principal.account.clone()),
        ("auth_type".to_owned(), "iam".to_owned()),
        ("canonical_arn".to_owned(), principal.canonical()),
        ("client_arn".to_owned(), renewal.arn.clone()),
        ("client_user_id".to_owned(), renewal.id.clone()),
    ]);
    params.meta = meta.map_err(|error| RequestError::argument(ROLE.name, error))?;

    Ok(Some(Login {
        renewal: renewal.encode_to_vec(),
        alias: renewal.id,
        token_params: params,
    }))
}
