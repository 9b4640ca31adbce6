//! Entry points into the `otpauth` URL parser, for the targets in `tests/fuzz`.
//! Nothing else may call them.

use tenure_core::types::Secret;

use super::{key::Key, url};
use crate::secret_bytes::SecretBytes;

/// Reads a URL, and writes it again with a fixed secret and algorithm.
pub fn rewrite_url(text: &str) -> Option<String> {
    let mut key = Key::default();
    url::read(&Secret::new(text.to_owned()), &mut key).ok()?;

    key.secret = SecretBytes::new(vec![1; 20]);
    key.algorithm = "SHA1".to_owned();

    Some(url::write(&key).as_str().to_owned())
}
