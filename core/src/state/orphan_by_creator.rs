//! Table `orphan_by_creator`: finds the orphan tokens that originate from an entity.
//!
//! - Key: one of the token's [creators](super::TokenRecord::creators), and the token's hash.
//! - Value: none.
//! - Lifetime: same as the token.

use zeroize::Zeroizing;

use super::table::Table;
use crate::{barrier::TokenHash, types::EntityId};

/// The index of orphan tokens by creator.
pub enum OrphansByCreator {}

impl Table for OrphansByCreator {
    const ID: u8 = 96;
    const NAME: &'static str = "orphan_by_creator";
    const ENCRYPTED: bool = true;
    type Key = (EntityId, TokenHash);
    type Value = ();

    fn write_key((creator, token): &Self::Key, out: &mut Vec<u8>) {
        out.extend_from_slice(creator.as_bytes());
        out.extend_from_slice(token.as_bytes());
    }

    fn read_key(bytes: &[u8]) -> Option<Self::Key> {
        let (creator, token) = bytes.split_at_checked(EntityId::BYTES)?;
        EntityId::from_slice(creator).zip(TokenHash::from_slice(token))
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
