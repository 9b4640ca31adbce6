//! Tests of the request forwarded to STS, and of role bindings. `tests/e2e/engines/aws` verifies real
//! signatures with moto.

use std::{cell::RefCell, rc::Rc};

use ::base64::{Engine, engine::general_purpose::STANDARD};
use tenure_core::types::Secret;

mod accounts;
mod presigned;
mod regions;

use super::*;
use crate::{
    aws::{AwsCall, AwsLookupKey, AwsOperation, AwsOutcome, AwsValues, SignedRequest},
    testing::*,
};

const LOGIN: &str = "auth/aws/login";
const SIGNED_HEADERS: &str = "host;x-amz-date";
const OTHER_ACCOUNT: &str = "999999999999";

fn rejection(code: &str) -> AwsOutcome {
    AwsOutcome::Refused {
        code: code.to_owned(),
        message: "internal details".to_owned(),
    }
}

/// A mock of AWS, with the signer's identity and the unique ID of each ARN.
#[derive(Clone, Default)]
struct MockAws {
    caller: Rc<RefCell<(String, String)>>,
    ids: Rc<RefCell<Vec<(String, String)>>>,
    forwarded: Rc<RefCell<Vec<SignedRequest>>>,
    /// The cache key of each lookup.
    cache_keys: Rc<RefCell<Vec<Option<AwsLookupKey>>>>,
    /// The actions that AWS denies.
    denied: Rc<RefCell<Vec<&'static str>>>,
}

impl MockAws {
    fn respond(&self, call: &AwsCall) -> AwsOutcome {
        let values = |pairs: Vec<(&str, String)>| {
            let pairs = pairs.into_iter();
            let pairs = pairs.map(|(name, value)| (name.to_owned(), Secret::new(value)));
            AwsOutcome::Done(AwsValues::new(pairs.collect()))
        };
        match &call.operation {
            AwsOperation::VerifyIdentity(signed) => {
                self.forwarded.borrow_mut().push(signed.clone());
                let (arn, id) = self.caller.borrow().clone();
                values(vec![("Arn", arn), ("UserId", id)])
            }
            AwsOperation::Action(action) if self.denied.borrow().contains(&action.name) => {
                rejection("AccessDenied")
            }
            AwsOperation::Action(action) if action.name == "GetCallerIdentity" => {
                values(vec![("Account", "123456789012".to_owned())])
            }
            AwsOperation::LookUp(lookup) => {
                self.cache_keys.borrow_mut().push(lookup.cache.clone());
                let external_id = ("ExternalId".to_owned(), "shared".to_owned());
                let account = match &lookup.assume_role {
                    None => "123456789012",
                    Some(action) if action.parameters.contains(&external_id) => OTHER_ACCOUNT,
                    Some(_) => return rejection("AccessDenied"),
                };
                if self.denied.borrow().contains(&lookup.action.name) {
                    return rejection("AccessDenied");
                }

                let (parameter, name) = &lookup.action.parameters[0];
                let ids = self.ids.borrow();
                let found = ids
                    .iter()
                    .find(|(arn, _)| arn.contains(account) && arn.ends_with(&format!("/{name}")));
                let Some((arn, id)) = found.cloned() else {
                    return rejection("NoSuchEntity");
                };
                let id_name = if parameter == "RoleName" {
                    "RoleId"
                } else {
                    "UserId"
                };
                values(vec![("Arn", arn), (id_name, id)])
            }
            AwsOperation::Action(_) | AwsOperation::AwaitKeyPropagation => {
                panic!("the auth method must only read from AWS")
            }
        }
    }
}

fn new_cluster() -> (TestCluster, MockAws) {
    let (mut cluster, aws) = (TestCluster::new(1), MockAws::default());
    let mock = aws.clone();
    cluster.aws = Box::new(move |call| mock.respond(call));
    cluster.mount("auth/aws", &BACKEND);
    *aws.ids.borrow_mut() = vec![
        ("arn:aws:iam::123456789012:user/ann".into(), "AIDA1".into()),
        (
            "arn:aws:iam::123456789012:role/apps/web".into(),
            "AROA1".into(),
        ),
    ];
    (cluster, aws)
}

fn login_data(
    role: &str,
    url: &str,
    body: &str,
    signed: &str,
    extra_header: (&str, &str),
) -> Value {
    let credential = "A/20231114/us-east-1/sts/aws4_request";
    let headers = json!({
        "Authorization": [format!("AWS4-HMAC-SHA256 Credential={credential}, SignedHeaders={signed}, Signature=c")],
        "X-Amz-Date": "20260101T000000Z",
        "User-Agent": "not signed",
        extra_header.0: extra_header.1,
    });
    json!({
        "role": role,
        "iam_http_request_method": "POST",
        "iam_request_url": STANDARD.encode(url),
        "iam_request_body": STANDARD.encode(body),
        "iam_request_headers": STANDARD.encode(headers.to_string()),
    })
}

const STS: &str = "https://sts.us-east-1.amazonaws.com/";
const GET_CALLER_IDENTITY_BODY: &str = "Action=GetCallerIdentity&Version=2011-06-15";

fn valid_login(role: &str) -> Value {
    login_data(
        role,
        STS,
        GET_CALLER_IDENTITY_BODY,
        SIGNED_HEADERS,
        ("Accept", "x"),
    )
}

#[test]
fn only_get_caller_identity_is_forwarded() {
    let (mut cluster, aws) = new_cluster();
    let server =
        json!({"iam_server_id_header_value": "here", "allowed_sts_header_values": "X-Amz-Own"});
    cluster.write("auth/aws/config/client", server).unwrap();
    let id = ("X-Vault-AWS-IAM-Server-ID", "here");
    let with_id = "host;x-amz-date;x-vault-aws-iam-server-id";
    for (login_body, field) in [
        (
            login_data(
                "r",
                STS,
                "Action=CreateUser&Version=2011-06-15",
                with_id,
                id,
            ),
            "iam_request_body",
        ),
        (
            login_data(
                "r",
                STS,
                &format!("{GET_CALLER_IDENTITY_BODY}&Action=CreateUser"),
                with_id,
                id,
            ),
            "iam_request_body",
        ),
        (
            login_data(
                "r",
                "https://evil@sts/",
                GET_CALLER_IDENTITY_BODY,
                with_id,
                id,
            ),
            "iam_request_url",
        ),
        (
            login_data(
                "r",
                "https://sts/?Action=CreateUser",
                GET_CALLER_IDENTITY_BODY,
                with_id,
                id,
            ),
            "iam_request_url",
        ),
        (
            login_data(
                "r",
                "https://sts.evil.example/",
                GET_CALLER_IDENTITY_BODY,
                with_id,
                id,
            ),
            "iam_request_url",
        ),
        (
            login_data(
                "r",
                STS,
                GET_CALLER_IDENTITY_BODY,
                &format!("{with_id}, SignedHeaders=host;x-amz-date"),
                id,
            ),
            "iam_request_headers",
        ),
        (
            login_data(
                "r",
                STS,
                GET_CALLER_IDENTITY_BODY,
                "host;x-forwarded-for",
                id,
            ),
            "iam_request_headers",
        ),
        (
            login_data("r", STS, GET_CALLER_IDENTITY_BODY, SIGNED_HEADERS, id),
            "iam_request_headers",
        ),
        (
            login_data("r", STS, GET_CALLER_IDENTITY_BODY, with_id, (id.0, "there")),
            "iam_request_headers",
        ),
        (
            login_data(
                "r",
                STS,
                GET_CALLER_IDENTITY_BODY,
                with_id,
                ("x-amz-date", "twice"),
            ),
            "iam_request_headers",
        ),
        (
            login_data(
                "r",
                STS,
                GET_CALLER_IDENTITY_BODY,
                with_id,
                (id.0, "here\r\nx: y"),
            ),
            "iam_request_headers",
        ),
    ] {
        let result = cluster.log_in(LOGIN, login_body).err().unwrap().to_string();
        assert!(result.starts_with(&format!("{field}: ")), "{result}");
    }
    for host in [
        "evil.example",
        "sts.evil.example",
        "sts.a.b.amazonaws.com",
        "sts..amazonaws.com",
    ] {
        // With no server ID required, the host is the only problem.
        let server = json!({"iam_server_id_header_value": ""});
        cluster.write("auth/aws/config/client", server).unwrap();
        let login_body = login_data(
            "r",
            STS,
            GET_CALLER_IDENTITY_BODY,
            SIGNED_HEADERS,
            ("Host", host),
        );
        let result = cluster.log_in(LOGIN, login_body).err().unwrap().to_string();
        assert!(
            result.contains("the Host header is not an STS endpoint"),
            "{result}"
        );
    }
    let server = json!({"iam_server_id_header_value": "here"});
    cluster.write("auth/aws/config/client", server).unwrap();
    assert!(aws.forwarded.borrow().is_empty());
    let result = cluster.log_in(
        LOGIN,
        login_data("r", STS, GET_CALLER_IDENTITY_BODY, with_id, id),
    );
    assert_eq!(reason(result), "PERMISSION_DENIED");
    let forwarded = aws.forwarded.borrow();
    let headers = forwarded[0].headers.iter();
    let headers: Vec<_> = headers
        .map(|(name, value)| (name.as_str(), value.expose().as_str()))
        .collect();
    let names: Vec<_> = headers.iter().map(|(name, _)| *name).collect();
    let expected = [
        "host",
        "x-amz-date",
        "x-vault-aws-iam-server-id",
        "content-type",
        "authorization",
    ];
    assert_eq!(names, expected);
    assert_eq!(headers[0].1, "sts.us-east-1.amazonaws.com");
}

#[test]
fn role_admits_only_bound_principals() {
    let (mut cluster, aws) = new_cluster();
    let caller = |arn: &str, id: &str| *aws.caller.borrow_mut() = (arn.to_owned(), id.to_owned());
    let role = |arn: &str, resolve: bool| json!({"bound_iam_principal_arn": arn, "resolve_aws_unique_ids": resolve, "policies": "default", "ttl": "1h"});
    let account = "arn:aws:iam::123456789012";
    for (name, arn, resolve) in [
        ("ann", format!("{account}:user/ann"), true),
        ("named", format!("{account}:user/ann"), false),
        ("web", format!("{account}:role/web"), true),
        ("apps", format!("{account}:role/apps/*"), true),
        ("all", format!("{account}:*"), true),
        ("others", "arn:aws:iam::999999999999:*".to_owned(), true),
    ] {
        cluster
            .write(&format!("auth/aws/role/{name}"), role(&arn, resolve))
            .unwrap();
    }
    for invalid_arn in [
        "*",
        "arn:aws:iam::*",
        "arn:aws:iam::1:group/a",
        "arn:aws:iam::1:role/*/a",
    ] {
        let error = cluster
            .write("auth/aws/role/wrong", role(invalid_arn, false))
            .unwrap_err();
        assert!(
            error.to_string().starts_with("bound_iam_principal_arn: "),
            "{error}"
        );
    }
    assert_eq!(
        cluster.read("auth/aws/role/ann").unwrap()["bound_iam_principal_id"],
        json!(["AIDA1"])
    );

    let ann = format!("{account}:user/ann");
    let web = "arn:aws:sts::123456789012:assumed-role/web/i-0";
    for (arn, id, admitted) in [
        (ann.as_str(), "AIDA1", &["ann", "named", "all"][..]),
        // A different user now has the same name.
        (&ann, "AIDA2", &["named", "all"]),
        (web, "AROA1:i-0", &["web", "apps", "all"]),
        ("arn:aws:iam::123456789012:root", "1", &[]),
    ] {
        caller(arn, id);
        for name in ["ann", "named", "web", "apps", "all", "others", "none"] {
            let outcome = reason(cluster.log_in(LOGIN, valid_login(name)));
            let expected = if admitted.contains(&name) {
                "OK"
            } else {
                "PERMISSION_DENIED"
            };
            assert_eq!(outcome, expected, "{arn} {id} {name}");
        }
    }

    // Updating a role does not resolve its ARNs again, so the name's new owner is not admitted and
    // AWS is not called.
    aws.ids.borrow_mut()[0].1 = "AIDA2".to_owned();
    let read = |cluster: &mut TestCluster| {
        let role = cluster.read("auth/aws/role/ann").unwrap();
        role["bound_iam_principal_id"].clone()
    };
    for change in [json!({"ttl": "2h"}), role(&ann, true)] {
        cluster.write("auth/aws/role/ann", change).unwrap();
        assert_eq!(read(&mut cluster), json!(["AIDA1"]));
    }
    for (resolve, ids) in [(false, json!([])), (true, json!(["AIDA2"]))] {
        cluster
            .write("auth/aws/role/ann", role(&ann, resolve))
            .unwrap();
        assert_eq!(read(&mut cluster), ids);
    }
    aws.ids.borrow_mut()[0].1 = "AIDA1".to_owned();
    for resolve in [false, true] {
        let again = role(&ann, resolve);
        cluster.write("auth/aws/role/ann", again).unwrap();
    }
    // A wildcard does not admit a session of a role that has since been recreated.
    caller(web, "AROA2:i-0");
    assert_eq!(
        reason(cluster.log_in(LOGIN, valid_login("apps"))),
        "PERMISSION_DENIED"
    );

    // The role defaults to the principal's name.
    caller(&ann, "AIDA1");
    let token = cluster.log_in(LOGIN, valid_login("")).unwrap();
    let info = &token.info;
    assert_eq!(info.display_name.as_str(), "aws-ann");
    cluster.renew(&token.id).unwrap();
    cluster.delete("auth/aws/role/ann").unwrap();
    assert_eq!(reason(cluster.renew(&token.id)), "NOT_RENEWABLE");
}
