//! The Rust SDK's typed calls, sessions and handles against one node.

use std::sync::Arc;

use tenure_client::{Code, DatabaseCredential, Error, ErrorKind, Handle, KvWatch, Session};
use tenure_tests::server_cluster::wait_until;
use tonic::service::Interceptor;

use super::*;
use crate::{TestResult, run};

#[test]
#[ignore = "system: other programs"]
fn calls_sessions_and_handles_work() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario, 1).await?;
        kv_and_transit_calls(&fixture).await?;
        bad_logins_fail_at_once(&fixture).await?;
        unusable_token_fails_the_login(&fixture).await?;
        secret_handle_follows_changes(&fixture).await?;
        revocations_cause_replacements(&fixture).await?;
        let _moto = fixture.enable_aws(scenario).await?;
        aws_handle_holds_temporary_credentials(&fixture).await?;
        tokio::try_join!(
            max_ttls_cause_replacements(&fixture),
            secret_is_polled_when_no_stream_is_available(&fixture),
        )?;
        withdrawn_access_is_reported(&fixture).await
    });
}

#[test]
#[ignore = "system: other programs"]
fn identity_tokens_are_attached_and_replaced() {
    run(async |scenario| {
        let fixture = Fixture::start(scenario, 1).await?;
        let role = json!({"key": "default", "ttl": 4, "client_id": "billing"});
        fixture.write("identity/oidc/role/billing", role).await?;
        let session = log_in(&fixture, "app").await?;
        ensure!(session.maintain_identity_token("missing").await.is_err(), "no such role");
        let handle = session.maintain_identity_token("billing").await?;
        let header = || -> TestResult<String> {
            let request = handle.clone().call(tonic::Request::new(()))?;
            let value = request.metadata().get("authorization").ok_or("no header")?;
            Ok(value.to_str()?.to_owned())
        };
        // On a busy machine, the first token can expire before it is used.
        let first = wait_until("a token is sent", CALL_TIMEOUT, async || header()).await?;
        ensure!(first.starts_with("Bearer ey"), "the header is not a bearer JWT");
        wait_until("the token is replaced", CALL_TIMEOUT, async || {
            ensure!(header().is_ok_and(|header| header != first), "it is the same");
            Ok(())
        })
        .await?;
        fixture.root.delete("identity/oidc/role/billing").await?;
        wait_until("calls fail once the token has expired", CALL_TIMEOUT, async || {
            ensure!(header().is_err(), "a token is still sent");
            Ok(())
        })
        .await?;
        Ok(())
    });
}

async fn put(fixture: &Fixture, path: &str, value: &str) -> TestResult<u64> {
    let request = proto::PutSecretRequest {
        path: path.to_owned(),
        data: [("key".to_owned(), value.to_owned())].into(),
        ..Default::default()
    };
    Ok(fixture.root.put_secret(request).await?.version)
}

async fn log_in(fixture: &Fixture, role: &str) -> TestResult<Session> {
    Ok(fixture.root.session(approle(role)).await?)
}

async fn accessor(session: &Session) -> TestResult<String> {
    Ok(session.client().lookup_self().await?.accessor)
}

/// Waits until `next` returns a result for which `is_expected` is true.
async fn wait_for<T>(
    handle: &mut Handle<T>,
    description: &str,
    is_expected: impl Fn(&Result<Arc<T>, Error>) -> bool,
) -> TestResult {
    let found = async { while !is_expected(&handle.next().await) {} };
    let waited = tokio::time::timeout(CALL_TIMEOUT, found).await;
    waited.map_err(|_| failure!("timed out waiting for {description}: {handle:?}"))
}

async fn wait_for_value(handle: &mut Handle<proto::KvSecret>, value: &str) -> TestResult {
    wait_for(handle, value, |next| next.as_ref().is_ok_and(|secret| secret.data["key"] == value))
        .await
}

async fn wait_for_error<T>(handle: &mut Handle<T>, code: Code) -> TestResult {
    wait_for(handle, code.description(), |next| {
        next.as_ref().is_err_and(|error| error.code() == code)
    })
    .await
}

/// Waits until the handle has another credential than `old` that can log in, and returns it.
async fn wait_for_replacement(
    fixture: &Fixture,
    handle: &Handle<DatabaseCredential>,
    old: &DatabaseCredential,
) -> TestResult<Arc<DatabaseCredential>> {
    Ok(wait_until("the credential is replaced", CALL_TIMEOUT, async || {
        let new = handle.current()?;
        let works =
            *new != *old && fixture.database.can_log_in(&new.username, new.password.expose());
        ensure!(works, "{new:?}");
        Ok(new)
    })
    .await?)
}

async fn next_events(watch: &mut KvWatch) -> TestResult<Vec<proto::KvEvent>> {
    loop {
        let events = watch.next().await?.events;
        if !events.is_empty() {
            return Ok(events);
        }
    }
}

fn watch_request(path: &str) -> proto::KvServiceWatchRequest {
    proto::KvServiceWatchRequest {
        mount: "secret".to_owned(),
        path: path.to_owned(),
        ..Default::default()
    }
}

async fn kv_and_transit_calls(fixture: &Fixture) -> TestResult {
    let root = &fixture.root;
    assert_eq!(put(fixture, "calls", "canary").await?, 1);
    let patch = |cas| proto::PatchSecretRequest {
        path: "calls".to_owned(),
        json: r#"{"port": 5432}"#.to_owned(),
        cas: Some(cas),
        ..Default::default()
    };
    assert_eq!(root.patch_secret(patch(1)).await?.version, 2);
    let stale = root.patch_secret(patch(1)).await.unwrap_err();
    assert_eq!(stale.reason(), Some("CAS_MISMATCH"));
    let secret = root.get_secret("secret", "calls").await?;
    assert_eq!((&*secret.data["key"], &*secret.data["port"]), ("canary", "5432"));
    assert!(!format!("{secret:?}").contains("canary"));
    let first = root.get_secret_version("secret", "calls", 1).await;
    assert_eq!(first?.data.len(), 1);
    let listed = root.list_secrets(proto::ListSecretsRequest::default()).await;
    assert_eq!(listed?.keys, ["calls"]);

    fixture.write("transit/keys/orders", json!({})).await?;
    let encrypt = proto::EncryptRequest {
        key: "orders".to_owned(),
        plaintext: vec![0, 255],
        ..Default::default()
    };
    let decrypt = proto::DecryptRequest {
        key: "orders".to_owned(),
        ciphertext: root.encrypt(encrypt).await?.ciphertext,
        ..Default::default()
    };
    assert_eq!(root.decrypt(decrypt).await?.plaintext, [0, 255]);
    Ok(())
}

async fn bad_logins_fail_at_once(fixture: &Fixture) -> TestResult {
    fixture.write_approle("limited", 60, 60).await?;
    fixture.write("auth/approle/role/limited", json!({"token_num_uses": 5})).await?;
    let missing_file = AuthMethod::kubernetes_with_token_file("app", "/nonexistent/token");
    for (method, expected) in [
        (approle("unknown"), "WRONG_CREDENTIALS"),
        (approle("limited"), "token_num_uses=0"),
        (missing_file, "/nonexistent/token"),
        (AuthMethod::token(fixture.cluster.root()).mount("x"), "a mount cannot be set"),
        (AuthMethod::custom(|_| async { Err("no key".into()) }), "no key"),
    ] {
        let error = fixture.root.session(method).await.unwrap_err().to_string();
        ensure!(error.contains(expected), "no {expected:?} in {error}");
    }
    Ok(())
}

async fn unusable_token_fails_the_login(fixture: &Fixture) -> TestResult {
    fixture.write_approle("bound", 3600, 3600).await?;
    let cidrs = json!({"token_bound_cidrs": "192.0.2.0/24"});
    fixture.write("auth/approle/role/bound", cidrs).await?;
    // The login succeeds if a stall delays the first use of its token.
    wait_until("the login fails", CALL_TIMEOUT, async || {
        let error = log_in(fixture, "bound").await.err().ok_or("the login succeeded")?.message;
        ensure!(error.contains("token_bound_cidrs"), "{error}");
        Ok(())
    })
    .await?;
    Ok(())
}

async fn secret_handle_follows_changes(fixture: &Fixture) -> TestResult {
    let session = log_in(fixture, "app").await?;
    let missing = session.track_secret("secret", "tracked").await.unwrap_err();
    assert_eq!(missing.code(), Code::NotFound);
    put(fixture, "tracked", "one").await?;
    let mut secret = session.track_secret("secret", "tracked").await?;
    let mut report = session.track_static_credential("database", "report").await?;
    // The handles keep the session running.
    drop(session);
    wait_for_value(&mut secret, "one").await?;
    put(fixture, "tracked", "two").await?;
    wait_for_value(&mut secret, "two").await?;
    let delete = proto::DeleteSecretRequest { path: "tracked".to_owned(), ..Default::default() };
    fixture.root.delete_secret(delete).await?;
    wait_for_error(&mut secret, Code::NotFound).await?;
    put(fixture, "tracked", "three").await?;
    wait_for_value(&mut secret, "three").await?;

    assert_eq!(report.next().await?.password.expose(), "mistyped");
    for (path, data, user) in static_role_changes() {
        fixture.write(path, data).await?;

        let next = tokio::time::timeout(CALL_TIMEOUT, report.next()).await;
        let next = next.map_err(|_| failure!("{path} did not change the handle"))??;
        assert_eq!(next.username, user);
        ensure!(fixture.database.can_log_in(user, next.password.expose()), "{user} is rejected");
    }
    Ok(())
}

/// The TTLs are one hour, so only the session's watch can find these revocations.
async fn revocations_cause_replacements(fixture: &Fixture) -> TestResult {
    let session = log_in(fixture, "app").await?;
    let client = session.client();
    let mut watch = client.kv_watch(watch_request("relogin"));
    assert!(watch.next().await?.state_complete);
    let handle = session.maintain_database_credential("database", "orders").await?;
    let first = handle.current()?;
    assert!(!format!("{first:?} {handle:?}").contains(first.password.expose()));
    let lease = first.lease_id.as_deref().ok_or("no lease")?;
    fixture.root.revoke_lease(lease).await?;
    let second = wait_for_replacement(fixture, &handle, &first).await?;

    fixture.root.revoke_accessor(&accessor(&session).await?).await?;
    let third = wait_for_replacement(fixture, &handle, &second).await?;
    // A client and a watch from before the revocation move to the new token.
    assert_eq!(put(fixture, "relogin", "after").await?, 1);
    client.get_secret("secret", "relogin").await?;
    assert_eq!(next_events(&mut watch).await?[0].version, 1);

    session.logout().await?;
    assert!(handle.current().is_err());
    wait_until("the logout revokes the user", CALL_TIMEOUT, async || {
        ensure!(!fixture.database.users()?.contains(&third.username), "{}", third.username);
        Ok(())
    })
    .await?;
    Ok(())
}

async fn aws_handle_holds_temporary_credentials(fixture: &Fixture) -> TestResult {
    let session = log_in(fixture, "app").await?;
    let request = proto::IssueAwsCredentialRequest { role: "web".to_owned(), ..Default::default() };
    let handle = session.maintain_aws_credential(request).await?;
    let keys = handle.current()?;
    assert!(keys.session_token.is_some() && handle.expires_at().is_some());
    assert!(!format!("{keys:?}").contains(keys.secret_key.expose()));
    Ok(())
}

/// A stall may outlast these TTLs, so this checks only that replacements happen. `services` checks
/// that they happen in time.
async fn max_ttls_cause_replacements(fixture: &Fixture) -> TestResult {
    fixture.write_approle("short", 4, 6).await?;
    fixture.write_database_role("short", 4, 6).await?;
    let check = async |approle: &str, database_role: &str| {
        let session = log_in(fixture, approle).await?;
        let (handle, first) = wait_until("a user is issued", CALL_TIMEOUT, async || {
            let handle = session.maintain_database_credential("database", database_role).await?;
            handle.current().map(|first| (handle, first))
        })
        .await?;
        wait_for_replacement(fixture, &handle, &first).await
    };
    tokio::try_join!(check("app", "short"), check("short", "orders")).map(drop)
}

async fn secret_is_polled_when_no_stream_is_available(fixture: &Fixture) -> TestResult {
    put(fixture, "polled", "one").await?;
    // The handle must not wait for a stream until the deadline.
    let patient = fixture.root.with_deadline(CALL_TIMEOUT * 10);
    let session = patient.session(approle("app")).await?;
    let client = session.client().with_deadline(Duration::from_secs(1));
    let mut streams = Vec::new();
    loop {
        let mut watch = client.kv_watch(watch_request("polled"));
        match watch.next().await {
            Err(error) if error.reason() == Some("TOO_MANY_STREAMS") => break,
            Err(error) if !error.is_transient() => bail!("{error}"),
            _ => streams.push(watch),
        }
    }
    let mut secret = session.track_secret("secret", "polled").await?;
    put(fixture, "polled", "two").await?;
    wait_for_value(&mut secret, "two").await
}

async fn withdrawn_access_is_reported(fixture: &Fixture) -> TestResult {
    let session = log_in(fixture, "app").await?;
    let mut secret = session.track_secret("secret", "tracked").await?;
    let mut database = session.maintain_database_credential("database", "orders").await?;
    let without_kv = APP_POLICY.replace("secret/", "other/");
    fixture.root.write_policy("app", &without_kv).await?;
    wait_for_error(&mut secret, Code::PermissionDenied).await?;
    fixture.root.write_policy("app", APP_POLICY).await?;
    wait_for_value(&mut secret, "three").await?;

    // Without its role, the session cannot log in again.
    let accessor = accessor(&session).await?;
    fixture.root.delete("auth/approle/role/app").await?;
    fixture.root.revoke_accessor(&accessor).await?;
    wait_for_error(&mut secret, Code::InvalidArgument).await?;
    wait_for(&mut database, "the expiry", |next| {
        next.as_ref().is_err_and(|error| error.kind() == ErrorKind::Expired)
    })
    .await?;
    let cause = session.last_error().ok_or("the session reports no error")?;
    assert_eq!(cause.reason(), Some("WRONG_CREDENTIALS"));
    Ok(())
}
