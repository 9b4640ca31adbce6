//! Tests AWS credential lookup and IAM user management against local mock servers.

use std::{collections::BTreeMap, sync::Arc};

use tenure_backends::aws::{AwsMaking, EndedAwsUser};
use tenure_core::lease::credential::Made;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
    sync::Mutex,
};

use super::{keys::KeyFinder, query::form, *};

const TOLD: &str = r#"{"Code":"Success","AccessKeyId":"A","SecretAccessKey":"S","Token":"T","Expiration":"2999-01-01T00:00:00Z"}"#;

fn finder(env: &[(&str, &str)]) -> KeyFinder {
    let env = env
        .iter()
        .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
    let env: BTreeMap<_, _> = env.collect();
    KeyFinder::new(move |name| env.get(name).cloned())
}

async fn found(env: &[(&str, &str)]) -> Result<(String, String, Option<String>), String> {
    let keys = finder(env).find().await?;
    let token = keys
        .session_token
        .as_ref()
        .map(|token| token.expose().clone());
    Ok((keys.id.clone(), keys.secret.expose().clone(), token))
}

/// Returns a mock server's response body for a request.
type Answering = fn(&str) -> &'static str;

/// Starts a mock server that passes each request, lowercased, to `respond`. Returns its URL and the
/// requests received.
pub(crate) async fn service(answer: Answering) -> (String, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = format!("http://{}", listener.local_addr().unwrap());
    let seen: Arc<Mutex<Vec<String>>> = Arc::default();
    let noted = Arc::clone(&seen);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut request = vec![0; 8_192];
            let length = stream.read(&mut request).await.unwrap();
            let request = String::from_utf8_lossy(&request[..length]).to_lowercase();
            let body = answer(&request);
            let status = match &body {
                body if body.contains("ServiceFailure") => "500 Internal Server Error",
                body if body.contains("<Error>") => "400 Bad Request",
                _ => "200 OK",
            };
            let answer = format!(
                "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            );
            stream.write_all(answer.as_bytes()).await.unwrap();
            noted.lock().await.push(request);
        }
    });
    (at, seen)
}

fn keys(
    id: &str,
    secret: &str,
    token: Option<&str>,
) -> Result<(String, String, Option<String>), String> {
    Ok((id.to_owned(), secret.to_owned(), token.map(str::to_owned)))
}

#[tokio::test]
async fn the_environment_goes_before_the_files() {
    let folder = tempfile::tempdir().unwrap();
    let home = folder.path().to_str().unwrap();
    std::fs::create_dir(folder.path().join(".aws")).unwrap();
    let credentials = "[default]\naws_access_key_id = F\naws_secret_access_key = G\n[other]\naws_access_key_id = O\n";
    std::fs::write(folder.path().join(".aws/credentials"), credentials).unwrap();
    let config = "[profile other]\naws_secret_access_key = P\nregion = eu-west-1\n";
    std::fs::write(folder.path().join(".aws/config"), config).unwrap();
    let env = [
        ("HOME", home),
        ("AWS_ACCESS_KEY_ID", "E"),
        ("AWS_SECRET_ACCESS_KEY", "S"),
        ("AWS_SESSION_TOKEN", "T"),
    ];
    assert_eq!(found(&env).await, keys("E", "S", Some("T")));
    assert_eq!(found(&env[..1]).await, keys("F", "G", None));
    let other = [("HOME", home), ("AWS_PROFILE", "other")];
    assert_eq!(found(&other).await, keys("O", "P", None));
    assert_eq!(finder(&other).region().await.as_deref(), Some("eu-west-1"));
    let missing = found(&[("HOME", home), ("AWS_PROFILE", "none")])
        .await
        .unwrap_err();
    assert!(missing.contains("profile none"), "{missing}");
}

#[tokio::test]
async fn a_pod_a_web_identity_and_a_machine_have_keys() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("token");
    std::fs::write(&file, "jwt\n").unwrap();
    let file = file.to_str().unwrap();

    let (at, seen) = service(|_| TOLD).await;
    let pod = [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", at.as_str()),
        ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", file),
    ];
    let pods = finder(&pod);
    // Unexpired credentials are cached.
    for _ in 0..2 {
        assert_eq!(pods.find().await.unwrap().id, "A");
    }
    let asked = seen.lock().await;
    assert!(
        asked.len() == 1 && asked[0].contains("authorization: jwt\r\n"),
        "{asked:?}"
    );

    let (at, seen) = service(|_| {
        "<R><Credentials><AccessKeyId>W</AccessKeyId><SecretAccessKey>S</SecretAccessKey>\
         <SessionToken>T</SessionToken></Credentials></R>"
    })
    .await;
    let identity = [
        ("AWS_WEB_IDENTITY_TOKEN_FILE", file),
        ("AWS_ROLE_ARN", "arn:aws:iam::1:role/a"),
        ("AWS_ENDPOINT_URL_STS", at.as_str()),
    ];
    assert_eq!(found(&identity).await, keys("W", "S", Some("T")));
    let asked = seen.lock().await;
    assert!(asked[0].contains("webidentitytoken=jwt"), "{asked:?}");

    let (at, seen) = service(|request| match request {
        request if request.starts_with("put /latest/api/token") => "session",
        request if !request.contains("x-aws-ec2-metadata-token: session") => "",
        request if request.contains("/security-credentials/web ") => TOLD,
        _ => "web\n",
    })
    .await;
    let machine = [("AWS_EC2_METADATA_SERVICE_ENDPOINT", at.as_str())];
    assert_eq!(found(&machine).await, keys("A", "S", Some("T")));
    assert_eq!(seen.lock().await.len(), 3);
    let none = found(&[("AWS_EC2_METADATA_DISABLED", "true")])
        .await
        .unwrap_err();
    assert!(none.contains("no AWS credentials found"), "{none}");
}

#[test]
fn parameters_are_escaped() {
    let pairs = [("Action", "A"), ("Policy", "{\"a\": \"ü&b=*\"}")];
    let wanted = "Action=A&Policy=%7B%22a%22%3A%20%22%C3%BC%26b%3D%2A%22%7D";
    assert_eq!(*form(pairs.into_iter()), wanted);
}

#[test]
fn answers_are_read_by_names() {
    let list = b"<L xmlns='https://iam'><R><K><m><Id>1</Id></m><m><Id>2</Id></m></K><N/></R></L>";
    let values = read(200, list).ok().unwrap();
    assert_eq!(values.all("Id").collect::<Vec<_>>(), ["1", "2"]);
    assert_eq!(values.get("N"), Some(""));
    let refused = b"<E><Error><Code>NoSuchEntity</Code><Message>gone</Message></Error></E>";
    let failed = read(404, refused).err().unwrap();
    assert!(matches!(failed, Failed::Refused { code, .. } if code == "NoSuchEntity"));
    assert!(matches!(read(200, b"{}"), Err(Failed::Lost(_))));
    assert!(matches!(
        read(502, b""),
        Err(Failed::Refused { status: 502, .. })
    ));
}

fn account(at: &str) -> AwsAccount {
    AwsAccount {
        keys: Some(AwsKeys::new("A", "S", None)),
        iam: AwsEndpoint::iam("", at),
        sts: AwsEndpoint::sts("", at),
        retries_max: 2,
    }
}

fn ended(at: &str, made_in: &str) -> EndedAwsUser {
    EndedAwsUser {
        account: account(at),
        name: "user".to_owned(),
        made_in: made_in.to_owned(),
        missing_is_gone: true,
    }
}

/// Catches a missing account comparison, which would count the second user as deleted.
#[tokio::test]
async fn only_its_own_account_knows_that_a_user_is_gone() {
    let (at, _) = service(|request| match request.contains("getcalleridentity") {
        true => "<R><Account>1</Account></R>",
        false => "<R><Error><Code>NoSuchEntity</Code></Error></R>",
    })
    .await;
    let users = [ended(&at, "1"), ended(&at, "2")];
    let results = Aws::default().end(&users).await.unwrap();
    assert_eq!((results.len(), &results[0]), (2, &None));
    let problem = results[1].as_ref().unwrap();
    assert!(problem.contains("account 2"), "{problem}");
}

/// Catches treating every error as specific to the user, which would count as a failed attempt for
/// it.
#[tokio::test]
async fn what_fails_for_all_counts_against_no_user() {
    let answers: [Answering; 3] = [
        |_| "<R><Error><Code>Throttling</Code></Error></R>",
        |_| "<R><Error><Code>InvalidClientTokenId</Code></Error></R>",
        |_| "<R><Error><Code>ServiceFailure</Code></Error></R>",
    ];
    for answer in answers {
        let (at, _) = service(answer).await;
        assert!(Aws::default().end(&[ended(&at, "1")]).await.is_err());
    }
    let (at, _) = service(|_| "<R><Error><Code>AccessDenied</Code></Error></R>").await;
    let refused = Aws::default().end(&[ended(&at, "1")]).await.unwrap();
    assert!(refused[0].is_some());
}

/// Catches assuming that an AWS error means nothing was created, which would leak the user.
#[tokio::test]
async fn a_user_may_be_there_after_an_error() {
    let answers: [(Answering, _, _); 2] = [
        (
            |_| "<R><Error><Code>ServiceFailure</Code></Error></R>",
            Made::Maybe,
            1,
        ),
        (
            |_| "<R><Error><Code>Throttling</Code></Error></R>",
            Made::No,
            3,
        ),
    ];
    for (answer, wanted, times) in answers {
        let (at, seen) = service(answer).await;
        let making = AwsMaking {
            account: account(&at),
            actions: vec![AwsAction::iam("CreateUser")],
            shown: |_| None,
        };
        let deadline = Instant::now() + Duration::from_secs(10);
        let (_, made) = Aws::default().make(&making, &|| true, deadline).await;
        assert_eq!((made, seen.lock().await.len()), (wanted, times));
    }
}
