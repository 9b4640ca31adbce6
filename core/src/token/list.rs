//! Lists one namespace's tokens in bounded pages. Batch tokens are not stored, so they are not listed.
//! Read-only.

use super::{
    ListTokens, Permit, TokenError, TokenInfo,
    entry::find_by_hash,
    hash_scan::{HashScan, Stopwatch},
};
use crate::{
    barrier::AccessorHash,
    state::Accessors,
    types::{
        PolicyName, RoleName, UnixMillis,
        limits::{PAGE_ROWS_MAX, TOKENS_SCANNED_MAX},
    },
};

/// Criteria for listing tokens. A token must match all fields that are set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TokenFilter {
    /// The token was created with this role.
    pub role: Option<RoleName>,
    /// The token has this policy.
    pub policy: Option<PolicyName>,
    /// Whether `policy` also matches the policies of the token's entity and groups.
    pub include_identity_policies: bool,
    /// The token's display name starts with this prefix.
    pub name_prefix: String,
    /// Whether the token is an orphan.
    pub orphan: Option<bool>,
    /// The token expires before this time.
    pub expires_before: Option<UnixMillis>,
}

impl TokenFilter {
    pub(super) fn matches(&self, token: &TokenInfo) -> bool {
        let expires_earlier = |before: UnixMillis| token.expiry.at().is_some_and(|at| at < before);
        let has_policy = |name: &PolicyName| {
            token.policies.contains(name)
                || (self.include_identity_policies && token.identity_policies.contains(name))
        };
        (self.role.is_none() || self.role == token.role)
            && self.policy.as_ref().is_none_or(has_policy)
            && token.display_name.as_str().starts_with(&self.name_prefix)
            && self.orphan.is_none_or(|orphan| orphan == token.orphan)
            && self.expires_before.is_none_or(expires_earlier)
    }
}

/// A page of tokens.
#[derive(Clone, Debug)]
pub struct TokenPage {
    /// The valid tokens on this page, in storage order. A page can be empty even if it is not the
    /// last.
    pub tokens: Vec<TokenInfo>,
    /// Cursor for the next page, or `None` on the last page.
    pub next: Option<AccessorHash>,
}

/// Returns a page of up to `limit` tokens after `after`. The number of tokens scanned per page is
/// bounded, however few of them match.
pub fn list(
    permit: &Permit<'_, ListTokens>,
    filter: &TokenFilter,
    after: Option<&AccessorHash>,
    limit: usize,
    stopwatch: Stopwatch<'_>,
) -> Result<TokenPage, TokenError> {
    let context = permit.context;
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let mut scan = HashScan::new(after.map(AccessorHash::as_bytes), stopwatch);

    let mut tokens = Vec::new();
    let mut scanned = 0;
    while scan.can_read() && tokens.len() < limit && scanned < TOKENS_SCANNED_MAX {
        // Read no more rows than still fit, so that no scanned token is dropped from the page.
        let capacity = limit - tokens.len();
        let found = scan.read::<Accessors, _>(context.view, |range| {
            context.view.scan::<Accessors>(range, capacity)
        })?;

        // These rows are small, so a short read has reached the end of its range.
        let last = found.last().filter(|_| found.len() == capacity);
        scan.advance(last.map(|row| row.key.as_bytes()));
        scanned += found.len();

        for row in found {
            if let Some(entry) = find_by_hash(context, &row.value.token)? {
                let token = TokenInfo::new(&entry, None, context.now);
                tokens.extend(Some(token).filter(|token| filter.matches(token)));
            }
        }
    }

    let next = scan.cursor().and_then(AccessorHash::from_slice);
    Ok(TokenPage { tokens, next })
}
