//! Executes the external calls whose results a backend's handler needs before it can finish.

use std::sync::Arc;

use tenure_backends::{
    aws::{AwsCall, AwsLookup, AwsOperation, AwsOutcome},
    external_call::{Computation, ExternalCall, ExternalResult, HttpMode, KeyComputation, Output},
    secrets::pki::key_pool_capacity,
};
use tenure_edge::listen::Applied;
use tokio::{
    task::spawn_blocking,
    time::{Instant, timeout_at},
};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use super::{
    acme, api_queries, credentials::commit, google_identity, https, kubernetes, kubernetes_api,
    registry::Drivers, service_account,
};
use crate::{error::Error, state::State};

/// Executes an external call. Here, a computation uses a single thread and starts at once, with no
/// limit on concurrency. The request pipeline therefore runs the computations that clients request
/// in its own bounded pools instead.
///
/// # Errors
/// A computation fails, or an intent record cannot be committed in time or its mount no longer
/// exists. A rejection or timeout from an external system is a result, not an error.
pub async fn execute(
    call: &ExternalCall,
    state: &State,
    drivers: &Drivers,
    deadline: Instant,
) -> Result<ExternalResult, Error> {
    Ok(match call {
        ExternalCall::Compute { computation, input } => {
            ExternalResult::Computed(compute_blocking(*computation, input.clone(), ()).await?)
        }
        ExternalCall::ComputeParts {
            computation,
            inputs,
        } => {
            let mut outputs = Vec::with_capacity(inputs.len());
            for input in inputs {
                outputs.push(compute_with_keys(*computation, input.clone(), state, ()).await?);
            }
            ExternalResult::ComputedParts(outputs)
        }
        ExternalCall::SlowPlan => ExternalResult::SlowPlanAllowed,
        ExternalCall::Http(call) => ExternalResult::Http(match call.mode {
            HttpMode::Document(options) => drivers.documents.get(call, options, deadline).await,
            HttpMode::Kubernetes => kubernetes::send_for_handler(call, deadline).await,
            _ => https::send(call, deadline).await,
        }),
        ExternalCall::ApiQueries(queries) => {
            ExternalResult::ApiQueries(api_queries::send(queries, deadline).await)
        }
        ExternalCall::GoogleIdentity(node, scopes) => {
            ExternalResult::GoogleIdentity(google_identity::fetch(*node, scopes, deadline).await)
        }
        ExternalCall::ActiveApiAddress => {
            let mut members = state
                .node
                .status()
                .into_iter()
                .flat_map(|status| status.members);
            let active = members.find(|member| member.leader);
            ExternalResult::ActiveApiAddress(active.map(|active| active.member.api_address))
        }
        ExternalCall::ServiceAccount(node) => {
            ExternalResult::ServiceAccount(service_account::read_for_mount(*node).await)
        }
        ExternalCall::KubernetesAddress(node) => {
            ExternalResult::KubernetesAddress(kubernetes_api::api_url_for_mount(*node))
        }
        ExternalCall::Database(call) => {
            ExternalResult::Database(drivers.call_database(call, deadline).await)
        }
        ExternalCall::Aws(call) => {
            ExternalResult::Aws(call_aws(call, state, drivers, deadline).await?)
        }
        ExternalCall::Ldap(call) => {
            let never = CancellationToken::new();
            ExternalResult::Ldap(drivers.call_ldap(call, deadline, &never).await)
        }
        ExternalCall::AcmeNonce(nonce) => ExternalResult::AcmeNonce(drivers.nonces.exchange(nonce)),
        ExternalCall::AcmeChallenge(call) => {
            let validation = timeout_at(deadline, acme::validate(call)).await;
            ExternalResult::AcmeChallenge(validation.map_err(|_| Error::deadline(Applied::No))?)
        }
        ExternalCall::WriteIntent(intent) => {
            commit(state, &|context, random| Ok(intent.plan(context, random)?)).await?;
            intent.committed_result()
        }
    })
}

/// Executes an AWS call, through the node's cache if it is a lookup that allows that.
async fn call_aws(
    call: &AwsCall,
    state: &State,
    drivers: &Drivers,
    deadline: Instant,
) -> Result<AwsOutcome, Error> {
    let send = |deadline| drivers.call_aws(call, deadline);
    let AwsOperation::LookUp(AwsLookup {
        cache: Some(key), ..
    }) = &call.operation
    else {
        return Ok(send(deadline).await);
    };

    let cache = Arc::clone(&state.keys.get().ok_or_else(Error::sealed)?.aws_lookups);
    let term = state.node.leadership().borrow().term;
    Ok(cache.get(key, term, deadline, send).await)
}

/// Returns the output of a computation if it is a key that the node has generated in advance.
pub(crate) fn take_pooled_key(computation: Computation, input: &[u8], state: &State) -> Output {
    let capacity = key_pool_capacity(computation, input)?;
    let keys = state.keys.get()?;

    keys.key_pool.take(computation, input, capacity)
}

/// Runs a computation on the blocking thread pool. `guard` is dropped when it finishes.
pub(crate) async fn compute_blocking(
    computation: Computation,
    input: Zeroizing<Vec<u8>>,
    guard: impl Send + 'static,
) -> Result<Output, Error> {
    run_guarded(move || (computation.run)(&input), guard).await
}

/// Like [`compute_blocking`], with the node's parsed private keys.
pub(crate) async fn compute_with_keys(
    computation: KeyComputation,
    input: Zeroizing<Vec<u8>>,
    state: &State,
    guard: impl Send + 'static,
) -> Result<Output, Error> {
    let keys = state.keys.get().ok_or_else(Error::sealed)?;
    run_guarded(
        move || (computation.run)(&input, &keys.cache.private_keys),
        guard,
    )
    .await
}

async fn run_guarded(
    work: impl FnOnce() -> Output + Send + 'static,
    guard: impl Send + 'static,
) -> Result<Output, Error> {
    let computed = spawn_blocking(move || {
        let _guard = guard;
        work()
    });

    computed
        .await
        .map_err(|_| Error::internal("computation failed unexpectedly"))
}
