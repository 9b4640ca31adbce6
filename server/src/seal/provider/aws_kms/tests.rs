//! Tests of the KMS seal against mocks of KMS, STS and the instance metadata service.

use tenure_core::types::Secret;
use tokio::net::TcpListener;

use super::*;
use crate::{
    config::KeySource,
    effects::mock_server::{mock_server, mock_server_with_status, scripted_server},
};

/// Returns a provider that does not read this process's environment.
fn provider(url: String) -> AwsKms {
    let mut provider = AwsKms::new(AwsKmsSeal {
        region: Some("eu-west-1".to_owned()),
        key_id: "alias/tenure".to_owned(),
        endpoint: Some(url),
        keys: Some((
            "A".to_owned(),
            KeySource::Inline(Secret::new("S".to_owned())),
            None,
        )),
    });
    provider.credential_chain = CredentialChain::new(|name| {
        (name == "AWS_EC2_METADATA_DISABLED").then(|| "true".to_owned())
    });
    provider
}

#[tokio::test]
async fn only_a_multi_region_key_decrypts_in_another_region() {
    let kms = |request: &str| match request {
        request if request.contains("trentservice.encrypt") => {
            r#"{"KeyId":"arn:aws:kms:eu-west-1:1:key/mrk-a","CiphertextBlob":"bmV3"}"#
        }
        request if request.contains(r#""keyid":"arn:aws:kms:eu-west-1:1:key/mrk-"#) => {
            r#"{"Plaintext":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="}"#
        }
        _ => r#"{"__type":"NotFoundException"}"#,
    };
    let provider = provider(mock_server(kms).await.0);
    for (key, decrypts, is_outdated) in [
        ("mrk-a", true, false),
        ("mrk-b", true, true),
        ("a", false, true),
    ] {
        let stored = StoredRootKey {
            provider: KIND.to_owned(),
            key_id: format!("arn:aws:kms:us-east-2:1:key/{key}"),
            sealed: Vec::new(),
        };
        let error = provider.decrypt_key(&stored).await.err();
        assert_eq!(error.is_none(), decrypts, "{key}");
        assert!(error.is_none_or(|error| error.problem.contains("key in us-east-2")));
        assert_eq!(provider.is_outdated(&stored).await.unwrap(), is_outdated);
    }
}

/// The stored key ID must be the key's ARN, because the alias can later point to another key.
#[tokio::test]
async fn root_key_still_decrypts_after_alias_moves() {
    let first_key = |request: &str| {
        if request.contains("trentservice.encrypt") {
            r#"{"KeyId":"arn:first","CiphertextBlob":"c2VhbGVk"}"#
        } else {
            r#"{"__type":"unexpected"}"#
        }
    };
    // Only the KMS key that encrypted the root key can decrypt it. The plaintext is 32 bytes of
    // 7.
    let second_key = |request: &str| match request {
        request if request.contains("trentservice.encrypt") => {
            r#"{"KeyId":"arn:second","CiphertextBlob":"bmV3"}"#
        }
        request if request.contains(r#""keyid":"arn:first""#) => {
            r#"{"Plaintext":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="}"#
        }
        _ => r#"{"__type":"IncorrectKeyException"}"#,
    };
    let root = RootKey::from_slice(&[7; 32]).unwrap();
    let before = provider(mock_server(first_key).await.0);
    let stored = before.encrypt_key(&root).await.unwrap();
    assert_eq!(stored.key_id, "arn:first");
    let after = provider(mock_server(second_key).await.0);
    let decrypted = after.decrypt_key(&stored).await.unwrap();
    assert!(decrypted == root && after.is_outdated(&stored).await.unwrap());
    let stored = after.encrypt_key(&root).await.unwrap();
    assert!(!after.is_outdated(&stored).await.unwrap());
}

const PLAINTEXT: &str = r#"{"Plaintext":"BwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwcHBwc="}"#;
const ALIAS: &str = "alias/tenure";
const US: &str = "arn:aws:kms:us-east-1:1:key/a";
const EU: &str = "arn:aws:kms:eu-west-1:1:key/b";
const ASIA: &str = "arn:aws:kms:ap-south-1:1:key/c";
const US_REPLICA: &str = "arn:aws:kms:us-east-1:1:key/mrk-d";
const EU_REPLICA: &str = "arn:aws:kms:eu-west-1:1:key/mrk-d";
const ASIA_REPLICA: &str = "arn:aws:kms:ap-south-1:1:key/mrk-d";

/// The regions that a node can use, each with the key that the alias names there.
type Keys = &'static [(&'static str, &'static str)];

const EVERYWHERE: Keys = &[("us-east-1", US), ("eu-west-1", EU), ("ap-south-1", ASIA)];

fn stored_key(key_id: &str) -> StoredRootKey {
    StoredRootKey {
        provider: KIND.to_owned(),
        key_id: key_id.to_owned(),
        sealed: Vec::new(),
    }
}

fn root_key() -> RootKey {
    RootKey::from_slice(&[7; 32]).unwrap()
}

/// Starts a KMS that serves the region for which a request is signed.
async fn regional_kms(keys: Keys) -> String {
    let respond = move |request: &str| {
        let is_signed_for = |region: &str| request.contains(&format!("/{region}/kms/aws4_request"));
        let (_, key) = keys.iter().find(|(region, _)| is_signed_for(region))?;
        let names = |key: &str| request.contains(&format!(r#""keyid":"{key}""#));

        if request.contains("trentservice.encrypt") {
            let response = format!(r#"{{"KeyId":"{key}","CiphertextBlob":""}}"#);
            (names(key) || names(ALIAS)).then_some(response)
        } else {
            names(key).then(|| PLAINTEXT.to_owned())
        }
    };

    let server = mock_server_with_status(move |request| match respond(request) {
        Some(body) => ("200 OK", body),
        None => ("400 No", r#"{"__type":"NotFoundException"}"#.to_owned()),
    });
    server.await.0
}

/// Returns a provider without a `region`, whose whole environment is `variables`. Its metadata
/// service is at `imds`.
fn provider_without_region(
    (url, key_id): (String, &str),
    imds: String,
    variables: &[(&'static str, &str)],
) -> AwsKms {
    let mut variables = Vec::from_iter(
        variables
            .iter()
            .map(|&(name, value)| (name, value.to_owned())),
    );
    variables.push(("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds));

    let mut provider = provider(url);
    provider.config.region = None;
    provider.config.key_id = key_id.to_owned();
    provider.credential_chain = CredentialChain::new(move |name| {
        let found = variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value.clone())
    });
    provider
}

/// Returns a provider on an instance in `ap-south-1`.
async fn on_instance(keys: Keys, key_id: &str, variables: &[(&'static str, &str)]) -> AwsKms {
    let (imds, _) = mock_server(|_| "ap-south-1").await;
    provider_without_region((regional_kms(keys).await, key_id), imds, variables)
}

#[tokio::test]
async fn a_node_without_a_region_unseals_and_keeps_its_key() {
    const ONLY_US_REPLICA: Keys = &[("us-east-1", US_REPLICA)];
    const ONLY_ASIA_REPLICA: Keys = &[("ap-south-1", ASIA_REPLICA)];
    const ALIAS_DIFFERS_IN_EU: Keys = &[("us-east-1", US_REPLICA), ("eu-west-1", EU)];
    // Emulators accept one signing region, and may report another or none.
    const EMULATOR: Keys = &[("us-east-1", EU)];
    const EMULATOR_WITHOUT_ARNS: Keys = &[("us-east-1", "key")];

    for (keys, configured, stored, wraps_with) in [
        (EVERYWHERE, ALIAS, US, US),
        (EVERYWHERE, US, US, US),
        (EVERYWHERE, ALIAS, EU, EU),
        (EVERYWHERE, EU, EU, EU),
        (ONLY_US_REPLICA, ALIAS, EU_REPLICA, US_REPLICA),
        (ONLY_US_REPLICA, US_REPLICA, EU_REPLICA, US_REPLICA),
        (ONLY_ASIA_REPLICA, ASIA_REPLICA, EU_REPLICA, ASIA_REPLICA),
        (ALIAS_DIFFERS_IN_EU, ALIAS, EU_REPLICA, US_REPLICA),
        (EMULATOR, ALIAS, EU, EU),
        (EMULATOR, EU, EU, EU),
        (EMULATOR_WITHOUT_ARNS, ALIAS, "key", "key"),
    ] {
        let case = format!("{configured} for {stored} with {keys:?}");
        let provider = on_instance(keys, configured, &[]).await;
        let stored = stored_key(stored);

        assert!(provider.decrypt_key(&stored).await.is_ok(), "{case}");
        let wrapped = provider.encrypt_key(&root_key()).await.unwrap();
        assert_eq!(wrapped.key_id, wraps_with, "{case}");
        assert!(!provider.is_outdated(&stored).await.unwrap(), "{case}");
    }
}

#[tokio::test]
async fn the_environments_region_is_the_only_one_used() {
    const REPLICAS: Keys = &[("us-east-1", US_REPLICA), ("eu-west-1", EU_REPLICA)];

    for variable in ["AWS_REGION", "AWS_DEFAULT_REGION"] {
        let provider = on_instance(REPLICAS, ALIAS, &[(variable, "eu-west-1")]).await;
        assert!(provider.decrypt_key(&stored_key(US_REPLICA)).await.is_ok());
        let wrapped = provider.encrypt_key(&root_key()).await.unwrap();
        assert_eq!(wrapped.key_id, EU_REPLICA);

        let provider = on_instance(EVERYWHERE, ALIAS, &[(variable, "eu-west-1")]).await;
        assert!(provider.decrypt_key(&stored_key(US)).await.is_err());
    }
}

#[tokio::test]
async fn a_new_cluster_uses_the_arns_region_and_then_the_instances() {
    for (configured, expected) in [(EU, EU), (ALIAS, ASIA)] {
        let provider = on_instance(EVERYWHERE, configured, &[]).await;
        let wrapped = provider.encrypt_key(&root_key()).await.unwrap();
        assert_eq!(wrapped.key_id, expected);
    }

    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    for imds in [
        format!("http://{}", silent.local_addr().unwrap()),
        scripted_server(&[("403 Forbidden", "")]).await.0,
        scripted_server(&[("200 OK", "example.com/")]).await.0,
    ] {
        let provider = provider_without_region((regional_kms(EVERYWHERE).await, ALIAS), imds, &[]);
        assert_eq!(provider.encrypt_key(&root_key()).await.unwrap().key_id, US);
    }
}

#[tokio::test]
async fn a_stored_key_needs_no_metadata_service() {
    let (imds, received) = scripted_server(&[("403 Forbidden", "")]).await;
    let provider = provider_without_region((regional_kms(EVERYWHERE).await, ALIAS), imds, &[]);

    assert!(provider.decrypt_key(&stored_key(EU)).await.is_ok());
    assert_eq!(provider.encrypt_key(&root_key()).await.unwrap().key_id, EU);
    assert!(received.lock().await.is_empty());
}

#[tokio::test]
async fn neither_an_outage_nor_a_foreign_key_moves_the_root_key() {
    let provider = on_instance(&[("us-east-1", US), ("ap-south-1", ASIA)], ALIAS, &[]).await;
    assert!(provider.is_outdated(&stored_key(EU)).await.is_err());
    assert!(provider.encrypt_key(&root_key()).await.is_err());

    let provider = on_instance(EVERYWHERE, ALIAS, &[]).await;
    for key in [EU, ASIA] {
        assert!(provider.decrypt_key(&stored_key(key)).await.is_ok());
    }
    assert_eq!(provider.encrypt_key(&root_key()).await.unwrap().key_id, EU);
    assert!(!provider.is_configured_key(&stored_key(ASIA)).await.unwrap());

    let provider = on_instance(EVERYWHERE, EU, &[]).await;
    assert!(provider.decrypt_key(&stored_key(US)).await.is_ok());
    let error = provider.is_outdated(&stored_key(US)).await.unwrap_err();
    assert!(error.problem.contains("migrate the seal"), "{error}");

    assert_eq!(key_region("arn:aws:kms:example.com/:1:key/a"), None);
}

#[tokio::test]
async fn an_alias_is_followed_only_if_the_other_regions_respond() {
    const OTHER_KEY: &str = r#"{"KeyId":"arn:aws:kms:eu-west-1:1:key/b","CiphertextBlob":""}"#;

    for (in_us, is_outdated) in [
        (("400 No", r#"{"__type":"NotFoundException"}"#), Some(true)),
        (("429 Slow\r\nretry-after: 60", ""), None),
        (("503 Down\r\nretry-after: 60", ""), None),
    ] {
        let (url, _) = scripted_server(&[("200 OK", OTHER_KEY), in_us]).await;
        let (imds, _) = mock_server(|_| "eu-west-1").await;
        let provider = provider_without_region((url, ALIAS), imds, &[]);

        let result = provider.is_outdated(&stored_key(EU_REPLICA)).await;
        assert_eq!(result.ok(), is_outdated, "{in_us:?}");
    }
}

#[tokio::test]
async fn only_transient_errors_are_retried() {
    for (status, body, is_retried) in [
        ("500 Down", r#"{"__type":"KMSInternalException"}"#, true),
        (
            "400 No",
            r#"{"__type":"com.amazonaws.kms#ThrottlingException"}"#,
            true,
        ),
        ("503 Down\r\nretry-after: 60", "", false),
        ("400 No", r#"{"__type":"AccessDeniedException"}"#, false),
    ] {
        let (url, _) = scripted_server(&[(status, body), ("200 OK", PLAINTEXT)]).await;
        let result = provider(url).decrypt_key(&stored_key(EU)).await;
        assert_eq!(result.is_ok(), is_retried, "{status} {body}");
    }
}

#[tokio::test]
async fn the_web_identity_exchange_is_retried() {
    let keys = "<R><AccessKeyId>A</AccessKeyId><SecretAccessKey>S</SecretAccessKey>\
                <SessionToken>T</SessionToken></R>";
    let failure = "<Error><Code>IDPCommunicationError</Code></Error>";
    let (sts, _) = scripted_server(&[("400 No", failure), ("200 OK", keys)]).await;
    let token = tempfile::NamedTempFile::new().unwrap();

    let variables = [
        ("AWS_ENDPOINT_URL_STS", sts.as_str()),
        ("AWS_ROLE_ARN", "role"),
        (
            "AWS_WEB_IDENTITY_TOKEN_FILE",
            token.path().to_str().unwrap(),
        ),
    ];
    let mut provider = on_instance(EVERYWHERE, ALIAS, &variables).await;
    provider.config.keys = None;
    assert!(provider.decrypt_key(&stored_key(EU)).await.is_ok());
}
