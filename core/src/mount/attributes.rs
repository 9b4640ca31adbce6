//! Validation and tuning of [`MountAttributes`].

use super::MountError;
use crate::{state::MountAttributes, types::limits::MOUNT_HEADERS_BYTES_MAX};

/// The value of `listing_visibility` that describes Vault's default behaviour.
const HIDDEN: &str = "hidden";
/// The value of `listing_visibility` that lists a mount even without a token.
pub(super) const UNAUTH: &str = "unauth";

/// A change to the attributes of a mount. `None` keeps the current value.
#[derive(Clone, Debug, Default)]
pub struct AttributesChange {
    /// See [`MountAttributes::seal_wrap`].
    pub seal_wrap: Option<bool>,
    /// See [`MountAttributes::local`].
    pub local: Option<bool>,
    /// See [`MountAttributes::external_entropy_access`].
    pub external_entropy_access: Option<bool>,
    /// See [`MountAttributes::listing_visibility`].
    pub listing_visibility: Option<String>,
    /// See [`MountAttributes::passthrough_request_headers`].
    pub passthrough_request_headers: Option<Vec<String>>,
    /// See [`MountAttributes::allowed_response_headers`].
    pub allowed_response_headers: Option<Vec<String>>,
}

impl AttributesChange {
    pub(super) fn apply(self, old: MountAttributes) -> MountAttributes {
        MountAttributes {
            seal_wrap: self.seal_wrap.unwrap_or(old.seal_wrap),
            local: self.local.unwrap_or(old.local),
            external_entropy_access: self
                .external_entropy_access
                .unwrap_or(old.external_entropy_access),
            listing_visibility: self.listing_visibility.unwrap_or(old.listing_visibility),
            passthrough_request_headers: self
                .passthrough_request_headers
                .unwrap_or(old.passthrough_request_headers),
            allowed_response_headers: self
                .allowed_response_headers
                .unwrap_or(old.allowed_response_headers),
            ..old
        }
    }
}

/// Validates attributes and returns them.
///
/// # Errors
/// A value is invalid.
pub(super) fn validate_attributes(
    attributes: MountAttributes,
) -> Result<MountAttributes, MountError> {
    if !["", HIDDEN, UNAUTH].contains(&attributes.listing_visibility.as_str()) {
        return Err(MountError::argument(
            "listing_visibility",
            "must be hidden or unauth",
        ));
    }

    for (field, names) in [
        (
            "passthrough_request_headers",
            &attributes.passthrough_request_headers,
        ),
        (
            "allowed_response_headers",
            &attributes.allowed_response_headers,
        ),
    ] {
        // Each name counts one extra byte, as for a separator, so the limit also bounds the number
        // of names, even empty ones.
        let bytes: usize = names.iter().map(|name| name.len() + 1).sum();
        if bytes > MOUNT_HEADERS_BYTES_MAX
            || names.iter().any(|name| name.contains(char::is_control))
        {
            let problem = format!(
                "must be at most {MOUNT_HEADERS_BYTES_MAX} bytes, without control characters"
            );
            return Err(MountError::argument(field, problem));
        }
    }

    Ok(attributes)
}
