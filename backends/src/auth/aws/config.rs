//! The AWS client configuration, used to verify logins and to resolve ARNs.

use tenure_core::{
    request_error::RequestError,
    types::{ClusterVersion, Secret},
};

use crate::{
    Comparison, Content,
    aws::{AwsAccount, AwsEndpoint, AwsKeys},
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    limits::AWS_RETRIES_DEFAULT,
    records::Record,
    request::{Request, Scope},
    secrets::aws::settings::{self, check_region, parse_endpoint, parse_max_retries},
};

pub(super) const FIELDS: &[Field] = ClientConfig::FIELDS;

record! {
    /// The stored AWS client configuration.
    pub(super) struct ClientConfig {
        /// Access key ID with permission to look up IAM users and roles. If unset, the node uses
        /// credentials from its environment, the AWS configuration files, or its instance or pod.
        /// Only the root namespace can use those.
        /// Verifying a login's signature needs no credentials.
        #[prost(string, tag = 1)]
        access_key: String = Text;
        /// Secret access key for access_key.
        #[prost(string, tag = 2)]
        secret_key: String = Text.secret().write_only();
        /// Stored without effect: EC2 is never called.
        #[prost(string, tag = 9)]
        endpoint: String = Text.holds(Content::Url);
        /// Custom IAM endpoint. Defaults to the AWS endpoint.
        #[prost(string, tag = 3)]
        iam_endpoint: String = Text.holds(Content::Url), parse(parse_endpoint);
        /// Custom STS endpoint. Defaults to the AWS endpoint.
        #[prost(string, tag = 4)]
        pub sts_endpoint: String = Text.holds(Content::Url), parse(parse_endpoint);
        /// AWS region for STS calls, for which logins must be signed. It also selects the AWS
        /// partition.
        #[prost(string, tag = 5)]
        pub sts_region: String = Text, check(check_region);
        /// Whether to accept logins that are signed for any region of the partition. Each is verified
        /// in its own region, or at sts_endpoint if that is set.
        #[prost(bool, tag = 10)]
        pub use_sts_region_from_client: bool = Bool.since(ClusterVersion::V10);
        /// Value that logins must sign in the X-Vault-AWS-IAM-Server-ID header. This prevents the
        /// replay of requests that were signed for another server.
        #[prost(string, tag = 6)]
        pub server_id: String = Text.named("iam_server_id_header_value").restricts();
        /// Additional headers that a login's signed request may contain.
        #[prost(string, repeated, tag = 7)]
        pub allowed_headers: Vec<String> =
            StringList.named("allowed_sts_header_values")
                .compared_as(Comparison::ANY_CASE).grants().restricts();
        /// Maximum number of retries after a transient AWS error, or -1 for the default.
        #[prost(uint32, optional, tag = 8)]
        max_retries: Option<u32> =
            Text.compared_as(Comparison::INTEGER).default("-1"), parse(parse_max_retries);
    }
}

impl Record for ClientConfig {
    const KIND: u8 = 0;
}

impl ClientConfig {
    /// Returns the stored configuration, or the defaults if there is none.
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get::<Self>("")?.unwrap_or_default())
    }

    /// Returns the configured STS endpoint, or else the global one.
    pub fn sts(&self) -> AwsEndpoint {
        AwsEndpoint::sts(&self.sts_region, &self.sts_endpoint)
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
            region: self.sts_region.clone(),
            sts_region: self.sts_region.clone(),
            iam_endpoint: self.iam_endpoint.clone(),
            sts_endpoint: self.sts_endpoint.clone(),
            retries_max: self.max_retries.unwrap_or(AWS_RETRIES_DEFAULT),
        }
    }
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<ClientConfig>("")?.is_some())
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    Ok(request
        .get::<ClientConfig>("")?
        .ok_or(NOT_FOUND)?
        .to_reply())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut client = ClientConfig::load(request)?;
    let fields = ClientConfig::FIELD;
    let old_key = client.access_key.clone();
    client.update(request)?;

    let secret = (fields.secret_key, &mut client.secret_key);
    settings::check_keys(
        request,
        &old_key,
        (fields.access_key, &client.access_key),
        secret,
    )?;

    request.put("", &client)?;

    let endpoints = [fields.iam_endpoint, fields.sts_endpoint];
    Ok(Reply {
        warnings: settings::warnings(request, &endpoints, &[fields.endpoint])?,
        ..Reply::default()
    })
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<ClientConfig>("");
    Ok(Reply::default())
}
