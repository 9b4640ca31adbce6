//! Creates IAM users, and deletes them with everything attached to them.

use futures_util::{StreamExt, stream};
use tenure_backends::aws::{AwsAction, AwsMaking, EndedAwsUser};
use tenure_core::lease::credential::Made;
use tokio::time::{Duration, Instant};
use zeroize::Zeroizing;

use super::{
    Aws, Caller,
    query::{Failed, act},
};
use crate::{
    effects::credentials::MadeCredential,
    limits::{AWS_END_USER_MS_MAX, AWS_USERS_ENDED_AT_ONCE},
};

/// A kind of resource that must be removed before its user: the list action, the XML element with
/// the resource's name, the remove action, and that action's parameter.
type Belonging = (&'static str, &'static str, &'static str, &'static str);

/// Access keys come first, so that the user's remaining permissions cannot be used.
const USUAL: [Belonging; 4] = [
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
const RARE: [Belonging; 5] = [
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

impl Aws {
    /// Runs the actions that create a credential, as long as `is_in_time` holds. Also returns
    /// whether any part of the credential now exists.
    pub async fn make(
        &self,
        making: &AwsMaking,
        is_in_time: &(dyn Fn() -> bool + Sync),
        deadline: Instant,
    ) -> (MadeCredential, Made) {
        let caller = match self.caller(&making.account, deadline).await {
            Ok(caller) => caller,
            Err(failed) => return (failed.into(), Made::No),
        };
        let (mut made, mut last) = (Made::No, None);
        for action in &making.actions {
            if !is_in_time() {
                let problem = "timed out creating the credential".to_owned();
                return (MadeCredential::Unreachable(problem), made);
            }
            match act(&caller, action, deadline).await {
                Ok(values) => (made, last) = (Made::Yes, Some(values)),
                Err(failed) => {
                    if failed.may_be_done() {
                        made = Made::Maybe;
                    }
                    return (failed.into(), made);
                }
            }
        }
        let shown = last.as_ref().and_then(making.shown);
        let shown =
            shown.map(|shown| MadeCredential::Done(Some(Zeroizing::new(shown.into_bytes()))));
        let no_keys =
            || MadeCredential::Unreachable("the AWS response contains no access keys".to_owned());
        (shown.unwrap_or_else(no_keys), made)
    }

    /// Deletes users. Returns one entry per processed user: `None` if it was deleted, or else the
    /// error.
    ///
    /// # Errors
    /// AWS is unreachable, throttles the request, or rejects the configured credentials.
    pub async fn end(&self, users: &[EndedAwsUser]) -> Result<Vec<Option<String>>, String> {
        let ended: Vec<_> = users.iter().map(|user| self.end_user(user)).collect();
        let ended = stream::iter(ended).buffered(AWS_USERS_ENDED_AT_ONCE);
        let ended: Vec<_> = ended.collect().await;
        let results = ended.into_iter().map(|ended| match ended {
            Ok(()) => Ok(None),
            // An error that is not specific to this user must not count as its failed attempt.
            Err(failed) if failed.is_of_caller() => Err(failed.into_problem()),
            Err(failed) => Ok(Some(failed.into_problem())),
        });
        // Report only the users before the first account-wide error.
        let mut known = Vec::with_capacity(users.len());
        for result in results {
            match result {
                Ok(result) => known.push(result),
                Err(problem) if known.is_empty() => return Err(problem),
                Err(_) => break,
            }
        }
        Ok(known)
    }

    async fn end_user(&self, user: &EndedAwsUser) -> Result<(), Failed> {
        let deadline = Instant::now() + Duration::from_millis(AWS_END_USER_MS_MAX);
        let caller = self.caller(&user.account, deadline).await?;
        match delete_user(&caller, user, deadline).await {
            Err(failed) if is_missing(&failed) && user.missing_is_gone => {
                check_account(&caller, user, deadline).await
            }
            done => done,
        }
    }
}

/// Checks that the credentials belong to the user's account. A user that is missing from another
/// account has not been deleted.
async fn check_account(
    caller: &Caller<'_>,
    user: &EndedAwsUser,
    deadline: Instant,
) -> Result<(), Failed> {
    let own = act(caller, &AwsAction::sts("GetCallerIdentity"), deadline).await?;
    if own.get("Account") == Some(user.made_in.as_str()) {
        return Ok(());
    }
    Err(Failed::Refused {
        status: 404,
        code: "OtherAccount".to_owned(),
        message: format!(
            "the user is in account {}, but the AWS credentials in use belong to a \
             different account",
            user.made_in
        ),
    })
}

async fn delete_user(
    caller: &Caller<'_>,
    user: &EndedAwsUser,
    deadline: Instant,
) -> Result<(), Failed> {
    take_away(caller, user, &USUAL, deadline).await?;
    let delete = AwsAction::iam("DeleteUser").with("UserName", user.name.clone());
    match act(caller, &delete, deadline).await {
        Err(Failed::Refused { code, .. }) if code == "DeleteConflict" => {
            take_away(caller, user, &RARE, deadline).await?;
            act(caller, &delete, deadline).await.map(drop)
        }
        done => done.map(drop),
    }
}

fn is_missing(failed: &Failed) -> bool {
    matches!(failed, Failed::Refused { code, .. } if code == "NoSuchEntity")
}

async fn take_away(
    caller: &Caller<'_>,
    user: &EndedAwsUser,
    belongings: &[Belonging],
    deadline: Instant,
) -> Result<(), Failed> {
    let of_user = |name| AwsAction::iam(name).with("UserName", user.name.clone());
    for &(list, element, remove, parameter) in belongings {
        let found = match act(caller, &of_user(list), deadline).await {
            // Not every user has a console password.
            Err(failed) if list == "GetLoginProfile" && is_missing(&failed) => continue,
            found => found?,
        };
        for name in found.all(element) {
            let remove = match parameter {
                "UserName" => of_user(remove),
                parameter => of_user(remove).with(parameter, name),
            };
            match act(caller, &remove, deadline).await {
                // The resource was removed concurrently.
                Err(failed) if is_missing(&failed) => {}
                done => drop(done?),
            }
        }
    }
    Ok(())
}

impl From<Failed> for MadeCredential {
    fn from(failed: Failed) -> Self {
        match failed {
            Failed::Refused { .. } => Self::Refused(failed.into_problem()),
            Failed::Unsent(_) | Failed::Lost(_) => Self::Unreachable(failed.into_problem()),
        }
    }
}
