//! AWS credentials, endpoints and response values. The backends describe AWS calls with these
//! types, and `tenure-outbound` signs and sends them. This crate makes no network calls.

#![forbid(unsafe_code)]

use tenure_core::types::Secret;

/// The signing region of the global endpoints, which serve all of AWS except China and GovCloud.
const GLOBAL_REGION: &str = "us-east-1";

/// AWS credentials.
#[derive(Clone, PartialEq, Eq)]
pub struct AwsKeys {
    /// The access key ID, which is not secret.
    pub id: String,
    /// The secret access key.
    pub secret: Secret<String>,
    /// The session token of temporary credentials.
    pub session_token: Option<Secret<String>>,
}

impl AwsKeys {
    /// Creates credentials from their parts.
    pub fn new(id: &str, secret: &str, session_token: Option<&str>) -> Self {
        Self {
            id: id.to_owned(),
            secret: Secret::new(secret.to_owned()),
            session_token: session_token.map(|token| Secret::new(token.to_owned())),
        }
    }
}

/// An AWS service endpoint and its signing region.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AwsEndpoint {
    /// The endpoint URL.
    pub url: String,
    /// The signing region.
    pub region: String,
}

impl AwsEndpoint {
    /// Returns the IAM endpoint of the partition that contains `region`. A non-empty `url`
    /// overrides the address. `region` may be empty.
    pub fn iam(region: &str, url: &str) -> Self {
        let (host, signing_region) = match region {
            region if region.starts_with("cn-") => {
                ("iam.cn-north-1.amazonaws.com.cn", "cn-north-1")
            }
            region if region.starts_with("us-gov-") => {
                ("iam.us-gov.amazonaws.com", "us-gov-west-1")
            }
            _ => ("iam.amazonaws.com", GLOBAL_REGION),
        };
        Self::with_default_host(url, host, signing_region)
    }

    /// Returns the STS endpoint for `region`, or the global one if `region` is empty.
    pub fn sts(region: &str, url: &str) -> Self {
        match region {
            "" => Self::with_default_host(url, "sts.amazonaws.com", GLOBAL_REGION),
            region => Self::with_default_host(url, &regional_host("sts", region), region),
        }
    }

    /// Returns the KMS endpoint for `region`.
    pub fn kms(region: &str, url: &str) -> Self {
        Self::with_default_host(url, &regional_host("kms", region), region)
    }

    /// Returns the S3 endpoint for `region`.
    pub fn s3(region: &str, url: &str) -> Self {
        Self::with_default_host(url, &regional_host("s3", region), region)
    }

    fn with_default_host(url: &str, host: &str, region: &str) -> Self {
        Self {
            url: match url {
                "" => format!("https://{host}/"),
                url => url.to_owned(),
            },
            region: region.to_owned(),
        }
    }
}

fn regional_host(service: &str, region: &str) -> String {
    let suffix = if region.starts_with("cn-") { ".cn" } else { "" };
    format!("{service}.{region}.amazonaws.com{suffix}")
}

/// The text values of an AWS response by element name, in document order. They may be secrets.
#[derive(Clone, Default)]
pub struct AwsValues(Vec<(String, Secret<String>)>);

impl AwsValues {
    /// Creates the list from name and value pairs.
    pub fn new(values: Vec<(String, Secret<String>)>) -> Self {
        Self(values)
    }

    /// Returns the first value named `name`.
    pub fn get(&self, name: &str) -> Option<&str> {
        let matching = self.0.iter().find(|(key, _)| key == name);
        matching.map(|(_, value)| value.expose().as_str())
    }

    /// Returns all values named `name`.
    pub fn all<'v>(&'v self, name: &'v str) -> impl Iterator<Item = &'v str> {
        let matching = self.0.iter().filter(move |(key, _)| key == name);
        matching.map(|(_, value)| value.expose().as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_match_the_aws_documentation() {
        for (endpoint, url, region) in [
            (
                AwsEndpoint::iam("eu-west-1", ""),
                "https://iam.amazonaws.com/",
                "us-east-1",
            ),
            (
                AwsEndpoint::iam("cn-northwest-1", ""),
                "https://iam.cn-north-1.amazonaws.com.cn/",
                "cn-north-1",
            ),
            (
                AwsEndpoint::iam("us-gov-east-1", ""),
                "https://iam.us-gov.amazonaws.com/",
                "us-gov-west-1",
            ),
            (
                AwsEndpoint::sts("", ""),
                "https://sts.amazonaws.com/",
                "us-east-1",
            ),
            (
                AwsEndpoint::sts("eu-west-1", ""),
                "https://sts.eu-west-1.amazonaws.com/",
                "eu-west-1",
            ),
            (
                AwsEndpoint::kms("cn-north-1", ""),
                "https://kms.cn-north-1.amazonaws.com.cn/",
                "cn-north-1",
            ),
            (
                AwsEndpoint::sts("eu-west-1", "https://sts.local/"),
                "https://sts.local/",
                "eu-west-1",
            ),
        ] {
            assert_eq!(
                (endpoint.url.as_str(), endpoint.region.as_str()),
                (url, region)
            );
        }
    }
}
