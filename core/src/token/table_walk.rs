//! Finds revoked tokens by reading the token table in key order. That is much cheaper for each token
//! than following an index, whose order is unrelated.

use super::{Context, TokenError, revoke::revoke_covered};
use crate::{
    barrier::TokenHash,
    random::Random,
    state::{ReadError, Row, Tokens, Txn, View, key_of, range_of, successor},
};

/// The number of pages that a step reads if few tokens match.
const PAGES_MAX: usize = 4;

/// Returns the next `limit` tokens after `after`, without adding them to the read set.
pub(super) fn next_tokens(
    view: &View<'_>,
    after: Option<&TokenHash>,
    limit: usize,
) -> Result<Vec<Row<Tokens>>, ReadError> {
    let (mut start, end) = range_of::<Tokens>(&[]);
    if let Some(after) = after {
        start = successor(&key_of::<Tokens>(after));
    }

    view.peek::<Tokens>((start, end), limit)
}

/// Revokes up to `limit` of the next tokens that a tombstone covers, with their trees. Returns the
/// last token visited, or `None` at the end of the table.
pub(super) fn revoke_next(
    context: Context<'_>,
    txn: &mut Txn,
    mut after: Option<TokenHash>,
    mut limit: usize,
    mut is_covered: impl FnMut(&Row<Tokens>) -> bool,
    random: &mut dyn Random,
) -> Result<Option<TokenHash>, TokenError> {
    for _ in 0..PAGES_MAX {
        let rows = next_tokens(context.view, after.as_ref(), limit)?;
        after = rows.last().map(|row| row.key);

        for row in rows.into_iter().filter(&mut is_covered) {
            limit -= usize::from(revoke_covered(context, txn, row, random)?);
        }

        if after.is_none() || limit == 0 {
            break;
        }
    }

    Ok(after)
}
