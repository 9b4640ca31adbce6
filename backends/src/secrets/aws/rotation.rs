//! Rotates the access key in `config/root`. AWS generates the new secret, so two keys coexist: the
//! old key is deleted only after the new one is stored and verified. An intent record is committed
//! before the key is created. If the node crashes before it stores the secret, that record
//! identifies the orphaned key for deletion.

use serde_json::json;
use tenure_core::{
    random::push_base62, request_error::RequestError, state::ExpirationHolds, types::UnixMillis,
};

use super::{
    access_keys::{AccessKey, action_call, delete_key, list_own_keys},
    replaced_key::ReplacedKey,
    stored_config::RootConfig,
};
use crate::{
    aws::{AwsAction, AwsCall, AwsOperation},
    backend::Reply,
    errors::external_unreachable,
    follow_up::FollowUp,
    limits::{AWS_CLOCK_SKEW_MS_MAX, AWS_ROTATION_MS_MAX},
    records::Record,
    request::Request,
};

/// The length of a rotation's random ID.
const ID_CHARS: usize = 16;

/// The intent record of a rotation in progress.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct RotationIntent {
    /// A random ID that distinguishes rotations.
    #[prost(string, tag = "1")]
    id: String,
    /// The IAM user that owns the key.
    #[prost(string, tag = "2")]
    user: String,
    /// The ID of the key being replaced.
    #[prost(string, tag = "3")]
    old_key_id: String,
    #[prost(uint64, tag = "4")]
    started_ms: u64,
    /// The IDs of keys orphaned by earlier rotations.
    #[prost(string, repeated, tag = "5")]
    orphaned: Vec<String>,
}

impl RotationIntent {
    /// Returns whether this or an earlier interrupted rotation created the key, so that its secret
    /// is unknown. A key created at any other time belongs to someone else.
    fn is_orphan(&self, user: &str, key: &AccessKey) -> bool {
        let earliest = UnixMillis::new(self.started_ms.saturating_sub(AWS_CLOCK_SKEW_MS_MAX));
        let latest = UnixMillis::new(self.started_ms.saturating_add(AWS_ROTATION_MS_MAX));
        let is_in_window = |created: UnixMillis| earliest <= created && created <= latest;
        let is_created_by_rotation =
            key.id != self.old_key_id && key.created.is_some_and(is_in_window);
        self.user == user && (is_created_by_rotation || self.orphaned.contains(&key.id))
    }
}

impl Record for RotationIntent {
    const KIND: u8 = 3;
}

pub(super) fn rotate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let root = RootConfig::load(request)?;
    if root.access_key.is_empty() {
        return Err(RequestError::invalid(
            "config/root has no access key to rotate",
        ));
    }

    let account = root.account(request);
    let (user, mut keys) = list_own_keys(request, &account)?;
    let mut warnings = Vec::new();
    if let Some(replaced) = request.get::<ReplacedKey>("")?
        && replaced.access_key != root.access_key
    {
        warnings.extend(replaced.delete(request, &root)?);
        keys.retain(|key| key.id != replaced.access_key);
    }

    if user.is_empty() || !keys.iter().any(|key| key.id == root.access_key) {
        return Err(RequestError::invalid(
            "the access key in config/root does not belong to an IAM user",
        ));
    }

    let stored_intent = request.get::<RotationIntent>("")?;
    let other_keys = keys.iter().filter(|key| key.id != root.access_key);
    let (orphaned, other_keys): (Vec<_>, Vec<_>) = other_keys.partition(|key| {
        let stored_intent = stored_intent.as_ref();
        stored_intent.is_some_and(|stored_intent| stored_intent.is_orphan(&user, key))
    });
    if !other_keys.is_empty() {
        return Err(RequestError::invalid(
            "the IAM user has a second access key, and AWS allows only two; delete the \
             other key first",
        ));
    }

    // Committing the intent record replaces that of any concurrent rotation, which then cannot
    // store its new key. A key that is classified as orphaned here therefore never becomes the key
    // in use.
    let mut new_intent = RotationIntent {
        user: user.clone(),
        old_key_id: root.access_key.clone(),
        started_ms: request.context.now.get(),
        orphaned: orphaned.iter().map(|key| key.id.clone()).collect(),
        ..RotationIntent::default()
    };
    push_base62(request.random, ID_CHARS, &mut new_intent.id);
    let intent = request.write_intent("", &new_intent)?;

    // `write_intent` succeeds only when this handler runs again after the commit. `stored_intent`
    // was then read after the commit too, so it differs only if another request has changed it.
    let is_superseded = stored_intent.as_ref() != Some(&intent);
    // Give up after half of the time limit. Any later, the periodic task might treat the new key as
    // orphaned and delete it before it is stored.
    let deadline_ms = intent.started_ms.saturating_add(AWS_ROTATION_MS_MAX / 2);
    if is_superseded || request.context.now.get() > deadline_ms {
        return Err(RequestError::invalid(
            "the rotation timed out, or another rotation of this key has started; try again",
        ));
    }

    for key in orphaned {
        delete_key(request, &account, &user, &key.id)?;
    }

    let created = request.call_aws(action_call(
        &account,
        AwsAction::iam("CreateAccessKey").with("UserName", user.clone()),
    ))?;
    let created = (created.get("AccessKeyId"), created.get("SecretAccessKey"));
    let (Some(id), Some(secret)) = created else {
        return Err(external_unreachable("the response contains no access key"));
    };

    let new_root = root.with_key(id, secret);
    request.call_aws(AwsCall {
        account: new_root.account(request),
        operation: AwsOperation::AwaitKeyPropagation,
    })?;

    request.put("", &new_root)?;
    let replaced = ReplacedKey {
        user,
        access_key: root.access_key.clone(),
        secret_key: root.secret_key.clone(),
    };
    request.put("", &replaced)?;
    request.delete::<RotationIntent>("");

    // Delete the old key right away. The periodic task retries every minute until it is gone.
    let warning = replaced.unconfirmed_warning();
    warnings.push(warning.clone());
    request.follow_up(FollowUp::Periodic {
        mount: request.mount.id,
        warning,
    });
    Ok(Reply {
        warnings,
        ..Reply::json(json!({ "access_key": id }).to_string())
    })
}

/// Deletes replaced keys, and keys orphaned by an interrupted rotation.
pub(super) fn tidy(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let root = RootConfig::load(request)?;
    if let Some(replaced) = request.get::<ReplacedKey>("")? {
        // An operator who has configured the old key again must not be locked out.
        if replaced.access_key != root.access_key
            && let Some(warning) = replaced.delete(request, &root)?
        {
            request.log_warning(warning);
        }
        request.delete::<ReplacedKey>("");
    }

    let Some(stored_intent) = request.get::<RotationIntent>("")? else {
        return Ok(Reply::default());
    };
    if request.context.now.get() < stored_intent.started_ms.saturating_add(AWS_ROTATION_MS_MAX) {
        return Ok(Reply::default());
    }

    // The rotation may have completed in the cluster from before a restore or a recovery.
    if request.context.view.get::<ExpirationHolds>(&())?.is_some() {
        return Ok(Reply::default());
    }

    let account = root.account(request);
    let (user, keys) = list_own_keys(request, &account)?;
    for key in keys.iter().filter(|key| key.id != root.access_key) {
        if stored_intent.is_orphan(&user, key) {
            delete_key(request, &account, &user, &key.id)?;
        }
    }

    request.delete::<RotationIntent>("");
    Ok(Reply::default())
}
