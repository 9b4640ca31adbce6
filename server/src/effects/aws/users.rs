//! Creates IAM users, and deletes them with everything attached to them.

use futures_util::{StreamExt, stream};
use tenure_backends::aws::{
    AwsAction, AwsCredentialSteps, AwsUserRevocation, AwsValues, NO_SUCH_ENTITY,
};
use tenure_core::lease::credential::ChangeOutcome;
use tenure_outbound::{aws::query::AwsError, https::Delivery, retry::RetryPolicy};
use tokio::time::{Duration, Instant};
use zeroize::Zeroizing;

use super::{
    AwsDriver,
    query::{AwsSession, send_action},
    send_until_known,
};
use crate::{
    effects::{
        cloud_driver::until_outage,
        driver::{CreationResult, IsInTime},
    },
    limits::{AWS_CONCURRENT_USER_DELETIONS, AWS_DELETE_USER_MS_MAX, AWS_NEW_USER_RETRIES},
};

/// A kind of resource that must be removed before its user: the list action, the XML element with
/// the resource's name, the remove action, and that action's parameter.
type Attachment = (&'static str, &'static str, &'static str, &'static str);

/// Access keys come first, so that the user's remaining permissions cannot be used.
const COMMON_ATTACHMENTS: [Attachment; 4] = [
    (
        "ListAccessKeys",
        "AccessKeyId",
        "DeleteAccessKey",
        "AccessKeyId",
    ),
    (
        "ListAttachedUserPolicies",
        "PolicyArn",
        "DetachUserPolicy",
        "PolicyArn",
    ),
    (
        "ListUserPolicies",
        "member",
        "DeleteUserPolicy",
        "PolicyName",
    ),
    (
        "ListGroupsForUser",
        "GroupName",
        "RemoveUserFromGroup",
        "GroupName",
    ),
];

/// Resources that a user may have created for itself, if its policies allow that.
const SELF_SERVICE_ATTACHMENTS: [Attachment; 5] = [
    (
        "ListSigningCertificates",
        "CertificateId",
        "DeleteSigningCertificate",
        "CertificateId",
    ),
    (
        "ListSSHPublicKeys",
        "SSHPublicKeyId",
        "DeleteSSHPublicKey",
        "SSHPublicKeyId",
    ),
    (
        "ListServiceSpecificCredentials",
        "ServiceSpecificCredentialId",
        "DeleteServiceSpecificCredential",
        "ServiceSpecificCredentialId",
    ),
    (
        "ListMFADevices",
        "SerialNumber",
        "DeactivateMFADevice",
        "SerialNumber",
    ),
    (
        "GetLoginProfile",
        "UserName",
        "DeleteLoginProfile",
        "UserName",
    ),
];

impl AwsDriver {
    /// Runs the actions that create a credential, in order.
    pub(super) async fn run_steps(
        &self,
        spec: &AwsCredentialSteps,
        is_in_time: IsInTime<'_>,
        deadline: Instant,
    ) -> (CreationResult, ChangeOutcome) {
        let session = match self.session(&spec.account, deadline).await {
            Ok(session) => session,
            Err(error) => return (error.into(), ChangeOutcome::NoEffect),
        };

        let mut created = ChangeOutcome::NoEffect;
        let mut last_response = None::<AwsValues>;
        for action in &spec.actions {
            if !is_in_time() {
                let problem = "timed out creating the credential".to_owned();
                return (CreationResult::Unreachable(problem), created);
            }

            // Only the actions after the first depend on the new user.
            let retries = if last_response.is_some() {
                AWS_NEW_USER_RETRIES
            } else {
                0
            };
            let policy =
                RetryPolicy::new(Delivery::AtMostOnce, retries, deadline).only_while(is_in_time);
            let result = send_until_known(&session, action, NO_SUCH_ENTITY, policy, deadline).await;

            match result {
                Ok(values) => (created, last_response) = (ChangeOutcome::Finished, Some(values)),
                Err(error) => {
                    if error.may_have_succeeded() {
                        created = ChangeOutcome::Interrupted;
                    }
                    return (error.into(), created);
                }
            }
        }

        let secrets = last_response.as_ref().and_then(spec.to_json);
        let secrets =
            secrets.map(|secrets| CreationResult::Done(Some(Zeroizing::new(secrets.into_bytes()))));
        let no_keys =
            || CreationResult::Unreachable("the AWS response contains no access keys".to_owned());
        (secrets.unwrap_or_else(no_keys), created)
    }

    /// Deletes users, several at a time.
    pub(super) async fn delete_users(
        &self,
        users: &[AwsUserRevocation],
    ) -> Result<Vec<Option<String>>, String> {
        let deletions: Vec<_> = users.iter().map(|user| self.revoke_user(user)).collect();
        let deletions = stream::iter(deletions).buffered(AWS_CONCURRENT_USER_DELETIONS);
        let deletions: Vec<_> = deletions.collect().await;

        let results = deletions.into_iter().map(|deletion| match deletion {
            Ok(()) => Ok(None),
            // An error that is not specific to this user must not count as a failed attempt to
            // revoke the user.
            Err(error) if error.affects_all_requests() => Err(error.into_message()),
            Err(error) => Ok(Some(error.into_message())),
        });

        until_outage(results)
    }

    async fn revoke_user(&self, user: &AwsUserRevocation) -> Result<(), AwsError> {
        let deadline = Instant::now() + Duration::from_millis(AWS_DELETE_USER_MS_MAX);
        let session = self.session(&user.account, deadline).await?;
        match delete_user(&session, user, deadline).await {
            Err(error) if is_missing(&error) && user.missing_means_deleted => {
                check_account(&session, user, deadline).await
            }
            result => result,
        }
    }
}

/// Checks that the credentials belong to the user's account. If they belong to another account, AWS
/// reports the user as missing although it may still exist.
async fn check_account(
    session: &AwsSession,
    user: &AwsUserRevocation,
    deadline: Instant,
) -> Result<(), AwsError> {
    let identity = send_action(session, &AwsAction::sts("GetCallerIdentity"), deadline).await?;
    if identity.get("Account") == Some(user.account_id.as_str()) {
        return Ok(());
    }
    Err(AwsError::Rejected {
        status: 404,
        code: "OtherAccount".to_owned(),
        message: format!(
            "the user is in account {}, but the AWS credentials in use belong to a \
             different account",
            user.account_id
        ),
    })
}

async fn delete_user(
    session: &AwsSession,
    user: &AwsUserRevocation,
    deadline: Instant,
) -> Result<(), AwsError> {
    remove_attachments(session, user, &COMMON_ATTACHMENTS, deadline).await?;
    let delete = AwsAction::iam("DeleteUser").with("UserName", user.name.clone());
    match send_action(session, &delete, deadline).await {
        Err(error) if error.has_code("DeleteConflict") => {
            remove_attachments(session, user, &SELF_SERVICE_ATTACHMENTS, deadline).await?;
            send_action(session, &delete, deadline).await.map(drop)
        }
        result => result.map(drop),
    }
}

fn is_missing(error: &AwsError) -> bool {
    error.has_code(NO_SUCH_ENTITY)
}

async fn remove_attachments(
    session: &AwsSession,
    user: &AwsUserRevocation,
    attachments: &[Attachment],
    deadline: Instant,
) -> Result<(), AwsError> {
    let user_action = |name| AwsAction::iam(name).with("UserName", user.name.clone());
    for &(list, element, remove, parameter) in attachments {
        let found = match send_action(session, &user_action(list), deadline).await {
            // Not every user has a console password.
            Err(error) if list == "GetLoginProfile" && is_missing(&error) => continue,
            // A deleted user has no IAM path, so a policy that is limited to a path does not cover
            // it, and AWS responds with AccessDenied instead of NoSuchEntity.
            Err(AwsError::Rejected {
                status,
                code,
                message,
            }) if list == "ListAccessKeys" && code == "AccessDenied" => {
                let message = format!(
                    "{message}; to confirm that a user is deleted, Tenure needs \
                     iam:ListAccessKeys on the user's name without a path, such as user/vault-*"
                );
                return Err(AwsError::Rejected {
                    status,
                    code,
                    message,
                });
            }
            found => found?,
        };

        for name in found.all(element) {
            let remove = match parameter {
                "UserName" => user_action(remove),
                parameter => user_action(remove).with(parameter, name),
            };
            match send_action(session, &remove, deadline).await {
                // The resource was removed concurrently.
                Err(error) if is_missing(&error) => {}
                result => drop(result?),
            }
        }
    }

    Ok(())
}

impl From<AwsError> for CreationResult {
    fn from(error: AwsError) -> Self {
        if error.is_transient() {
            Self::Unreachable(error.into_message())
        } else {
            Self::Rejected(error.into_message())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documented_policy_allows_every_cleanup_action() {
        let guide = include_str!("../../../../docs/secrets/aws.md");
        for (list, _, remove, _) in COMMON_ATTACHMENTS.iter().chain(&SELF_SERVICE_ATTACHMENTS) {
            for action in [list, remove] {
                assert!(guide.contains(&format!("\"iam:{action}\"")), "{action}");
            }
        }
    }
}
