//! Lists tokens in bounded pages. Batch tokens are not stored, so they are not listed. Read-only.

use super::{Context, ListTokens, Permit, TokenEntry, TokenError, TokenInfo, entry::find_by_hash};
use crate::{
    barrier::{AccessorHash, TokenHash},
    state::{Accessors, Tokens, key_of, range_of, successor},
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
) -> Result<TokenPage, TokenError> {
    let context = permit.context;
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    let (mut start, end) = range_of::<Accessors>(&[]);
    if let Some(after) = after {
        start = successor(&key_of::<Accessors>(after));
    }

    let mut tokens = Vec::new();
    let mut scanned = 0;
    loop {
        // Read no more rows than still fit, so that no scanned token is dropped from the page.
        let remaining_capacity = limit - tokens.len();
        let found = context
            .view
            .scan::<Accessors>((start.clone(), end.clone()), remaining_capacity)?;
        let Some(last) = found.last().map(|row| row.key) else {
            return Ok(TokenPage { tokens, next: None });
        };

        scanned += found.len();
        let is_end = found.len() < remaining_capacity;
        for row in found {
            if let Some(entry) = find_by_hash(context, &row.value.token)? {
                let token = TokenInfo::new(&entry, None, context.now);
                tokens.extend(Some(token).filter(|token| filter.matches(token)));
            }
        }

        if is_end {
            return Ok(TokenPage { tokens, next: None });
        }
        if tokens.len() >= limit || scanned >= TOKENS_SCANNED_MAX {
            let next = Some(last);
            return Ok(TokenPage { tokens, next });
        }

        start = successor(&key_of::<Accessors>(&last));
    }
}

/// Returns the next tokens after `after` that can make requests, now or once their entity is
/// enabled, and the cursor of the next page. A token of a merged entity has the ID of the target.
pub fn scan(
    permit: &Permit<'_, ListTokens>,
    after: Option<&TokenHash>,
) -> Result<(Vec<TokenInfo>, Option<TokenHash>), TokenError> {
    let (entries, next) = valid_entries(permit.context, after)?;

    let tokens = entries
        .iter()
        .filter(|entry| entry.record.entity.is_none() || entry.entity.is_some())
        .map(|entry| TokenInfo {
            entity: entry.entity.as_ref().map(|entity| entity.record().id),
            ..TokenInfo::new(entry, None, permit.context.now)
        });
    Ok((tokens.collect(), next))
}

/// Returns the valid tokens among the next rows after `after`, and the cursor of the next page.
pub(super) fn valid_entries(
    context: Context<'_>,
    after: Option<&TokenHash>,
) -> Result<(Vec<TokenEntry>, Option<TokenHash>), TokenError> {
    let (mut start, end) = range_of::<Tokens>(&[]);
    if let Some(after) = after {
        start = successor(&key_of::<Tokens>(after));
    }
    let rows = context
        .view
        .peek_keys::<Tokens>((start, end.clone()), TOKENS_SCANNED_MAX)?;
    let Some((last, _)) = rows.last() else {
        return Ok((Vec::new(), None));
    };

    let mut entries = Vec::new();
    for (hash, _) in &rows {
        entries.extend(find_by_hash(context, hash)?);
    }

    // Large rows shorten a page.
    let rest = context
        .view
        .peek_keys::<Tokens>((successor(&key_of::<Tokens>(last)), end), 1)?;
    Ok((entries, (!rest.is_empty()).then_some(*last)))
}
