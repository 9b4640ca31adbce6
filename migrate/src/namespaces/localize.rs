//! Builds the overlay of each namespace.

use super::{Overlay, Tree, catalog::Catalog, enforcements::Enforcements, groups};

/// Reads the references between the source's namespaces, and replaces all overlays.
pub(crate) async fn localize(tree: &Tree) {
    if tree.is_flat {
        return;
    }

    for migration in tree.iter() {
        migration.source.overlay.take();
    }
    let catalog = Catalog::read(tree).await;
    let enforcements = Enforcements::read(tree).await;

    for migration in tree.iter().take_while(|one| !one.is_stopped()) {
        let Some(identities) = catalog.copied.get(&migration.source.namespace) else {
            continue;
        };

        let mut overlay = Overlay::default();
        let unknown = groups::localize(tree, &catalog, migration, identities, &mut overlay).await;
        let error = identities.error.clone().or(unknown);
        enforcements.localize(migration, identities, error.as_ref(), &mut overlay);

        overlay.is_partial |= error.is_some() || !overlay.mfa_gaps.is_empty();
        migration.source.overlay.replace(overlay);
    }
}
