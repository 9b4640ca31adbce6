//! Tests logins that need a second factor.

use std::collections::HashMap;

use tenure_client::{AuthMethod, Client, Code, Error, Secret};
use tonic::Status;
use tonic_types::{ErrorDetails, StatusExt};

use crate::fake::{CREDENTIALS, Fake, MFA_CODE, MFA_REQUEST_ID, RunningFake, Step};

const LOGIN: &str = "userpass/login/ann";
const REQUIREMENT: &str = r#"{"mfa_request_id": "mfa-request-canary", "mfa_constraints": {"staff": {"any": [
    {"type": "totp", "id": "1", "uses_passcode": true, "name": "phone"},
    {"type": "totp", "id": "2", "uses_passcode": true, "not_enrolled": true}
]}}}"#;

fn client(server: &RunningFake) -> Client {
    crate::builder().address(server.url()).build().unwrap()
}

/// Returns the error of a login to which the server responds with this requirement.
async fn pending_login(server: &RunningFake, requirement: &str) -> Error {
    let metadata = HashMap::from([("mfa_requirement".to_owned(), requirement.to_owned())]);
    let details = ErrorDetails::with_error_info("MFA_REQUIRED", "tenure", metadata);
    let status = Status::with_error_details(Code::PermissionDenied, "needs a code", details);
    server.fake.push(Step::Fail(status));

    let login = client(server).login(LOGIN, CREDENTIALS.as_bytes()).await;
    login.unwrap_err()
}

#[tokio::test]
async fn a_requirement_is_exposed_and_can_be_validated() {
    let server = Fake::new().serve().await;
    let error = pending_login(&server, REQUIREMENT).await;
    assert!(!error.is_transient());

    let requirement = error.mfa_requirement().unwrap();
    let methods = requirement.constraints["staff"].iter();
    let methods = methods.map(|method| (&*method.id, &*method.name, method.is_enrolled));
    assert_eq!(
        Vec::from_iter(methods),
        [("1", "phone", true), ("2", "", false)]
    );

    let client = client(&server);
    let wrong = [("phone", Secret::new("000000"))];
    let denied = client.validate_mfa(&requirement.request_id, &wrong).await;
    assert_eq!(denied.unwrap_err().reason(), Some("MFA_DENIED"));

    let right = [("phone", Secret::new(MFA_CODE))];
    let login = client.validate_mfa(&requirement.request_id, &right).await;
    assert_eq!(
        server.fake.calls(),
        ["login", "validate_mfa", "validate_mfa"]
    );
    login.unwrap().client.lookup_self().await.unwrap();
}

#[tokio::test]
async fn the_request_id_is_never_printed() {
    let server = Fake::new().serve().await;

    for (requirement, is_valid) in [(REQUIREMENT, true), (&REQUIREMENT[..50], false)] {
        let error = pending_login(&server, requirement).await;

        assert_eq!(error.reason(), Some("MFA_REQUIRED"));
        assert_eq!(error.mfa_requirement().is_some(), is_valid);
        assert!(!format!("{error} {error:?}").contains(MFA_REQUEST_ID));
    }
}

#[tokio::test]
async fn codes_are_sent_with_the_login_but_not_by_its_client() {
    let server = Fake::new().serve().await;
    let client = client(&server);
    let client = client.with_mfa_code("a", &Secret::new("1")).unwrap();
    let client = client.with_mfa_code("b", &Secret::new("2")).unwrap();

    let login = client.login(LOGIN, CREDENTIALS.as_bytes()).await.unwrap();
    assert_eq!(server.fake.state().last_mfa_codes, ["a:1", "b:2"]);

    login
        .client
        .login(LOGIN, CREDENTIALS.as_bytes())
        .await
        .unwrap();
    assert!(server.fake.state().last_mfa_codes.is_empty());

    let session = client.session(AuthMethod::cert("")).await;
    assert!(session.unwrap_err().message().contains("cannot reuse"));

    for (method, code) in [
        ("", "canary"),
        ("a", ""),
        ("a", "canary\n"),
        ("a", "canary,b:2"),
    ] {
        let error = client
            .with_mfa_code(method, &Secret::new(code))
            .unwrap_err();
        assert!(!format!("{error:?}").contains("canary"));
    }
}
