//! Response wrapping. A response is stored in the cubbyhole of a new single-use token. Its contents
//! are opaque here. Holding the token is sufficient to unwrap it; no policy is checked.
//! That also holds across namespaces. The token belongs to the namespace of the wrapped request.

#[cfg(test)]
mod tests;

use std::num::NonZeroU32;

use crate::{
    policy::Operation,
    random::Random,
    request_error::RequestError,
    state::{
        CubbyholeRecord, CubbyholeSecretKey, CubbyholeSecretRecord, CubbyholeSecrets, Cubbyholes,
        TokenRecord, Txn,
    },
    token::{self, Action, Context, ErrorKind, Plan, RequiredAccess, TokenEntry},
    types::{
        Accessor, Cidrs, DisplayName, Expiry, Meta, Namespace, PolicySet, Secret, TokenId, Ttl,
        UnixMillis, limits::CUBBYHOLE_BYTES_MAX,
    },
};

/// The response's path in the cubbyhole. Clients of Vault before 0.6.2 read it there directly.
const RESPONSE_PATH: &str = "response";

/// The error for every token that cannot be unwrapped, in Vault's wording.
pub const INVALID: RequestError = RequestError::new(
    ErrorKind::InvalidArgument,
    "INVALID_WRAPPING_TOKEN",
    "wrapping token is not valid or does not exist",
);

/// The wrapping actions that policies authorize.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrappingAction {
    /// Wrap data that the caller sends.
    Wrap,
    /// Unwrap a token other than the caller's.
    Unwrap,
    /// Look up a wrapping token other than the caller's.
    Lookup,
    /// Move a wrapped response to a new token.
    Rewrap,
}

impl Action for WrappingAction {
    fn required_access(&self) -> RequiredAccess<'_> {
        let path = match self {
            Self::Wrap => "sys/wrapping/wrap",
            Self::Unwrap => "sys/wrapping/unwrap",
            Self::Lookup => "sys/wrapping/lookup",
            Self::Rewrap => "sys/wrapping/rewrap",
        };
        RequiredAccess::new(Operation::Update, path)
    }
}

/// The details of a wrapping token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrappingInfo {
    /// Namespace of the request whose response is wrapped.
    pub namespace: Namespace,
    /// Path of that request within its namespace.
    pub creation_path: String,
    /// When the token was created.
    pub creation_time: UnixMillis,
    /// The token's TTL at creation.
    pub ttl: Ttl,
}

impl WrappingInfo {
    /// Returns the creation path relative to the namespace at `viewer`, such as `shop/`. A token of
    /// another namespace thus cannot pass for one that was created at the viewer's path of that name.
    pub fn creation_path_from(&self, viewer: &str) -> String {
        let home = self.namespace.path();
        let path = &self.creation_path;

        match home.strip_prefix(viewer) {
            Some(below) => format!("{below}{path}"),
            None => format!("{}{home}{path}", "../".repeat(viewer.matches('/').count())),
        }
    }
}

/// A new wrapping token.
#[derive(Clone, Debug)]
pub struct WrappingToken {
    /// The token ID. It is not stored and cannot be retrieved later.
    pub token: TokenId,
    /// The token's accessor.
    pub accessor: Option<Accessor>,
    /// The token's details.
    pub info: WrappingInfo,
}

/// Wraps the response to a request for `path`. `response` is the JSON object to store in the
/// cubbyhole. The wrapping token is an orphan, so it outlives the caller's token.
///
/// # Errors
/// Fails if the response is too large or the token would exceed a quota.
pub fn wrap(
    context: Context<'_>,
    path: &str,
    ttl: Ttl,
    response: Secret<Vec<u8>>,
    random: &mut dyn Random,
) -> Result<Plan<WrappingToken>, RequestError> {
    let bytes = RESPONSE_PATH.len() + response.expose().len();
    if bytes > CUBBYHOLE_BYTES_MAX {
        let message =
            format!("the response is too large to wrap: the limit is {CUBBYHOLE_BYTES_MAX} bytes");
        return Err(
            RequestError::new(ErrorKind::InvalidArgument, "TOO_LARGE", "").with_message(message),
        );
    }

    // Cap the TTL, or even an unprivileged caller could store data here for centuries.
    let ttl = ttl.min(context.ttl.max_ttl());
    let record = wrapping_token_record(context, path, ttl, random);
    let issued = token::issue(context, None, record, None, Vec::new(), random)?;
    let mut txn = issued.txn;
    let issued = issued.response;

    let barrier = context.view.barrier();
    let hash = barrier.token_hash(&issued.id);
    let summary = CubbyholeRecord {
        rows: 1,
        bytes,
        ..CubbyholeRecord::default()
    };
    txn.insert::<Cubbyholes>(barrier, &hash, &summary, random)?;

    let key = CubbyholeSecretKey::new(barrier, hash, RESPONSE_PATH);
    let secret = CubbyholeSecretRecord {
        path: RESPONSE_PATH.to_owned(),
        data: response,
    };
    txn.insert::<CubbyholeSecrets>(barrier, &key, &secret, random)?;

    Ok(Plan {
        txn,
        response: WrappingToken {
            token: issued.id,
            accessor: issued.info.accessor,
            info: WrappingInfo {
                namespace: context.namespace().clone(),
                creation_path: path.to_owned(),
                creation_time: context.now,
                ttl,
            },
        },
    })
}

/// Returns the record of a wrapping token. Its single use is for unwrapping. Any other request is
/// denied, but also spends the use.
fn wrapping_token_record(
    context: Context<'_>,
    path: &str,
    ttl: Ttl,
    random: &mut dyn Random,
) -> TokenRecord {
    TokenRecord {
        namespace: context.namespace().clone(),
        accessor: Some(Accessor::issue(random).in_namespace(context.namespace().id())),
        ancestors: Vec::new(),
        policies: PolicySet::response_wrapping(),
        path: path.to_owned(),
        display_name: DisplayName::wrapping(),
        meta: Meta::default(),
        uses_left: Some(NonZeroU32::MIN),
        created: context.now,
        expiry: Expiry::At(context.now.saturating_add(ttl)),
        creation_ttl: Some(ttl),
        explicit_max_ttl: Some(ttl),
        period: None,
        renewable: false,
        last_renewal: None,
        last_increment: None,
        role: None,
        bound_cidrs: Cidrs::default(),
        entity: None,
        login: None,
        creators: Vec::new(),
        confined: false,
    }
}

/// Returns the wrapped response and revokes the wrapping token.
///
/// # Errors
/// Fails if `id` is not a valid wrapping token.
pub fn unwrap(
    context: Context<'_>,
    id: &TokenId,
    random: &mut dyn Random,
) -> Result<Plan<Secret<Vec<u8>>>, RequestError> {
    let entry = find(context, id)?;
    take_response(context, &entry, random)
}

/// Returns the details of a wrapping token without spending its use.
///
/// # Errors
/// Same as [`unwrap`].
pub fn lookup(context: Context<'_>, id: &TokenId) -> Result<WrappingInfo, RequestError> {
    find(context, id).map(|entry| info(&entry))
}

/// Moves a wrapped response to a new token with the same namespace and TTL, and revokes the old one.
///
/// # Errors
/// Same as [`unwrap`].
pub fn rewrap(
    context: Context<'_>,
    id: &TokenId,
    random: &mut dyn Random,
) -> Result<Plan<WrappingToken>, RequestError> {
    let entry = find(context, id)?;
    let unwrapped = take_response(context, &entry, random)?;
    let info = info(&entry);
    let path = &info.creation_path;
    let mut plan = context.in_namespace(&info.namespace, |home| {
        wrap(home, path, info.ttl, unwrapped.response, random)
    })?;
    plan.txn.append(unwrapped.txn);
    Ok(plan)
}

fn info(entry: &TokenEntry) -> WrappingInfo {
    let record = entry.record();
    WrappingInfo {
        namespace: record.namespace.clone(),
        creation_path: record.path.clone(),
        creation_time: record.created,
        ttl: record.creation_ttl.unwrap_or_default(),
    }
}

/// Returns the valid wrapping token with this ID. No other kind of token can have its policy.
fn find(context: Context<'_>, id: &TokenId) -> Result<TokenEntry, RequestError> {
    let found = token::find(context, id)?;
    let is_wrapping_token =
        |entry: &TokenEntry| entry.record().policies == PolicySet::response_wrapping();
    found.filter(is_wrapping_token).ok_or(INVALID)
}

fn take_response(
    context: Context<'_>,
    entry: &TokenEntry,
    random: &mut dyn Random,
) -> Result<Plan<Secret<Vec<u8>>>, RequestError> {
    let view = context.view;
    let key = CubbyholeSecretKey::new(view.barrier(), *entry.hash(), RESPONSE_PATH);
    let row = view.get::<CubbyholeSecrets>(&key)?.ok_or(INVALID)?;
    let mut txn = Txn::default();
    token::revoke_token_entry(context, &mut txn, entry, random)?;
    Ok(Plan {
        txn,
        response: row.value.data,
    })
}
