//! Rotates the access key in `config/root`. AWS generates the new secret, so two keys coexist: the
//! old key is deleted only after the new one is stored and verified. An intent record is committed
//! before the key is created. If the node crashes before it stores the secret, that record
//! identifies the orphaned key for deletion.

use serde_json::json;
use tenure_core::{
    random::push_base62,
    refusal::Refusal,
    types::{Secret, UnixMillis},
};

use super::config::Root;
use crate::{
    aws::{AwsAccount, AwsAction, AwsAnswer, AwsCall, AwsKeys, AwsQuestion},
    backend::Reply,
    credentials::{refused, unreachable},
    follow_up::FollowUp,
    limits::{AWS_CLOCK_SKEW_MS_MAX, AWS_ROTATION_MS_MAX},
    question::{Answer, Question},
    records::Record,
    refusals::UNREACHABLE,
    request::Request,
};

/// The length of a rotation's random ID.
const ID_CHARS: usize = 16;

/// The intent record of a rotation in progress.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Rotation {
    /// A random ID that distinguishes rotations.
    #[prost(string, tag = "1")]
    id: String,
    /// The IAM user that owns the key.
    #[prost(string, tag = "2")]
    user: String,
    /// The ID of the key being replaced.
    #[prost(string, tag = "3")]
    known: String,
    #[prost(uint64, tag = "4")]
    began_ms: u64,
    /// The IDs of keys orphaned by earlier rotations.
    #[prost(string, repeated, tag = "5")]
    lost: Vec<String>,
}

/// An IAM access key.
struct Key {
    id: String,
    /// When AWS created the key.
    created: Option<UnixMillis>,
}

impl Rotation {
    /// Returns whether this or an earlier interrupted rotation created the key, so that its secret
    /// is unknown. A key created at any other time belongs to someone else.
    fn has_lost(&self, user: &str, key: &Key) -> bool {
        let began = UnixMillis::new(self.began_ms.saturating_sub(AWS_CLOCK_SKEW_MS_MAX));
        let last = UnixMillis::new(self.began_ms.saturating_add(AWS_ROTATION_MS_MAX));
        let is_of_then = |created: UnixMillis| began <= created && created <= last;
        let is_made = key.id != self.known && key.created.is_some_and(is_of_then);
        self.user == user && (is_made || self.lost.contains(&key.id))
    }
}

impl Record for Rotation {
    const KIND: u8 = 3;
}

/// A replaced key that is waiting to be deleted.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
struct Replaced {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(string, tag = "2")]
    access_key: String,
    #[prost(string, tag = "3")]
    secret_key: String,
}

impl Record for Replaced {
    const KIND: u8 = 4;
}

fn call(account: &AwsAccount, action: AwsAction) -> AwsCall {
    AwsCall {
        account: account.clone(),
        asked: AwsQuestion::Action(action),
    }
}

/// Returns the IAM user that owns the account's credentials, and all of the user's keys.
fn keys_of_caller(
    request: &Request<'_>,
    account: &AwsAccount,
) -> Result<(String, Vec<Key>), Refusal> {
    let values = request.ask_aws(call(account, AwsAction::iam("ListAccessKeys")))?;
    let user = values.get("UserName").unwrap_or_default().to_owned();
    let mut created = values.all("CreateDate").map(UnixMillis::from_rfc3339);
    let keys = values.all("AccessKeyId").map(|id| Key {
        id: id.to_owned(),
        created: created.next().flatten(),
    });
    Ok((user, keys.collect()))
}

/// Deletes an access key. Succeeds if the key does not exist.
fn delete_key(
    request: &Request<'_>,
    account: &AwsAccount,
    user: &str,
    id: &str,
) -> Result<(), Refusal> {
    let delete = AwsAction::iam("DeleteAccessKey").with("UserName", user);
    let question = Question::Aws(Box::new(call(account, delete.with("AccessKeyId", id))));
    match request.ask(question)? {
        Answer::Aws(AwsAnswer::Done(_)) => Ok(()),
        // When a key deletes itself, a retry fails because the key is no longer valid.
        Answer::Aws(AwsAnswer::Refused { code, .. })
            if ["NoSuchEntity", "InvalidClientTokenId"].contains(&code.as_str()) =>
        {
            Ok(())
        }
        Answer::Aws(AwsAnswer::Refused { code, message }) => {
            Err(refused(&format!("{code}: {message}")))
        }
        Answer::Aws(AwsAnswer::Unreachable(problem)) => Err(unreachable(problem)),
        _ => Err(UNREACHABLE),
    }
}

/// Deletes a replaced key using its own credentials, which works regardless of the current
/// `config/root`.
fn delete_replaced(request: &Request<'_>, root: &Root, replaced: &Replaced) -> Result<(), Refusal> {
    let account = AwsAccount {
        keys: Some(AwsKeys {
            id: replaced.access_key.clone(),
            secret: Secret::new(replaced.secret_key.clone()),
            session_token: None,
        }),
        ..root.account()
    };
    delete_key(request, &account, &replaced.user, &replaced.access_key)
}

pub(super) fn rotate(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let root = Root::of(request)?;
    if root.access_key.is_empty() {
        return Err(Refusal::invalid(
            "config/root has no access key to rotate",
        ));
    }
    let account = root.account();
    if let Some(replaced) = request.get::<Replaced>("")? {
        delete_replaced(request, &root, &replaced)?;
    }
    let (user, keys) = keys_of_caller(request, &account)?;
    if user.is_empty() || !keys.iter().any(|key| key.id == root.access_key) {
        return Err(Refusal::invalid(
            "the access key in config/root does not belong to an IAM user",
        ));
    }
    let begun = request.get::<Rotation>("")?;
    let others = keys.iter().filter(|key| key.id != root.access_key);
    let (lost, others): (Vec<_>, Vec<_>) = others.partition(|key| {
        let begun = begun.as_ref();
        begun.is_some_and(|begun| begun.has_lost(&user, key))
    });
    if !others.is_empty() {
        return Err(Refusal::invalid(
            "the IAM user has a second access key, and AWS allows only two; delete the \
             other key first",
        ));
    }
    // Committing the intent record stops any concurrent rotation from storing its key, so an
    // orphaned key stays orphaned.
    let mut new = Rotation {
        user: user.clone(),
        known: root.access_key.clone(),
        began_ms: request.context.now.get(),
        lost: lost.iter().map(|key| key.id.clone()).collect(),
        ..Rotation::default()
    };
    push_base62(request.random, ID_CHARS, &mut new.id);
    let noted = request.note("", &new)?;
    // After half of the time limit, the periodic task could be about to treat the new key as
    // orphaned.
    let last_ms = noted.began_ms.saturating_add(AWS_ROTATION_MS_MAX / 2);
    if begun.is_none_or(|begun| begun != noted) || request.context.now.get() > last_ms {
        return Err(Refusal::invalid(
            "the rotation timed out, or another rotation of this key has started; try again",
        ));
    }
    for key in lost {
        delete_key(request, &account, &user, &key.id)?;
    }
    let made = request.ask_aws(call(
        &account,
        AwsAction::iam("CreateAccessKey").with("UserName", user.clone()),
    ))?;
    let made = (made.get("AccessKeyId"), made.get("SecretAccessKey"));
    let (Some(id), Some(secret)) = made else {
        return Err(unreachable("the response contains no access key"));
    };
    let new_root = root.with_key(id, secret);
    request.ask_aws(AwsCall {
        account: new_root.account(),
        asked: AwsQuestion::NewKeys,
    })?;
    request.put("", &new_root)?;
    let replaced = Replaced {
        user,
        access_key: root.access_key.clone(),
        secret_key: root.secret_key.clone(),
    };
    request.put("", &replaced)?;
    request.delete::<Rotation>("");
    // Delete the old key right away. If AWS is unreachable, the periodic task retries every minute.
    request.follow_up(FollowUp::Periodic(request.mount.id));
    Ok(Reply::json(json!({ "access_key": id }).to_string()))
}

/// Deletes replaced keys, and keys orphaned by an interrupted rotation.
pub(super) fn tidy(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let root = Root::of(request)?;
    if let Some(replaced) = request.get::<Replaced>("")? {
        delete_replaced(request, &root, &replaced)?;
        request.delete::<Replaced>("");
    }
    let Some(begun) = request.get::<Rotation>("")? else {
        return Ok(Reply::default());
    };
    if request.context.now.get() < begun.began_ms.saturating_add(AWS_ROTATION_MS_MAX) {
        return Ok(Reply::default());
    }
    let account = root.account();
    let (user, keys) = keys_of_caller(request, &account)?;
    for key in keys.iter().filter(|key| key.id != root.access_key) {
        if begun.has_lost(&user, key) {
            delete_key(request, &account, &user, &key.id)?;
        }
    }
    request.delete::<Rotation>("");
    Ok(Reply::default())
}
