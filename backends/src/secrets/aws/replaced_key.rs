//! Deletes the access key that a rotation has replaced, and confirms that it is gone.
//!
//! `InvalidClientTokenId` never proves a deletion. IAM also returns it for a key that is inactive, or
//! so new that it has not reached every IAM server.

use tenure_core::request_error::RequestError;

use super::{
    access_keys::{action_call, delete_key, deletion_call, list_call, list_own_keys},
    stored_config::RootConfig,
};
use crate::{aws::AwsAction, errors::external_unreachable, records::Record, request::Request};

/// A replaced key that is waiting to be deleted.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(super) struct ReplacedKey {
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(string, tag = "2")]
    pub access_key: String,
    #[prost(string, tag = "3")]
    pub secret_key: String,
}

impl Record for ReplacedKey {
    const KIND: u8 = 4;
}

impl ReplacedKey {
    /// Deletes the key, which must not be the one in `root`. Fails until the user's current key lists
    /// the user's keys without it, and the record must be kept until then.
    ///
    /// If `root` no longer has a key of that user, nothing can list them. Returns a warning unless
    /// the key then succeeds in deleting itself.
    pub fn delete(
        &self,
        request: &Request<'_>,
        root: &RootConfig,
    ) -> Result<Option<String>, RequestError> {
        // The key's own credentials work whatever `config/root` now holds.
        let own_account = root
            .with_key(&self.access_key, &self.secret_key)
            .account(request);
        let call = deletion_call(&own_account, &self.user, &self.access_key);
        let own_deletion = request.call_aws_unless("InvalidClientTokenId", call);

        if self.delete_as_same_user(request, root)? {
            return Ok(None);
        }
        Ok(own_deletion?.is_none().then(|| self.unconfirmed_warning()))
    }

    /// Returns the warning for a deletion that Tenure cannot confirm.
    pub fn unconfirmed_warning(&self) -> String {
        format!(
            "the deletion of the replaced access key {} is not confirmed; check in AWS that the IAM \
             user {} no longer has it",
            self.access_key, self.user
        )
    }

    /// Uses the key in `root` to ensure that the replaced key is gone. Returns false if `root` has no
    /// key of the same user.
    fn delete_as_same_user(
        &self,
        request: &Request<'_>,
        root: &RootConfig,
    ) -> Result<bool, RequestError> {
        // The rotation has just listed the user's keys, so a key that may not is another user's.
        let account = root.account(request);
        if root.access_key.is_empty()
            || request
                .call_aws_unless("AccessDenied", list_call(&account))?
                .is_none()
        {
            return Ok(false);
        }

        let (user, keys) = list_own_keys(request, &account)?;
        let is_listed = |id: &str| keys.iter().any(|key| key.id == id);
        if !is_listed(&root.access_key) {
            return Err(self.outdated_list_error());
        }
        if user != self.user {
            return Ok(false);
        }
        if !is_listed(&self.access_key) {
            return Ok(true);
        }

        delete_key(request, &account, &user, &self.access_key)?;

        // A request never repeats an identical call, so this one names the user.
        let list = AwsAction::iam("ListAccessKeys").with("UserName", user);
        let values = request.call_aws(action_call(&account, list))?;
        let ids: Vec<_> = values.all("AccessKeyId").collect();
        if ids.contains(&self.access_key.as_str()) || !ids.contains(&root.access_key.as_str()) {
            return Err(self.outdated_list_error());
        }
        Ok(true)
    }

    fn outdated_list_error(&self) -> RequestError {
        external_unreachable(&format!(
            "IAM has not yet confirmed the deletion of the replaced access key {}; try again in a \
             minute",
            self.access_key
        ))
    }
}
