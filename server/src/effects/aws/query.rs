//! Sends IAM and STS actions with the AWS Query protocol: form-encoded parameters and XML
//! responses.

use std::time::Duration;

use tenure_backends::{
    aws::{AwsAction, AwsService, AwsValues},
    question::HttpsRequest,
};
pub(super) use tenure_outbound::aws::query::{FORM, Failed, form, read};
use tokio::time::{Instant, sleep};
use zeroize::Zeroizing;

use super::{Caller, signature, wait_until};
use crate::{
    effects::https::{Reach, request},
    limits::AWS_RETRY_MS_MIN,
};

/// Executes an action, and retries it if AWS throttles it or its outcome is unknown.
pub(super) async fn act(
    caller: &Caller<'_>,
    action: &AwsAction,
    deadline: Instant,
) -> Result<AwsValues, Failed> {
    // Repeating a create action whose outcome is unknown could create a duplicate.
    let makes = action.name.starts_with("Create");
    let mut wait = Duration::from_millis(AWS_RETRY_MS_MIN);
    for _ in 0..caller.account.retries_max {
        let done = act_once(caller, action, deadline).await;
        let is_again = |failed: &Failed| failed.is_throttled() || !makes && failed.may_be_done();
        if !done.as_ref().is_err_and(is_again) || Instant::now() + wait >= deadline {
            return done;
        }
        sleep(wait).await;
        wait *= 2;
    }
    act_once(caller, action, deadline).await
}

async fn act_once(
    caller: &Caller<'_>,
    action: &AwsAction,
    deadline: Instant,
) -> Result<AwsValues, Failed> {
    let (service, endpoint, version) = match action.service {
        AwsService::Iam => ("iam", &caller.account.iam, "2010-05-08"),
        AwsService::Sts => ("sts", &caller.account.sts, "2011-06-15"),
    };
    let fixed = [("Action", action.name), ("Version", version)];
    let drawn = action.drawn.0.as_ref();
    let drawn = drawn.map(|(name, value)| (*name, value.as_str()));
    let parameters = action.parameters.iter();
    let parameters = parameters.map(|(name, value)| (name.as_str(), value.as_str()));
    let body = form(fixed.into_iter().chain(drawn).chain(parameters));
    let mut headers = vec![("content-type".to_owned(), Zeroizing::new(FORM.to_owned()))];
    let signed = signature(&caller.keys, (service, endpoint), &headers, body.as_bytes());
    headers.extend(signed.map_err(Failed::Unsent)?);
    let asked = HttpsRequest {
        method: "POST",
        url: endpoint.url.clone(),
        headers,
        body: Zeroizing::new(body.as_bytes().to_vec()),
        authorities: String::new(),
    };
    let (status, body) = request(&asked, Reach::CONFIGURED, wait_until(deadline)).await?;
    read(status, &body)
}
