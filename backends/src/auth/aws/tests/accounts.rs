//! Tests of logins from other AWS accounts, and from newer SDKs.

use tenure_core::request_error::RequestError;

use super::*;

const STS_ROLE: &str = "auth/aws/config/sts/999999999999";
const LOOKUP_ROLE: &str = "arn:aws:iam::999999999999:role/lookup";

/// Returns a cluster whose caller is the role `/jobs/batch` of the other account.
fn with_foreign_caller() -> TestCluster {
    let (cluster, aws) = new_cluster();
    let arn = format!("arn:aws:iam::{OTHER_ACCOUNT}:role/jobs/batch");
    aws.ids.borrow_mut().push((arn, "AROA9".to_owned()));
    let session = format!("arn:aws:sts::{OTHER_ACCOUNT}:assumed-role/batch/i-0");
    *aws.caller.borrow_mut() = (session, "AROA9:i-0".to_owned());
    cluster
}

fn bind(cluster: &mut TestCluster, name: &str, resource: &str) -> Result<(), RequestError> {
    let role =
        json!({"bound_iam_principal_arn": format!("arn:aws:iam::{OTHER_ACCOUNT}:{resource}")});
    cluster
        .write(&format!("auth/aws/role/{name}"), role)
        .map(drop)
}

#[test]
fn a_wildcard_for_every_role_needs_no_access_to_the_account() {
    let mut cluster = with_foreign_caller();
    for (resource, expected) in [
        ("role/*", "OK"),
        ("*", "OK"),
        ("user/*", "PERMISSION_DENIED"),
        ("role/jobs/*", "PERMISSION_DENIED"),
    ] {
        bind(&mut cluster, "r", resource).unwrap();
        assert_eq!(
            reason(cluster.log_in(LOGIN, valid_login("r"))),
            expected,
            "{resource}"
        );
    }
}

#[test]
fn a_deleted_role_cannot_renew_if_its_account_is_accessible() {
    for (account, has_sts_role, resolve, expected) in [
        ("123456789012", false, true, "NOT_RENEWABLE"),
        ("123456789012", false, false, "OK"),
        (OTHER_ACCOUNT, true, true, "NOT_RENEWABLE"),
        (OTHER_ACCOUNT, false, true, "OK"),
    ] {
        let (mut cluster, aws) = new_cluster();
        if has_sts_role {
            let config = json!({"sts_role": LOOKUP_ROLE, "external_id": "shared"});
            cluster.write(STS_ROLE, config).unwrap();
        }
        let roles = format!("arn:aws:iam::{account}:role");
        let role = json!({
            "bound_iam_principal_arn": format!("{roles}/*"),
            "resolve_aws_unique_ids": resolve,
        });
        cluster.write("auth/aws/role/r", role).unwrap();
        *aws.ids.borrow_mut() = vec![(format!("{roles}/batch"), "AROA9".to_owned())];
        let session = format!("arn:aws:sts::{account}:assumed-role/batch/i-0");
        *aws.caller.borrow_mut() = (session, "AROA9:i-0".to_owned());
        let token = cluster.log_in(LOGIN, valid_login("r")).unwrap();
        cluster.renew(&token.id).unwrap();

        aws.ids.borrow_mut()[0].1 = "RECREATED".to_owned();
        assert_eq!(reason(cluster.renew(&token.id)), expected, "{account}");
        aws.ids.borrow_mut().clear();
        assert_eq!(reason(cluster.renew(&token.id)), expected, "{account}");
    }
}

#[test]
fn a_failed_lookup_is_ignored_only_for_an_account_known_to_be_inaccessible() {
    for (account, denied, expected) in [
        ("123456789012", vec!["GetRole"], "SYSTEM_UNREACHABLE"),
        ("123456789012", vec!["GetCallerIdentity"], "OK"),
        (OTHER_ACCOUNT, vec!["GetRole"], "OK"),
        (
            OTHER_ACCOUNT,
            vec!["GetCallerIdentity"],
            "SYSTEM_UNREACHABLE",
        ),
    ] {
        let (mut cluster, aws) = new_cluster();
        let role = json!({"bound_iam_principal_arn": format!("arn:aws:iam::{account}:*")});
        cluster.write("auth/aws/role/r", role).unwrap();
        let session = format!("arn:aws:sts::{account}:assumed-role/web/i-0");
        *aws.caller.borrow_mut() = (session, "AROA1:i-0".to_owned());
        *aws.denied.borrow_mut() = denied;
        let outcome = reason(cluster.log_in(LOGIN, valid_login("r")));
        assert_eq!(outcome, expected, "{account}");
    }
}

#[test]
fn principals_of_other_accounts_are_looked_up_through_a_role() {
    let mut cluster = with_foreign_caller();
    let error = bind(&mut cluster, "exact", "role/batch").unwrap_err();
    assert!(error.to_string().contains("config/sts"), "{error}");
    let config = json!({"sts_role": LOOKUP_ROLE, "external_id": "shared"});
    cluster.write(STS_ROLE, config.clone()).unwrap();
    assert_eq!(cluster.read(STS_ROLE).unwrap(), config);
    assert_eq!(
        cluster.list("auth/aws/config/sts").unwrap(),
        [OTHER_ACCOUNT]
    );
    for (name, resource, expected) in [
        ("exact", "role/batch", "OK"),
        ("path", "role/jobs/*", "OK"),
        ("other", "role/apps/*", "PERMISSION_DENIED"),
    ] {
        bind(&mut cluster, name, resource).unwrap();
        assert_eq!(
            reason(cluster.log_in(LOGIN, valid_login(name))),
            expected,
            "{name}"
        );
    }

    // If Tenure may not assume the role, the caller's credentials are not at fault.
    cluster
        .write(STS_ROLE, json!({"external_id": "wrong"}))
        .unwrap();
    let error = cluster.log_in(LOGIN, valid_login("path")).err().unwrap();
    assert_eq!(error.reason, "SYSTEM_UNREACHABLE");
    assert!(!error.to_string().contains("internal details"), "{error}");

    cluster.delete(STS_ROLE).unwrap();
    assert_eq!(
        reason(cluster.log_in(LOGIN, valid_login("path"))),
        "PERMISSION_DENIED"
    );
    assert_eq!(reason(cluster.log_in(LOGIN, valid_login("exact"))), "OK");
}

#[test]
fn only_logins_and_renewals_use_the_cache_and_only_until_the_configuration_changes() {
    let (mut cluster, aws) = new_cluster();
    let account = "arn:aws:iam::123456789012";
    let arns = [
        format!("{account}:user/ann"),
        format!("{account}:role/apps/*"),
    ];
    let role = json!({"bound_iam_principal_arn": arns});
    cluster.write("auth/aws/role/r", role).unwrap();
    let last_key = || aws.cache_keys.borrow_mut().pop().unwrap();
    assert!(last_key().is_none());

    let session = "arn:aws:sts::123456789012:assumed-role/web/i-0";
    *aws.caller.borrow_mut() = (session.to_owned(), "AROA1:i-0".to_owned());
    let token = cluster.log_in(LOGIN, valid_login("r")).unwrap();
    let mut key = last_key().unwrap();
    assert_eq!(key.unique_id, "AROA1");
    cluster.renew(&token.id).unwrap();
    assert!(last_key().unwrap() == key);

    let sts_role = json!({"sts_role": format!("{account}:role/lookup")});
    for (path, data) in [
        ("auth/aws/config/client", json!({})),
        ("auth/aws/config/client", json!({})),
        ("auth/aws/config/sts/123456789012", sts_role),
    ] {
        cluster.write(path, data).unwrap();
        let _ = cluster.renew(&token.id);
        let previous = std::mem::replace(&mut key, last_key().unwrap());
        assert!(previous != key, "{path}");
    }
}

#[test]
fn sts_role_must_be_in_its_account() {
    let mut cluster = with_foreign_caller();
    for arn in [
        "",
        "arn:aws:iam::123456789012:role/a",
        "arn:aws:iam::999999999999:user/a",
    ] {
        let error = cluster
            .write(STS_ROLE, json!({"sts_role": arn}))
            .unwrap_err();
        assert!(error.to_string().starts_with("sts_role: "), "{error}");
    }
    assert!(!cluster.exists(STS_ROLE));
}

#[test]
fn sdk_headers_fips_hosts_and_configured_headers_are_accepted() {
    let mut cluster = with_foreign_caller();
    bind(&mut cluster, "r", "*").unwrap();
    let config = json!({"allowed_sts_header_values": ["X-Amz-Own"], "endpoint": "ec2.test"});
    cluster
        .write("auth/aws/config/client", config.clone())
        .unwrap();
    let stored = cluster.read("auth/aws/config/client").unwrap();
    for name in ["allowed_sts_header_values", "endpoint"] {
        assert_eq!(stored[name], config[name]);
    }
    let login = login_data(
        "r",
        "https://sts-fips.us-east-1.api.aws/",
        GET_CALLER_IDENTITY_BODY,
        "amz-sdk-invocation-id;amz-sdk-request;host;x-amz-date;x-amz-own",
        ("Amz-Sdk-Request", "attempt=1"),
    );
    assert_eq!(reason(cluster.log_in(LOGIN, login)), "OK");
}
