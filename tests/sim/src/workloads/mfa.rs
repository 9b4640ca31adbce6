//! Logins that race with one MFA code, and with more wrong codes than the method allows. Each round
//! has its own AppRole, and the totp engine acts as its authenticator app.

use futures_util::future::join_all;
use serde_json::{Value, json};
use tenure_proto::v1;
use tokio::sync::Mutex;

use super::{Load, Workload};
use crate::world::{random, world};

const METHOD: &str = "app";
const ATTEMPTS: usize = 2;

/// A liveness run changes one enforcement at a time. Each change needs its own commit, which takes a
/// second on slow disks. A login waits for the earlier changes, and is allowed five seconds.
static ENFORCEMENT_CHANGE: Mutex<()> = Mutex::const_new(());

pub async fn start(load: &'static Load) {
    let mount = v1::MountRequest {
        path: "totp".to_owned(),
        r#type: "totp".to_owned(),
        request_id: "mount-totp".to_owned(),
        ..Default::default()
    };
    // With this period, a code and a lock both outlast the run.
    let method = json!({
        "method_name": METHOD,
        "issuer": "simulator",
        "period": "720h",
        "qr_size": 0,
        "max_validation_attempts": ATTEMPTS,
    });
    let method = write_request("identity/mfa/method/totp", &method);

    let (_, created) = tokio::join!(load.client.insist(&mount), load.client.insist(&method));
    let method_id = parse(&created.data)["method_id"].clone();
    load.every(Workload::Logins, 500..=2_000, move |load| {
        race(load, method_id.clone())
    });
}

fn parse(json: &[u8]) -> Value {
    serde_json::from_slice(json).unwrap_or_default()
}

fn write_request(path: &str, data: &Value) -> v1::WriteRequest {
    v1::WriteRequest {
        path: path.to_owned(),
        data: data.to_string().into_bytes(),
        ..Default::default()
    }
}

async fn write(load: &Load, path: &str, data: Value) -> Option<Value> {
    let reply = load
        .client
        .send(&load.client.root(), &write_request(path, &data))
        .await;
    Some(parse(&reply.result.ok()?.data))
}

fn login_request(user: &str) -> v1::LoginRequest {
    v1::LoginRequest {
        path: "approle/login".to_owned(),
        data: json!({ "role_id": user }).to_string().into_bytes(),
    }
}

/// Creates a user who needs a second factor, and returns a valid code.
async fn create_user(load: &Load, user: &str, method_id: Value) -> Option<String> {
    let role = json!({
        "role_id": user,
        "bind_secret_id": false,
        "token_bound_cidrs": "0.0.0.0/0,::/0",
        "token_type": "batch",
    });
    write(load, &format!("auth/approle/role/{user}"), role).await?;
    let entity = load
        .client
        .send("", &login_request(user))
        .await
        .result
        .ok()?
        .auth?
        .entity_id;

    let enrollment = json!({ "method_id": method_id, "entity_id": entity });
    let secret = write(load, "identity/mfa/method/totp/admin-generate", enrollment).await?;
    write(
        load,
        &format!("totp/keys/{user}"),
        json!({ "url": secret["url"] }),
    )
    .await?;

    let read = v1::ReadRequest {
        path: format!("totp/code/{user}"),
        ..Default::default()
    };
    let code = load
        .client
        .send(&load.client.root(), &read)
        .await
        .result
        .ok()?;

    let _turn = match world().plan.liveness {
        Some(_) => Some(ENFORCEMENT_CHANGE.lock().await),
        None => None,
    };
    let enforcement = json!({ "mfa_method_ids": method_id, "identity_entity_ids": entity });
    write(
        load,
        &format!("identity/mfa/login-enforcement/{user}"),
        enforcement,
    )
    .await?;
    parse(&code.data)["code"].as_str().map(str::to_owned)
}

/// Logs in with two requests. Returns the reason of the validation's failure, or an empty string.
async fn log_in(load: &Load, user: &str, code: &str) -> Option<String> {
    let Err(failure) = load.client.send("", &login_request(user)).await.result else {
        world().fail(format_args!("{user} logged in without a code"));
    };
    let requirement = parse(failure.mfa_requirement?.as_bytes());

    let spread_ms = random().pick(&[0, 10, 1_000]);
    load.wait(0..=spread_ms).await;

    let request = v1::ValidateMfaRequest {
        mfa_request_id: requirement["mfa_request_id"].as_str()?.to_owned(),
        codes: [(METHOD.to_owned(), code.to_owned())].into(),
    };
    Some(load.client.send("", &request).await.reason().to_owned())
}

async fn race(load: &Load, method_id: Value) -> Option<()> {
    let user = format!("user-{}", world().unique());
    let code = create_user(load, &user, method_id).await?;
    let count = async |code: &str, reason: &str| {
        let reasons = join_all((0..ATTEMPTS + 2).map(|_| log_in(load, &user, code))).await;
        reasons
            .iter()
            .filter(|one| one.as_deref() == Some(reason))
            .count()
    };

    let guesses = if random().pick(&[true, false]) {
        count("wrong", "MFA_DENIED").await
    } else {
        0
    };
    if guesses > ATTEMPTS {
        world().fail(format_args!(
            "{user} learned the result of {guesses} wrong codes"
        ));
    }

    let tokens = count(&code, "").await;
    if tokens > usize::from(guesses < ATTEMPTS) {
        world().fail(format_args!(
            "{user} got {tokens} tokens for one code, after {guesses} wrong ones"
        ));
    }

    (guesses + tokens > 0).then_some(())
}
