//! Sends IAM and STS actions with the AWS Query protocol: form-encoded parameters and XML
//! responses.

use std::time::Duration;

use tenure_backends::{
    aws::{AwsAction, AwsService, AwsValues},
    external_call::HttpsRequest,
};
pub(super) use tenure_outbound::aws::query::{
    AwsError, FORM_CONTENT_TYPE, encode_form, parse_response,
};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::{AwsSession, request_timeout, signature};
use crate::{
    effects::https::{Delivery, EgressPolicy, request},
    limits::AWS_RETRY_MS_MIN,
};

/// Executes an action, and retries it if AWS throttles it or its outcome is unknown.
pub(super) async fn send_action(
    session: &AwsSession<'_>,
    action: &AwsAction,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    // Repeating a create action whose outcome is unknown could create a duplicate.
    let is_create = action.name.starts_with("Create");
    let mut backoff = Duration::from_millis(AWS_RETRY_MS_MIN);
    for _ in 0..session.account.retries_max {
        let result = send_action_once(session, action, deadline).await;
        let is_retryable =
            |error: &AwsError| error.is_throttled() || !is_create && error.may_have_succeeded();
        if !result.as_ref().is_err_and(is_retryable) || Instant::now() + backoff >= deadline {
            return result;
        }
        sleep(backoff).await;
        backoff *= 2;
    }
    send_action_once(session, action, deadline).await
}

async fn send_action_once(
    session: &AwsSession<'_>,
    action: &AwsAction,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let (service, endpoint, version) = match action.service {
        AwsService::Iam => ("iam", &session.account.iam, "2010-05-08"),
        AwsService::Sts => ("sts", &session.account.sts, "2011-06-15"),
    };
    let fixed = [("Action", action.name), ("Version", version)];
    let generated = action.random_parameter.0.as_ref();
    let generated = generated.map(|(name, value)| (*name, value.as_str()));
    let parameters = action.parameters.iter();
    let parameters = parameters.map(|(name, value)| (name.as_str(), value.as_str()));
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
    let https_request = HttpsRequest {
        method: "POST",
        url: endpoint.url.clone(),
        headers,
        body: Zeroizing::new(body.as_bytes().to_vec()),
        ca_certs: String::new(),
    };
    let (status, body) = request(
        &https_request,
        EgressPolicy::AllowHttp, Delivery::AtMostOnce,
        request_timeout(deadline),
    )
    .await?;
    parse_response(status, &body)
}
