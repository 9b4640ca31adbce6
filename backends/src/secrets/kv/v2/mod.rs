//! kv version 2: versioned secrets with metadata. The data of a deleted version is never returned,
//! and that of a destroyed or pruned version is removed.
//!
//! After an upgrade from kv version 1, each existing value is version 1 of its secret. It stays in
//! its original row until the secret is modified.

mod config;
pub(super) mod data;
mod detailed;
mod metadata;
pub(super) mod move_access;
mod rename;
mod secret;
mod versions;

use tenure_core::{
    request_error::RequestError,
    state::{KvConfigRecord, KvConfigs},
    token::ErrorKind,
    types::limits::KV_VERSIONS_MAX,
};

use self::secret::VersionedSecret;
use super::{list, record_change, scan, secret_path};
use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind, Verb},
    fields::{
        Field,
        FieldKind::{Bool, Duration, Map, Number, Numbers, Object, Text},
    },
    request::{Request, Scope},
    resource::Configuration,
    unsupported::Unsupported,
    watch::WatchSupport,
};

/// kv version 2.
pub static V2: Backend = Backend::new(
    "kv",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Kv),
    "Stores secrets with their version history. Each write adds a version. Deleted \
         versions can be restored; destroyed versions cannot.",
    ENDPOINTS,
)
.with_configuration(Configuration::excluding(&[
    "data/*",
    "delete/*",
    "undelete/*",
    "destroy/*",
    "metadata/*",
    "move/*",
]))
.with_version(2)
.with_watch(&WATCH)
.with_no_such_path(RequestError::new(
    ErrorKind::NotFound,
    "NOT_A_VERSIONED_PATH",
    "invalid path for kv version 2: it must start with data/, metadata/, subkeys/, \
         detailed-metadata/, delete/, undelete/, destroy/, move/ or config",
));

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config",
        config::read,
        "Read the mount-wide settings.",
    ),
    Endpoint {
        fields: &[
            MAX_VERSIONS,
            CAS_REQUIRED,
            METADATA_CAS_REQUIRED,
            DELETE_VERSION_AFTER,
        ],
        ..Endpoint::new(
            Verb::Write,
            "config",
            config::write,
            "Configure the mount-wide settings.",
        )
    },
    Endpoint {
        fields: &[VERSION],
        ..Endpoint::new(
            Verb::Read,
            "data/{path...}",
            data::read,
            "Read a version of a secret, by default the latest.",
        )
    },
    Endpoint {
        fields: &[DATA, OPTIONS, VERSION],
        exists: Some(exists),
        unsupported: UNSUPPORTED_IN_DATA,
        ..Endpoint::new(
            Verb::Write,
            "data/{path...}",
            data::write,
            "Write a new version of a secret.",
        )
    },
    Endpoint {
        fields: &[DATA, OPTIONS],
        unsupported: UNSUPPORTED_IN_DATA,
        ..Endpoint::new(
            Verb::Patch,
            "data/{path...}",
            data::patch,
            "Write a new version by merging changes into the latest version. A null \
             value removes a field.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "data/{path...}",
        data::delete,
        "Soft-delete the latest version.",
    ),
    Endpoint {
        fields: &[VERSION, DEPTH],
        ..Endpoint::new(
            Verb::Read,
            "subkeys/{path...}",
            data::subkeys,
            "Read the keys of a version, without their values.",
        )
    },
    Endpoint {
        fields: &[VERSIONS],
        ..Endpoint::new(
            Verb::Write,
            "delete/{path...}",
            versions::delete,
            "Soft-delete versions.",
        )
    },
    Endpoint {
        fields: &[VERSIONS],
        ..Endpoint::new(
            Verb::Write,
            "undelete/{path...}",
            versions::undelete,
            "Restore deleted versions.",
        )
    },
    Endpoint {
        fields: &[VERSIONS],
        ..Endpoint::new(
            Verb::Write,
            "destroy/{path...}",
            versions::destroy,
            "Permanently destroy versions.",
        )
    },
    Endpoint {
        fields: &[DESTINATION, DRY_RUN],
        ..Endpoint::new(
            Verb::Write,
            "move/{path...}",
            rename::write,
            "Rename a secret with its history. Also requires access to both names.",
        )
    },
    Endpoint::new(
        Verb::Read,
        "metadata/{path...}",
        metadata::read,
        "Read the metadata of a secret and its versions.",
    ),
    Endpoint {
        fields: METADATA,
        exists: Some(exists),
        unsupported: UNSUPPORTED_IN_METADATA,
        ..Endpoint::new(
            Verb::Write,
            "metadata/{path...}",
            metadata::write,
            "Create or update a secret's metadata. The secret does not need to have a \
             version yet.",
        )
    },
    Endpoint {
        fields: METADATA,
        unsupported: UNSUPPORTED_IN_METADATA,
        ..Endpoint::new(
            Verb::Patch,
            "metadata/{path...}",
            metadata::patch,
            "Patch a secret's metadata. A null value resets a field.",
        )
    },
    Endpoint::new(
        Verb::Delete,
        "metadata/{path...}",
        metadata::delete,
        "Permanently delete a secret and all of its versions.",
    ),
    Endpoint::new(
        Verb::List,
        "metadata/{path...}",
        list,
        "List the names under a prefix. Prefixes end in \"/\".",
    ),
    Endpoint::new(
        Verb::Scan,
        "metadata/{path...}",
        scan,
        "List the paths of all secrets under a prefix, recursively.",
    ),
    Endpoint::new(
        Verb::List,
        "detailed-metadata/{path...}",
        detailed::list,
        "List the names under a prefix, with each secret's metadata in key_info. Shows only what \
         the caller can also list and read under metadata/.",
    ),
];

static WATCH: WatchSupport = WatchSupport {
    read_prefix: "data",
    list_prefix: "metadata",
    has_directories: true,
    has_versions: true,
    scan,
    latest: secret::latest,
};

const VERSION: Field = Field::new("version", Number, "Version to read, or 0 for the latest.");
const DATA: Field = Field::new("data", Object, "Fields of the secret.")
    .required()
    .secret();
const OPTIONS: Field = Field::new(
    "options",
    Object,
    "Write options. If \"cas\" is set, the write succeeds only if it equals the current \
     version; 0 requires that the secret has no version yet. If \"cas_created_time\" is set, \
     the current version must also have exactly this created_time.",
);
const DEPTH: Field = Field::new(
    "depth",
    Number,
    "Number of nesting levels to return, or 0 for all.",
);
const VERSIONS: Field = Field::new("versions", Numbers, "Version numbers.").required();
const DESTINATION: Field =
    Field::new("destination", Text, "New name, relative to the mount.").required();
const UNSUPPORTED_IN_DATA: &[Unsupported] = &[
    // Terraform sends it here.
    Unsupported::rejected(&["cas"], "set it inside options").with_default("0"),
    Unsupported::ignored(&["metadata", "version"]),
];
const UNSUPPORTED_IN_METADATA: &[Unsupported] = &[
    Unsupported::ignored(&[
        "created_time",
        "current_metadata_version",
        "current_version",
        "last_updated_by",
        "oldest_version",
        "updated_time",
        "versions",
    ]),
    // Vault lists the parameters of a list for writes too.
    Unsupported::ignored(&["after", "exclude_deleted", "limit"]),
];
const DRY_RUN: Field = Field::new("dry_run", Bool, "Whether to only check the move.");
const MAX_VERSIONS: Field = Field::new(
    "max_versions",
    Number,
    "Number of versions to keep per secret. If both the mount and the secret set it, the \
     greater value applies. If both are 0, 10 versions are kept.",
);
const CAS_REQUIRED: Field = Field::new(
    "cas_required",
    Bool,
    "Whether every write must set the cas option.",
)
.restricts();
const DELETE_VERSION_AFTER: Field = Field::new(
    "delete_version_after",
    Duration,
    "Time after its creation at which a version is deleted, or 0 for never. If both the \
     mount and the secret set it, the shorter time applies. A negative value on the mount \
     disables automatic deletion.",
);
const METADATA_CAS: Field = Field::new(
    "metadata_cas",
    Number,
    "Expected metadata version. The write fails if it differs from the current one.",
);
const METADATA_CAS_REQUIRED: Field = Field::new(
    "metadata_cas_required",
    Bool,
    "Whether every metadata write must set metadata_cas.",
)
.restricts();
const CUSTOM_METADATA: Field = Field::new(
    "custom_metadata",
    Map,
    "Custom key-value metadata for the secret. Anyone who can read the metadata can see it.",
)
.cleared_by_null();

/// The writable metadata fields.
const METADATA: &[Field] = &[
    MAX_VERSIONS,
    CAS_REQUIRED,
    METADATA_CAS,
    METADATA_CAS_REQUIRED,
    DELETE_VERSION_AFTER,
    CUSTOM_METADATA,
];

/// Returns whether the secret exists, which makes a write an update.
fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(VersionedSecret::exists(scope)?)
}

/// Returns the mount's configuration.
fn stored_config(scope: &Scope<'_>) -> Result<KvConfigRecord, RequestError> {
    let row = scope.context.view.get::<KvConfigs>(&scope.mount.id)?;
    Ok(row.map(|row| row.value).unwrap_or_default())
}

/// Returns the `max_versions` field, if present. `Some(None)` resets it.
fn max_versions(request: &Request<'_>) -> Result<Option<Option<u32>>, RequestError> {
    let Some(max) = request.number(&MAX_VERSIONS)? else {
        return Ok(None);
    };
    match u32::try_from(max) {
        Ok(0) => Ok(Some(None)),
        Ok(max) if max <= KV_VERSIONS_MAX => Ok(Some(Some(max))),
        _ => {
            let problem = format!("must be at most {KV_VERSIONS_MAX}");
            Err(RequestError::argument(MAX_VERSIONS.name, problem))
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use tenure_core::policy::KV_V2_ROUTES;

    use super::ENDPOINTS;

    #[test]
    fn policy_warnings_know_every_route() {
        let routes: BTreeSet<_> = ENDPOINTS
            .iter()
            .filter_map(|endpoint| endpoint.path.split('/').next())
            .collect();

        assert_eq!(routes, KV_V2_ROUTES.into());
    }
}
