//! The settings of a manual or automatic tidy.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Map, Value};
use tenure_core::{
    request_error::RequestError,
    types::{Ttl, duration},
};

use crate::{
    Comparison,
    fields::{Field, FieldKind},
    json::go_duration,
    records::Record,
    request::{Request, Scope},
    setting::Setting,
    unsupported::Unsupported,
};

const AUTO_TIDY: &str = "auto-tidy";
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

const fn flag(name: &'static str, help: &'static str) -> Field {
    Field::new(name, FieldKind::Bool, help)
}

const fn period(name: &'static str, help: &'static str) -> Field {
    Field::new(name, FieldKind::Duration, help)
}

pub(super) const CERT_STORE: Field = flag("tidy_cert_store", "Delete expired certificates.");
pub(super) const REVOKED_CERTS: Field = flag(
    "tidy_revoked_certs",
    "Delete expired revoked certificates, and remove them from CRLs.",
);
const REVOCATION_LIST: Field = flag(
    "tidy_revocation_list",
    "An old name of `tidy_revoked_certs`.",
)
.compared_as(Comparison::AliasOf(REVOKED_CERTS.name));
pub(super) const EXPIRED_ISSUERS: Field = flag(
    "tidy_expired_issuers",
    "Delete expired issuers other than the default issuer. Their keys remain.",
);
pub(super) const ISSUER_ASSOCIATIONS: Field = flag(
    "tidy_revoked_cert_issuer_associations",
    "Count the revoked certificates whose issuer was deleted. They need no repair.",
);
const INVALID_CERTS: Field = flag(
    "tidy_invalid_certs",
    "Finds nothing, because invalid certificates are never stored.",
);
const LEGACY_BUNDLE: Field = flag(
    "tidy_move_legacy_ca_bundle",
    "Finds nothing, because there is no legacy CA bundle.",
);
pub(super) const ACME: Field = flag(
    "tidy_acme",
    "Delete idle ACME accounts that have no binding.",
);
pub(super) const SAFETY_BUFFER: Field = period(
    "safety_buffer",
    "How long a certificate is kept after it expires.",
)
.default("259200");
pub(super) const REVOKED_BUFFER: Field = period(
    "revoked_safety_buffer",
    "How long a revoked certificate is kept after it expires. Default: `safety_buffer`.",
);
pub(super) const ISSUER_BUFFER: Field = period(
    "issuer_safety_buffer",
    "How long an issuer is kept after it expires.",
)
.default("31536000");
pub(super) const ACME_BUFFER: Field = period(
    "acme_account_safety_buffer",
    "How long such an account is kept after its last order and certificate have expired.",
)
.default("2592000");
pub(super) const PAUSE: Field = Field::new(
    "pause_duration",
    FieldKind::Text,
    "The average time to wait per certificate, such as `10ms`. Default: no wait.",
)
.compared_as(Comparison::Converted(|text| {
    duration::parse(text, PAUSE_MAX).map_or_else(
        |_| text.to_owned(),
        |pause| format!("{}ms", pause.as_millis()),
    )
}));
pub(super) const PAGE_SIZE: Field = Field::new(
    "page_size",
    FieldKind::Number,
    "The most certificates to examine in one step. A step never exceeds 500.",
)
.default("1000");
pub(super) const ENABLED: Field = flag("enabled", "Run tidy automatically.");
pub(super) const INTERVAL: Field = period(
    "interval_duration",
    "The time from the end of one tidy to the start of the next.",
)
.default("43200");
pub(super) const MAINTAIN_COUNTS: Field = flag(
    "maintain_stored_certificate_counts",
    "Stored without effect, because certificates are not counted.",
);
pub(super) const PUBLISH_COUNTS: Field = flag(
    "publish_stored_certificate_count_metrics",
    "Stored without effect, because certificates are not counted.",
);

/// The fields that select what is tidied.
const OPERATIONS: [Field; 7] = [
    CERT_STORE,
    REVOKED_CERTS,
    EXPIRED_ISSUERS,
    ISSUER_ASSOCIATIONS,
    INVALID_CERTS,
    LEGACY_BUNDLE,
    ACME,
];
/// The fields of `config/auto-tidy`. All but the first four are those of `tidy`.
pub(super) const AUTO_FIELDS: &[Field] = &[
    ENABLED,
    INTERVAL,
    MAINTAIN_COUNTS,
    PUBLISH_COUNTS,
    CERT_STORE,
    REVOKED_CERTS,
    REVOCATION_LIST,
    EXPIRED_ISSUERS,
    ISSUER_ASSOCIATIONS,
    INVALID_CERTS,
    LEGACY_BUNDLE,
    ACME,
    SAFETY_BUFFER,
    REVOKED_BUFFER,
    ISSUER_BUFFER,
    ACME_BUFFER,
    PAUSE,
    PAGE_SIZE,
];
pub(super) const RUN_FIELDS: &[Field] = AUTO_FIELDS.split_at(4).1;

pub(super) const UNSUPPORTED: &[Unsupported] = &[
    Unsupported::ignored(&[
        "tidy_revocation_queue",
        "tidy_cross_cluster_revoked_certs",
        "tidy_cert_metadata",
        "tidy_cmpv2_nonce_store",
    ])
    .with_default("false"),
    Unsupported::ignored(&["revocation_queue_safety_buffer"]).with_default("48h"),
    Unsupported::ignored(&["min_startup_backoff_duration"]).with_default("5m"),
    Unsupported::ignored(&["max_startup_backoff_duration"]).with_default("15m"),
];

/// Tidy settings. The stored record holds those of automatic tidy.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct TidySettings {
    /// The fields that were set, by name. A flag is 0 or 1, the pause is in milliseconds, and other
    /// durations are in seconds.
    #[prost(btree_map = "string, uint64", tag = "1")]
    values: BTreeMap<String, u64>,
}

impl Record for TidySettings {
    const KIND: u8 = 21;
}

impl TidySettings {
    pub fn load_automatic(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get(AUTO_TIDY)?.unwrap_or_default())
    }

    pub fn save_automatic(&self, request: &mut Request<'_>) -> Result<(), RequestError> {
        request.put(AUTO_TIDY, self)
    }

    /// Returns a field's value or its default.
    pub fn get(&self, field: &Field) -> u64 {
        let default = || {
            if field.name == REVOKED_BUFFER.name {
                self.get(&SAFETY_BUFFER)
            } else {
                field.default.and_then(u64::from_default).unwrap_or(0)
            }
        };
        self.values.get(field.name).copied().unwrap_or_else(default)
    }

    pub fn is_on(&self, field: &Field) -> bool {
        self.get(field) != 0
    }

    pub fn has_operation(&self) -> bool {
        OPERATIONS.iter().any(|field| self.is_on(field))
    }

    /// Applies those of `fields` that the request has.
    pub fn update(&mut self, request: &Request<'_>, fields: &[Field]) -> Result<(), RequestError> {
        for field in fields {
            let Some(value) = read(request, field)? else {
                continue;
            };
            if field.name != REVOCATION_LIST.name {
                self.values.insert(field.name.to_owned(), value);
            } else if value != 0 {
                self.values.insert(REVOKED_CERTS.name.to_owned(), value);
            }
        }
        Ok(())
    }

    /// Returns the values of `fields` as a response has them.
    pub fn describe(&self, fields: &[Field]) -> Map<String, Value> {
        let fields = fields.iter().filter(|one| one.name != REVOCATION_LIST.name);
        let value = |field: &Field| match (field.kind, self.get(field)) {
            (FieldKind::Bool, value) => Value::from(value != 0),
            (FieldKind::Text, ms) if ms % 1_000 != 0 => format!("{ms}ms").into(),
            (FieldKind::Text, ms) => go_duration(Ttl::from_seconds(ms / 1_000).ok()).into(),
            (_, value) => value.into(),
        };
        fields
            .map(|one| (one.name.to_owned(), value(one)))
            .collect()
    }
}

/// Returns a field in its stored unit, or `None` if it is absent or empty.
fn read(request: &Request<'_>, field: &Field) -> Result<Option<u64>, RequestError> {
    let Some(text) = request.text(field)?.filter(|text| !text.is_empty()) else {
        return Ok(None);
    };

    let invalid = |problem| Err(RequestError::argument(field.name, problem));
    match field.kind {
        FieldKind::Bool => Ok(request.boolean(field)?.map(u64::from)),
        FieldKind::Number => match request.number(field)? {
            Some(0) => Ok(None),
            Some(1..5) => invalid("must be at least 5"),
            size => Ok(size),
        },
        FieldKind::Duration => match request.duration(field)?.map(Ttl::as_seconds) {
            Some(0) if field.name != INTERVAL.name => invalid("must be greater than zero"),
            seconds => Ok(seconds),
        },
        _ => match duration::parse(&text, PAUSE_MAX) {
            Ok(pause) => Ok(u64::try_from(pause.as_millis()).ok()),
            Err(_) => invalid("must be a duration of at most 1h"),
        },
    }
}
