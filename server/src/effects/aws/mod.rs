//! Executes the AWS calls that backends describe: resolves credentials, signs requests and parses
//! responses.

mod query;
mod users;

#[cfg(test)]
mod tests;

use std::time::Duration;

use tenure_backends::{
    aws::{
        AwsAccount, AwsAction, AwsCall, AwsCredentialSteps, AwsEndpoint, AwsKeys, AwsOperation,
        AwsOutcome, AwsUserRevocation, AwsValues, SignedRequest,
    },
    external_call::HttpsRequest,
};
use tenure_core::lease::credential::CreationOutcome;
use tenure_outbound::aws::{keys::CredentialChain, signature};
use tokio::time::{Instant, sleep, timeout_at};
use zeroize::Zeroizing;

use self::{
    query::{AwsError, parse_response, send_action},
};
use super::{
    cloud_driver::CloudDriver,
    driver::{CreationResult, IsInTime},
    https::{Delivery, EgressPolicy, request},
};
use crate::limits::{AWS_NEW_KEYS_POLL_MS, OUTBOUND_REQUEST_MS_MAX};

/// The AWS driver.
#[derive(Default)]
pub struct AwsDriver {
    /// Resolves the node's own AWS credentials, for accounts that have none configured.
    credential_chain: CredentialChain,
}

/// An account with its resolved credentials.
struct AwsSession<'a> {
    account: &'a AwsAccount,
    keys: AwsKeys,
}

#[tonic::async_trait]
impl CloudDriver for AwsDriver {
    type Call = AwsCall;
    type Outcome = AwsOutcome;
    type Creation = AwsCredentialSteps;
    type Revocation = AwsUserRevocation;

    async fn call(&self, call: &AwsCall, deadline: Instant) -> AwsOutcome {
        let result = async {
            match &call.operation {
                AwsOperation::VerifyIdentity(signed) => {
                    caller_identity(&call.account.sts, signed, deadline).await
                }
                AwsOperation::Action(action) => {
                    let session = self.session(&call.account, deadline).await?;
                    send_action(&session, action, deadline).await
                }
                AwsOperation::AwaitKeyPropagation => {
                    let session = self.session(&call.account, deadline).await?;
                    wait_for_new_keys(&session, deadline).await
                }
            }
        };
        match result.await {
            Ok(values) => AwsOutcome::Done(values),
            Err(AwsError::Rejected { code, message, .. }) => AwsOutcome::Refused { code, message },
            Err(AwsError::NotSent(problem) | AwsError::OutcomeUnknown(problem)) => {
                tracing::warn!(problem, "AWS request failed");
                AwsOutcome::Unreachable(problem)
            }
        }
    }

    async fn create(
        &self,
        spec: &AwsCredentialSteps,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (CreationResult, CreationOutcome) {
        self.run_steps(spec, is_in_time, deadline).await
    }

    async fn revoke(&self, users: &[AwsUserRevocation]) -> Result<Vec<Option<String>>, String> {
        self.delete_users(users).await
    }
}

impl AwsDriver {
    async fn session<'a>(
        &self,
        account: &'a AwsAccount,
        deadline: Instant,
    ) -> Result<AwsSession<'a>, AwsError> {
        let keys = match &account.keys {
            Some(keys) => keys.clone(),
            None => {
                let found = timeout_at(deadline, self.credential_chain.find()).await;
                let timed_out = |_| {
                    AwsError::NotSent(
                        "timed out looking up the node's own AWS credentials".to_owned(),
                    )
                };
                found.map_err(timed_out)?.map_err(AwsError::NotSent)?
            }
        };
        Ok(AwsSession { account, keys })
    }
}

/// Waits until newly created access keys have propagated within AWS.
async fn wait_for_new_keys(
    session: &AwsSession<'_>,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let action = AwsAction::sts("GetCallerIdentity");
    loop {
        let result = send_action(session, &action, deadline).await;
        let is_key_unknown = matches!(&result, Err(AwsError::Rejected { code, .. }) if code == "InvalidClientTokenId");
        let wait = Duration::from_millis(AWS_NEW_KEYS_POLL_MS);
        if !is_key_unknown || Instant::now() + wait >= deadline {
            return result;
        }
        sleep(wait).await;
    }
}

/// Sends a client's signed `GetCallerIdentity` request to STS. It always goes to the configured
/// endpoint, whatever host it was signed for.
async fn caller_identity(
    sts: &AwsEndpoint,
    signed: &SignedRequest,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let headers = signed.headers.iter();
    let headers =
        headers.map(|(name, value)| (name.clone(), Zeroizing::new(value.expose().clone())));
    let https_request = HttpsRequest {
        method: "POST",
        url: format!("{}/", sts.url.trim_end_matches('/')),
        headers: headers.collect(),
        body: Zeroizing::new(signed.body.clone().into_bytes()),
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

/// Returns the timeout for one request.
fn request_timeout(deadline: Instant) -> Duration {
    let remaining = deadline.saturating_duration_since(Instant::now());
    remaining.min(Duration::from_millis(OUTBOUND_REQUEST_MS_MAX))
}
