//! Compares reports with the tokens of earlier rounds, and with first logins that choose a template's
//! value. Some tokens are confined, and some entities are members of a group whose auth method is
//! disabled.

use super::*;
use crate::dev_server::apply::faults::get;

/// A caller that cannot list tokens.
struct WithoutTokens<'a>(&'a Site);

impl Cluster for WithoutTokens<'_> {
    fn send(&self, request: Request) -> BoxFuture<'_, Result<Response, String>> {
        if request.path != "auth/token/count" {
            return self.0.send(request);
        }
        Box::pin(std::future::ready(Ok(Response {
            status: 403,
            may_be_applied: None,
            retry_after: None,
            body: Vec::new().into(),
        })))
    }
}

/// A token, and the name of its entity if it has one.
struct Issued(Value, Option<String>);

impl Issued {
    fn label(&self) -> String {
        match &self.1 {
            Some(name) => format!("existing token of entity {name:?}"),
            None => "existing token (".to_owned(),
        }
    }

    fn allowed(&self, site: &Site) -> Allowed {
        let entity = self
            .1
            .as_ref()
            .map(|name| get(&site.server, &format!("identity/entity/name/{name}")));
        if entity.is_some_and(|entity| entity["data"]["disabled"] == true) {
            return Allowed::new();
        }
        site.allowed(&self.0)
    }
}

impl Site {
    /// Makes `e0` a member of the group `retired`, through an auth method that it then disables.
    fn retire_a_method(&self) {
        let role = json!({ "role_type": "jwt", "bound_audiences": "tenure", "user_claim": "sub", "groups_claim": "groups" });
        self.server.write("role.json", &role.to_string());
        self.server.write(
            "keys.json",
            &self.fixed["resource"]["auth/jwt/config"].to_string(),
        );

        self.server.run(&format!(
            "tenure auth enable -path=old jwt
             tenure write auth/old/config @keys.json
             tenure write auth/old/role/r @role.json
             mount=mount_accessor=$(tenure read -field=accessor sys/auth/old)
             tenure write identity/entity-alias name=u0 $mount canonical_id=$(tenure write -field=id identity/entity name=e0)
             tenure write identity/group-alias name=g $mount canonical_id=$(tenure write -field=id identity/group name=retired type=external)
             tenure write auth/old/login role=r jwt={}
             tenure auth disable old",
            self.jwt("u0", &["g"], "a")
        ));
    }

    /// Returns what a client without an entity gets, for each role and each value of its claim.
    fn first_logins(&self) -> Truth {
        let mut truth = Truth::new();
        for (role, unit) in ["r0", "r1"]
            .into_iter()
            .flat_map(|role| NAMES.map(|unit| (role, unit)))
        {
            let auth = &self.post(
                "auth/jwt/login",
                json!({ "role": role, "jwt": self.jwt("new", &[], unit) }),
            )["auth"];
            let parts = vec![format!("auth/jwt/role/{role}"), format!("unit {unit}")];
            truth.insert(parts, self.allowed(&auth["client_token"]));

            let entity = format!("identity/entity/id/{}", auth["entity_id"].as_str().unwrap());
            send(
                &self.server,
                &Request::new(Method::Delete, &entity, String::new()),
            );
        }
        truth
    }

    /// Issues tokens whose policies no role needs to list together.
    fn issue(&self, random: &mut Random) -> Vec<Issued> {
        let issued = [None, Some(0), Some(1)].map(|entity| {
            let policies = [random.pick(&POLICIES), random.pick(&POLICIES)];
            let body =
                json!({ "policies": policies, "entity_alias": entity.map(|n| format!("u{n}")) });
            let token = self.post("auth/token/create/any", body)["auth"]["client_token"].take();
            Issued(token, entity.map(|n| format!("e{n}")))
        });
        let mut issued = Vec::from_iter(issued.into_iter().filter(|one| !one.0.is_null()));

        let entity = random.below(2);
        issued.extend(self.issue_confined(entity, random.pick(&POLICIES)));
        issued
    }

    /// Issues a child that names a policy, unless the entity is disabled.
    fn issue_confined(&self, entity: usize, policy: &str) -> Option<Issued> {
        let body = json!({ "policies": ["issuer"], "entity_alias": format!("u{entity}") });
        let parent = self.post("auth/token/create/any", body)["auth"]["client_token"].take();

        let child = self.server.run(&format!(
            "TENURE_TOKEN={} tenure token create -policy={policy} -field=token",
            parent.as_str()?
        ));
        Some(Issued(child.trim().into(), Some(format!("e{entity}"))))
    }
}

const POLICIES: [&str; 6] = ["p0", "p1", "p2", "p3", "unheld0", "unheld1"];

fn blocks(random: &mut Random) -> BTreeMap<(&'static str, String), Value> {
    let mut blocks = random.blocks();
    blocks.remove(&("resource", "auth/token/roles/t".to_owned()));

    blocks.insert(
        ("resource", "auth/token/roles/any".to_owned()),
        json!({ "allowed_entity_aliases": "u*" }),
    );
    blocks.insert(
        ("group", "retired".to_owned()),
        json!({ "type": "external", "policies": random.some(&POLICIES[..4]) }),
    );
    blocks.insert(
        ("policy", "issuer".to_owned()),
        json!({ "policy": r#"path "auth/token/create" { capabilities = ["update", "sudo"] }"# }),
    );
    for name in &POLICIES[4..] {
        blocks.insert(("policy", (*name).to_owned()), random.policy());
    }
    blocks
}

/// `ROUNDS` in the environment runs more changes.
#[tokio::test]
#[ignore = "system: heavy load"]
async fn no_gain_of_an_old_token_or_a_chosen_value_is_missing() {
    let rounds = std::env::var("ROUNDS").map_or(12, |rounds| rounds.parse().unwrap());
    let site = Site::new();
    let mut random = Random(2);
    let mut files = blocks(&mut random);
    site.retire_a_method();
    site.apply(&files).await;

    let mut tokens = Vec::new();
    let mut checked = 0;
    for round in 0..rounds {
        if round < 8 {
            tokens.extend(site.issue(&mut random));
        }
        let access = || {
            let existing = tokens
                .iter()
                .map(|token| (vec![token.label()], token.allowed(&site)));
            Vec::from_iter(existing.chain(site.first_logins()))
        };
        let before = access();

        files.extend(
            blocks(&mut random)
                .into_iter()
                .filter(|_| random.below(10) == 0),
        );
        let unlisted = site
            .plan(&files, &WithoutTokens(&site))
            .await
            .adds_no_access();
        let listed = site.apply(&files).await;
        let review = tenure_apply::who(&site, "kv/a/", Scope::default())
            .await
            .unwrap();

        for ((parts, new), (_, old)) in access().iter().zip(&before) {
            let context = || {
                format!(
                    "round {round}: {parts:?}\n{}\n{files:?}",
                    site.output.lock().unwrap()
                )
            };
            for gain in new.difference(old) {
                assert!(
                    site.reports(parts, true, gain) && !listed && !unlisted,
                    "{gain:?} {listed} {unlisted} {}",
                    context()
                );
                checked += 1;
            }

            let mut rows = review.access.iter().chain(review.tokens.iter().flatten());
            let has_row =
                rows.any(|row| row.principal.replace("tokens", "token").contains(&parts[0]));
            assert!(
                has_row || !new.iter().any(|(_, path)| path.starts_with("kv/a/")),
                "{}",
                context()
            );
        }
    }

    assert!(checked > 100, "only {checked} gains");
}
