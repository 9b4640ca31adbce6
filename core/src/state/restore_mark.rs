//! Table `restore_mark`: records the revision of the last restore.
//!
//! - Key: fixed.
//! - Value: none; only the row's revision matters. It is not encrypted, because it is written
//!   before the restored keyring can be decrypted.
//! - Lifetime: from the first restore. Each restore rewrites it.

use zeroize::Zeroizing;

use super::table::Table;

/// The table whose single row was written at the revision of the last restore.
pub enum RestoreMarks {}

impl Table for RestoreMarks {
    const ID: u8 = 64;
    const NAME: &'static str = "restore_mark";
    const ENCRYPTED: bool = false;
    type Key = ();
    type Value = ();

    fn write_key((): &(), _out: &mut Vec<u8>) {}

    fn read_key(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }

    fn encode((): &()) -> Zeroizing<Vec<u8>> {
        Zeroizing::default()
    }

    fn decode(bytes: &[u8]) -> Option<()> {
        bytes.is_empty().then_some(())
    }
}
