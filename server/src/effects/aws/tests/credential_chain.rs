//! Tests how the node finds its own AWS credentials and region.

use super::{credential_chain, mock_server};
use crate::frozen_clock::FrozenClock;

const CREDENTIALS_RESPONSE: &str = r#"{"Code":"Success","AccessKeyId":"A","SecretAccessKey":"S","Token":"T","Expiration":"2999-01-01T00:00:00Z"}"#;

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
    let _frozen = FrozenClock::start();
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

#[tokio::test]
async fn profiles_yield_the_same_identity_as_in_the_aws_tools_or_an_error() {
    let _frozen = FrozenClock::start();
    let dir = tempfile::tempdir().unwrap();
    let (config, token) = (dir.path().join("config"), dir.path().join("token"));
    std::fs::write(&token, "jwt").unwrap();
    let (url, _) = mock_server(|request| {
        if request.starts_with("post") {
            "<R><AccessKeyId>W</AccessKeyId><SecretAccessKey/><SessionToken/></R>"
        } else {
            CREDENTIALS_RESPONSE
        }
    })
    .await;
    let static_keys = "AWS_ACCESS_KEY_ID = F\nAWS_SECRET_ACCESS_KEY = G";
    let web_identity = format!(
        "role_arn = r\nweb_identity_token_file = {}",
        token.display()
    );
    for (profile, expected) in [
        (static_keys.to_owned(), Ok("F")),
        (format!("{static_keys}\n{web_identity}"), Ok("W")),
        // The container endpoint is next.
        ("region = eu-west-1".to_owned(), Ok("A")),
        (format!("{static_keys}\nrole_arn = r"), Err("sets role_arn")),
        (
            "credential_process = p".to_owned(),
            Err("sets credential_process"),
        ),
        ("sso_role_name = r".to_owned(), Err("sets sso_role_name")),
        ("aws_access_key_id = F".to_owned(), Err("needs both")),
    ] {
        for (section, name) in [("default", ""), ("profile app", "app")] {
            std::fs::write(&config, format!("[{section}]\n{profile}\n")).unwrap();
            let env = [
                ("AWS_CONFIG_FILE", config.to_str().unwrap()),
                ("AWS_PROFILE", name),
                ("AWS_ENDPOINT_URL_STS", url.as_str()),
                ("AWS_CONTAINER_CREDENTIALS_FULL_URI", url.as_str()),
            ];
            match (resolve(&env).await, expected) {
                (Ok((id, ..)), Ok(expected)) => assert_eq!(id, expected, "{profile}"),
                (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
                (found, _) => panic!("{profile}: {found:?}"),
            }
        }
    }
}

#[tokio::test]
async fn the_login_region_auto_is_resolved() {
    let _frozen = FrozenClock::start();
    let (url, _) = mock_server(|request| {
        if request.contains("/placement/region") {
            "ap-south-1"
        } else {
            "session"
        }
    })
    .await;
    let imds = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.as_str());
    for (variable, configured, expected) in [
        (("AWS_REGION", "eu-west-1"), "auto", "eu-west-1"),
        (("AWS_REGION", "eu-west-1"), "", ""),
        (("AWS_REGION", ""), "auto", "ap-south-1"),
        (("AWS_EC2_METADATA_DISABLED", "true"), "auto", ""),
    ] {
        let chain = credential_chain(&[imds, variable]);
        assert_eq!(chain.login_region(configured).await, expected);
    }
}
