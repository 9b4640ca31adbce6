//! Executes the AWS calls that backends describe: resolves credentials, signs requests and parses
//! responses.

mod query;
mod users;

#[cfg(test)]
pub(crate) mod tests;

use std::time::Duration;

pub use tenure_backends::aws::{AwsEndpoint, AwsKeys};
use tenure_backends::{
    aws::{AwsAccount, AwsAction, AwsAnswer, AwsCall, AwsQuestion, AwsValues, SignedRequest},
    question::HttpsRequest,
};
pub use tenure_outbound::aws::{keys, signature};
use tokio::time::{Instant, sleep, timeout_at};
use zeroize::Zeroizing;

use self::{
    keys::KeyFinder,
    query::{Failed, act, read},
};
use super::https::{Reach, request};
use crate::limits::{AWS_NEW_KEYS_LOOK_MS, OUTSIDE_REQUEST_MS_MAX};

/// The AWS client.
#[derive(Default)]
pub struct Aws {
    /// Resolves the node's own AWS credentials, for accounts that have none configured.
    finder: KeyFinder,
}

/// An account with its resolved credentials.
struct Caller<'a> {
    account: &'a AwsAccount,
    keys: AwsKeys,
}

impl Aws {
    /// Executes a call.
    pub async fn call(&self, call: &AwsCall, deadline: Instant) -> AwsAnswer {
        let done = async {
            match &call.asked {
                AwsQuestion::Identity(signed) => {
                    identity(&call.account.sts, signed, deadline).await
                }
                AwsQuestion::Action(action) => {
                    let caller = self.caller(&call.account, deadline).await?;
                    act(&caller, action, deadline).await
                }
                AwsQuestion::NewKeys => {
                    let caller = self.caller(&call.account, deadline).await?;
                    until_known(&caller, deadline).await
                }
            }
        };
        match done.await {
            Ok(values) => AwsAnswer::Done(values),
            Err(Failed::Refused { code, message, .. }) => AwsAnswer::Refused { code, message },
            Err(Failed::Unsent(problem) | Failed::Lost(problem)) => {
                tracing::warn!(problem, "AWS request failed");
                AwsAnswer::Unreachable(problem)
            }
        }
    }

    async fn caller<'a>(
        &self,
        account: &'a AwsAccount,
        deadline: Instant,
    ) -> Result<Caller<'a>, Failed> {
        let keys = match &account.keys {
            Some(keys) => keys.clone(),
            None => {
                let found = timeout_at(deadline, self.finder.find()).await;
                let late = |_| {
                    Failed::Unsent("timed out looking up the node's own AWS credentials".to_owned())
                };
                found.map_err(late)?.map_err(Failed::Unsent)?
            }
        };
        Ok(Caller { account, keys })
    }
}

/// Waits until newly created access keys have propagated within AWS.
async fn until_known(caller: &Caller<'_>, deadline: Instant) -> Result<AwsValues, Failed> {
    let action = AwsAction::sts("GetCallerIdentity");
    loop {
        let known = act(caller, &action, deadline).await;
        let is_unknown =
            matches!(&known, Err(Failed::Refused { code, .. }) if code == "InvalidClientTokenId");
        let wait = Duration::from_millis(AWS_NEW_KEYS_LOOK_MS);
        if !is_unknown || Instant::now() + wait >= deadline {
            return known;
        }
        sleep(wait).await;
    }
}

/// Sends a client's signed `GetCallerIdentity` request to STS. It always goes to the configured
/// endpoint, whatever host it was signed for.
async fn identity(
    sts: &AwsEndpoint,
    signed: &SignedRequest,
    deadline: Instant,
) -> Result<AwsValues, Failed> {
    let headers = signed.headers.iter();
    let headers =
        headers.map(|(name, value)| (name.clone(), Zeroizing::new(value.expose().clone())));
    let asked = HttpsRequest {
        method: "POST",
        url: format!("{}/", sts.url.trim_end_matches('/')),
        headers: headers.collect(),
        body: Zeroizing::new(signed.body.clone().into_bytes()),
        authorities: String::new(),
    };
    let (status, body) = request(&asked, Reach::CONFIGURED, wait_until(deadline)).await?;
    read(status, &body)
}

/// Returns the timeout for one request.
fn wait_until(deadline: Instant) -> Duration {
    let left = deadline.saturating_duration_since(Instant::now());
    left.min(Duration::from_millis(OUTSIDE_REQUEST_MS_MAX))
}
