//! Executes the AWS calls that backends describe: resolves credentials, signs requests and parses
//! responses.

mod query;
mod users;

#[cfg(test)]
mod tests;

use tenure_backends::{
    NodeAccess, NodeResource,
    aws::{
        AwsAccount, AwsAction, AwsCall, AwsCredentialSteps, AwsEndpoint, AwsKeys, AwsLookup,
        AwsOperation, AwsOutcome, AwsUserRevocation, AwsValues,
    },
};
use tenure_outbound::{
    aws::{keys::CredentialChain, query::AwsError},
    https::Delivery,
    retry::{RetryPolicy, Verdict},
};
use tokio::time::{Instant, timeout_at};

use self::query::{AwsSession, send_action, verify_identity};
use super::{
    cloud_driver::CloudDriver,
    driver::{ClusterId, Creation, IsInTime},
};

/// The AWS driver.
#[derive(Default)]
pub struct AwsDriver {
    /// Resolves the node's own AWS credentials, for accounts that have none configured.
    credential_chain: CredentialChain,
}

#[tonic::async_trait]
impl CloudDriver for AwsDriver {
    type Creation = AwsCredentialSteps;
    type Revocation = AwsUserRevocation;

    async fn create(
        &self,
        spec: &AwsCredentialSteps,
        _cluster: Option<ClusterId>,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> Creation {
        self.run_steps(spec, is_in_time, deadline).await.into()
    }

    async fn revoke(&self, users: &[AwsUserRevocation]) -> Result<Vec<Option<String>>, String> {
        self.delete_users(users).await
    }
}

impl AwsDriver {
    /// Executes a call that a backend makes while it plans a request.
    pub async fn call(&self, call: &AwsCall, deadline: Instant) -> AwsOutcome {
        let result = async {
            match &call.operation {
                AwsOperation::VerifyIdentity(signed) => {
                    let ca_certs = self.ca_certs(&call.account).await?;
                    verify_identity(&call.account, signed, &ca_certs, deadline).await
                }
                AwsOperation::Action(action) => {
                    let session = self.session(&call.account, deadline).await?;
                    send_action(&session, action, deadline).await
                }
                AwsOperation::LookUp(lookup) => {
                    let session = match self.session(&call.account, deadline).await {
                        Err(error) if lookup.cache.is_some() => Err(missing_credentials(error)),
                        session => session,
                    };
                    look_up(session?, lookup, deadline).await
                }
                AwsOperation::AwaitKeyPropagation => {
                    let session = self.session(&call.account, deadline).await?;
                    wait_for_new_keys(&session, deadline).await
                }
            }
        };

        match result.await {
            Ok(values) => AwsOutcome::Done(values),
            Err(error) => failure(error),
        }
    }

    /// Returns the source of the node's own credentials and settings.
    fn node_chain(&self, _: NodeAccess) -> &CredentialChain {
        &self.credential_chain
    }

    /// Returns the CA certificates for an account's calls. If empty, the system's apply.
    async fn ca_certs(&self, account: &AwsAccount) -> Result<String, AwsError> {
        let Some(node) = account.node else {
            return Ok(String::new());
        };

        self.node_chain(node)
            .ca_certs()
            .await
            .map_err(AwsError::NotSent)
    }

    async fn session(
        &self,
        account: &AwsAccount,
        deadline: Instant,
    ) -> Result<AwsSession, AwsError> {
        let keys = match &account.keys {
            Some(keys) => keys.clone(),
            None => {
                let node = NodeResource::AwsCredentials
                    .require(account.node)
                    .map_err(AwsError::NotSent)?;
                let found = timeout_at(deadline, self.node_chain(node).find()).await;
                let timed_out = |_| {
                    AwsError::NotSent(
                        "timed out looking up the node's own AWS credentials".to_owned(),
                    )
                };
                found.map_err(timed_out)?.map_err(AwsError::NotSent)?
            }
        };

        let region = match (account.region.as_str(), account.node) {
            ("", Some(node)) => self.node_chain(node).region().await.unwrap_or_default(),
            (region, _) => region.to_owned(),
        };
        let sts_region = match account.sts_region.as_str() {
            "" => region.as_str(),
            sts_region => sts_region,
        };

        Ok(AwsSession {
            keys,
            iam: AwsEndpoint::iam(&region, &account.iam_endpoint),
            sts: AwsEndpoint::sts(sts_region, &account.sts_endpoint),
            ca_certs: self.ca_certs(account).await?,
            retries_max: account.retries_max,
        })
    }
}

/// Logs a failed call, and returns its outcome.
fn failure(error: AwsError) -> AwsOutcome {
    let is_transient = error.is_transient();
    match error {
        // The message is not logged: for a wrong signature, it quotes the session token.
        AwsError::Rejected { code, message, .. } if !is_transient => {
            tracing::info!(code, "AWS rejected a request");
            AwsOutcome::Refused { code, message }
        }
        error => {
            let problem = error.into_message();
            tracing::warn!(problem, "AWS request failed");
            AwsOutcome::Unreachable(problem)
        }
    }
}

/// Converts a failure to obtain the node's credentials into a rejection. AWS may have denied them,
/// so the failure must not count as an outage, during which an older lookup would be used.
fn missing_credentials(error: AwsError) -> AwsError {
    let message = error.into_message();
    tracing::warn!(problem = message.as_str(), "AWS request failed");

    AwsError::Rejected {
        status: 403,
        code: "NoCredentials".to_owned(),
        message,
    }
}

/// Reads an IAM user or role, after assuming a role in its account if there is one.
async fn look_up(
    mut session: AwsSession,
    lookup: &AwsLookup,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    if let Some(assume_role) = &lookup.assume_role {
        let values = send_action(&session, assume_role, deadline).await?;
        let (Some(id), Some(secret)) = (values.get("AccessKeyId"), values.get("SecretAccessKey"))
        else {
            let problem = "the response contains no credentials".to_owned();
            return Err(AwsError::OutcomeUnknown(problem));
        };
        session.keys = AwsKeys::new(id, secret, values.get("SessionToken"));
    }

    send_action(&session, &lookup.action, deadline).await
}

/// Waits until newly created access keys have propagated within AWS.
async fn wait_for_new_keys(session: &AwsSession, deadline: Instant) -> Result<AwsValues, AwsError> {
    let window = deadline.saturating_duration_since(Instant::now());
    let policy = RetryPolicy::within(Delivery::Repeatable, u32::MAX, window);
    let action = AwsAction::sts("GetCallerIdentity");

    send_until_known(session, &action, "InvalidClientTokenId", policy, deadline).await
}

/// Sends an action that depends on a new user or key. IAM is eventually consistent, so the action is
/// retried while it fails with `unknown_code`.
async fn send_until_known(
    session: &AwsSession,
    action: &AwsAction,
    unknown_code: &str,
    policy: RetryPolicy<'_>,
    deadline: Instant,
) -> Result<AwsValues, AwsError> {
    let attempt = || async {
        let result = send_action(session, action, deadline).await;
        let verdict = match &result {
            Err(error) if error.has_code(unknown_code) => Verdict::NoEffect(None),
            _ => Verdict::Final,
        };
        (result, verdict)
    };

    policy.run(attempt).await
}
