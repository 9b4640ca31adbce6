//! The settings of CRLs and OCSP responses.

use serde_json::json;
use tenure_core::{request_error::RequestError, types::Ttl};

use super::crl;
use crate::{
    backend::{Endpoint, Reply, Verb},
    fields::{Field, FieldKind},
    records::Record,
    request::{Request, Scope},
    unsupported::Unsupported,
};

const NAME: &str = "crl";

const EXPIRY: Field = Field::new(
    "expiry",
    FieldKind::Duration,
    "How long a CRL is valid. Default: 72h.",
);
const DISABLE: Field = Field::new(
    "disable",
    FieldKind::Bool,
    "Serve empty CRLs. Revocations are still recorded, and OCSP reports them.",
);
const OCSP_DISABLE: Field = Field::new(
    "ocsp_disable",
    FieldKind::Bool,
    "Answer every OCSP request with `unauthorized`.",
);
const OCSP_EXPIRY: Field = Field::new(
    "ocsp_expiry",
    FieldKind::Duration,
    "How long an OCSP response is valid, or 0 for no stated limit. Default: 12h.",
);
const AUTO_REBUILD: Field = Field::new(
    "auto_rebuild",
    FieldKind::Bool,
    "Keep a complete CRL until it is about to expire or is rotated, instead of listing each \
     revocation at once.",
);
const GRACE_PERIOD: Field = Field::new(
    "auto_rebuild_grace_period",
    FieldKind::Duration,
    "With `auto_rebuild`, how long before its expiry a CRL is replaced. Default: 12h.",
);
const ENABLE_DELTA: Field = Field::new(
    "enable_delta",
    FieldKind::Bool,
    "List the revocations since the complete CRL in a delta CRL. Requires `auto_rebuild`.",
);
const DELTA_INTERVAL: Field = Field::new(
    "delta_rebuild_interval",
    FieldKind::Duration,
    "The longest acceptable delay of a delta CRL. Tenure's have no delay. Default: 15m.",
);
const ALLOW_EXPIRED: Field = Field::new(
    "allow_expired_cert_revocation",
    FieldKind::Bool,
    "Allow revoking a certificate that has expired.",
);

pub(in crate::secrets::pki) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config/crl",
        read,
        "Read the settings of CRLs and OCSP.",
    ),
    Endpoint {
        fields: &[
            EXPIRY,
            DISABLE,
            OCSP_DISABLE,
            OCSP_EXPIRY,
            AUTO_REBUILD,
            GRACE_PERIOD,
            ENABLE_DELTA,
            DELTA_INTERVAL,
            ALLOW_EXPIRED,
        ],
        unsupported: &[
            Unsupported::rejected(
                &[
                    "cross_cluster_revocation",
                    "unified_crl",
                    "unified_crl_on_existing_paths",
                ],
                "there is no replication between clusters",
            )
            .with_default("false"),
            Unsupported::ignored(&["max_crl_entries"]).with_default("100000"),
        ],
        ..Endpoint::new(
            Verb::Write,
            "config/crl",
            write,
            "Change the settings of CRLs and OCSP. Omitted fields keep their values.",
        )
    },
];

/// A duration, and the text that reads return for it.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct Period {
    #[prost(uint64, tag = "1")]
    pub seconds: u64,
    #[prost(string, tag = "2")]
    text: String,
}

impl Period {
    fn new(seconds: u64) -> Self {
        let text = Ttl::from_seconds(seconds).unwrap_or(Ttl::ZERO).to_string();
        Self { seconds, text }
    }

    fn update(&mut self, request: &Request<'_>, field: &Field) -> Result<(), RequestError> {
        let text = request.text(field)?.filter(|text| !text.is_empty());
        if let (Some(ttl), Some(text)) = (request.duration(field)?, text) {
            (self.seconds, self.text) = (ttl.as_seconds(), text);
        }
        Ok(())
    }
}

#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct CrlConfig {
    #[prost(message, required, tag = "1")]
    pub expiry: Period,
    #[prost(bool, tag = "2")]
    pub disable: bool,
    #[prost(bool, tag = "3")]
    pub ocsp_disable: bool,
    #[prost(message, required, tag = "4")]
    pub ocsp_expiry: Period,
    #[prost(bool, tag = "5")]
    pub auto_rebuild: bool,
    #[prost(message, required, tag = "6")]
    pub grace_period: Period,
    #[prost(bool, tag = "7")]
    pub enable_delta: bool,
    #[prost(message, required, tag = "8")]
    delta_interval: Period,
    #[prost(bool, tag = "9")]
    pub allow_expired: bool,
}

impl Record for CrlConfig {
    const KIND: u8 = 19;
}

impl CrlConfig {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get(NAME)?.unwrap_or_else(|| Self {
            expiry: Period::new(72 * 3_600),
            ocsp_expiry: Period::new(12 * 3_600),
            grace_period: Period::new(12 * 3_600),
            delta_interval: Period::new(15 * 60),
            ..Self::default()
        }))
    }

    fn check(&self) -> Result<(), RequestError> {
        const SHORTER: &str = "must be shorter than expiry";
        let expiry = self.expiry.seconds;
        let (field, problem) = if expiry == 0 {
            (EXPIRY, "must be greater than zero")
        } else if self.auto_rebuild && self.grace_period.seconds >= expiry {
            (GRACE_PERIOD, SHORTER)
        } else if self.enable_delta && !self.auto_rebuild {
            (ENABLE_DELTA, "requires auto_rebuild")
        } else if self.enable_delta && self.delta_interval.seconds >= expiry {
            (DELTA_INTERVAL, SHORTER)
        } else {
            return Ok(());
        };
        Err(RequestError::argument(field.name, problem))
    }

    fn reply(&self) -> Reply {
        let data = json!({
            EXPIRY.name: self.expiry.text,
            DISABLE.name: self.disable,
            OCSP_DISABLE.name: self.ocsp_disable,
            OCSP_EXPIRY.name: self.ocsp_expiry.text,
            AUTO_REBUILD.name: self.auto_rebuild,
            GRACE_PERIOD.name: self.grace_period.text,
            ENABLE_DELTA.name: self.enable_delta,
            DELTA_INTERVAL.name: self.delta_interval.text,
            ALLOW_EXPIRED.name: self.allow_expired,
        });
        Reply::json(data.to_string())
    }
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(CrlConfig::load(request)?.reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let old = CrlConfig::load(request)?;
    let mut config = old.clone();
    for (period, field) in [
        (&mut config.expiry, EXPIRY),
        (&mut config.ocsp_expiry, OCSP_EXPIRY),
        (&mut config.grace_period, GRACE_PERIOD),
        (&mut config.delta_interval, DELTA_INTERVAL),
    ] {
        period.update(request, &field)?;
    }
    for (flag, field) in [
        (&mut config.disable, DISABLE),
        (&mut config.ocsp_disable, OCSP_DISABLE),
        (&mut config.auto_rebuild, AUTO_REBUILD),
        (&mut config.enable_delta, ENABLE_DELTA),
        (&mut config.allow_expired, ALLOW_EXPIRED),
    ] {
        *flag = request.boolean(&field)?.unwrap_or(*flag);
    }
    config.check()?;
    request.put(NAME, &config)?;
    // The CRLs that are kept from now on must list every earlier revocation.
    if config.auto_rebuild && config != old {
        crl::sign_all(request, &config)?;
    }
    Ok(config.reply())
}
