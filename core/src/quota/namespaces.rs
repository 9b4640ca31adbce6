//! Quotas on namespaces. A quota is matched against full paths, such as `shop/db/creds/app`, and stores no
//! namespace ID. It therefore also applies to a namespace that is created after it.

use super::{
    QuotaError,
    lease_count::{delete_counters, load_quotas, store_quotas},
    path::is_within,
    rate_limit::{load_rate_limits, store_rate_limits},
};
use crate::{random::Random, state::Txn, token::Context};

/// Deletes the quotas and the exempt paths under the context's namespace, if it is a child of the root. A
/// deeper one keeps them, because a tenant could otherwise remove them by creating it again.
pub(crate) fn delete_for_namespace(
    context: Context<'_>,
    txn: &mut Txn,
    random: &mut dyn Random,
) -> Result<(), QuotaError> {
    let view = context.view;
    let Some(prefix) = view
        .namespace()
        .path()
        .strip_suffix('/')
        .filter(|_| view.namespace().depth() == 1)
    else {
        return Ok(());
    };

    let mut counts = load_quotas(view)?;
    let before = counts.value.quotas.len();
    for quota in counts
        .value
        .quotas
        .extract_if(.., |quota| is_within(quota.path.normalized(), prefix))
    {
        delete_counters(txn, quota.id);
    }
    if counts.value.quotas.len() < before {
        store_quotas(view, txn, &counts, random)?;
    }

    let mut rates = load_rate_limits(view)?;
    let record = &mut rates.value;
    let before = record.limits.len() + record.exempt.len();
    record
        .limits
        .retain(|limit| !is_within(limit.path.normalized(), prefix));
    record
        .exempt
        .retain(|path| !is_within(path.normalized(), prefix));
    if record.limits.len() + record.exempt.len() < before {
        txn.append(store_rate_limits(view, &rates, random)?.txn);
    }

    Ok(())
}
