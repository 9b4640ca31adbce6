//! Tests AWS calls and IAM user management against local mock servers.

use std::{collections::BTreeMap, time::Duration};

use tenure_backends::aws::{AwsLookupKey, SignedParameters, SignedRequest};
use tenure_core::{
    barrier::{Barrier, Keyring},
    state::View,
    testing::{MemoryStore, TestRandom},
    types::{MountId, Secret, UnixMillis},
};
use tenure_outbound::aws::query::{encode_form, parse_response};

use tenure_core::lease::credential::ChangeOutcome;

use super::*;
use crate::effects::driver::CreationResult;
use crate::effects::mock_server::{Responder, mock_server};

mod credential_chain;

fn credential_chain(env: &[(&str, &str)]) -> CredentialChain {
    let env = env
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let env: BTreeMap<_, _> = env.collect();
    // Never fall back to the real instance metadata service.
    let has_mock = env.contains_key("AWS_EC2_METADATA_SERVICE_ENDPOINT");
    CredentialChain::new(move |name| match name {
        "AWS_EC2_METADATA_DISABLED" if !has_mock => Some("true".to_owned()),
        name => env.get(name).cloned(),
    })
}

#[test]
fn parameters_are_escaped() {
    let pairs = [("Action", "A"), ("Policy", "{\"a\": \"ü&b=*\"}")];
    let expected = "Action=A&Policy=%7B%22a%22%3A%20%22%C3%BC%26b%3D%2A%22%7D";
    assert_eq!(*encode_form(pairs.into_iter()), expected);
}

#[test]
fn response_values_are_read_by_element_name() {
    let list = b"<L xmlns='https://iam'><R><K><m><Id>1</Id></m><m><Id>2</Id></m></K><N/></R></L>";
    let values = parse_response(200, list).ok().unwrap();
    assert_eq!(values.all("Id").collect::<Vec<_>>(), ["1", "2"]);
    assert_eq!(values.get("N"), Some(""));
    let rejected = b"<E><Error><Code>NoSuchEntity</Code><Message>gone</Message></Error></E>";
    let failed = parse_response(404, rejected).err().unwrap();
    assert!(matches!(failed, AwsError::Rejected { code, .. } if code == "NoSuchEntity"));
    assert!(matches!(
        parse_response(200, b"{}"),
        Err(AwsError::OutcomeUnknown(_))
    ));
    assert!(matches!(
        parse_response(502, b""),
        Err(AwsError::Rejected { status: 502, .. })
    ));
}

/// Returns a driver that does not read this process's environment.
fn driver() -> AwsDriver {
    AwsDriver {
        credential_chain: credential_chain(&[]),
    }
}

fn root_access() -> Option<NodeAccess> {
    let keyring = Keyring::generate(UnixMillis::new(0), &mut TestRandom::new(1));
    let barrier = Barrier::new(&keyring).unwrap();
    let store = MemoryStore::default();

    NodeAccess::for_view(&View::root(&store, &barrier))
}

fn account(url: &str) -> AwsAccount {
    AwsAccount {
        node: root_access(),
        keys: Some(AwsKeys::new("A", "S", None)),
        region: String::new(),
        sts_region: String::new(),
        iam_endpoint: url.to_owned(),
        sts_endpoint: url.to_owned(),
        retries_max: 2,
    }
}

fn user_to_delete(url: &str, account_id: &str) -> AwsUserRevocation {
    AwsUserRevocation {
        account: account(url),
        name: "user".to_owned(),
        account_id: account_id.to_owned(),
        missing_means_deleted: true,
    }
}

/// Without the account ID comparison, the second user would wrongly count as deleted.
#[tokio::test]
async fn missing_user_counts_as_deleted_only_in_its_own_account() {
    let (url, _) = mock_server(|request| {
        if request.contains("getcalleridentity") {
            "<R><Account>1</Account></R>"
        } else {
            "<R><Error><Code>NoSuchEntity</Code></Error></R>"
        }
    })
    .await;
    let users = [user_to_delete(&url, "1"), user_to_delete(&url, "2")];
    let results = driver().revoke(&users).await.unwrap();
    assert_eq!((results.len(), &results[0]), (2, &None));
    let problem = results[1].as_ref().unwrap();
    assert!(problem.contains("account 2"), "{problem}");
}

/// An error that affects the whole account must not count as a failed attempt to revoke one user.
#[tokio::test]
async fn account_wide_errors_are_not_attributed_to_a_user() {
    let responders: [Responder; 3] = [
        |_| "<R><Error><Code>Throttling</Code></Error></R>",
        |_| "<R><Error><Code>InvalidClientTokenId</Code></Error></R>",
        |_| "<R><Error><Code>ServiceFailure</Code></Error></R>",
    ];
    for respond in responders {
        let (url, _) = mock_server(respond).await;
        assert!(driver().revoke(&[user_to_delete(&url, "1")]).await.is_err());
    }
    let (url, _) = mock_server(|_| "<R><Error><Code>AccessDenied</Code></Error></R>").await;
    let rejected = driver().revoke(&[user_to_delete(&url, "1")]).await.unwrap();
    assert!(rejected[0].as_ref().unwrap().contains("user/vault-*"));
}

/// An AWS server error does not prove that nothing was created. Assuming so would leak the user.
#[tokio::test]
async fn user_may_exist_after_a_server_error() {
    let responders: [(Responder, _, _); 2] = [
        (
            |_| "<R><Error><Code>ServiceFailure</Code></Error></R>",
            ChangeOutcome::Interrupted,
            1,
        ),
        (
            |_| "<R><Error><Code>Throttling</Code></Error></R>",
            ChangeOutcome::NoEffect,
            3,
        ),
    ];
    for (respond, expected, request_count) in responders {
        let (url, received) = mock_server(respond).await;
        let spec = AwsCredentialSteps {
            account: account(&url),
            actions: vec![AwsAction::iam("CreateUser")],
            to_json: |_| None,
        };
        let created = driver()
            .create(&spec, None, &|| true, deadline())
            .await
            .change;
        assert_eq!(
            (created, received.lock().await.len()),
            (expected, request_count)
        );
    }
}

const THROTTLED: &str = "<R><Error><Code>Throttling</Code></Error></R>";
const FAILED: &str = "<R><Error><Code>ServiceFailure</Code></Error></R>";

fn deadline() -> Instant {
    Instant::now() + tenure_testing::time_limit(Duration::from_secs(60))
}

/// Starts a server that returns these responses in turn, and then repeats the last one.
async fn respond_in_turn(
    responses: &'static [&'static str],
) -> (String, std::sync::Arc<tokio::sync::Mutex<Vec<String>>>) {
    let mut remaining = responses.iter();
    mock_server(move |_| remaining.next().or(responses.last()).unwrap()).await
}

#[tokio::test]
async fn an_sts_outage_is_retried_and_is_not_a_rejection() {
    let cases: [(&[&str], _, _); 4] = [
        (&[THROTTLED, FAILED, "<R/>"], "done", 3),
        (&[THROTTLED], "unreachable", 3),
        (&[FAILED], "unreachable", 3),
        (
            &["<R><Error><Code>SignatureDoesNotMatch</Code></Error></R>"],
            "refused",
            1,
        ),
    ];
    for (responses, expected, request_count) in cases {
        let (url, received) = respond_in_turn(responses).await;
        let call = AwsCall {
            account: account(&url),
            operation: AwsOperation::VerifyIdentity(SignedRequest {
                headers: Vec::new(),
                parameters: SignedParameters::Body(String::new()),
            }),
        };
        let outcome = match driver().call(&call, deadline()).await {
            AwsOutcome::Done(_) => "done",
            AwsOutcome::Refused { .. } => "refused",
            AwsOutcome::Unreachable(_) => "unreachable",
        };
        assert_eq!(
            (outcome, received.lock().await.len()),
            (expected, request_count)
        );
    }
}

#[tokio::test]
async fn a_presigned_request_goes_to_the_endpoint_and_stays_out_of_errors() {
    let error_page =
        &["<R><Error><Code>ServiceFailure</Code><Message>/?T=canary</Message></Error></R>"];
    let (url, received) = respond_in_turn(error_page).await;
    let secret = |text: &str| Secret::new(text.to_owned());
    let call = AwsCall {
        account: AwsAccount {
            sts_region: "eu-west-1".to_owned(),
            retries_max: 0,
            ..account(&url)
        },
        operation: AwsOperation::VerifyIdentity(SignedRequest {
            headers: vec![("host".to_owned(), secret("sts.test"))],
            parameters: SignedParameters::Query(vec![("T", secret("canary+&Action=x"))]),
        }),
    };

    let AwsOutcome::Unreachable(problem) = driver().call(&call, deadline()).await else {
        panic!("expected an outage");
    };

    assert_eq!(problem, "ServiceFailure: status 500");
    let request = received.lock().await.remove(0);
    assert!(
        request.starts_with("get /?t=canary%2b%26action%3dx http/1.1"),
        "{request}"
    );
    assert!(request.contains("host: sts.test"), "{request}");
}

#[tokio::test]
async fn a_lookup_in_another_account_is_signed_by_the_assumed_role() {
    let (url, received) = respond_in_turn(&[
        "<R><AccessKeyId>ASSUMED</AccessKeyId><SecretAccessKey>S</SecretAccessKey></R>",
        "<R><RoleId>R</RoleId></R>",
    ])
    .await;
    let call = AwsCall {
        account: account(&url),
        operation: AwsOperation::LookUp(AwsLookup {
            assume_role: Some(AwsAction::sts("AssumeRole")),
            action: AwsAction::iam("GetRole"),
            cache: None,
        }),
    };

    let outcome = driver().call(&call, deadline()).await;

    assert!(matches!(outcome, AwsOutcome::Done(role) if role.get("RoleId") == Some("R")));
    assert!(received.lock().await[1].contains("credential=assumed/"));
}

#[tokio::test]
async fn a_cached_lookup_without_credentials_is_not_an_outage() {
    let call = AwsCall {
        account: AwsAccount {
            node: None,
            keys: None,
            ..account(&mock_server(|_| "").await.0)
        },
        operation: AwsOperation::LookUp(AwsLookup {
            assume_role: None,
            action: AwsAction::iam("GetRole"),
            cache: Some(AwsLookupKey {
                mount: MountId::from_slice(&[1; 16]).unwrap(),
                unique_id: "R".to_owned(),
                config_revisions: [None; 2],
            }),
        }),
    };

    let outcome = driver().call(&call, deadline()).await;

    assert!(matches!(outcome, AwsOutcome::Refused { .. }));
}

#[tokio::test]
async fn a_new_key_is_awaited() {
    let unknown_at_first = &[
        "<R><Error><Code>InvalidClientTokenId</Code></Error></R>",
        "<R/>",
    ];
    let call = AwsCall {
        account: account(&respond_in_turn(unknown_at_first).await.0),
        operation: AwsOperation::AwaitKeyPropagation,
    };

    assert!(matches!(
        driver().call(&call, deadline()).await,
        AwsOutcome::Done(_)
    ));
}

#[tokio::test]
async fn creation_waits_for_a_new_user_and_reports_throttling_as_an_outage() {
    let create = async |responses| {
        let spec = AwsCredentialSteps {
            account: account(&respond_in_turn(responses).await.0),
            actions: vec![
                AwsAction::iam("CreateUser"),
                AwsAction::iam("CreateAccessKey"),
            ],
            to_json: |values| values.get("AccessKeyId").map(str::to_owned),
        };
        driver()
            .create(&spec, None, &|| true, deadline())
            .await
            .result
    };
    let eventually: &'static [&'static str] = &[
        "<R/>",
        "<R><Error><Code>NoSuchEntity</Code></Error></R>",
        "<R><Error><Code>ConcurrentModification</Code></Error></R>",
        "<R><AccessKeyId>K</AccessKeyId></R>",
    ];
    assert!(matches!(create(eventually).await, CreationResult::Done(Some(key)) if *key == b"K"));
    assert!(matches!(
        create(&[THROTTLED]).await,
        CreationResult::Unreachable(_)
    ));
}

#[tokio::test]
async fn keys_on_later_pages_are_deleted() {
    let (url, received) = mock_server(|request| match request {
        request if request.contains("marker=next") => "<R><AccessKeyId>K</AccessKeyId></R>",
        request if request.contains("listaccesskeys") => {
            "<R><IsTruncated>true</IsTruncated><Marker>next</Marker></R>"
        }
        _ => "<R/>",
    })
    .await;
    assert_eq!(
        driver().revoke(&[user_to_delete(&url, "1")]).await,
        Ok(vec![None])
    );
    let requests = received.lock().await;
    assert!(
        requests
            .iter()
            .any(|request| request.contains("accesskeyid=k")),
        "{requests:?}"
    );
}

#[tokio::test]
async fn the_region_and_ca_bundle_default_to_the_environment() {
    let dir = tempfile::tempdir().unwrap();
    let bundle = dir.path().join("ca.pem");
    std::fs::write(&bundle, "certificates").unwrap();
    let env = [
        ("AWS_REGION", "us-gov-east-1"),
        ("AWS_CA_BUNDLE", bundle.to_str().unwrap()),
    ];
    let driver = AwsDriver {
        credential_chain: credential_chain(&env),
    };
    let session = driver.session(&account(""), deadline()).await.unwrap();
    assert_eq!(session.iam.url, "https://iam.us-gov.amazonaws.com/");
    assert_eq!(session.sts.region, "us-gov-east-1");
    assert_eq!(session.ca_certs, "certificates");
    let configured = AwsAccount {
        region: "eu-west-1".to_owned(),
        ..account("")
    };
    let session = driver.session(&configured, deadline()).await.unwrap();
    assert_eq!(session.sts.region, "eu-west-1");
    std::fs::remove_file(&bundle).unwrap();
    let error = driver.session(&configured, deadline()).await.err().unwrap();
    assert!(error.into_message().contains("CA bundle"));
}

#[tokio::test]
async fn a_tenant_gets_nothing_from_the_nodes_environment() {
    let dir = tempfile::tempdir().unwrap();
    let bundle = dir.path().join("ca.pem");
    std::fs::write(&bundle, "certificates").unwrap();
    let driver = AwsDriver {
        credential_chain: credential_chain(&[
            ("AWS_ACCESS_KEY_ID", "NODE"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("AWS_REGION", "us-gov-east-1"),
            ("AWS_CA_BUNDLE", bundle.to_str().unwrap()),
        ]),
    };
    let (url, received) = mock_server(|_| "").await;

    // The root's call leaves the node's keys in the chain's cache.
    let root = AwsAccount {
        keys: None,
        ..account(&url)
    };
    let session = driver.session(&root, deadline()).await.unwrap();
    assert_eq!(session.keys.id, "NODE");

    let with_keys = AwsAccount {
        node: None,
        ..account(&url)
    };
    let session = driver.session(&with_keys, deadline()).await.unwrap();
    assert_eq!(session.sts.region, "us-east-1");
    assert_eq!(session.ca_certs, "");

    let user = AwsUserRevocation {
        account: AwsAccount { node: None, ..root },
        ..user_to_delete(&url, "1")
    };
    let problem = driver.revoke(&[user]).await.unwrap_err();
    assert!(problem.contains("only the root namespace"), "{problem}");
    assert!(received.lock().await.is_empty());
}
