//! JWT logins under an MFA login enforcement.

use tenure_core::{state::Mounts, token::CreatedToken};

use super::*;

const ENFORCEMENT: &str = "identity/mfa/login-enforcement/ops";

/// A cluster whose role `staff` reports groups. Members of the external group `ops` need a code.
struct Fixture {
    cluster: TestCluster,
    key: Key,
}

impl Fixture {
    fn new() -> Self {
        let mut f = Self {
            cluster: new_cluster(),
            key: Key::generate("P-256"),
        };
        let accessor = f.cluster.rows::<Mounts>()[0].value[0].accessor.clone();

        f.write(CONFIG, json!({"jwt_validation_pubkeys": [f.key.pem()]}));
        let role = json!({
                "role_type": "jwt", "user_claim": "sub", "bound_audiences": "tenure",
                "groups_claim": "teams", "claim_mappings": {"site": "site"},
        });
        f.write("auth/jwt/role/staff", role);

        let group = f.write("identity/group", json!({"type": "external"}));
        let alias = json!({"name": "ops", "mount_accessor": accessor, "canonical_id": group["id"]});
        f.write("identity/group-alias", alias);

        let method = json!({"issuer": "Shop", "method_name": "app"});
        let method = f.write("identity/mfa/method/totp", method);
        let enforcement =
            json!({"mfa_method_ids": method["method_id"], "identity_group_ids": group["id"]});
        f.write(ENFORCEMENT, enforcement);
        f
    }

    /// Adds an enrolled member of `ops`, and requires a code from every login.
    fn with_member() -> Self {
        let mut f = Self::new();
        f.write(ENFORCEMENT, json!({"auth_method_types": "jwt"}));

        f.begin(json!({"teams": ["ops"]}));
        f.cluster.enroll_only_entity();
        f
    }

    fn begin(&mut self, changes: Value) -> Value {
        self.cluster
            .begin_login("auth/jwt/login", self.credentials("staff", changes))
    }

    fn write(&mut self, path: &str, data: Value) -> Value {
        self.cluster.write(path, data).unwrap()
    }

    fn credentials(&self, role: &str, changes: Value) -> Value {
        json!({"role": role, "jwt": self.key.sign(&claims(changes))})
    }

    fn log_in(&mut self, role: &str, changes: Value) -> Result<CreatedToken, RequestError> {
        self.cluster
            .log_in("auth/jwt/login", self.credentials(role, changes))
    }
}

#[test]
fn only_a_role_with_a_groups_claim_can_leave_an_enforced_group_without_a_code() {
    let mut f = Fixture::new();

    for (role, team, expected) in [
        ("staff", "ops", "MFA"),
        ("ci", "ops", "MFA"),
        ("staff", "sales", "OK"),
    ] {
        assert_outcome(f.log_in(role, json!({"teams": [team]})), expected);
    }
}

#[test]
fn another_case_gets_an_entity_only_if_it_is_bound_as_firmly() {
    let mut f = Fixture::new();
    assert_outcome(
        f.log_in("staff", json!({"sub": "ann", "teams": ["ops"]})),
        "MFA",
    );
    let ann = f.cluster.list("identity/entity/id").unwrap();

    assert_outcome(f.log_in("ci", json!({"sub": "Ann"})), "denied");
    assert_outcome(
        f.log_in("staff", json!({"sub": "Ann", "teams": ["ops"]})),
        "MFA",
    );

    // The new entity could leave the group with its next login, while ann would still need a code.
    f.write(ENFORCEMENT, json!({"identity_entity_ids": ann}));
    assert_outcome(
        f.log_in("staff", json!({"sub": "ANN", "teams": ["ops"]})),
        "denied",
    );
}

#[test]
fn a_late_code_undoes_no_later_login() {
    let forms: [fn(&mut Fixture, Value); 3] = [
        |f, claims| {
            let newer = f.begin(claims);
            f.cluster.complete_login(&newer).unwrap();
        },
        |f, claims| {
            let header = format!("app:{}", f.cluster.next_code());
            let data = f.credentials("staff", claims);
            let result = f
                .cluster
                .log_in_with_mfa("auth/jwt/login", data, &[header.into()]);
            assert!(result.is_ok());
        },
        |f, claims| {
            let enforcement = f.cluster.read(ENFORCEMENT).unwrap();
            f.cluster.delete(ENFORCEMENT).unwrap();
            f.log_in("staff", claims).unwrap();
            f.write(ENFORCEMENT, enforcement);
        },
    ];

    for log_in in forms {
        for (older, newer) in [
            (json!({"teams": ["ops"]}), json!({"teams": ["sales"]})),
            // Here the newer login only confirms the stored groups.
            (json!({"teams": ["sales"]}), json!({"teams": ["ops"]})),
            (
                json!({"teams": ["ops"], "site": "a"}),
                json!({"teams": ["ops"], "site": "b"}),
            ),
        ] {
            let mut f = Fixture::with_member();
            let older = f.begin(older);
            log_in(&mut f, newer);
            let entity = f.cluster.only_entity();

            assert_outcome(f.cluster.complete_login(&older), "superseded");
            assert_eq!(f.cluster.only_entity(), entity);
        }
    }
}

#[test]
fn waiting_logins_complete_in_order_or_if_they_agree() {
    let mut f = Fixture::with_member();
    let first = f.begin(json!({"teams": ["ops"]}));
    let second = f.begin(json!({"teams": ["unmapped", "ops"]}));
    let third = f.begin(json!({"teams": ["sales"]}));

    for waiting in [second, first, third] {
        f.cluster.complete_login(&waiting).unwrap();
    }

    assert_eq!(f.cluster.only_entity()["group_ids"], json!([]));
}
