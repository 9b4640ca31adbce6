//! Use limits. Each authenticated request spends one use of a use-limited token, and the last use
//! revokes it. The count is replicated, so the limit is exact across nodes and failovers.

use std::{num::NonZeroU32, sync::Arc};

use super::{
    CallerToken, Context, Plan, TokenError,
    entry::{ValidatedAt, revalidate},
    revoke::{emit_termination, revoke_tree},
};
use crate::{
    random::Random,
    state::{EventKind, Tokens, Txn},
};

/// Consumes one of the token's uses. Plan the request with the returned caller on the same view,
/// and append the request's writes to the returned transaction, so that a request is served if and
/// only if its use is committed. If the request is rejected, commit the returned transaction alone.
pub fn spend_use(
    context: Context<'_>,
    caller: &CallerToken,
    random: &mut dyn Random,
) -> Result<Plan<CallerToken>, TokenError> {
    // Count from the stored record, because the caller's entry may be outdated.
    let mut entry = revalidate(context, &caller.entry)?.ok_or(TokenError::InvalidToken)?;
    let mut txn = Txn::default();
    let Some(uses) = entry.record.uses_left else {
        return Ok(Plan {
            txn,
            response: CallerToken {
                id: caller.id.clone(),
                entry: Arc::new(entry),
                validated_at: ValidatedAt::from_context(context),
                use_counted: false,
                last_use: false,
            },
        });
    };

    let last_use = match NonZeroU32::new(uses.get() - 1) {
        Some(left) => {
            Arc::make_mut(&mut entry.record).uses_left = Some(left);
            txn.update::<Tokens>(context.view.barrier(), &entry.clone().into_row(), random)?;
            false
        }
        None => {
            let record = &entry.record;
            let created = entry.created;
            revoke_tree(context, &mut txn, &entry.hash, record, created, random)?;
            emit_termination(context, &mut txn, EventKind::Revoked, &entry);
            true
        }
    };

    Ok(Plan {
        txn,
        response: CallerToken {
            id: caller.id.clone(),
            entry: Arc::new(entry),
            validated_at: ValidatedAt::from_context(context),
            use_counted: true,
            last_use,
        },
    })
}
