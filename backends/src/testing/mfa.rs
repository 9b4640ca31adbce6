//! Logins with a second factor, for a cluster with one entity and the MFA method `app`.

use tenure_core::{request_error::RequestError, token::CreatedToken};

use super::{TestCluster, Value, json};
use crate::secrets::totp;

impl TestCluster {
    /// Reads the only entity.
    pub fn only_entity(&mut self) -> Value {
        let id = self.list("identity/entity/id").unwrap().remove(0);
        self.read(&format!("identity/entity/id/{id}")).unwrap()
    }

    /// Enrolls the only entity, and imports its secret into a totp engine.
    pub fn enroll_only_entity(&mut self) {
        let enrollment = json!({"method_id": "app", "entity_id": self.only_entity()["id"]});
        let secret = self.write("identity/mfa/method/totp/admin-generate", enrollment);

        self.mount("phone", &totp::BACKEND);
        self.write("phone/keys/k", secret.unwrap()).unwrap();
    }

    /// Logs in without a code, and returns the requirement.
    pub fn begin_login(&mut self, path: &str, data: Value) -> Value {
        let failure = self.log_in_with_mfa(path, data, &[]).unwrap_err();
        failure.requirement.unwrap().json.parse().unwrap()
    }

    /// Waits for an unused code, and returns it.
    pub fn next_code(&mut self) -> String {
        self.advance_seconds(30);

        let response = self.read("phone/code/k").unwrap();
        response["code"].as_str().unwrap().to_owned()
    }

    /// Validates a waiting login with an unused code.
    pub fn complete_login(&mut self, requirement: &Value) -> Result<CreatedToken, RequestError> {
        let validation = json!({
            "mfa_request_id": requirement["mfa_request_id"],
            "mfa_payload": {"app": [self.next_code()]},
        });

        self.log_in("sys/mfa/validate", validation)
    }
}
