//! Tests of AWS engine roles, planned actions and root key rotation. `tests/e2e/engines/aws` tests against
//! moto, which verifies signatures and policies.

use std::{cell::RefCell, rc::Rc};

use tenure_core::{
    request_error::RequestError,
    state::{Credentials, Leases},
    token::Plan,
    types::{Secret, Ttl},
};

mod replaced_key;
mod session_expiry;

use super::*;
use crate::{
    CredentialRevocation, Reply,
    aws::{AwsCall, AwsOperation, AwsOutcome, AwsValues},
    credential_revocation,
    follow_up::{CreateCredential, FollowUp},
    testing::*,
};

fn success(pairs: &[(&str, &str)]) -> AwsOutcome {
    let pairs = pairs.iter();
    let pairs = pairs.map(|(name, value)| ((*name).to_owned(), Secret::new((*value).to_owned())));
    AwsOutcome::Done(AwsValues::new(pairs.collect()))
}

fn rejection(code: &str) -> AwsOutcome {
    AwsOutcome::Refused {
        code: code.to_owned(),
        message: "no".to_owned(),
    }
}

/// The start time of a test cluster.
const NOW: &str = "2023-11-14T22:13:20Z";

/// A mock IAM user. Any of its keys can list, create and delete keys.
#[derive(Clone, Default)]
struct MockIamUser {
    keys: Rc<RefCell<Vec<String>>>,
    created_count: Rc<RefCell<u32>>,
    /// Simulates a node crash after the key is created but before the response arrives.
    crashes: Rc<RefCell<bool>>,
    /// Makes AWS reject key creation.
    rejects_create: Rc<RefCell<bool>>,
}

impl MockIamUser {
    fn respond(&self, call: &AwsCall) -> AwsOutcome {
        let caller = call.account.keys.as_ref().map(|keys| keys.id.clone());
        let mut keys = self.keys.borrow_mut();
        if !caller.is_some_and(|caller| keys.contains(&caller)) {
            return rejection("InvalidClientTokenId");
        }
        let AwsOperation::Action(action) = &call.operation else {
            return success(&[]);
        };
        match action.name {
            "ListAccessKeys" => {
                // Keys that the mock did not create have an old creation date.
                let date = |key: &String| {
                    if key.starts_with('K') && key != "K0" {
                        NOW
                    } else {
                        "2001-01-01T00:00:00Z"
                    }
                };
                let ids = keys.iter();
                let ids =
                    ids.flat_map(|key| [("AccessKeyId", key.as_str()), ("CreateDate", date(key))]);
                success(
                    &[("UserName", "tenure")]
                        .into_iter()
                        .chain(ids)
                        .collect::<Vec<_>>(),
                )
            }
            "GetCallerIdentity" => success(&[("Account", "1")]),
            "CreateAccessKey" if *self.rejects_create.borrow() => rejection("AccessDenied"),
            "CreateAccessKey" if keys.len() == 2 => rejection("LimitExceeded"),
            "CreateAccessKey" => {
                *self.created_count.borrow_mut() += 1;
                let id = format!("K{}", self.created_count.borrow());
                keys.push(id.clone());
                if self.crashes.replace(false) {
                    AwsOutcome::Unreachable("the node died".to_owned())
                } else {
                    success(&[("AccessKeyId", &id), ("SecretAccessKey", "drawn")])
                }
            }
            "DeleteAccessKey" => {
                let (_, id) = action.parameters.last().unwrap();
                keys.retain(|key| key != id);
                success(&[])
            }
            other => panic!("unexpected AWS action {other}"),
        }
    }
}

fn aws_cluster() -> (TestCluster, MockIamUser) {
    let (mut cluster, user) = (TestCluster::new(1), MockIamUser::default());
    user.keys.borrow_mut().push("K0".to_owned());
    let mock = user.clone();
    cluster.aws = Box::new(move |call| mock.respond(call));
    cluster.mount("aws", &BACKEND);
    let root = json!({"access_key": "K0", "secret_key": "canary", "region": "eu-west-1"});
    cluster.write("aws/config/root", root).unwrap();
    (cluster, user)
}

#[test]
fn config_read_omits_secret_key() {
    let (mut cluster, _) = aws_cluster();
    let data = cluster.read("aws/config/root").unwrap();
    assert_eq!(
        (&data["access_key"], &data["max_retries"]),
        (&json!("K0"), &json!(-1))
    );
    assert!(!data.to_string().contains("canary"), "{data}");
    for (change, field) in [
        (json!({"access_key": "K1"}), "secret_key"),
        (json!({"access_key": "", "secret_key": "s"}), "access_key"),
        (json!({"region": "eu/west"}), "region"),
        (json!({"iam_endpoint": "ftp://x"}), "iam_endpoint"),
        (json!({"sts_endpoint": "https://a@b/"}), "sts_endpoint"),
        (json!({"max_retries": -2}), "max_retries"),
        (json!({"username_template": "same"}), "username_template"),
    ] {
        let error = cluster.write("aws/config/root", change).unwrap_err();
        assert!(
            error.to_string().starts_with(&format!("{field}: ")),
            "{error}"
        );
    }
    for (given, stored) in [
        ("localhost", "localhost"),
        ("https://a/", "https://a/"),
        ("", ""),
    ] {
        let change = json!({"iam_endpoint": given, "max_retries": 20});
        cluster.write("aws/config/root", change).unwrap();
        assert_eq!(
            cluster.read("aws/config/root").unwrap()["iam_endpoint"],
            stored
        );
    }
    let data = cluster.read("aws/config/root").unwrap();
    assert_eq!(
        (&data["access_key"], &data["max_retries"]),
        (&json!("K0"), &json!(20))
    );
    cluster
        .write(
            "aws/config/lease",
            json!({"lease": "1h", "lease_max": "24h"}),
        )
        .unwrap();
    let lease = cluster.read("aws/config/lease").unwrap();
    assert_eq!(lease, json!({"lease": "1h0m0s", "lease_max": "24h0m0s"}));
}

#[test]
fn role_rejects_invalid_field_combinations() {
    let (mut cluster, _) = aws_cluster();
    for (role, field) in [
        (json!({}), "credential_type"),
        (
            json!({"credential_type": "iam_user", "role_arns": "a"}),
            "role_arns",
        ),
        (
            json!({"credential_type": "iam_user", "user_path": "a"}),
            "user_path",
        ),
        (
            json!({"credential_type": "iam_user", "policy_document": "{"}),
            "policy_document",
        ),
        (json!({"credential_type": "assumed_role"}), "role_arns"),
        (
            json!({"credential_type": "federation_token"}),
            "policy_arns",
        ),
        (
            json!({"credential_type": "session_token", "iam_groups": "a"}),
            "iam_groups",
        ),
    ] {
        let error = cluster.write("aws/roles/r", role).unwrap_err();
        assert!(
            error.to_string().starts_with(&format!("{field}: ")),
            "{error}"
        );
    }
    let role = json!({
        "credential_type": "iam_user",
        "policy_arns": "a,b",
        "iam_tags": ["team=shop", "x="],
        "policy_document": "{ \"a\": 1 }",
    });
    cluster.write("aws/roles/r", role).unwrap();
    let data = cluster.read("aws/roles/r").unwrap();
    assert_eq!(data["policy_arns"], json!(["a", "b"]));
    assert_eq!(data["iam_tags"], json!({"team": "shop", "x": ""}));
    assert_eq!(data["policy_document"], r#"{"a":1}"#);
    assert_eq!(cluster.list("aws/roles").unwrap(), ["r"]);
}

#[test]
fn max_sts_ttl_caps_the_lease_of_an_iam_user() {
    let (mut cluster, _) = aws_cluster();
    let role =
        br#"{"credential_type": "iam_user", "default_sts_ttl": "15m", "max_sts_ttl": "30m"}"#;
    let written = cluster.request("aws/roles/app", TestRequest::from_verb(Verb::Write, role));
    assert_eq!(written.unwrap().warnings.len(), 2);
    for (limit, expected) in [("24h", 1_800), ("20m", 1_200)] {
        let lease = json!({"lease": limit, "lease_max": limit});
        cluster.write("aws/config/lease", lease).unwrap();
        let lease = issue_user(&mut cluster).0.lease.unwrap();
        assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(expected));
    }
}

#[test]
fn a_renewal_uses_the_current_lease_settings_and_role() {
    let (mut cluster, _) = aws_cluster();
    let set_limit = |cluster: &mut TestCluster, limit| {
        let lease = json!({"lease": "20m", "lease_max": limit});
        cluster.write("aws/config/lease", lease).unwrap();
    };
    cluster
        .write("aws/roles/app", json!({"credential_type": "iam_user"}))
        .unwrap();
    set_limit(&mut cluster, "2h");
    issue_user(&mut cluster);
    cluster.confirm_credential();

    set_limit(&mut cluster, "3h");
    assert_eq!(cluster.renew_lease("720h").unwrap(), 10_800);

    let role = json!({"credential_type": "iam_user", "max_sts_ttl": "30m"});
    cluster.write("aws/roles/app", role).unwrap();
    assert_eq!(cluster.renew_lease("720h").unwrap(), 1_800);

    cluster.delete("aws/roles/app").unwrap();
    assert_eq!(cluster.renew_lease("720h").unwrap(), 7_200);

    set_limit(&mut cluster, "1h");
    assert_eq!(cluster.renew_lease("720h").unwrap(), 3_600);
}

/// Plans a read of `aws/creds/app`.
fn issue_user(cluster: &mut TestCluster) -> (Reply, Option<FollowUp>) {
    let (root, follow_up) = (cluster.root.clone(), RefCell::new(None));
    let reply = cluster.execute(|context, random, calls| {
        let caller = tenure_core::token::identify(context, &root)?;
        let target = crate::Target::find(context, &caller, "aws/creds/app", Verb::Read, &[])?;
        let permit =
            tenure_core::token::authorize_with(context, &caller, target.action(), &target)?;
        let planned = target.run(&permit, Default::default(), random, calls)?;
        assert!(planned.after_commit.completes_response());
        *follow_up.borrow_mut() = planned.after_commit.follow_up;
        Ok(Plan {
            txn: planned.txn,
            response: planned.reply,
        })
    });
    (reply.unwrap(), follow_up.take())
}

/// Checks the planned actions: the access key is created last and goes into the response.
#[test]
fn iam_user_is_issued_with_lease() {
    let (mut cluster, _) = aws_cluster();
    cluster
        .write(
            "aws/config/lease",
            json!({"lease": "1h", "lease_max": "24h"}),
        )
        .unwrap();
    let role = json!({
        "credential_type": "iam_user",
        "policy_arns": "arn:a",
        "policy_document": "{}",
        "iam_groups": "g",
        "iam_tags": {"team": "shop"},
        "user_path": "/apps/",
        "permissions_boundary_arn": "arn:b",
    });
    cluster.write("aws/roles/app", role).unwrap();
    let (reply, follow_up) = issue_user(&mut cluster);
    let lease = reply.lease.unwrap();
    assert!(
        lease.id.text().starts_with("aws/creds/app/"),
        "{}",
        lease.id.text()
    );
    assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(3_600));
    let Some(FollowUp::Issue(issue)) = follow_up else {
        panic!("expected a credential follow-up");
    };
    let CreateCredential::Aws(steps) = issue.create else {
        panic!("expected AWS actions");
    };
    let actions: Vec<_> = steps.actions.iter().map(|action| action.name).collect();
    let expected = [
        "CreateUser",
        "AttachUserPolicy",
        "PutUserPolicy",
        "AddUserToGroup",
        "CreateAccessKey",
    ];
    assert_eq!(actions, expected);
    let (_, name) = &steps.actions[0].parameters[0];
    assert!(
        name.starts_with("vault-root-app-") && name.len() <= 64,
        "{name}"
    );
    let AwsOutcome::Done(keys) = success(&[("AccessKeyId", "A"), ("SecretAccessKey", "S")]) else {
        panic!();
    };
    let data: Value = serde_json::from_str(&(steps.to_json)(&keys).unwrap()).unwrap();
    assert_eq!(
        data,
        json!({"access_key": "A", "secret_key": "S", "security_token": null, "session_token": null})
    );

    // The root key can be replaced even if the old one no longer works, but not with a key from
    // another account.
    for (account, expected) in [("2", "INVALID_ARGUMENT"), ("1", "OK")] {
        cluster.aws = Box::new(move |call| match &call.account.keys {
            Some(keys) if keys.id == "K9" => success(&[("Account", account)]),
            _ => rejection("InvalidClientTokenId"),
        });
        let other = json!({"access_key": "K9", "secret_key": "s"});
        assert_eq!(reason(cluster.write("aws/config/root", other)), expected);
    }

    // Revocation does not need the role. "Not found" counts as deleted only after the propagation
    // delay.
    cluster.delete("aws/roles/app").unwrap();
    let record = cluster.rows::<Credentials>()[0].value.clone();
    for (elapsed_seconds, missing_means_deleted) in [(0, false), (400, true)] {
        cluster.advance_seconds(elapsed_seconds);
        let revocation = cluster.commit(|context, _| {
            let txn = Default::default();
            Ok::<_, RequestError>(Plan {
                txn,
                response: credential_revocation(context, &record)?,
            })
        });
        let Ok(CredentialRevocation::Aws(user)) = revocation else {
            panic!("expected an AWS revocation");
        };
        assert_eq!(
            (&user.name, user.missing_means_deleted),
            (name, missing_means_deleted)
        );
        assert_eq!(user.account_id, "1");
    }
}

#[test]
fn temporary_credentials_take_one_sts_call() {
    let (mut cluster, _) = aws_cluster();
    let requests = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&requests);
    cluster.aws = Box::new(move |call| {
        if let AwsOperation::Action(action) = &call.operation {
            seen.borrow_mut()
                .push((action.name, action.parameters.clone()));
        }
        success(&[
            ("AccessKeyId", "A"),
            ("SecretAccessKey", "S"),
            ("SessionToken", "T"),
            ("Expiration", "2023-11-15T00:13:20Z"),
        ])
    });
    let role =
        json!({"credential_type": "assumed_role", "role_arns": "arn:x,arn:y", "max_sts_ttl": "2h"});
    cluster.write("aws/roles/r", role).unwrap();
    let read_sts = |cluster: &mut TestCluster, data: Value| -> Result<Reply, RequestError> {
        cluster.read_with("aws/sts/r", data)
    };
    for invalid in [
        json!({}),
        json!({"role_arn": "arn:z"}),
        json!({"role_arn": "arn:x", "role_session_name": "ä"}),
        json!({"role_arn": "arn:x", "role_session_name": "a*b"}),
    ] {
        assert_eq!(reason(read_sts(&mut cluster, invalid)), "INVALID_ARGUMENT");
    }
    assert!(requests.borrow().is_empty());
    let reply = read_sts(
        &mut cluster,
        json!({"role_arn": "arn:x", "ttl": "3h", "role_session_name": "acme/shop:main"}),
    )
    .unwrap();
    let lease = reply.lease.clone().unwrap();
    assert!(lease.id.text().starts_with("aws/sts/r/") && !lease.renewable);
    assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(7_200));
    let keys = reply_json(reply);
    assert_eq!(
        (&keys["security_token"], &keys["ttl"]),
        (&json!("T"), &json!(7_200))
    );
    let requests = requests.borrow();
    let (name, parameters) = &requests[0];
    assert_eq!((requests.len(), *name), (1, "AssumeRole"));
    assert!(parameters.contains(&("DurationSeconds".to_owned(), "7200".to_owned())));
    assert!(parameters.iter().all(|(_, value)| !value.contains("acme/")));
    // Temporary credentials need no revocation, so there is no credential record.
    assert_eq!(
        (
            cluster.rows::<Leases>().len(),
            cluster.rows::<Credentials>().len()
        ),
        (1, 0)
    );
}

fn rotate(cluster: &mut TestCluster) -> Result<Value, RequestError> {
    cluster.write("aws/config/rotate-root", json!({}))
}

#[test]
fn root_key_rotation_replaces_and_deletes_old_key() {
    let (mut cluster, user) = aws_cluster();
    assert_eq!(rotate(&mut cluster).unwrap(), json!({"access_key": "K1"}));
    // The old key is deleted by the periodic task or by the next rotation.
    assert_eq!(*user.keys.borrow(), ["K0", "K1"]);
    cluster.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K1"]);
    rotate(&mut cluster).unwrap();
    rotate(&mut cluster).unwrap();
    cluster.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K3"]);
    // A key that someone else created is never deleted.
    user.keys.borrow_mut().push("other".to_owned());
    assert_eq!(reason(rotate(&mut cluster)), "INVALID_ARGUMENT");
    cluster.advance_seconds(1_000);
    cluster.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K3", "other"]);
}

/// Without the intent record, the next rotation would mistake the orphaned key for someone else's.
#[test]
fn crash_during_rotation_leaks_no_key() {
    for tidied in [false, true] {
        let (mut cluster, user) = aws_cluster();
        user.crashes.replace(true);
        assert_eq!(reason(rotate(&mut cluster)), "SYSTEM_UNREACHABLE");
        // The new key's secret is lost, and the old key still works.
        assert_eq!(*user.keys.borrow(), ["K0", "K1"]);
        assert_eq!(cluster.read("aws/config/root").unwrap()["access_key"], "K0");
        cluster.run_periodic("aws");
        assert_eq!(
            *user.keys.borrow(),
            ["K0", "K1"],
            "the rotation may still be in progress"
        );
        if tidied {
            cluster.advance_seconds(301);
            cluster.run_periodic("aws");
            assert_eq!(*user.keys.borrow(), ["K0"]);
        }
        assert_eq!(rotate(&mut cluster).unwrap(), json!({"access_key": "K2"}));
        cluster.run_periodic("aws");
        assert_eq!(*user.keys.borrow(), ["K2"]);
    }
}

/// After a failed rotation, a key that someone else created must not be treated as orphaned.
#[test]
fn failed_rotation_deletes_no_unrelated_key() {
    let (mut cluster, user) = aws_cluster();
    user.rejects_create.replace(true);
    assert_eq!(reason(rotate(&mut cluster)), "SYSTEM_REFUSED");
    user.rejects_create.replace(false);
    user.keys.borrow_mut().push("other".to_owned());
    assert_eq!(reason(rotate(&mut cluster)), "INVALID_ARGUMENT");
    cluster.advance_seconds(301);
    cluster.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K0", "other"]);
}

#[test]
fn ttls_below_the_sts_minimum_are_rejected() {
    let (mut cluster, _) = aws_cluster();
    for field in ["default_sts_ttl", "max_sts_ttl"] {
        let role = json!({"credential_type": "session_token", field: 899});
        let error = cluster.write("aws/roles/short", role).unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with(&format!("{field}: must be at least 900")),
            "{error}"
        );
    }
    let role = json!({"credential_type": "session_token", "max_sts_ttl": 900});
    cluster.write("aws/roles/short", role).unwrap();
    let error = cluster
        .write("aws/sts/short", json!({"ttl": 899}))
        .unwrap_err();
    assert!(
        error.to_string().starts_with("ttl: STS requires"),
        "{error}"
    );
}

/// The template yields an invalid name for any other type.
#[test]
fn templates_get_the_same_types_as_in_vault() {
    let (mut cluster, _) = aws_cluster();
    let template = r#"{{ if eq .Type "IAM" }}a{{ else if eq .Type "STS" }}b{{ else }}!{{ end }}{{ random 20 }}"#;
    let config = json!({"username_template": template});
    cluster.write("aws/config/root", config).unwrap();
    assert_eq!(
        cluster.read("aws/config/root").unwrap()["username_template"],
        template
    );
}

#[test]
fn settings_read_back_as_written() {
    let config = json!({"sts_endpoint": "sts.test", "sts_fallback_regions": ["b", "a"]});
    let (mut cluster, _) = aws_cluster();
    cluster.write("aws/config/root", config).unwrap();

    let data = cluster.read("aws/config/root").unwrap();
    assert_eq!(data["sts_endpoint"], "sts.test");
    assert_eq!(data["sts_fallback_regions"], json!(["b", "a"]));
}
