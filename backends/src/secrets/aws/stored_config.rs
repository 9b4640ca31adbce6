//! The records behind `config/root` and `config/lease`.

use serde_json::Value;
use tenure_core::{
    request_error::RequestError,
    types::{Secret, Ttl},
};

use super::settings::{check_region, parse_endpoint, parse_max_retries};
use crate::{
    Comparison, Content,
    aws::{AwsAccount, AwsKeys},
    declare::record,
    fields::Field,
    json::go_duration,
    limits::AWS_RETRIES_DEFAULT,
    records::Record,
    request::Scope,
    secrets::settings::optional_ttl,
};

/// The default template for user and session names.
const DEFAULT_TEMPLATE: &str = r#"{{ if (eq .Type "STS") }}{{ printf "vault-%s-%s" (unix_time) (random 20) | truncate 32 }}{{ else }}{{ printf "vault-%s-%s-%s" (printf "%s-%s" .DisplayName .PolicyName | truncate 42) (unix_time) (random 20) | truncate 64 }}{{ end }}"#;

record! {
    /// The stored root configuration.
    #[derive(Clone)]
    pub(super) struct RootConfig {
        /// Access key ID of an IAM user that can create and delete users. If unset, the node uses
        /// credentials from its environment, the AWS configuration files, or its instance or pod.
        /// Only the root namespace can use those.
        #[prost(string, tag = 1)]
        pub access_key: String = Text;
        /// Secret access key for access_key.
        #[prost(string, tag = 2)]
        pub secret_key: String = Text.secret().write_only();
        /// AWS region for API calls. It also selects the AWS partition. Defaults to the region in
        /// the node's environment or AWS profile, or to us-east-1 outside the root namespace.
        #[prost(string, tag = 3)]
        region: String = Text, check(check_region);
        /// Custom IAM endpoint. Defaults to the AWS endpoint.
        #[prost(string, tag = 4)]
        iam_endpoint: String = Text.holds(Content::Url), parse(parse_endpoint);
        /// Custom STS endpoint. Defaults to the AWS endpoint.
        #[prost(string, tag = 5)]
        sts_endpoint: String = Text.holds(Content::Url), parse(parse_endpoint);
        /// AWS region for STS calls. Defaults to region.
        #[prost(string, tag = 6)]
        sts_region: String = Text, check(check_region);
        /// Stored without effect: only sts_endpoint is called.
        #[prost(string, repeated, tag = 9)]
        sts_fallback_endpoints: Vec<String> =
            StringList.holds(Content::Url);
        /// Stored without effect: only sts_region is used.
        #[prost(string, repeated, tag = 10)]
        sts_fallback_regions: Vec<String> = StringList;
        /// Maximum number of retries after a transient AWS error, or -1 for the default.
        #[prost(uint32, optional, tag = 7)]
        max_retries: Option<u32> =
            Text.compared_as(Comparison::INTEGER).default("-1"), parse(parse_max_retries);
        /// Go template that generates the names of new users and sessions.
        #[prost(string, tag = 8)]
        username_template: String = Text, show(|text, _| or_default_template(text).into());
    }
}

fn or_default_template(template: &str) -> &str {
    match template {
        "" => DEFAULT_TEMPLATE,
        template => template,
    }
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
        or_default_template(&self.username_template)
    }

    /// Returns the credentials and endpoints for AWS calls.
    pub fn account(&self, scope: &Scope<'_>) -> AwsAccount {
        AwsAccount {
            node: scope.node_access(),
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
            retries_max: self.max_retries.unwrap_or(AWS_RETRIES_DEFAULT),
        }
    }
}

record! {
    /// The lease settings for IAM users.
    pub(super) struct LeaseConfig {
        /// Default TTL of a lease. If 0, the mount's default TTL applies.
        #[prost(uint64, tag = 1)]
        pub lease: u64 = Duration.required(), show(as_go_duration);
        /// Maximum lifetime of a lease, including renewals. If 0, the mount's maximum TTL applies.
        #[prost(uint64, tag = 2)]
        pub lease_max: u64 = Duration.required().restricts(), show(as_go_duration);
    }
}

fn as_go_duration(seconds: &u64, _: &Field) -> Value {
    go_duration(optional_ttl(*seconds)).into()
}

impl Record for LeaseConfig {
    const KIND: u8 = 1;
}

impl LeaseConfig {
    /// Returns the default and maximum TTL.
    pub fn load(scope: &Scope<'_>) -> Result<(Option<Ttl>, Option<Ttl>), RequestError> {
        let lease = scope.get::<Self>("")?.unwrap_or_default();
        Ok((optional_ttl(lease.lease), optional_ttl(lease.lease_max)))
    }
}
