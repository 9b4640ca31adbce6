//! The key prefixes of a listing. There are several if a user's tokens are stored under several
//! spellings of their name.

use std::collections::BTreeSet;

use super::{LeaseError, ListLeases};
use crate::{
    barrier::NameChain,
    token::{self, Permit},
};

/// Disjoint key prefixes, in storage order.
pub(super) struct KeyPrefixes(BTreeSet<NameChain>);

impl KeyPrefixes {
    /// Finds the prefixes of a listing, and checks that the cursor belongs to it.
    pub(super) fn find(
        permit: &Permit<'_, ListLeases>,
        after: Option<&NameChain>,
    ) -> Result<Self, LeaseError> {
        let Some(prefix) = permit.action.prefix() else {
            return Ok(Self([NameChain::default()].into()));
        };
        let context = permit.context;
        let normalized = token::normalize_source_path(context, prefix.as_str())?;

        // The cursor can be in a spelling whose last token has gone since.
        let name = token::username_with_spellings(context, &normalized)?;
        let depth = name.map_or_else(|| prefix.segments().count(), |name| name.segment);
        let common = context.view.name_chain(normalized.split('/').take(depth));
        if after.is_some_and(|after| !after.starts_with(&common)) {
            return Err(LeaseError::argument(
                "page_token",
                "does not belong to a listing of this prefix",
            ));
        }

        // Only a caller with `sudo` sees tokens.
        let mut spellings = BTreeSet::from([normalized]);
        if permit.has_sudo() {
            spellings.extend(token::cached_token_spellings(context, prefix.as_str())?);
        }

        Ok(Self(
            spellings
                .iter()
                .map(|spelling| context.view.name_chain(spelling.split('/')))
                .collect(),
        ))
    }

    /// Returns the prefixes that can have keys after the cursor.
    pub(super) fn remaining(&self, after: Option<&NameChain>) -> impl Iterator<Item = &NameChain> {
        self.0.iter().filter(move |prefix| {
            after.is_none_or(|after| after < *prefix || after.starts_with(prefix))
        })
    }
}
