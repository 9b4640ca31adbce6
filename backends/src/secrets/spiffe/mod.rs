//! The SPIFFE secrets engine. It mints X.509 and JWT identities that are named after the caller's
//! entity, and stores none of them.
//!
//! Every change to the authorities or the denials raises the mount's sequence, and every identity
//! carries the sequence at which it was minted. Comparing the two tells whether an identity is older
//! than a denial, without relying on any clock.

mod authority;
mod bundle;
mod config;
mod denial;
mod mint;
mod name;
mod role;
mod trust;
mod variable;

#[cfg(test)]
mod tests;

use tenure_core::{request_error::RequestError, types::ClusterVersion};

use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind, Reply},
    join::joined,
    request::Request,
    resource::{Configuration, Resource},
    restore::MountRestore,
};

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "spiffe",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Spiffe),
    "Issues SPIFFE identities to services, as X.509 certificates and JWTs, and denies them.",
    joined!(
        Endpoint,
        &[
            config::ENDPOINTS,
            role::ENDPOINTS,
            mint::ENDPOINTS,
            bundle::ENDPOINTS,
            authority::ENDPOINTS,
            denial::ENDPOINTS,
        ]
    ),
)
.since(ClusterVersion::V10)
.with_configuration(CONFIGURATION)
.with_issuing_writes(&["role/{name}/mintjwt", "role/{name}/mintx509"])
.with_periodic(maintain)
.with_entity_hook(denial::deny_entities)
.with_restore(restore)
.with_watch(&trust::WATCH);

const CONFIGURATION: Configuration = Configuration {
    resources: &[Resource {
        holds_key: true,
        fixed: &["trust_domain"],
        ..Resource::new("config")
    }],
    excluded: &["role/{name}/*", "rotate", "denied/*"],
};

fn maintain(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if request.page.after.is_empty() {
        authority::rotate_due(request)?;
    }
    denial::delete_expired(request)
}

/// Keeps the live authorities, denials and sequence. Those of a deleted mount are unknown, so it
/// returns without authorities, and [`maintain`] generates new ones.
fn restore(mount: &mut MountRestore<'_, '_>) -> Result<(), RequestError> {
    if mount.is_deleted {
        return mount.for_each_change::<trust::Trust>(None, |mount, mut change| {
            let Some(mut trust) = change.saved.take() else {
                return Ok(());
            };
            trust.x509.clear();
            trust.jwt.clear();
            trust.advance(&mount.live);
            mount.replace(&change, &trust)
        });
    }

    // The authorities belong to the configured trust domain.
    mount.for_each_change::<config::Config>(None, |mount, change| match change.saved {
        Some(_) => Ok(()),
        None => mount.keep_live(&change),
    })?;
    mount.keep_all_live::<trust::Trust>()?;
    mount.keep_all_live::<denial::Denial>()?;
    mount.keep_all_live::<denial::DeniedName>()?;
    denial::deny_ended_entities(mount)
}
