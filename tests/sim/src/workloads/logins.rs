//! AppRole logins that compete for the uses of a secret ID, and the revocation of their tokens.

use futures_util::future::join_all;
use tenure_proto::v1;

use super::{Load, POLICY, Workload, calls::Token};
use crate::{
    client::abbreviate,
    model::{Effect, Write},
    world::{model, random, world},
};

const MOUNT: &str = "auth/approle";
/// The name and the ID of the role.
const ROLE: &str = "simulated-role";

fn role_request(path: &str, data: String) -> v1::WriteRequest {
    v1::WriteRequest {
        path: format!("{MOUNT}/role/{ROLE}{path}"),
        data: data.into_bytes(),
        ..Default::default()
    }
}

pub async fn start(load: &'static Load) {
    let mount = v1::MountRequest {
        path: MOUNT.to_owned(),
        r#type: "approle".to_owned(),
        request_id: "mount-approle".to_owned(),
        ..Default::default()
    };
    load.client.insist(&mount).await;
    // Logins with a spent secret ID would lock the role.
    let tune = v1::TuneMountRequest {
        path: MOUNT.to_owned(),
        user_lockout_config: Some(v1::UserLockoutConfig {
            lockout_disable: Some(true),
            ..Default::default()
        }),
        ..Default::default()
    };
    let role = format!(r#"{{"role_id": "{ROLE}", "token_policies": ["{POLICY}"]}}"#);
    let role = role_request("", role);
    tokio::join!(load.client.insist(&tune), load.client.insist(&role));
    load.every(Workload::Logins, 300..=1_500, use_up_secret_id);
    super::mfa::start(load).await;
}

async fn use_up_secret_id(load: &Load) -> Option<()> {
    let (uses, secret_id) = (random().between(1..=3), format!("s{}", world().unique()));
    let data = format!(r#"{{"secret_id": "{secret_id}", "num_uses": {uses}}}"#);
    let (root, create) = (load.client.root(), role_request("/custom-secret-id", data));
    load.client.send(&root, &create).await.result.ok()?;
    let spread_ms = random().pick(&[10, 100, 1_000]);
    let logins = (0..=uses).map(async |_| {
        load.wait(0..=spread_ms).await;
        log_in(load, &secret_id, uses).await
    });
    let tokens: Vec<_> = join_all(logins).await.into_iter().flatten().collect();
    if tokens.len() as u64 > uses {
        world().fail(format_args!(
            "secret ID {secret_id} allowed more than {uses} logins"
        ));
    }
    let token = tokens.first()?;
    load.look_up_everywhere(token).await;
    (load.revoke_self(token).await == Effect::Applied).then_some(())?;
    load.look_up_everywhere(token).await;
    Some(())
}

/// Each login advances the secret ID's sequence, and one is rejected only at its end.
async fn log_in(load: &Load, secret_id: &str, uses: u64) -> Option<Token> {
    let request = v1::LoginAppRoleRequest {
        role_id: ROLE.to_owned(),
        secret_id: secret_id.to_owned(),
        ..Default::default()
    };
    let reply = load.client.send("", &request).await;
    let (name, span) = (format!("the uses of secret ID {secret_id}"), reply.span);
    let (value, follows) = (world().unique(), None);
    (model().sequences).attempted(&name, Write { value, follows }, span, reply.effect());
    if reply.reason() == "WRONG_CREDENTIALS" {
        model().sequences.saw(&name, span, uses, None);
    }
    let id = reply.result.ok()?.auth?.client_token;
    let name = format!("token {}", abbreviate(&id));
    let token = Token {
        id,
        subject: model().lifetimes.created(name, None, None, span),
        ttl_ms: None,
    };
    load.tokens.borrow_mut().push(token.clone());
    Some(token)
}
