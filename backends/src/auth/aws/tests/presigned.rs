//! Tests of logins with a presigned URL.

use super::*;
use crate::aws::SignedParameters;

/// Signed at the start time of a test cluster.
const URL: &str = "https://sts.us-east-1.amazonaws.com/?Action=GetCallerIdentity&Version=2011-06-15\
    &X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential=A%2F20231114%2Fus-east-1%2Fsts%2Faws4_request\
    &X-Amz-Date=20231114T221320Z&X-Amz-Expires=604800&X-Amz-Security-Token=canary%2B%3D\
    &X-Amz-SignedHeaders=host%3Bx-vault-aws-iam-server-id&X-Amz-Signature=canary";

fn login(url: &str) -> Value {
    let headers = json!({"X-Vault-Aws-Iam-Server-Id": ["here"], "User-Agent": "not signed"});
    json!({
        "role": "ann",
        "iam_http_request_method": "GET",
        "iam_request_url": STANDARD.encode(url),
        "iam_request_body": "",
        "iam_request_headers": STANDARD.encode(headers.to_string()),
    })
}

fn cluster_with_server_id() -> (TestCluster, MockAws) {
    let (mut cluster, aws) = new_cluster();
    let ann = "arn:aws:iam::123456789012:user/ann";
    *aws.caller.borrow_mut() = (ann.to_owned(), "AIDA1".to_owned());
    let config = json!({"iam_server_id_header_value": "here"});
    cluster.write("auth/aws/config/client", config).unwrap();
    let role = json!({"bound_iam_principal_arn": ann});
    cluster.write("auth/aws/role/ann", role).unwrap();
    (cluster, aws)
}

#[test]
fn a_presigned_url_logs_in_for_fifteen_minutes() {
    let (mut cluster, aws) = cluster_with_server_id();
    cluster.advance_seconds(899);
    cluster.log_in(LOGIN, login(URL)).unwrap();

    let signed = aws.forwarded.borrow_mut().remove(0);
    let names: Vec<_> = signed.headers.iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["host", "x-vault-aws-iam-server-id"]);
    let SignedParameters::Query(query) = signed.parameters else {
        panic!("expected a query");
    };
    let token = ("X-Amz-Security-Token", Secret::new("canary+=".to_owned()));
    assert!(query.len() == 9 && query.contains(&token));

    cluster.advance_seconds(2);
    let error = cluster.log_in(LOGIN, login(URL)).err().unwrap();
    assert!(
        error.message.contains("more than 15 minutes ago"),
        "{error}"
    );
}

#[test]
fn any_other_presigned_request_is_rejected_without_being_quoted() {
    let (mut cluster, aws) = cluster_with_server_id();
    let changed_urls = [
        (
            "GetCallerIdentity",
            "GetSessionToken",
            "must be a GetCallerIdentity",
        ),
        ("2011-06-15", "2010-05-08", "must be a GetCallerIdentity"),
        ("?", "?Action=GetSessionToken&", "more than one Action"),
        (
            "?",
            "?X-Amz-SignedHeaders=host&",
            "more than one X-Amz-SignedHeaders",
        ),
        (
            "?",
            "?%41ction=GetSessionToken&",
            "unexpected query parameter",
        ),
        (
            "?",
            "?action=GetSessionToken&",
            "unexpected query parameter",
        ),
        ("?", "?canary&", "unexpected query parameter"),
        ("?", "?&", "unexpected query parameter"),
        ("&X-Amz-Signature=canary", "", "has no X-Amz-Signature"),
        ("%2B", "%0A", "invalid X-Amz-Security-Token"),
        ("%2B", "%FF", "invalid X-Amz-Security-Token"),
        ("T221320Z", "T2213Z", "invalid X-Amz-Date"),
        ("AWS4-HMAC", "AWS4-ECDSA-P256", "Signature Version 4"),
        ("%2Fsts", "%2Fiam", "Signature Version 4"),
        ("%2Fus-east-1", "%2Fcanary.example", "Signature Version 4"),
        ("/?", "/path?", "URL of an STS endpoint"),
        (".com/", ".com.example/", "URL of an STS endpoint"),
        ("https://", "https://canary@", "URL of an STS endpoint"),
        (
            "%3Bx-vault-aws-iam-server-id",
            "",
            "Server-ID is not signed",
        ),
        ("=host", "=host%3Bx-forwarded-for", "unexpected header"),
        ("=host", "=host%3Bx-amz-signedheaders", "repeat a parameter"),
    ]
    .map(|(old, new, problem)| (login(&URL.replace(old, new)), problem));

    let (body, headers) = ("iam_request_body", "iam_request_headers");
    let changed_fields = [
        (body, GET_CALLER_IDENTITY_BODY, "must be empty"),
        (headers, "{}", "Server-ID is not signed"),
        (
            headers,
            r#"{"X-Vault-AWS-IAM-Server-ID": "there"}"#,
            "does not match",
        ),
        (
            headers,
            r#"{"Authorization": "canary"}"#,
            "must not include Authorization",
        ),
        (
            headers,
            r#"{"X-Vault-AWS-IAM-Server-ID": "here", "Host": "a.test"}"#,
            "Host header",
        ),
        ("iam_request_url", STS, "must be presigned"),
    ]
    .map(|(field, value, problem)| {
        let mut data = login(URL);
        data[field] = STANDARD.encode(value).into();
        (data, problem)
    });

    let changed_methods = [
        ("POST", "must not have a query"),
        ("PUT", "must be POST or GET"),
    ]
    .map(|(method, problem)| {
        let mut data = login(URL);
        data["iam_http_request_method"] = method.into();
        (data, problem)
    });

    for (data, problem) in changed_urls
        .into_iter()
        .chain(changed_fields)
        .chain(changed_methods)
    {
        let error = cluster.log_in(LOGIN, data).err().unwrap().to_string();
        assert!(
            error.contains(problem) && !error.contains("canary"),
            "{problem}: {error}"
        );
    }
    assert!(aws.forwarded.borrow().is_empty());
}
