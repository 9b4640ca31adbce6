//! Carries the operator's root token into a restored snapshot; see [`crate::restore`].

use super::{Context, TokenEntry, TokenError, key_of_token_lease, revoke::remove};
use crate::{
    quota,
    random::Random,
    state::{
        AccessorRecord, Accessors, Due, DueKind, OrphansByCreator, Row, TimeIndex, TokenLeases,
        TokenRecord, Tokens, Txn,
    },
    types::{EntityId, Expiry},
};

impl TokenEntry {
    /// Returns the ID of the token's entity, after any merge.
    pub(crate) fn entity_id(&self) -> Option<EntityId> {
        self.entity.as_ref().map(|entity| entity.record().id)
    }
}

/// Plans the insertion of a live token of the root namespace into the snapshot in `context`. The
/// snapshot may lack its ancestors and its entity, so it gets neither, and expires no later than its
/// ancestors would have.
pub(crate) fn insert_as_orphan(
    context: Context<'_>,
    token: &TokenEntry,
    random: &mut dyn Random,
) -> Result<Txn, TokenError> {
    let view = context.view;
    let barrier = view.barrier();
    let hash = token.hash;
    let mut txn = Txn::default();

    // The snapshot may have the token with an earlier expiry time, or another with its custom ID.
    if let Some(old) = view.get::<Tokens>(&hash)? {
        remove(view, &mut txn, &hash, &old.value, old.create_revision)?;
    }

    let row = Row::<Tokens> {
        key: hash,
        value: TokenRecord {
            ancestors: Vec::new(),
            entity: None,
            expiry: token.valid_until().map_or(Expiry::Never, Expiry::At),
            ..token.record().clone()
        },
        create_revision: token.created,
        mod_revision: token.created,
    };
    let record = &row.value;
    txn.update(barrier, &row, random)?;

    if let Some(accessor) = record.accessor.clone() {
        let key = barrier.accessor_hash(&accessor);
        let index_row = AccessorRecord {
            accessor,
            token: hash,
        };
        txn.insert_in::<Accessors>(view, &key, &index_row, random)?;
    }

    let lease = key_of_token_lease(barrier, &hash, record);
    txn.insert::<TokenLeases>(barrier, &lease, &hash, random)?;
    for creator in record.indexed_creators() {
        txn.insert::<OrphansByCreator>(barrier, &(*creator, hash), &(), random)?;
    }
    if let Expiry::At(at) = record.expiry {
        let kind = DueKind::Token(hash);
        txn.insert_key::<TimeIndex>(&Due { at, kind });
    }

    quota::tally_token_creation(context, &mut txn, record)?;
    quota::update_lease_counts(context, &mut txn, random)?;
    Ok(txn)
}
