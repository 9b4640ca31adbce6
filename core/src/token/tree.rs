//! Lists a token and its descendants in bounded pages, parents before children. Batch tokens are
//! not stored, so they are not included. Read-only.

use super::{
    ListTokens, Permit, TokenError, TokenFilter, TokenInfo, TokenTarget,
    entry::find_by_hash,
    target::{is_listable, lookup_target},
};
use crate::{
    barrier::TokenHash,
    state::{ReadError, TokenChildren, View, key_of, range_of, successor},
    types::{
        Accessor,
        limits::{PAGE_ROWS_MAX, TOKEN_ANCESTORS_MAX, TOKENS_SCANNED_MAX},
    },
};

/// A position in a tree listing: the chain of tokens from the tree's root to the last one visited.
/// The listing can continue from this position even if that last token has been deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreePosition(Vec<TokenHash>);

impl TreePosition {
    /// Decodes a position. Returns `None` if the bytes are malformed.
    pub fn from_slice(bytes: &[u8]) -> Option<Self> {
        let path: Vec<_> = bytes
            .chunks(TokenHash::BYTES)
            .map(TokenHash::from_slice)
            .collect::<Option<_>>()?;
        let fits = !path.is_empty() && path.len() <= TOKEN_ANCESTORS_MAX + 1;
        fits.then_some(Self(path))
    }

    /// Encodes the position.
    pub fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|hash| *hash.as_bytes()).collect()
    }

    /// Returns the next position in depth-first order. If `skip_descendants` is set, the current
    /// token's descendants are skipped.
    fn next(mut self, view: &View<'_>, skip_descendants: bool) -> Result<Option<Self>, ReadError> {
        if !skip_descendants
            && let Some(last) = self.0.last()
            && let Some(child) = next_child(view, last, None)?
        {
            self.0.push(child);
            return Ok(Some(self));
        }
        while let Some(last) = self.0.pop() {
            let Some(parent) = self.0.last() else {
                break;
            };
            if let Some(sibling) = next_child(view, parent, Some(&last))? {
                self.0.push(sibling);
                return Ok(Some(self));
            }
        }
        Ok(None)
    }
}

/// Returns a token's first child, or the next one after `after`.
fn next_child(
    view: &View<'_>,
    parent: &TokenHash,
    after: Option<&TokenHash>,
) -> Result<Option<TokenHash>, ReadError> {
    let (mut start, end) = range_of::<TokenChildren>(parent.as_bytes());
    if let Some(after) = after {
        start = successor(&key_of::<TokenChildren>(&(*parent, *after)));
    }
    let found = view.scan::<TokenChildren>((start, end), 1)?;
    Ok(found.first().map(|row| row.key.1))
}

/// A page of a tree listing.
#[derive(Clone, Debug)]
pub struct TokenTreePage {
    /// The valid tokens, parents first. A page can be empty even if it is not the last.
    pub tokens: Vec<TokenInfo>,
    /// Cursor for the next page, or `None` on the last page.
    pub next: Option<TreePosition>,
}

/// Returns a page of the tree under the token with accessor `tree_root`, including that token.
///
/// # Errors
/// Fails if there is no such token, or `after` belongs to another tree.
pub fn tree(
    permit: &Permit<'_, ListTokens>,
    tree_root: &Accessor,
    filter: &TokenFilter,
    after: Option<TreePosition>,
    limit: usize,
) -> Result<TokenTreePage, TokenError> {
    let context = permit.context;
    let tree_root = *lookup_target(permit, &TokenTarget::Accessor(tree_root.clone()))?.hash();
    let mut position = match after {
        None => Some(TreePosition(vec![tree_root])),
        Some(after) if after.0.first() != Some(&tree_root) => {
            return Err(TokenError::argument(
                "page_token",
                "does not belong to a listing of this token tree",
            ));
        }
        Some(after) => {
            let skip_descendants = token_at(permit, &after)?.is_none();
            after.next(context.view, skip_descendants)?
        }
    };

    let mut tokens = Vec::new();
    let mut scanned = 0;
    let limit = limit.clamp(1, PAGE_ROWS_MAX);
    while let Some(current) = position {
        let token = token_at(permit, &current)?;
        let skip_descendants = token.is_none();
        tokens.extend(token.filter(|token| filter.matches(token)));
        scanned += 1;

        if tokens.len() >= limit || scanned >= TOKENS_SCANNED_MAX {
            let next = Some(current);
            return Ok(TokenTreePage { tokens, next });
        }
        position = current.next(context.view, skip_descendants)?;
    }

    Ok(TokenTreePage { tokens, next: None })
}

/// Returns the token at a position if it is valid and still a child of the token above it.
/// Otherwise its descendants are not part of the tree either.
fn token_at(
    permit: &Permit<'_, ListTokens>,
    position: &TreePosition,
) -> Result<Option<TokenInfo>, TokenError> {
    let (parent, hash) = match position.0.as_slice() {
        [.., parent, hash] => (Some(parent), hash),
        [hash] => (None, hash),
        [] => return Ok(None),
    };

    let context = permit.context;
    let Some(entry) = find_by_hash(context, hash)? else {
        return Ok(None);
    };

    // The position can come from a client, so the token can be of any namespace.
    let is_listed = (parent.is_none() || entry.ancestors.last() == parent)
        && is_listable(context, &permit.caller, &ListTokens, entry.namespace())?;
    Ok(is_listed.then(|| TokenInfo::seen_from(context, &entry, None)))
}
