//! Selects the endpoint of an AWS service that the node calls for itself, from the configuration
//! and from the AWS SDKs' environment variables.

use tenure_aws_types::AwsEndpoint;

use super::CredentialChain;

/// The region used if neither the configuration nor the environment sets one.
pub const DEFAULT_REGION: &str = "us-east-1";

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

    /// Returns the STS URL for a web identity exchange in `region`, and the environment's own if that
    /// differs. A firewall or the account's settings may allow only the second.
    pub(super) async fn web_identity_urls(&self, region: Option<&str>) -> (String, Option<String>) {
        let region = region.map(str::to_owned);
        let regional = self.endpoint(AwsService::Sts, region, None).await.url;
        let default = self.endpoint(AwsService::Sts, None, None).await.url;

        let fallback = (default != regional).then_some(default);
        (regional, fallback)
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

    fn chain(variables: &'static str) -> CredentialChain {
        CredentialChain::new(move |name| {
            let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find_map(|(key, value)| (key == name).then(|| value.to_owned()))
        })
    }

    #[tokio::test]
    async fn web_identity_uses_the_callers_region_and_then_the_environments() {
        const GLOBAL: &str = "https://sts.amazonaws.com/";
        const IRELAND: &str = "https://sts.eu-west-1.amazonaws.com/";
        const BEIJING: &str = "https://sts.cn-north-1.amazonaws.com.cn/";

        for (variables, region, expected) in [
            ("", None, (GLOBAL, None)),
            ("", Some("cn-north-1"), (BEIJING, Some(GLOBAL))),
            ("AWS_REGION=eu-west-1", None, (IRELAND, None)),
            ("AWS_REGION=eu-west-1", Some("eu-west-1"), (IRELAND, None)),
            (
                "AWS_REGION=eu-west-1",
                Some("cn-north-1"),
                (BEIJING, Some(IRELAND)),
            ),
            (
                "AWS_ENDPOINT_URL_STS=sts",
                Some("eu-west-1"),
                ("https://sts", None),
            ),
        ] {
            let (url, fallback) = chain(variables).web_identity_urls(region).await;
            assert_eq!((url.as_str(), fallback.as_deref()), expected, "{variables}");
        }
    }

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
            let chain = chain(variables);
            let endpoint = chain.endpoint(service, None, url.map(str::to_owned)).await;
            assert_eq!(endpoint.url, format!("https://{expected}"), "{variables}");
        }
    }
}
