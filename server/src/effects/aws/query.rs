//! Sends IAM and STS actions with the AWS Query protocol: form-encoded parameters and XML
//! responses.

use tenure_backends::{
    aws::{AwsAccount, AwsAction, AwsEndpoint, AwsKeys, AwsService, AwsValues, SignedRequest},
    external_call::HttpsRequest,
};
use tenure_outbound::{
    aws::{
        query::{AwsError, FORM_CONTENT_TYPE, encode_form, parse_response},
        signature,
    },
    retry::Backoff,
};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::{
    effects::https::{Delivery, EgressPolicy, request, request_timeout},
    limits::AWS_LIST_PAGES_MAX,
};

/// An account with its resolved credentials and endpoints.
pub(super) struct AwsSession {
    pub keys: AwsKeys,
    pub iam: AwsEndpoint,
    pub sts: AwsEndpoint,
    /// PEM-encoded CA certificates. If empty, the system's trust store is used.
    pub ca_certs: String,
    pub retries_max: u32,
}

/// Executes an action. Returns the values of all pages, because IAM may truncate a list of any
/// length.
pub(super) async fn send_action(
    session: &AwsSession,
    action: &AwsAction,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let mut values = AwsValues::default();
    let mut marker = String::new();
    for _ in 0..AWS_LIST_PAGES_MAX {
        let action = action.clone().with("Marker", marker);
        let (request, delivery) = sign(session, &action)?;
        let page = send(&request, delivery, session.retries_max, deadline).await?;
        let is_truncated = page.get("IsTruncated") == Some("true");
        marker = page.get("Marker").unwrap_or_default().to_owned();
        values.extend(page);
        if !is_truncated {
            return Ok(values);
        }
    }
    let problem = format!(
        "{} returned more than {AWS_LIST_PAGES_MAX} pages",
        action.name
    );
    Err(AwsError::OutcomeUnknown(problem))
}

/// Sends a client's signed `GetCallerIdentity` request to STS. It always goes to the configured
/// endpoint, whatever host it was signed for.
pub(super) async fn verify_identity(
    account: &AwsAccount,
    signed: &SignedRequest,
    ca_certs: &str,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let sts = AwsEndpoint::sts(&account.sts_region, &account.sts_endpoint);
    let headers = signed
        .headers
        .iter()
        .map(|(name, value)| (name.clone(), Zeroizing::new(value.expose().clone())));
    let request = HttpsRequest {
        method: "POST",
        url: sts.url,
        headers: headers.collect(),
        body: Zeroizing::new(signed.body.clone().into_bytes()),
        ca_certs: ca_certs.to_owned(),
    };
    send(
        &request,
        Delivery::Repeatable,
        account.retries_max,
        deadline,
    )
    .await
}

/// Sends a request, and retries it after a transient failure. A request that is not repeatable is
/// retried only if it had no effect.
async fn send(
    outgoing: &HttpsRequest,
    delivery: Delivery,
    retries_max: u32,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let is_retryable = |error: &AwsError| {
        error.is_transient() && (delivery == Delivery::Repeatable || !error.may_have_succeeded())
    };
    let mut backoff = Backoff::new(retries_max, deadline);
    loop {
        let timeout = request_timeout(deadline);
        let result = match request(outgoing, EgressPolicy::AllowHttp, delivery, timeout).await {
            Ok((status, body)) => parse_response(status, &body),
            Err(error) => Err(error.into()),
        };
        if !result.as_ref().is_err_and(is_retryable) || !backoff.wait().await {
            return result;
        }
    }
}

/// Returns the signed request for an action, and whether it may be repeated.
fn sign(session: &AwsSession, action: &AwsAction) -> Result<(HttpsRequest, Delivery), AwsError> {
    let (service, endpoint, version) = match action.service {
        AwsService::Iam => ("iam", &session.iam, "2010-05-08"),
        AwsService::Sts => ("sts", &session.sts, "2011-06-15"),
    };

    let fixed = [("Action", action.name), ("Version", version)];
    let generated = action
        .random_parameter
        .0
        .as_ref()
        .map(|(name, value)| (*name, value.as_str()));
    let parameters = action
        .parameters
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    let body = encode_form(fixed.into_iter().chain(generated).chain(parameters));

    let mut headers = vec![(
        "content-type".to_owned(),
        Zeroizing::new(FORM_CONTENT_TYPE.to_owned()),
    )];
    let signed = signature(
        &session.keys,
        (service, endpoint),
        &headers,
        body.as_bytes(),
    );
    headers.extend(signed.map_err(AwsError::NotSent)?);

    let request = HttpsRequest {
        method: "POST",
        url: endpoint.url.clone(),
        headers,
        body: Zeroizing::new(body.as_bytes().to_vec()),
        ca_certs: session.ca_certs.clone(),
    };

    // Repeating a create action could create a duplicate, and AWS accepts an MFA code only once.
    let has_mfa_code = action
        .parameters
        .iter()
        .any(|(name, _)| name == "TokenCode");
    if action.name.starts_with("Create") || has_mfa_code {
        Ok((request, Delivery::AtMostOnce))
    } else {
        Ok((request, Delivery::Repeatable))
    }
}
