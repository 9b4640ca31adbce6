//! AWS credentials, endpoints and response values. The backends describe AWS calls with these
//! types, and `tenure-outbound` signs and sends them. This crate makes no network calls.

#![forbid(unsafe_code)]

use tenure_core::types::Secret;

use self::partition::Partition;

mod partition;

/// The signing region of the global STS endpoint.
const GLOBAL_REGION: &str = "us-east-1";
const GLOBAL_STS_HOST: &str = "sts.amazonaws.com";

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
        let partition = Partition::for_region(region);
        Self::with_default_host(url, partition.iam_host, partition.iam_region)
    }

    /// Returns the STS endpoint for `region`, or the global one if `region` is empty.
    pub fn sts(region: &str, url: &str) -> Self {
        match region {
            "" => Self::with_default_host(url, GLOBAL_STS_HOST, GLOBAL_REGION),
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
                url if url.contains("://") => url.to_owned(),
                // A bare host means HTTPS, as in the AWS SDKs.
                host => format!("https://{host}"),
            },
            region: region.to_owned(),
        }
    }
}

fn regional_host(service: &str, region: &str) -> String {
    format!(
        "{service}.{region}.{}",
        Partition::for_region(region).domain
    )
}

/// Returns whether `host` is one of AWS's own STS hosts, including the FIPS and dual-stack ones.
pub fn is_sts_host(host: &str) -> bool {
    host == GLOBAL_STS_HOST || sts_host_region(host).is_some()
}

/// Returns the region of one of AWS's own regional STS hosts.
pub fn sts_host_region(host: &str) -> Option<&str> {
    let regional = host.strip_prefix("sts.").or(host.strip_prefix("sts-fips."));
    let (region, domain) = regional?.split_once('.')?;
    let partition = Partition::for_region(region);

    let is_aws_domain = [partition.domain, partition.dual_stack_domain].contains(&domain);
    (is_region(region) && is_aws_domain).then_some(region)
}

/// Returns whether `text` is a region in the same partition as `known_region`. An untrusted region
/// must pass this check before it becomes part of a host name.
pub fn is_region_in_partition(text: &str, known_region: &str) -> bool {
    is_region(text) && Partition::for_region(text) == Partition::for_region(known_region)
}

/// Returns whether `text` looks like `eu-west-1`. Anyone can own a host such as
/// `sts.s3-eu-west-1.amazonaws.com`, which is a bucket.
pub fn is_region(text: &str) -> bool {
    let is_word = |word: &str| !word.is_empty() && word.bytes().all(|b| b.is_ascii_lowercase());

    text.rsplit_once('-').is_some_and(|(name, number)| {
        let is_number = matches!(
            number.as_bytes(),
            [b'1'..=b'9'] | [b'1'..=b'9', b'0'..=b'9']
        );
        is_number && name.contains('-') && name.split('-').all(is_word)
    })
}

/// The text values of an AWS response by element name, in document order. They may be secrets.
#[derive(Clone, Default)]
pub struct AwsValues(Vec<(String, Secret<String>)>);

impl AwsValues {
    /// Creates the list from name and value pairs.
    pub fn new(values: Vec<(String, Secret<String>)>) -> Self {
        Self(values)
    }

    /// Appends the values of a further page.
    pub fn extend(&mut self, page: Self) {
        self.0.extend(page.0);
    }

    /// Returns the first value named `name`.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|(key, _)| key == name)
            .map(|(_, value)| value.expose().as_str())
    }

    /// Returns all values named `name`.
    pub fn all<'v>(&'v self, name: &'v str) -> impl Iterator<Item = &'v str> {
        self.0
            .iter()
            .filter(move |(key, _)| key == name)
            .map(|(_, value)| value.expose().as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sts_hosts_are_recognized() {
        for (host, expected) in [
            ("sts.amazonaws.com", true),
            ("sts.us-gov-west-1.amazonaws.com", true),
            ("sts-fips.us-east-2.amazonaws.com", true),
            ("sts.eu-west-1.api.aws", true),
            ("sts.cn-north-1.amazonaws.com.cn", true),
            ("sts.eusc-de-east-1.amazonaws.eu", true),
            ("sts.eu-west-1.amazonaws.eu", false),
            ("sts.s3.amazonaws.com", false),
            ("sts-fips.s3-eu-west-1.amazonaws.com", false),
            ("sts.eu-west-1.amazonaws.com.example", false),
        ] {
            assert_eq!(is_sts_host(host), expected, "{host}");
        }
    }

    #[test]
    fn an_untrusted_region_cannot_leave_the_partition() {
        for (text, known_region, expected) in [
            ("eu-west-1", "us-east-1", true),
            ("us-gov-east-1", "us-gov-west-1", true),
            ("cn-north-1", "cn-northwest-1", true),
            ("us-gov-east-1", "us-east-1", false),
            ("cn-north-1", "us-east-1", false),
            ("eu-west-1", "cn-north-1", false),
            ("us-isob-east-1", "us-iso-east-1", false),
            ("s3", "us-east-1", false),
            ("s3-eu-west-1", "us-east-1", false),
            ("bucket.eu-west-1", "us-east-1", false),
            ("eu-west-+1", "us-east-1", false),
            ("--1", "us-east-1", false),
            ("", "us-east-1", false),
        ] {
            assert_eq!(
                is_region_in_partition(text, known_region),
                expected,
                "{text}"
            );
        }
    }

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
                AwsEndpoint::iam("eusc-de-east-1", "iam.local"),
                "https://iam.local",
                "eusc-de-east-1",
            ),
            (
                AwsEndpoint::iam("us-isob-west-1", ""),
                "https://iam.us-isob-east-1.sc2s.sgov.gov/",
                "us-isob-east-1",
            ),
            (
                AwsEndpoint::s3("eusc-de-east-1", ""),
                "https://s3.eusc-de-east-1.amazonaws.eu/",
                "eusc-de-east-1",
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
