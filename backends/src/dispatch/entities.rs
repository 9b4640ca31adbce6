//! Tells the mounts of a namespace that entities are disabled, deleted or revoked.

use tenure_core::{
    random::Random, request_error::RequestError, state::Txn, token::Context, types::EntityId,
};

use crate::framework::{
    backend::Backend,
    external_call::ExternalCalls,
    request::{Request, Scope},
    values::Body,
};

/// Adds the backends' writes for the entities whose access `txn` ends.
///
/// # Errors
/// Fails if the state cannot be read.
pub fn run_entity_hooks(
    context: Context<'_>,
    txn: &mut Txn,
    random: &mut dyn Random,
) -> Result<(), RequestError> {
    for (home, ids) in txn.take_ended_entities() {
        context.in_namespace(&home, |context| run_hooks(context, &ids, txn, random))?;
    }
    Ok(())
}

fn run_hooks(
    context: Context<'_>,
    ids: &[EntityId],
    txn: &mut Txn,
    random: &mut dyn Random,
) -> Result<(), RequestError> {
    let (body, calls) = (Body::read(&[])?, ExternalCalls::default());
    let table = context.cache.mounts.singleton(context.view)?;

    for mount in table.iter().flat_map(|mounts| mounts.iter()) {
        if let Some(hook) = Backend::for_mount(mount).and_then(|backend| backend.end_entities) {
            let mut request = Request::new(Scope::for_mount(context, mount), &body, random, &calls);
            hook(&mut request, ids)?;
            txn.append(request.txn);
        }
    }
    Ok(())
}
