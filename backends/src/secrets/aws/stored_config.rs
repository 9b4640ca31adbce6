//! The records behind `config/root` and `config/lease`.

use tenure_core::{
    request_error::RequestError,
    types::{Secret, Ttl},
};

use crate::{
    aws::{AwsAccount, AwsKeys},
    limits::AWS_RETRIES_DEFAULT,
    records::Record,
    request::Scope,
};

/// The default template for user and session names.
const DEFAULT_TEMPLATE: &str = r#"{{ if (eq .Type "STS") }}{{ printf "vault-%s-%s" (unix_time) (random 20) | truncate 32 }}{{ else }}{{ printf "vault-%s-%s-%s" (printf "%s-%s" .DisplayName .PolicyName | truncate 42) (unix_time) (random 20) | truncate 64 }}{{ end }}"#;

/// The stored root configuration.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(super) struct RootConfig {
    #[prost(string, tag = "1")]
    pub access_key: String,
    #[prost(string, tag = "2")]
    pub secret_key: String,
    #[prost(string, tag = "3")]
    pub region: String,
    #[prost(string, tag = "4")]
    pub iam_endpoint: String,
    #[prost(string, tag = "5")]
    pub sts_endpoint: String,
    #[prost(string, tag = "6")]
    pub sts_region: String,
    /// If `None`, the default applies.
    #[prost(uint32, optional, tag = "7")]
    pub retries_max: Option<u32>,
    /// If empty, the default template applies.
    #[prost(string, tag = "8")]
    pub username_template: String,
    /// Stored without effect, since cluster version 3.
    #[prost(string, repeated, tag = "9")]
    pub fallback_endpoints: Vec<String>,
    /// Stored without effect, since cluster version 3.
    #[prost(string, repeated, tag = "10")]
    pub fallback_regions: Vec<String>,
}

impl Record for RootConfig {
    const KIND: u8 = 0;
}

impl RootConfig {
    /// Returns the stored configuration, or the defaults if there is none.
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get::<Self>("")?.unwrap_or_default())
    }

    /// Returns a copy with a different access key.
    pub fn with_key(&self, id: &str, secret: &str) -> Self {
        Self {
            access_key: id.to_owned(),
            secret_key: secret.to_owned(),
            ..self.clone()
        }
    }

    pub fn template(&self) -> &str {
        match self.username_template.as_str() {
            "" => DEFAULT_TEMPLATE,
            template => template,
        }
    }

    /// Returns the credentials and endpoints for AWS calls.
    pub fn account(&self) -> AwsAccount {
        AwsAccount {
            keys: match self.access_key.as_str() {
                "" => None,
                id => Some(AwsKeys {
                    id: id.to_owned(),
                    secret: Secret::new(self.secret_key.clone()),
                    session_token: None,
                }),
            },
            region: self.region.clone(),
            sts_region: self.sts_region.clone(),
            iam_endpoint: self.iam_endpoint.clone(),
            sts_endpoint: self.sts_endpoint.clone(),
            retries_max: self.retries_max.unwrap_or(AWS_RETRIES_DEFAULT),
        }
    }
}

/// The lease settings for IAM users. A duration of 0 means unset.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LeaseConfig {
    #[prost(uint64, tag = "1")]
    pub default_s: u64,
    #[prost(uint64, tag = "2")]
    pub max_s: u64,
}

impl Record for LeaseConfig {
    const KIND: u8 = 1;
}

impl LeaseConfig {
    /// Returns the default and maximum TTL.
    pub fn load(scope: &Scope<'_>) -> Result<(Option<Ttl>, Option<Ttl>), RequestError> {
        let lease = scope.get::<Self>("")?.unwrap_or_default();
        Ok((optional_ttl(lease.default_s), optional_ttl(lease.max_s)))
    }
}

/// Converts seconds to a TTL, treating 0 as unset.
pub(super) fn optional_ttl(seconds: u64) -> Option<Ttl> {
    let ttl = Ttl::from_seconds(seconds).ok();
    ttl.filter(|ttl| !ttl.is_zero())
}
