//! A wrapper for secret bytes in records.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use zeroize::Zeroize;

/// Secret bytes in a record. They are zeroized on drop and never printed.
#[derive(Clone, prost::Message)]
#[prost(skip_debug)]
pub(crate) struct SecretBytes {
    #[prost(bytes = "vec", tag = "1")]
    bytes: Vec<u8>,
}

impl SecretBytes {
    pub fn new(bytes: Vec<u8>) -> Self {
        Self { bytes }
    }

    /// Returns the secret bytes.
    pub fn expose(&self) -> &[u8] {
        &self.bytes
    }

    /// Returns the secret bytes for in-place modification.
    pub fn expose_mut(&mut self) -> &mut [u8] {
        &mut self.bytes
    }

    /// Shortens the value to `length` bytes.
    pub fn truncate(&mut self, length: usize) {
        self.bytes.truncate(length);
    }
}

impl PartialEq for SecretBytes {
    fn eq(&self, other: &Self) -> bool {
        verify_slices_are_equal(&self.bytes, &other.bytes).is_ok()
    }
}

impl Drop for SecretBytes {
    fn drop(&mut self) {
        self.bytes.zeroize();
    }
}
