//! Selects the endpoint of an AWS service that the node calls for itself, from the configuration
//! and from the AWS SDKs' environment variables.

use tenure_aws_types::AwsEndpoint;

use super::CredentialChain;

/// The region used if neither the configuration nor the environment sets one.
const DEFAULT_REGION: &str = "us-east-1";

/// A service that the node calls for itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AwsService {
    /// KMS, for the seal.
    Kms,
    /// S3, for snapshots.
    S3,
    /// STS, for a web identity.
    Sts,
}

impl CredentialChain {
    /// Returns a service's endpoint. A configured `region` or `url` takes precedence over the
    /// environment, and any URL takes precedence over the FIPS setting.
    pub async fn endpoint(
        &self,
        service: AwsService,
        region: Option<String>,
        url: Option<String>,
    ) -> AwsEndpoint {
        let (name, build): (_, fn(&str, &str) -> AwsEndpoint) = match service {
            AwsService::Kms => ("KMS", AwsEndpoint::kms),
            AwsService::S3 => ("S3", AwsEndpoint::s3),
            AwsService::Sts => ("STS", AwsEndpoint::sts),
        };

        let region = match region {
            Some(region) => Some(region),
            None => self.region().await,
        };
        let url = url.or_else(|| self.url_from_env(name));
        let is_fips = url.is_none() && self.uses_fips().await;

        // Only STS has a global endpoint, and that has no FIPS variant.
        let is_global = service == AwsService::Sts && !is_fips;
        let region = region
            .as_deref()
            .unwrap_or(if is_global { "" } else { DEFAULT_REGION });

        let mut endpoint = build(region, &url.unwrap_or_default());
        // In GovCloud, the ordinary STS endpoints are the FIPS ones.
        if is_fips && !(service == AwsService::Sts && region.starts_with("us-gov-")) {
            endpoint.url = endpoint.url.replacen('.', "-fips.", 1);
        }
        endpoint
    }

    fn url_from_env(&self, service: &str) -> Option<String> {
        if is_true(self.env("AWS_IGNORE_CONFIGURED_ENDPOINT_URLS")) {
            return None;
        }
        self.env(&format!("AWS_ENDPOINT_URL_{service}"))
            .or_else(|| self.env("AWS_ENDPOINT_URL"))
    }

    async fn uses_fips(&self) -> bool {
        is_true(match self.env("AWS_USE_FIPS_ENDPOINT") {
            Some(setting) => Some(setting),
            None => self.profile().await.get("use_fips_endpoint"),
        })
    }
}

pub(super) fn is_true(setting: Option<String>) -> bool {
    setting.is_some_and(|text| text.eq_ignore_ascii_case("true"))
}

#[cfg(test)]
mod tests {
    use super::{AwsService::*, *};

    #[tokio::test]
    async fn endpoints_follow_the_sdk_variables() {
        const FIPS: &str = "AWS_USE_FIPS_ENDPOINT=true AWS_REGION=us-gov-west-1";
        const URLS: &str = "AWS_ENDPOINT_URL=all AWS_ENDPOINT_URL_S3=s3 AWS_USE_FIPS_ENDPOINT=true";
        const IGNORED: &str = "AWS_ENDPOINT_URL=all AWS_IGNORE_CONFIGURED_ENDPOINT_URLS=true";
        for (variables, service, url, expected) in [
            ("", Kms, None, "kms.us-east-1.amazonaws.com/"),
            ("", Sts, None, "sts.amazonaws.com/"),
            (FIPS, Kms, None, "kms-fips.us-gov-west-1.amazonaws.com/"),
            (FIPS, S3, None, "s3-fips.us-gov-west-1.amazonaws.com/"),
            (FIPS, Sts, None, "sts.us-gov-west-1.amazonaws.com/"),
            (
                "AWS_USE_FIPS_ENDPOINT=TRUE",
                Sts,
                None,
                "sts-fips.us-east-1.amazonaws.com/",
            ),
            (URLS, S3, None, "s3"),
            (URLS, Kms, None, "all"),
            (URLS, S3, Some("own.example"), "own.example"),
            (IGNORED, S3, None, "s3.us-east-1.amazonaws.com/"),
        ] {
            let chain = CredentialChain::new(move |name| {
                let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
                pairs.find_map(|(key, value)| (key == name).then(|| value.to_owned()))
            });
            let endpoint = chain.endpoint(service, None, url.map(str::to_owned)).await;
            assert_eq!(endpoint.url, format!("https://{expected}"), "{variables}");
        }
    }
}
