//! Tests of the regions that a login may be signed for, and of the endpoint that verifies it.

use tenure_core::types::ClusterVersion;

use super::*;
use crate::aws::AwsEndpoint;

const GLOBAL_HOST: &str = "sts.amazonaws.com";

/// Logs in with a request that STS rejects for its region. Returns the URL to which the request was
/// sent, if it was, and the error.
fn attempt(config: &Value, region: &str, host: &str) -> (Option<String>, String) {
    let (mut cluster, _) = new_cluster();
    cluster
        .write("auth/aws/config/client", config.clone())
        .unwrap();
    let url = Rc::new(RefCell::new(None));
    let seen = Rc::clone(&url);
    cluster.aws = Box::new(move |call| {
        let sts = AwsEndpoint::sts(&call.account.sts_region, &call.account.sts_endpoint);
        seen.replace(Some(sts.url));
        AwsOutcome::Refused {
            code: "SignatureDoesNotMatch".to_owned(),
            message: "Credential should be scoped to a valid region.".to_owned(),
        }
    });

    let authorization = format!(
        "AWS4-HMAC-SHA256 Credential=A/20231114/{region}/sts/aws4_request, SignedHeaders=host, Signature=c"
    );
    let headers = json!({"Authorization": authorization, "Host": host});
    let mut data = valid_login("r");
    data["iam_request_headers"] = STANDARD.encode(headers.to_string()).into();

    let error = cluster.log_in(LOGIN, data).err().unwrap();
    (url.take(), error.to_string())
}

#[test]
fn the_error_for_another_region_names_both() {
    for (config, configured, is_sent) in [
        (json!({}), "us-east-1", false),
        (json!({"sts_region": "ap-south-1"}), "ap-south-1", false),
        (
            json!({"sts_region": "ap-south-1", "sts_endpoint": "sts.test"}),
            "ap-south-1",
            false,
        ),
        (json!({"sts_endpoint": "sts.test"}), "us-east-1", true),
    ] {
        let (url, error) = attempt(&config, "eu-west-1", GLOBAL_HOST);
        assert!(
            error.contains("eu-west-1") && error.contains(configured),
            "{error}"
        );
        assert_eq!(url.is_some(), is_sent, "{config}");
    }
}

#[test]
fn the_client_chooses_only_among_the_regions_of_the_partition() {
    let commercial = json!({"use_sts_region_from_client": true});
    let china = json!({"use_sts_region_from_client": true, "sts_region": "cn-north-1"});
    let custom = json!({"use_sts_region_from_client": true, "sts_endpoint": "sts.test"});

    for (config, region, host, expected) in [
        (
            &commercial,
            "eu-west-1",
            "sts.eu-west-1.api.aws",
            Some("https://sts.eu-west-1.amazonaws.com/"),
        ),
        (
            &commercial,
            "us-east-1",
            GLOBAL_HOST,
            Some("https://sts.us-east-1.amazonaws.com/"),
        ),
        (
            &china,
            "cn-northwest-1",
            GLOBAL_HOST,
            Some("https://sts.cn-northwest-1.amazonaws.com.cn/"),
        ),
        (&custom, "eu-west-1", "sts.test", Some("https://sts.test")),
        (&commercial, "cn-north-1", GLOBAL_HOST, None),
        (&commercial, "us-gov-west-1", GLOBAL_HOST, None),
        (&china, "eu-west-1", GLOBAL_HOST, None),
        (&custom, "cn-north-1", "sts.test", None),
        (
            &custom,
            "eu-west-1",
            "sts.cn-north-1.amazonaws.com.cn",
            None,
        ),
        (&commercial, "s3", GLOBAL_HOST, None),
        (&commercial, "s3-eu-west-1", GLOBAL_HOST, None),
        (&commercial, "a.test#eu-west-1", GLOBAL_HOST, None),
        (&commercial, "", GLOBAL_HOST, None),
    ] {
        let (url, error) = attempt(config, region, host);
        assert_eq!(url.as_deref(), expected, "{region} {host}: {error}");
    }
}

#[test]
fn the_clients_region_needs_cluster_version_10() {
    let (mut cluster, _) = new_cluster();
    cluster.store.set_cluster_version(ClusterVersion::V9);

    for is_set in [false, true] {
        let config = json!({"use_sts_region_from_client": is_set});
        assert_eq!(
            cluster.write("auth/aws/config/client", config).is_err(),
            is_set
        );
    }
}
