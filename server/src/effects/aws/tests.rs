//! Tests AWS credential lookup and IAM user management against local mock servers.

use std::collections::BTreeMap;

use tenure_outbound::aws::query::encode_form;

use super::*;
use crate::effects::mock_server::{Responder, mock_server};

const CREDENTIALS_RESPONSE: &str = r#"{"Code":"Success","AccessKeyId":"A","SecretAccessKey":"S","Token":"T","Expiration":"2999-01-01T00:00:00Z"}"#;

fn credential_chain(env: &[(&str, &str)]) -> CredentialChain {
    let env = env
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let env: BTreeMap<_, _> = env.collect();
    CredentialChain::new(move |name| env.get(name).cloned())
}

async fn resolve(env: &[(&str, &str)]) -> Result<(String, String, Option<String>), String> {
    let keys = credential_chain(env).find().await?;
    let token = keys
        .session_token
        .as_ref()
        .map(|token| token.expose().clone());
    Ok((keys.id.clone(), keys.secret.expose().clone(), token))
}

fn keys(
    id: &str,
    secret: &str,
    token: Option<&str>,
) -> Result<(String, String, Option<String>), String> {
    Ok((id.to_owned(), secret.to_owned(), token.map(str::to_owned)))
}

#[tokio::test]
async fn environment_takes_precedence_over_files() {
    let dir = tempfile::tempdir().unwrap();
    let home = dir.path().to_str().unwrap();
    std::fs::create_dir(dir.path().join(".aws")).unwrap();
    let credentials = "[default]\naws_access_key_id = F\naws_secret_access_key = G\n[other]\naws_access_key_id = O\n";
    std::fs::write(dir.path().join(".aws/credentials"), credentials).unwrap();
    let config = "[profile other]\naws_secret_access_key = P\nregion = eu-west-1\n";
    std::fs::write(dir.path().join(".aws/config"), config).unwrap();
    let env = [
        ("HOME", home),
        ("AWS_ACCESS_KEY_ID", "E"),
        ("AWS_SECRET_ACCESS_KEY", "S"),
        ("AWS_SESSION_TOKEN", "T"),
    ];
    assert_eq!(resolve(&env).await, keys("E", "S", Some("T")));
    assert_eq!(resolve(&env[..1]).await, keys("F", "G", None));
    let other = [("HOME", home), ("AWS_PROFILE", "other")];
    assert_eq!(resolve(&other).await, keys("O", "P", None));
    assert_eq!(
        credential_chain(&other).region().await.as_deref(),
        Some("eu-west-1")
    );
    let missing = resolve(&[("HOME", home), ("AWS_PROFILE", "none")])
        .await
        .unwrap_err();
    assert!(missing.contains("profile none"), "{missing}");
}

#[tokio::test]
async fn container_web_identity_and_imds_credentials_are_resolved() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("token");
    std::fs::write(&file, "jwt\n").unwrap();
    let file = file.to_str().unwrap();

    let (url, received) = mock_server(|_| CREDENTIALS_RESPONSE).await;
    let pod = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file),
    ];
    let pod_chain = credential_chain(&pod);
    // Unexpired credentials are cached.
    for _ in 0..2 {
        assert_eq!(pod_chain.find().await.unwrap().id, "A");
    }
    let requests = received.lock().await;
    assert!(
        requests.len() == 1 && requests[0].contains("authorization: jwt\r\n"),
        "{requests:?}"
    );

    let (url, received) = mock_server(|_| {
        "<R><Credentials><AccessKeyId>W</AccessKeyId><SecretAccessKey>S</SecretAccessKey>\
         <SessionToken>T</SessionToken></Credentials></R>"
    })
    .await;
    let identity = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/a"),
        ("AWS_ENDPOINT_URL_STS", url.as_str()),
    ];
    assert_eq!(resolve(&identity).await, keys("W", "S", Some("T")));
    let requests = received.lock().await;
    assert!(requests[0].contains("webidentitytoken=jwt"), "{requests:?}");

    let (url, received) = mock_server(|request| match request {
        request if request.starts_with("put /latest/api/token") => "session",
        request if !request.contains("x-aws-ec2-metadata-token: session") => "",
        request if request.contains("/security-credentials/web ") => CREDENTIALS_RESPONSE,
        _ => "web\n",
    })
    .await;
    let imds = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.as_str())];
    assert_eq!(resolve(&imds).await, keys("A", "S", Some("T")));
    assert_eq!(received.lock().await.len(), 3);
    let none = resolve(&[("AWS_EC2_METADATA_DISABLED", "true")])
        .await
        .unwrap_err();
    assert!(none.contains("no AWS credentials found"), "{none}");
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

fn account(url: &str) -> AwsAccount {
    AwsAccount {
        keys: Some(AwsKeys::new("A", "S", None)),
        iam: AwsEndpoint::iam("", url),
        sts: AwsEndpoint::sts("", url),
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
    let (url, _) = mock_server(|request| match request.contains("getcalleridentity") {
        true => "<R><Account>1</Account></R>",
        false => "<R><Error><Code>NoSuchEntity</Code></Error></R>",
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
        assert!(
            driver()
                .revoke(&[user_to_delete(&url, "1")])
                .await
                .is_err()
        );
    }
    let (url, _) = mock_server(|_| "<R><Error><Code>AccessDenied</Code></Error></R>").await;
    let rejected = driver()
        .revoke(&[user_to_delete(&url, "1")])
        .await
        .unwrap();
    assert!(rejected[0].is_some());
}

/// An AWS server error does not prove that nothing was created. Assuming so would leak the user.
#[tokio::test]
async fn user_may_exist_after_a_server_error() {
    let responders: [(Responder, _, _); 2] = [
        (
            |_| "<R><Error><Code>ServiceFailure</Code></Error></R>",
            CreationOutcome::Interrupted,
            1,
        ),
        (
            |_| "<R><Error><Code>Throttling</Code></Error></R>",
            CreationOutcome::NotCreated,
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
        let deadline = Instant::now() + Duration::from_secs(10);
        let (_, created) = driver().create(&spec, &|| true, deadline).await;
        assert_eq!(
            (created, received.lock().await.len()),
            (expected, request_count)
        );
    }
}
