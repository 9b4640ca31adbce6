//! Tests of login MFA. Users log in with AppRoles, which need no password hash.

mod bars;
mod codes;
mod configuration;
mod entities;
mod namespaces;
mod other_case;
mod pending;
mod restore;

use tenure_core::{request_error::RequestError, state::Mounts, token::CreatedToken};

use crate::{auth::approle, secrets::totp, testing::*};

const METHODS: &str = "identity/mfa/method/totp";
const ENFORCEMENTS: &str = "identity/mfa/login-enforcement";
const LOGIN: &str = "auth/staff/login";
const WRONG: &str = "000000";

type LoginResult = Result<CreatedToken, RequestError>;

/// A cluster with the method `app`, and its enrolled user `ann`.
struct Fixture {
    cluster: TestCluster,
    accessor: String,
    method: String,
    ann: String,
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

impl Fixture {
    fn unenforced() -> Self {
        Self::in_cluster(TestCluster::new(1))
    }

    /// Sets up the cluster's current namespace, without an enforcement.
    fn in_cluster(mut cluster: TestCluster) -> Self {
        cluster.mount("auth/staff", &approle::BACKEND);
        let accessor = cluster.rows::<Mounts>()[0].value[0].accessor.clone();
        cluster.mount("phone", &totp::BACKEND);
        cluster.remote = "10.0.0.1".parse().ok();

        let mut fixture = Self {
            cluster,
            accessor,
            method: String::new(),
            ann: String::new(),
        };
        fixture.method = fixture.add_method("app");
        fixture.ann = fixture.add_user("ann");
        fixture.enroll("ann", "app");
        fixture
    }

    /// Adds the enforcement `staff` for the whole mount.
    fn new() -> Self {
        let mut fixture = Self::unenforced();
        fixture.enforce("staff", json!({"auth_method_accessors": fixture.accessor}));
        fixture
    }

    #[track_caller]
    fn write(&mut self, path: &str, data: Value) -> Value {
        self.cluster.write(path, data).unwrap()
    }

    fn add_method(&mut self, name: &str) -> String {
        text(&self.write(METHODS, json!({"method_name": name, "issuer": "Shop"}))["method_id"])
    }

    /// Creates a user, whose first login creates the entity, and returns the entity's ID.
    fn add_user(&mut self, name: &str) -> String {
        let role =
            json!({"role_id": name, "bind_secret_id": false, "token_bound_cidrs": "10.0.0.0/8"});
        self.write(&format!("auth/staff/role/{name}"), role);

        drop(self.log_in(name, ""));
        self.entity(name)
    }

    fn entity(&mut self, user: &str) -> String {
        let alias = json!({"alias_name": user, "alias_mount_accessor": self.accessor});
        text(&self.write("identity/lookup/entity", alias)["id"])
    }

    /// Generates a secret, and imports it into the totp engine.
    fn enroll(&mut self, user: &str, method: &str) {
        let request = json!({"method_id": method, "entity_id": self.entity(user)});
        let secret = self.write(&format!("{METHODS}/admin-generate"), request);

        self.write(
            &format!("phone/keys/{user}-{method}"),
            json!({"url": secret["url"]}),
        );
    }

    /// Writes an enforcement, by default with the method `app`.
    fn enforce(&mut self, name: &str, mut fields: Value) {
        if fields["mfa_method_ids"].is_null() {
            fields["mfa_method_ids"] = json!(self.method);
        }
        self.write(&format!("{ENFORCEMENTS}/{name}"), fields);
    }

    fn code(&mut self, user: &str, method: &str) -> String {
        text(
            &self
                .cluster
                .read(&format!("phone/code/{user}-{method}"))
                .unwrap()["code"],
        )
    }

    fn log_in(&mut self, user: &str, header: &str) -> LoginResult {
        let headers = Vec::from_iter((!header.is_empty()).then(|| header.to_owned().into()));
        let outcome = self
            .cluster
            .log_in_with_mfa(LOGIN, json!({"role_id": user}), &headers);

        outcome.map_err(|rejection| rejection.error)
    }

    fn log_in_with_code(&mut self, user: &str) -> LoginResult {
        let header = format!("app:{}", self.code(user, "app"));
        self.log_in(user, &header)
    }

    /// Logs in without a code, and returns the requirement.
    fn begin(&mut self, user: &str) -> Value {
        self.cluster.begin_login(LOGIN, json!({"role_id": user}))
    }

    fn validate(&mut self, requirement: &Value, payload: Value) -> LoginResult {
        let request =
            json!({"mfa_request_id": requirement["mfa_request_id"], "mfa_payload": payload});
        self.cluster.log_in("sys/mfa/validate", request)
    }

    /// Validates with ann's current code.
    fn finish(&mut self, requirement: &Value) -> LoginResult {
        let code = self.code("ann", "app");
        self.validate(requirement, json!({"app": [code]}))
    }
}
