//! The mounts, roles, secrets and token that the workloads use.

use std::{cell::Cell, rc::Rc, time::Duration};

use ::http::Method;
use serde_json::{Value, json};
use tenure_tests::server_cluster::{Outcome, WAIT_TIMEOUT, wait_until};

use super::{SECRETS, VALUE_BYTES, Workload};
use crate::http_client::HttpEndpoint;

const POLICY: &str = r#"
path "kv/*" { capabilities = ["create", "read", "update"] }
path "transit/*" { capabilities = ["create", "read", "update"] }
path "auth/token/create" { capabilities = ["update"] }
"#;
const QUOTA_PATH: &str = "/v1/sys/quotas/lease-count/bench";
const QUOTA_COUNT_TIMEOUT: Duration = Duration::from_secs(300);

/// The credentials of one AppRole mount.
#[derive(Clone)]
pub(super) struct AppRole {
    pub mount: &'static str,
    pub role_id: String,
    pub secret_id: String,
}

/// What a server was set up with.
#[derive(Clone)]
pub struct Fixture {
    root: String,
    /// The token of an application, from a login.
    pub(super) token: String,
    roles: [AppRole; 3],
    requests: Rc<Cell<usize>>,
}

/// Returns the data of a secret.
pub(super) fn secret() -> Value {
    json!({ "password": "x".repeat(VALUE_BYTES) })
}

impl Fixture {
    /// Sets up the server at `endpoint`.
    ///
    /// # Errors
    /// Fails if a request fails.
    pub async fn create(endpoint: &HttpEndpoint, root: &str) -> Outcome<Self> {
        let mut http = endpoint.connect().await?;
        let mut call = async |path: &str, body: Value| {
            let method = if body.is_null() {
                Method::GET
            } else {
                Method::POST
            };
            http.json(method, &format!("/v1/{path}"), root, &body).await
        };
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

        call("sys/policies/acl/app", json!({ "policy": POLICY })).await?;
        let kv = json!({ "type": "kv", "options": { "version": "2" } });
        call("sys/mounts/kv", kv).await?;
        call("sys/mounts/transit", json!({ "type": "transit" })).await?;
        call("transit/keys/k", json!({})).await?;

        let mut add_role = async |mount: &'static str, uses: u32| -> Outcome<AppRole> {
            call(&format!("sys/auth/{mount}"), json!({ "type": "approle" })).await?;
            let role = format!("auth/{mount}/role/app");
            let settings =
                json!({ "token_policies": "app", "token_ttl": "24h", "secret_id_num_uses": uses });
            call(&role, settings).await?;
            let role_id = call(&format!("{role}/role-id"), Value::Null).await?;
            let secret_id = call(&format!("{role}/secret-id"), json!({})).await?;
            Ok(AppRole {
                mount,
                role_id: text(&role_id["data"]["role_id"]),
                secret_id: text(&secret_id["data"]["secret_id"]),
            })
        };

        let plain = add_role("approle", 0).await?;
        let counted = add_role("counted", 100_000_000).await?;
        let quota = add_role("quota", 0).await?;
        let login = call("auth/approle/login", plain.credentials()).await?;

        for number in 0..SECRETS {
            let path = format!("kv/data/app/{number}");
            // A new mount of OpenBao or Vault rejects writes while it initializes.
            let write = async || call(&path, json!({ "data": secret() })).await;
            wait_until("a secret is written", WAIT_TIMEOUT, write).await?;
        }

        Ok(Self {
            root: root.to_owned(),
            token: text(&login["auth"]["client_token"]),
            roles: [plain, counted, quota],
            requests: Rc::default(),
        })
    }

    /// Creates the quota of [`Workload::LoginUnderQuota`] on Tenure. A new quota first
    /// counts the existing tokens, and this waits until it has finished.
    ///
    /// # Errors
    /// Fails if a request fails, or the count takes too long.
    pub async fn create_quota(&self, endpoint: &HttpEndpoint) -> Outcome<()> {
        let quota = json!({ "path": "auth/quota/", "max_leases": 10_000_000 });
        let mut http = endpoint.connect().await?;
        http.json(Method::POST, QUOTA_PATH, &self.root, &quota)
            .await?;
        wait_until("the quota is counted", QUOTA_COUNT_TIMEOUT, async || {
            let quota = http.json(Method::GET, QUOTA_PATH, &self.root, &Value::Null);
            match quota.await?["data"]["counting"].as_bool() {
                Some(false) => Ok(()),
                counting => Err(format!("counting: {counting:?}")),
            }
        })
        .await
    }

    /// Replaces the application's token with one that survives the revocation of the tokens of
    /// [`Workload::Login`].
    ///
    /// # Errors
    /// Fails if the login fails.
    pub async fn log_in_at_another_mount(&mut self, endpoint: &HttpEndpoint) -> Outcome<()> {
        let role = self.role(Workload::LoginCounted);
        let path = format!("/v1/auth/{}/login", role.mount);
        let mut http = endpoint.connect().await?;
        let login = http
            .json(Method::POST, &path, &self.root, &role.credentials())
            .await?;

        let token = login["auth"]["client_token"].as_str();
        self.token = token.ok_or("the login returned no token")?.to_owned();
        Ok(())
    }

    /// Returns the role that a login workload uses.
    pub(super) fn role(&self, workload: Workload) -> &AppRole {
        let [plain, counted, quota] = &self.roles;
        match workload {
            Workload::LoginCounted => counted,
            Workload::LoginUnderQuota => quota,
            _ => plain,
        }
    }

    /// Returns the name of the secret for a kv workload's next request.
    pub(super) fn next_secret(&self, workload: Workload) -> String {
        let number = self.requests.replace(self.requests.get() + 1);
        match workload {
            Workload::KvRead => format!("app/{}", number % SECRETS),
            Workload::KvWriteNew => format!("new/{number}"),
            _ => "app/hot".to_owned(),
        }
    }
}

impl AppRole {
    /// Returns the body of a login request.
    pub fn credentials(&self) -> Value {
        json!({ "role_id": self.role_id, "secret_id": self.secret_id })
    }
}
