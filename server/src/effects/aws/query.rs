//! Sends IAM and STS actions with the AWS Query protocol: form-encoded parameters and XML
//! responses.

use tenure_backends::{
    aws::{
        AwsAccount, AwsAction, AwsEndpoint, AwsKeys, AwsService, AwsValues, SignedParameters,
        SignedRequest,
    },
    external_call::HttpsRequest,
};
use tenure_outbound::{
    aws::{
        query::{AwsError, FORM_CONTENT_TYPE, encode_form, send},
        signature,
    },
    https::Delivery,
};
use tokio::time::Instant;
use zeroize::Zeroizing;

use crate::limits::AWS_LIST_PAGES_MAX;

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

/// Sends a client's signed `GetCallerIdentity` request to STS. It always goes to the account's
/// endpoint, whatever host it was signed for.
pub(super) async fn verify_identity(
    account: &AwsAccount,
    signed: &SignedRequest,
    ca_certs: &str,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let sts = AwsEndpoint::sts(&account.sts_region, &account.sts_endpoint);
    let (method, url, body) = match &signed.parameters {
        SignedParameters::Body(body) => ("POST", sts.url, body.as_str()),
        SignedParameters::Query(query) => {
            let pairs = query
                .iter()
                .map(|(name, value)| (*name, value.expose().as_str()));
            let base_url = sts.url.trim_end_matches('/');
            ("GET", format!("{base_url}/?{}", *encode_form(pairs)), "")
        }
    };

    let headers = signed
        .headers
        .iter()
        .map(|(name, value)| (name.clone(), Zeroizing::new(value.expose().clone())));
    let request = HttpsRequest {
        method,
        url,
        headers: headers.collect(),
        body: Zeroizing::new(body.as_bytes().to_vec()),
        ca_certs: ca_certs.to_owned(),
    };
    let mut result = send(
        &request,
        Delivery::Repeatable,
        account.retries_max,
        deadline,
    )
    .await;

    // The message of an outage is logged, and a gateway's error page may quote the presigned URL.
    if result.as_ref().is_err_and(AwsError::is_transient)
        && let Err(AwsError::Rejected {
            status, message, ..
        }) = &mut result
    {
        *message = format!("status {status}");
    }
    result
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
