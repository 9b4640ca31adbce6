//! The kv secrets engine, which stores arbitrary secrets. Version 1 stores one value per path, and
//! version 2 also keeps earlier versions. Both store names separately, so that listing decrypts no
//! secret.

mod v1;
mod v2;

#[cfg(test)]
mod tests;

use tenure_core::{
    barrier::{NameChain, NameHash},
    names::NamePath,
    request_error::RequestError,
    state::SecretOperation,
};

pub use v1::V1;
pub use v2::{
    V2,
    data::REPLACED_ERROR,
    move_access::{MOVE_REQUIREMENTS, MoveRequirement, MoveSubject},
};

use crate::{
    backend::Reply,
    errors::NOT_FOUND,
    request::{Page, Request, Scope},
};

/// Returns the location of the request's path in the mount's name index.
fn secret_path<'a>(scope: &Scope<'a>) -> NamePath<'a> {
    let barrier = scope.context.view.barrier();
    NamePath::new(barrier, scope.mount.id, scope.segments("path"))
}

/// Records a change to the secret at the request's path for watchers.
fn record_change(
    request: &mut Request<'_>,
    operation: SecretOperation,
    versions: &[u64],
    latest_version: u64,
) -> Result<(), RequestError> {
    let scope = request.scope;
    let name = request.segments("path").join("/");
    scope.record_change(&mut request.txn, &name, operation, versions, latest_version)
}

/// Lists one page of the names under a prefix.
fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    list_page(&request.scope, request.page)
}

fn list_page(scope: &Scope<'_>, page: Page<'_>) -> Result<Reply, RequestError> {
    let after = page.start(NameHash::from_slice)?;
    let page = secret_path(scope).list(scope.context.view, after.as_ref(), page.limit)?;
    if page.names.is_empty() && after.is_none() {
        return Err(NOT_FOUND);
    }
    Ok(Reply {
        keys: page.names,
        next_page: page
            .next
            .map_or_else(String::new, |next| hex::encode(next.as_bytes())),
        ..Reply::default()
    })
}

/// Lists one page of the paths under a prefix, recursively. An empty result is not an error.
fn scan(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let after = request.page.start(NameChain::from_slice)?;
    let prefix = secret_path(request);
    let view = request.context.view;
    let limit = request.page.limit;
    let page = prefix.walk(view, &after.unwrap_or_default(), limit)?;
    Ok(Reply {
        keys: page.paths,
        next_page: hex::encode(page.next.as_bytes()),
        ..Reply::default()
    })
}
