//! Lists and deletes the access keys of the IAM user in `config/root`.

use tenure_core::{request_error::RequestError, types::UnixMillis};

use crate::{
    aws::{AwsAccount, AwsAction, AwsCall, AwsOperation, NO_SUCH_ENTITY},
    request::Request,
};

/// An IAM access key.
pub(super) struct AccessKey {
    pub id: String,
    /// When AWS created the key.
    pub created: Option<UnixMillis>,
}

pub(super) fn action_call(account: &AwsAccount, action: AwsAction) -> AwsCall {
    AwsCall {
        account: account.clone(),
        operation: AwsOperation::Action(action),
    }
}

/// Returns the call that lists the keys of its signer.
pub(super) fn list_call(account: &AwsAccount) -> AwsCall {
    action_call(account, AwsAction::iam("ListAccessKeys"))
}

/// Returns the IAM user that owns the account's credentials, and all of the user's keys.
pub(super) fn list_own_keys(
    request: &Request<'_>,
    account: &AwsAccount,
) -> Result<(String, Vec<AccessKey>), RequestError> {
    let values = request.call_aws(list_call(account))?;
    let user = values.get("UserName").unwrap_or_default().to_owned();
    let mut created = values.all("CreateDate").map(UnixMillis::from_rfc3339);
    let keys = values.all("AccessKeyId").map(|id| AccessKey {
        id: id.to_owned(),
        created: created.next().flatten(),
    });
    Ok((user, keys.collect()))
}

/// Returns the call that deletes a user's access key.
pub(super) fn deletion_call(account: &AwsAccount, user: &str, id: &str) -> AwsCall {
    let delete = AwsAction::iam("DeleteAccessKey").with("UserName", user);
    action_call(account, delete.with("AccessKeyId", id))
}

/// Deletes an access key. Succeeds if IAM does not find the key.
pub(super) fn delete_key(
    request: &Request<'_>,
    account: &AwsAccount,
    user: &str,
    id: &str,
) -> Result<(), RequestError> {
    let call = deletion_call(account, user, id);
    request.call_aws_unless(NO_SUCH_ENTITY, call).map(drop)
}
