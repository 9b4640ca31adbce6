//! The TOTP secrets engine (RFC 6238). It generates codes from other services' keys, and validates
//! codes for its own keys, accepting each code once.

mod code;
#[doc(hidden)]
pub mod fuzz;
mod key;
mod qr;
mod url;

#[cfg(test)]
mod tests;

pub(crate) use self::key::Key;
use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind, Verb},
    declare::Declared,
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

/// The engine.
pub static BACKEND: Backend = Backend::new(
    "totp",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Totp),
    "Generates time-based one-time passwords (TOTP) for accounts at other services. It \
         can also act as a provider, by generating keys for authenticator apps and \
         validating their codes. Each code is accepted only once.",
    ENDPOINTS,
)
.with_configuration(CONFIGURATION);

const CONFIGURATION: Configuration = Configuration {
    resources: &[Resource {
        // Every write replaces the key, and `url` can supply the settings.
        holds_key: true,
        fixed: SETTINGS,
        computed: SETTINGS,
        inputs: &["generate", "exported", "key_size", "qr_size"],
        secrets: Some(&[("key", "")]),
        ..Resource::new("keys/{name}")
    }],
    excluded: &["code/*"],
};

const SETTINGS: &[&str] = &["issuer", "account_name", "period", "algorithm", "digits"];

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "keys", key::list, "List all keys."),
    Endpoint::new(
        Verb::Read,
        "keys/{name}",
        key::read,
        "Read a key's settings, without its secret.",
    ),
    Endpoint {
        fields: key::Key::FIELDS,
        // A generated key has it beside its `url`.
        unsupported: &[Unsupported::ignored(&["barcode"])],
        ..Endpoint::new(
            Verb::Write,
            "keys/{name}",
            key::write,
            "Generate or import a key, replacing any key with this name.",
        )
        .with_shown_once(&["url", "barcode"])
    },
    Endpoint::new(Verb::Delete, "keys/{name}", key::delete, "Delete a key."),
    Endpoint::new(
        Verb::Read,
        "code/{name}",
        code::read,
        "Generate the current code.",
    ),
    Endpoint {
        fields: &code::FIELDS,
        unsupported: &[Unsupported::ignored(&[
            "expire_time",
            "generated",
            "period",
        ])],
        ..Endpoint::new(
            Verb::Write,
            "code/{name}",
            code::validate,
            "Validate a code. A valid code cannot be used again.",
        )
    },
];
