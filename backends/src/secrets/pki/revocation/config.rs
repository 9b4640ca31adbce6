//! The settings of CRLs and OCSP responses.

use serde_json::{Value, json};
use tenure_core::{request_error::RequestError, types::Ttl};

use super::crl;
use crate::{
    backend::{Endpoint, Reply, Verb},
    declare::{Declared, record},
    fields::Field,
    records::Record,
    request::{Request, Scope},
    setting::{Parsed, Setting},
    unsupported::Unsupported,
};

const NAME: &str = "crl";

pub(in crate::secrets::pki) const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "config/crl",
        read,
        "Read the settings of CRLs and OCSP.",
    ),
    Endpoint {
        fields: CrlConfig::FIELDS,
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

impl Setting for Period {
    /// An empty string keeps the stored value.
    fn parse(request: &Request<'_>, field: &Field) -> Parsed<Self> {
        let text = request.text(field)?.filter(|text| !text.is_empty());
        let Some((ttl, text)) = request.duration(field)?.zip(text) else {
            return Ok(None);
        };

        // A rounded duration reads back as the one that applies.
        let is_exact = text.trim().parse::<Ttl>().is_ok();
        Ok(Some(Self {
            seconds: ttl.as_seconds(),
            text: if is_exact { text } else { ttl.to_string() },
        }))
    }

    fn to_json(&self, _: &Field) -> Value {
        json!(self.text)
    }

    fn from_default(json: &str) -> Option<Self> {
        let text = String::from_default(json)?;
        let seconds = text.parse::<Ttl>().ok()?.as_seconds();
        Some(Self { seconds, text })
    }
}

record! {
    #[derive(Clone, PartialEq)]
    pub(super) struct CrlConfig {
        /// How long a CRL is valid.
        #[prost(message, required, tag = 1)]
        pub expiry: Period = Duration.default(r#""72h""#);
        /// Serve empty CRLs. Revocations are still recorded, and OCSP reports them.
        #[prost(bool, tag = 2)]
        pub disable: bool = Bool;
        /// Answer every OCSP request with `unauthorized`.
        #[prost(bool, tag = 3)]
        pub ocsp_disable: bool = Bool;
        /// How long an OCSP response is valid, or 0 for no stated limit.
        #[prost(message, required, tag = 4)]
        pub ocsp_expiry: Period = Duration.default(r#""12h""#);
        /// Keep a complete CRL until it is about to expire or is rotated, instead of listing each
        /// revocation at once.
        #[prost(bool, tag = 5)]
        pub auto_rebuild: bool = Bool;
        /// With `auto_rebuild`, how long before its expiry a CRL is replaced.
        #[prost(message, required, tag = 6)]
        pub grace_period: Period = Duration.named("auto_rebuild_grace_period").default(r#""12h""#);
        /// List the revocations since the complete CRL in a delta CRL. Requires `auto_rebuild`.
        #[prost(bool, tag = 7)]
        pub enable_delta: bool = Bool;
        /// The longest acceptable delay of a delta CRL. Tenure's have no delay.
        #[prost(message, required, tag = 8)]
        delta_rebuild_interval: Period = Duration.default(r#""15m""#);
        /// Allow revoking a certificate that has expired.
        #[prost(bool, tag = 9)]
        pub allow_expired: bool = Bool.named("allow_expired_cert_revocation");
    }
}

impl Record for CrlConfig {
    const KIND: u8 = 19;
}

impl CrlConfig {
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get(NAME)?.unwrap_or_else(Self::with_defaults))
    }

    fn check(&self) -> Result<(), RequestError> {
        const SHORTER: &str = "must be shorter than expiry";
        let expiry = self.expiry.seconds;
        let (field, problem) = if expiry == 0 {
            (Self::FIELD.expiry, "must be greater than zero")
        } else if self.auto_rebuild && self.grace_period.seconds >= expiry {
            (Self::FIELD.grace_period, SHORTER)
        } else if self.enable_delta && !self.auto_rebuild {
            (Self::FIELD.enable_delta, "requires auto_rebuild")
        } else if self.enable_delta && self.delta_rebuild_interval.seconds >= expiry {
            (Self::FIELD.delta_rebuild_interval, SHORTER)
        } else {
            return Ok(());
        };
        Err(RequestError::argument(field.name, problem))
    }
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(CrlConfig::load(request)?.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let old = CrlConfig::load(request)?;
    let mut config = old.clone();
    config.update(request)?;
    config.check()?;
    request.put(NAME, &config)?;
    // The CRLs that are kept from now on must list every earlier revocation.
    if config.auto_rebuild && config != old {
        crl::sign_all(request, &config)?;
    }
    Ok(config.to_reply())
}
