//! Tests of AWS engine roles, planned actions and root key rotation. `tests/e2e/aws` tests against
//! moto, which verifies signatures and policies.

use std::{cell::RefCell, rc::Rc};

use tenure_core::{
    refusal::Refusal,
    state::{Credentials, Leases},
    token::Plan,
    types::{Secret, Ttl},
};

use super::*;
use crate::{
    EndedCredential, Reply,
    aws::{AwsAnswer, AwsCall, AwsQuestion, AwsValues},
    end_of,
    follow_up::{FollowUp, Making},
    testing::*,
};

fn values(pairs: &[(&str, &str)]) -> AwsAnswer {
    let pairs = pairs.iter();
    let pairs = pairs.map(|(name, value)| ((*name).to_owned(), Secret::new((*value).to_owned())));
    AwsAnswer::Done(AwsValues::new(pairs.collect()))
}

fn refused(code: &str) -> AwsAnswer {
    AwsAnswer::Refused {
        code: code.to_owned(),
        message: "no".to_owned(),
    }
}

/// The start time of a test cluster.
const NOW: &str = "2023-11-14T22:13:20Z";

/// A mock IAM user. Any of its keys can list, create and delete keys.
#[derive(Clone, Default)]
struct User {
    keys: Rc<RefCell<Vec<String>>>,
    made: Rc<RefCell<u32>>,
    /// Simulates a node crash after the key is created but before the response arrives.
    dies: Rc<RefCell<bool>>,
    /// Makes AWS reject key creation.
    refuses: Rc<RefCell<bool>>,
}

impl User {
    fn answer(&self, call: &AwsCall) -> AwsAnswer {
        let caller = call.account.keys.as_ref().map(|keys| keys.id.clone());
        let mut keys = self.keys.borrow_mut();
        if !caller.is_some_and(|caller| keys.contains(&caller)) {
            return refused("InvalidClientTokenId");
        }
        let AwsQuestion::Action(action) = &call.asked else {
            return values(&[]);
        };
        match action.name {
            "ListAccessKeys" => {
                // Keys that the mock did not create have an old creation date.
                let date = |key: &String| match key.starts_with('K') && key != "K0" {
                    true => NOW,
                    false => "2001-01-01T00:00:00Z",
                };
                let ids = keys.iter();
                let ids =
                    ids.flat_map(|key| [("AccessKeyId", key.as_str()), ("CreateDate", date(key))]);
                values(
                    &[("UserName", "tenure")]
                        .into_iter()
                        .chain(ids)
                        .collect::<Vec<_>>(),
                )
            }
            "GetCallerIdentity" => values(&[("Account", "1")]),
            "CreateAccessKey" if *self.refuses.borrow() => refused("AccessDenied"),
            "CreateAccessKey" if keys.len() == 2 => refused("LimitExceeded"),
            "CreateAccessKey" => {
                *self.made.borrow_mut() += 1;
                let id = format!("K{}", self.made.borrow());
                keys.push(id.clone());
                match self.dies.replace(false) {
                    true => AwsAnswer::Unreachable("the node died".to_owned()),
                    false => values(&[("AccessKeyId", &id), ("SecretAccessKey", "drawn")]),
                }
            }
            "DeleteAccessKey" => {
                let (_, id) = action.parameters.last().unwrap();
                keys.retain(|key| key != id);
                values(&[])
            }
            other => panic!("{other}"),
        }
    }
}

fn world() -> (TestCluster, User) {
    let (mut world, user) = (TestCluster::new(1), User::default());
    user.keys.borrow_mut().push("K0".to_owned());
    let answering = user.clone();
    world.aws = Box::new(move |call| answering.answer(call));
    world.mount("aws", &BACKEND);
    let root = json!({"access_key": "K0", "secret_key": "canary", "region": "eu-west-1"});
    world.write("aws/config/root", root).unwrap();
    (world, user)
}

#[test]
fn the_configuration_is_shown_without_its_secret() {
    let (mut world, _) = world();
    let shown = world.read("aws/config/root").unwrap();
    assert_eq!(
        (&shown["access_key"], &shown["max_retries"]),
        (&json!("K0"), &json!(-1))
    );
    assert!(!shown.to_string().contains("canary"), "{shown}");
    for (change, field) in [
        (json!({"access_key": "K1"}), "secret_key"),
        (json!({"access_key": "", "secret_key": "s"}), "access_key"),
        (json!({"region": "eu/west"}), "region"),
        (json!({"iam_endpoint": "ftp://x"}), "iam_endpoint"),
        (json!({"sts_endpoint": "https://a@b/"}), "sts_endpoint"),
        (json!({"max_retries": 100}), "max_retries"),
        (json!({"username_template": "same"}), "username_template"),
    ] {
        let refused = world.write("aws/config/root", change).unwrap_err();
        assert!(
            refused.to_string().starts_with(&format!("{field}: ")),
            "{refused}"
        );
    }
    for (given, kept) in [("localhost", "https://localhost"), ("", "")] {
        let change = json!({"iam_endpoint": given, "max_retries": 1});
        world.write("aws/config/root", change).unwrap();
        assert_eq!(world.read("aws/config/root").unwrap()["iam_endpoint"], kept);
    }
    let shown = world.read("aws/config/root").unwrap();
    assert_eq!(
        (&shown["access_key"], &shown["max_retries"]),
        (&json!("K0"), &json!(1))
    );
    world
        .write(
            "aws/config/lease",
            json!({"lease": "1h", "lease_max": "24h"}),
        )
        .unwrap();
    let lease = world.read("aws/config/lease").unwrap();
    assert_eq!(lease, json!({"lease": "1h0m0s", "lease_max": "24h0m0s"}));
}

#[test]
fn a_role_holds_what_goes_together() {
    let (mut world, _) = world();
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
        let refused = world.write("aws/roles/r", role).unwrap_err();
        assert!(
            refused.to_string().starts_with(&format!("{field}: ")),
            "{refused}"
        );
    }
    let role = json!({
        "credential_type": "iam_user",
        "policy_arns": "a,b",
        "iam_tags": ["team=shop", "x="],
        "policy_document": "{ \"a\": 1 }",
    });
    world.write("aws/roles/r", role).unwrap();
    let shown = world.read("aws/roles/r").unwrap();
    assert_eq!(shown["policy_arns"], json!(["a", "b"]));
    assert_eq!(shown["iam_tags"], json!({"team": "shop", "x": ""}));
    assert_eq!(shown["policy_document"], r#"{"a":1}"#);
    assert_eq!(world.list("aws/roles").unwrap(), ["r"]);
}

/// Checks the planned actions: the access key is created last and goes into the response.
#[test]
fn a_user_is_made_on_a_lease() {
    let (mut world, _) = world();
    world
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
    world.write("aws/roles/app", role).unwrap();
    let (root, follow_up) = (world.root.clone(), RefCell::new(None));
    let reply = world.answering(|context, random, answers| {
        let caller = tenure_core::token::identify(context, &root)?;
        let target = crate::Target::find(context, &caller, "aws/creds/app", Verb::Read, &[])?;
        let permit =
            tenure_core::token::authorize_with(context, &caller, target.action(), &target)?;
        let planned = target.run(&permit, Default::default(), random, answers)?;
        assert!(answers.is_completed_later());
        *follow_up.borrow_mut() = answers.take_follow_up();
        Ok(Plan {
            txn: planned.txn,
            response: planned.reply,
        })
    });
    let lease = reply.unwrap().lease.unwrap();
    assert!(
        lease.id.text().starts_with("aws/creds/app/"),
        "{}",
        lease.id.text()
    );
    assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(3_600));
    let Some(FollowUp::Issue(issue)) = follow_up.take() else {
        panic!("expected a credential follow-up");
    };
    let Making::Aws(making) = issue.making else {
        panic!("expected AWS actions");
    };
    let actions: Vec<_> = making.actions.iter().map(|action| action.name).collect();
    let wanted = [
        "CreateUser",
        "AttachUserPolicy",
        "PutUserPolicy",
        "AddUserToGroup",
        "CreateAccessKey",
    ];
    assert_eq!(actions, wanted);
    let (_, name) = &making.actions[0].parameters[0];
    assert!(
        name.starts_with("vault-root-app-") && name.len() <= 64,
        "{name}"
    );
    let AwsAnswer::Done(keys) = values(&[("AccessKeyId", "A"), ("SecretAccessKey", "S")]) else {
        panic!();
    };
    let shown: Value = serde_json::from_str(&(making.shown)(&keys).unwrap()).unwrap();
    assert_eq!(
        shown,
        json!({"access_key": "A", "secret_key": "S", "security_token": null})
    );

    // The root key can be replaced even if the old one no longer works, but not with a key from
    // another account.
    for (account, wanted) in [("2", "INVALID_ARGUMENT"), ("1", "OK")] {
        world.aws = Box::new(move |call| match &call.account.keys {
            Some(keys) if keys.id == "K9" => values(&[("Account", account)]),
            _ => refused("InvalidClientTokenId"),
        });
        let other = json!({"access_key": "K9", "secret_key": "s"});
        assert_eq!(reason(world.write("aws/config/root", other)), wanted);
    }

    // Revocation does not need the role. "Not found" counts as deleted only after the propagation
    // delay.
    world.delete("aws/roles/app").unwrap();
    let record = world.rows::<Credentials>()[0].value.clone();
    for (later, missing_is_gone) in [(0, false), (400, true)] {
        world.pass(later);
        let ended = world.commit(|context, _| {
            let txn = Default::default();
            Ok::<_, Refusal>(Plan {
                txn,
                response: end_of(context, &record)?,
            })
        });
        let Ok(EndedCredential::Aws(user)) = ended else {
            panic!("expected an AWS revocation");
        };
        assert_eq!((&user.name, user.missing_is_gone), (name, missing_is_gone));
        assert_eq!(user.made_in, "1");
    }
}

#[test]
fn temporary_keys_are_asked_for_once() {
    let (mut world, _) = world();
    let asked = Rc::new(RefCell::new(Vec::new()));
    let seen = Rc::clone(&asked);
    world.aws = Box::new(move |call| {
        if let AwsQuestion::Action(action) = &call.asked {
            seen.borrow_mut()
                .push((action.name, action.parameters.clone()));
        }
        values(&[
            ("AccessKeyId", "A"),
            ("SecretAccessKey", "S"),
            ("SessionToken", "T"),
        ])
    });
    let role =
        json!({"credential_type": "assumed_role", "role_arns": "arn:x,arn:y", "max_sts_ttl": "2h"});
    world.write("aws/roles/r", role).unwrap();
    let ask = |world: &mut TestCluster, data: Value| -> Result<Reply, Refusal> {
        world.read_with("aws/sts/r", data)
    };
    for wrong in [
        json!({}),
        json!({"role_arn": "arn:z"}),
        json!({"role_arn": "arn:x", "role_session_name": "ä"}),
    ] {
        assert_eq!(reason(ask(&mut world, wrong)), "INVALID_ARGUMENT");
    }
    assert!(asked.borrow().is_empty());
    let reply = ask(&mut world, json!({"role_arn": "arn:x", "ttl": "3h"})).unwrap();
    let lease = reply.lease.clone().unwrap();
    assert!(lease.id.text().starts_with("aws/sts/r/") && !lease.renewable);
    assert_eq!(lease.ttl.map(Ttl::as_seconds), Some(7_200));
    let keys = shown(reply);
    assert_eq!(
        (&keys["security_token"], &keys["ttl"]),
        (&json!("T"), &json!(7_200))
    );
    let asked = asked.borrow();
    let (name, parameters) = &asked[0];
    assert_eq!((asked.len(), *name), (1, "AssumeRole"));
    assert!(parameters.contains(&("DurationSeconds".to_owned(), "7200".to_owned())));
    // Temporary credentials need no revocation, so there is no credential record.
    assert_eq!(
        (
            world.rows::<Leases>().len(),
            world.rows::<Credentials>().len()
        ),
        (1, 0)
    );
}

fn rotate(world: &mut TestCluster) -> Result<Value, Refusal> {
    world.write("aws/config/rotate-root", json!({}))
}

#[test]
fn a_root_key_is_replaced_by_one_that_works() {
    let (mut world, user) = world();
    assert_eq!(rotate(&mut world).unwrap(), json!({"access_key": "K1"}));
    // The old key is deleted by the periodic task or by the next rotation.
    assert_eq!(*user.keys.borrow(), ["K0", "K1"]);
    world.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K1"]);
    rotate(&mut world).unwrap();
    rotate(&mut world).unwrap();
    world.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K3"]);
    // A key that someone else created is never deleted.
    user.keys.borrow_mut().push("other".to_owned());
    assert_eq!(reason(rotate(&mut world)), "INVALID_ARGUMENT");
    world.pass(1_000);
    world.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K3", "other"]);
}

/// Without the intent record, the next rotation would mistake the orphaned key for someone else's.
#[test]
fn a_node_that_dies_while_it_rotates_loses_no_key() {
    for tidied in [false, true] {
        let (mut world, user) = world();
        user.dies.replace(true);
        assert_eq!(reason(rotate(&mut world)), "SYSTEM_UNREACHABLE");
        // The new key's secret is lost, and the old key still works.
        assert_eq!(*user.keys.borrow(), ["K0", "K1"]);
        assert_eq!(world.read("aws/config/root").unwrap()["access_key"], "K0");
        world.run_periodic("aws");
        assert_eq!(*user.keys.borrow(), ["K0", "K1"], "the rotation may still be in progress");
        if tidied {
            world.pass(301);
            world.run_periodic("aws");
            assert_eq!(*user.keys.borrow(), ["K0"]);
        }
        assert_eq!(rotate(&mut world).unwrap(), json!({"access_key": "K2"}));
        world.run_periodic("aws");
        assert_eq!(*user.keys.borrow(), ["K2"]);
    }
}

/// After a failed rotation, a key that someone else created must not be treated as orphaned.
#[test]
fn a_rotation_that_failed_takes_nobody_s_key() {
    let (mut world, user) = world();
    user.refuses.replace(true);
    assert_eq!(reason(rotate(&mut world)), "SYSTEM_REFUSED");
    user.refuses.replace(false);
    user.keys.borrow_mut().push("other".to_owned());
    assert_eq!(reason(rotate(&mut world)), "INVALID_ARGUMENT");
    world.pass(301);
    world.run_periodic("aws");
    assert_eq!(*user.keys.borrow(), ["K0", "other"]);
}
