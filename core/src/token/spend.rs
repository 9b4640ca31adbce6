//! Use limits. Each authenticated request spends one use of a use-limited token, and the last use
//! revokes it. The count is replicated, so the limit is exact across nodes and failovers.

use std::{num::NonZeroU32, sync::Arc};

use super::{
    Caller, Context, Plan, TokenError,
    entry::{Seen, again},
    revoke::{end_tree, tell},
};
use crate::{
    random::Random,
    state::{EventKind, Tokens, Txn},
};

/// Spends one use. Plan the request with the returned caller on the same view, and append its
/// writes to this transaction, so that exactly the requests that spent a use are served. If the
/// request is rejected, commit this transaction alone.
pub fn spend_use(
    context: Context<'_>,
    caller: &Caller,
    random: &mut dyn Random,
) -> Result<Plan<Caller>, TokenError> {
    // Count from the stored record, because the caller's entry may be outdated.
    let mut entry = again(context, &caller.entry)?.ok_or(TokenError::InvalidToken)?;
    let mut txn = Txn::default();
    let Some(uses) = entry.record.uses_left else {
        return Ok(Plan {
            txn,
            response: Caller {
                id: caller.id.clone(),
                entry: Arc::new(entry),
                seen: Seen::of(context),
                paid: false,
                spent: false,
            },
        });
    };
    let spent = match NonZeroU32::new(uses.get() - 1) {
        Some(left) => {
            entry.record.uses_left = Some(left);
            txn.update::<Tokens>(context.view.barrier(), &entry.clone().into_row(), random)?;
            false
        }
        None => {
            let (record, created) = (&entry.record, entry.created);
            end_tree(context, &mut txn, &entry.hash, record, created, random)?;
            tell(context, &mut txn, EventKind::Revoked, &entry);
            true
        }
    };
    Ok(Plan {
        txn,
        response: Caller {
            id: caller.id.clone(),
            entry: Arc::new(entry),
            seen: Seen::of(context),
            paid: true,
            spent,
        },
    })
}
