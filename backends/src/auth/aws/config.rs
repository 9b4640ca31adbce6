//! The AWS client configuration, used to verify logins and to resolve ARNs.

use serde_json::json;
use tenure_core::{
    cluster_version::is_at_least,
    request_error::RequestError,
    types::{ClusterVersion, Secret},
};

use crate::{
    aws::{AwsAccount, AwsEndpoint, AwsKeys},
    backend::Reply,
    errors::NOT_FOUND,
    fields::{Field, FieldKind},
    limits::AWS_RETRIES_DEFAULT,
    records::Record,
    request::{Request, Scope},
    secrets::aws::settings::{
        IAM_ENDPOINT, RETRIES, STS_ENDPOINT, STS_REGION, parse_max_retries, retries_for_response,
        store_without_effect, update_endpoint, update_keys, update_region,
    },
};

const ACCESS_KEY: Field = Field::new(
    "access_key",
    FieldKind::Text,
    "Access key ID with permission to look up IAM users and roles. If unset, the node uses \
     credentials from its environment, the AWS configuration files, or its instance or pod. \
     Verifying a login's signature needs no credentials.",
);
const SECRET_KEY: Field = Field::new(
    "secret_key",
    FieldKind::Text,
    "Secret access key for access_key.",
)
.secret();
const EC2_ENDPOINT: Field = Field::new(
    "endpoint",
    FieldKind::Text,
    "Stored without effect: EC2 is never called.",
);
const SERVER_ID: Field = Field::new(
    "iam_server_id_header_value",
    FieldKind::Text,
    "Value that logins must sign in the X-Vault-AWS-IAM-Server-ID header. This prevents the \
     replay of requests that were signed for another server.",
);
const ALLOWED_HEADERS: Field = Field::new(
    "allowed_sts_header_values",
    FieldKind::StringList,
    "Additional headers that a login's signed request may contain.",
);

pub(super) const FIELDS: &[Field] = &[
    ACCESS_KEY,
    SECRET_KEY,
    EC2_ENDPOINT,
    IAM_ENDPOINT,
    STS_ENDPOINT,
    STS_REGION,
    SERVER_ID,
    ALLOWED_HEADERS,
    RETRIES,
];

/// The stored AWS client configuration.
#[derive(Clone, PartialEq, prost::Message)]
#[prost(skip_debug)]
pub(super) struct ClientConfig {
    #[prost(string, tag = "1")]
    access_key: String,
    #[prost(string, tag = "2")]
    secret_key: String,
    #[prost(string, tag = "3")]
    iam_endpoint: String,
    #[prost(string, tag = "4")]
    sts_endpoint: String,
    #[prost(string, tag = "5")]
    sts_region: String,
    /// If empty, logins need not sign a server ID.
    #[prost(string, tag = "6")]
    pub server_id: String,
    /// Header names. Before cluster version 3, they are in lower case.
    #[prost(string, repeated, tag = "7")]
    pub allowed_headers: Vec<String>,
    /// If `None`, the default applies.
    #[prost(uint32, optional, tag = "8")]
    retries_max: Option<u32>,
    /// Stored without effect, since cluster version 3.
    #[prost(string, tag = "9")]
    ec2_endpoint: String,
}

impl Record for ClientConfig {
    const KIND: u8 = 0;
}

impl ClientConfig {
    /// Returns the stored configuration, or the defaults if there is none.
    pub fn load(scope: &Scope<'_>) -> Result<Self, RequestError> {
        Ok(scope.get::<Self>("")?.unwrap_or_default())
    }

    /// Returns the URL of the STS endpoint that verifies logins.
    pub fn sts_url(&self) -> String {
        AwsEndpoint::sts(&self.sts_region, &self.sts_endpoint).url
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
            region: self.sts_region.clone(),
            sts_region: self.sts_region.clone(),
            iam_endpoint: self.iam_endpoint.clone(),
            sts_endpoint: self.sts_endpoint.clone(),
            retries_max: self.retries_max.unwrap_or(AWS_RETRIES_DEFAULT),
        }
    }
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<ClientConfig>("")?.is_some())
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let client = request.get::<ClientConfig>("")?.ok_or(NOT_FOUND)?;
    let data = json!({
        ACCESS_KEY.name: client.access_key,
        EC2_ENDPOINT.name: client.ec2_endpoint,
        IAM_ENDPOINT.name: client.iam_endpoint,
        STS_ENDPOINT.name: client.sts_endpoint,
        STS_REGION.name: client.sts_region,
        SERVER_ID.name: client.server_id,
        ALLOWED_HEADERS.name: client.allowed_headers,
        RETRIES.name: retries_for_response(client.retries_max),
    });
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut client = ClientConfig::load(request)?;
    update_keys(
        request,
        (&ACCESS_KEY, &mut client.access_key),
        (&SECRET_KEY, &mut client.secret_key),
    )?;
    update_region(request, &STS_REGION, &mut client.sts_region)?;
    let mut warnings = Vec::new();
    for (field, stored) in [
        (&IAM_ENDPOINT, &mut client.iam_endpoint),
        (&STS_ENDPOINT, &mut client.sts_endpoint),
    ] {
        warnings.extend(update_endpoint(request, field, stored)?);
    }
    let (value, stored) = (request.text(&EC2_ENDPOINT)?, &mut client.ec2_endpoint);
    warnings.extend(store_without_effect(request, &EC2_ENDPOINT, value, stored));
    if let Some(id) = request.text(&SERVER_ID)? {
        client.server_id = id;
    }
    if let Some(mut headers) = request.string_list(&ALLOWED_HEADERS)? {
        if !is_at_least(request.context.view, ClusterVersion::V3) {
            headers
                .iter_mut()
                .for_each(|name| name.make_ascii_lowercase());
        }
        client.allowed_headers = headers;
    }
    if let Some(retries) = parse_max_retries(request)? {
        client.retries_max = retries;
    }
    request.put("", &client)?;
    Ok(Reply {
        warnings,
        ..Reply::default()
    })
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<ClientConfig>("");
    Ok(Reply::default())
}
