//! Token renewal. The new expiry time is measured from now. An expired or revoked token is never
//! revived: the sequencer rejects the transaction from the old expiry time on.

use std::sync::Arc;

use super::{
    Context, Permit, Plan, Renew, TokenError, TokenInfo, TokenPrecondition,
    login::{TokenParams, renewal_terms},
    role,
    target::resolve,
    ttl::{min_ttl, renewal},
    tuning::effective_ttl_bounds,
};
use crate::{
    identity,
    random::Random,
    state::{Due, DueKind, TimeIndex, TokenRecord, Tokens, Txn, Urgency},
    types::Expiry,
};

/// A renewed token.
#[derive(Clone, Debug)]
pub struct RenewedToken {
    /// The token, with its new expiry time.
    pub info: TokenInfo,
    /// Warnings about differences between the request and the renewal.
    pub warnings: Vec<String>,
}

/// Renews a token. If a [login](super::login_to_renew) issued it, `current_params` holds the auth
/// method's current settings for it, and the entity's external groups follow them.
pub fn renew(
    permit: &Permit<'_, Renew>,
    mut current_params: Option<TokenParams>,
    random: &mut dyn Random,
) -> Result<Plan<RenewedToken>, TokenError> {
    let context = permit.context;
    let Renew(target, increment) = &permit.action;
    let (mut entry, id) = resolve(permit, target)?.ok_or(TokenError::NotFound)?;
    if permit.caller.last_use && entry.hash == permit.caller.entry.hash {
        return Err(TokenPrecondition::LastUse.into());
    }
    if entry.is_batch() {
        return Err(TokenPrecondition::BatchRenewal.into());
    }

    let groups = current_params
        .as_mut()
        .and_then(|params| params.group_aliases.take());
    let (bounds, effective_record) =
        context.in_namespace(entry.namespace(), |home| match &entry.record.login {
            Some(login) => renewal_terms(home, &entry.record, login, current_params),
            None => Ok((
                effective_ttl_bounds(home)?,
                apply_role_ttls(home, &entry.record)?,
            )),
        })?;
    let (expiry, warnings) = renewal(&bounds, &effective_record, *increment, context.now)?;

    let barrier = context.view.barrier();
    let mut txn = Txn::default();
    txn.mark_urgent(Urgency::Renewal);
    if let (Some(groups), Some(login), Some(entity)) = (groups, &entry.record.login, &entry.entity)
    {
        let entity = entity.record().id;
        let refreshed = context.in_namespace(entry.namespace(), |home| {
            identity::renew_login(home, &mut txn, entity, login, &groups, random)
        })?;
        entry.entity = refreshed.or(entry.entity);
    }

    let due = |at| Due {
        at,
        kind: DueKind::Token(entry.hash),
    };
    if let Expiry::At(old) = entry.record.expiry {
        txn.delete::<TimeIndex>(&due(old));
    }
    if let Expiry::At(new) = expiry {
        txn.insert::<TimeIndex>(barrier, &due(new), &(), random)?;
    }

    let record = Arc::make_mut(&mut entry.record);
    record.expiry = expiry;
    record.last_renewal = Some(context.now);
    record.last_increment = increment.requested().or(record.last_increment);
    let info = TokenInfo::new(&entry, id, context.now);
    txn.update::<Tokens>(barrier, &entry.into_row(), random)?;

    Ok(Plan {
        txn,
        response: RenewedToken { info, warnings },
    })
}

/// Returns the record with its role's current period and explicit max TTL applied. Fails if the
/// role has been deleted.
fn apply_role_ttls(context: Context<'_>, record: &TokenRecord) -> Result<TokenRecord, TokenError> {
    let mut record = record.clone();
    if let Some(name) = &record.role {
        let role = role::load(context.view, name)?
            .ok_or(TokenPrecondition::NoRole)?
            .value;
        record.period = min_ttl(record.period, role.period);
        record.explicit_max_ttl = min_ttl(record.explicit_max_ttl, role.explicit_max_ttl);
    }
    Ok(record)
}
