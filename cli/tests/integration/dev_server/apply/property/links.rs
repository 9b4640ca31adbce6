//! Compares plans with real logins while aliases move between entities, and so link and unlink logins.

use super::*;
use crate::dev_server::apply::{assert_contains, faults::get, order::policy};

const ENTITIES: [&str; 3] = ["e0", "e1", "e2"];

/// The external groups and the claim that the identity provider reports for each user.
const USERS: [(&[&str], &str); 2] = [(&["x0"], "a"), (&["x1"], "b")];

/// A token, with the names that a report can use for its parts.
type Client = (Vec<String>, Value);

/// Gives the aliases of one auth method to other entities, or to none.
fn move_aliases(blocks: &mut BTreeMap<(&str, String), Value>, mount: &str, random: &mut Random) {
    let mut free = vec![0, 1, 2];

    for entity in ENTITIES {
        let number = free.remove(random.below(free.len()));
        let name = if mount == "jwt" {
            format!("u{number}")
        } else {
            format!("role_id(r{number})")
        };
        let aliases = blocks.get_mut(&("entity", entity.to_owned())).unwrap()["alias"]
            .as_object_mut()
            .unwrap();

        // A plan rejects the exchange of two aliases, so an entity loses one before it gets another.
        if aliases.remove(mount).is_none() && number < USERS.len() {
            aliases.insert(mount.to_owned(), json!({ "name": name }));
        }
    }
}

impl Site {
    /// Logs in with every alias. Returns each token as a new login, and as an existing token.
    fn log_in_everywhere(&self) -> (Vec<Client>, Vec<Client>) {
        let mut logins = Vec::new();
        let mut existing = Vec::new();

        for (n, (groups, unit)) in USERS.into_iter().enumerate() {
            let role_id =
                get(&self.server, &format!("auth/approle/role/r{n}/role-id"))["data"].take();
            let jwt =
                json!({ "role": format!("r{n}"), "jwt": self.jwt(&format!("u{n}"), groups, unit) });

            for (mount, body) in [("approle", role_id), ("jwt", jwt)] {
                let auth = self.post(&format!("auth/{mount}/login"), body)["auth"].take();
                let path = format!("identity/entity/id/{}", auth["entity_id"].as_str().unwrap());
                let entity = get(&self.server, &path)["data"]["name"].take();

                let mut parts = vec![format!("auth/{mount}/role/r{n}")];
                if mount == "jwt" {
                    parts.extend([format!("the login \"u{n}\""), format!("group \"x{n}\"")]);
                }

                logins.push((parts, auth["client_token"].clone()));
                existing.push((
                    vec![format!("existing token of entity {entity}")],
                    auth["client_token"].clone(),
                ));
            }
        }

        (logins, existing)
    }

    /// Returns whether only the lines about linked logins report a gain.
    fn needs_link(&self, parts: &[String], gain: &(String, String)) -> bool {
        let plan = self.output.lock().unwrap().clone();
        let others = plan.lines().filter(|line| !line.contains("linked login"));

        *self.output.lock().unwrap() = Vec::from_iter(others).join("\n");
        let is_reported = self.reports(parts, true, gain);
        *self.output.lock().unwrap() = plan;

        !is_reported
    }

    fn access<'c>(&self, clients: impl Iterator<Item = &'c Client>) -> Vec<Allowed> {
        clients.map(|(_, token)| self.allowed(token)).collect()
    }
}

/// `ROUNDS` in the environment runs more changes.
#[tokio::test]
#[ignore = "system: heavy load"]
async fn no_gain_through_a_moved_or_linked_alias_is_missing() {
    let rounds = std::env::var("ROUNDS").map_or(8, |rounds| rounds.parse().unwrap());
    let site = Site::new();
    let mut random = Random(3);
    let mut files = BTreeMap::new();
    let mut through_links = 0;

    for round in 0..rounds {
        if round % 4 == 0 {
            files = random.blocks();
            files.remove(&("resource", "auth/token/roles/t".to_owned()));
            for name in ENTITIES {
                let entity = json!({ "alias": {}, "metadata": { "team": random.pick(&NAMES) } });
                files.insert(("entity", name.to_owned()), entity);
            }
            site.apply(&files).await;
        }

        let (logins, existing) = site.log_in_everywhere();
        let before = site.access(logins.iter().chain(&existing));

        for mount in [&["jwt"][..], &["approle"], &["jwt", "approle"]][random.below(3)] {
            move_aliases(&mut files, mount, &mut random);
        }
        let adds_nothing = site.apply(&files).await;

        let (logins, _) = site.log_in_everywhere();
        let after = site.access(logins.iter().chain(&existing));
        let plan = site.output.lock().unwrap().clone();

        for (index, (parts, _)) in logins.iter().chain(&existing).enumerate() {
            for gain in after[index].difference(&before[index]) {
                assert!(
                    site.reports(parts, true, gain),
                    "round {round}: {parts:?} {gain:?}\n{plan}\n{files:?}"
                );
                assert!(!adds_nothing, "round {round}\n{plan}");
                through_links += usize::from(site.needs_link(parts, gain));
            }
        }

        site.server
            .run("tenure lease revoke -prefix auth/jwt; tenure lease revoke -prefix auth/approle");
    }

    assert!(
        through_links > 0,
        "no gain came from a linked login's group"
    );
}

#[test]
fn a_link_is_a_gain_only_if_an_external_group_can_add_access() {
    let server = DevServer::start_empty();
    let base = r#"
        auth "jwt" {}
        auth "userpass" {}
        resource "auth/userpass/users/ann" { password = { file = "password" } }
        entity "ann" { alias "userpass" { name = "ann" } /**/ }
        group "admins" { type = "external"  alias "jwt" { name = "admins" } }
        group "parent" { member_groups = ["admins"]  policies = [POLICIES] }
    "#
    .to_owned()
        + &policy("admin", "kv/*=read")
        + &policy("limits", "wiki=deny");
    let template = policy("team", "kv/{{identity.groups.names.admins.id}}=read");
    let other = r#"alias "jwt" { name = "other" }"#;
    let gain =
        "gains read on kv/* (such as kv/x), if its linked login at auth/jwt is in group \"admins\"";

    for (policies, old_alias, more, code, expected) in [
        ("", "", "", 2, "No access changes."),
        (
            r#""limits""#,
            "",
            "",
            2,
            "is now denied on wiki, if its linked login",
        ),
        (r#""admin""#, "", "", 1, gain),
        (r#""admin""#, other, "", 1, gain),
        ("", "", &template, 1, "if it has the policy \"team\""),
    ] {
        let config = base.replace("POLICIES", policies) + more;
        server.apply("-prune", &config.replace("/**/", old_alias));
        server.write(
            "config/main.hcl",
            &config.replace("/**/", r#"alias "jwt" { name = "ann" }"#),
        );

        let output = server.shell("tenure plan -no-new-access config");

        assert_contains(&String::from_utf8_lossy(&output.stdout), &[expected]);
        assert_eq!(output.status.code(), Some(code), "{expected}");
    }
}

#[tokio::test]
async fn a_login_keeps_the_second_factor_of_a_removed_link() {
    let site = Site::new();
    let mut blocks = BTreeMap::from(
        [
            ("mfa_method", "phone", json!({ "issuer": "Example" })),
            ("mfa_enforcement", "e", json!({ "mfa_methods": ["phone"], "groups": ["x"] })),
            ("group", "x", json!({ "type": "external", "alias": { "jwt": { "name": "x" } } })),
            ("policy", "app", json!({ "policy": r#"path "kv/*" { capabilities = ["read"] }"# })),
            ("resource", "auth/approle/role/r", json!({ "token_policies": ["app"] })),
            (
                "resource",
                "auth/jwt/role/r",
                json!({ "role_type": "jwt", "bound_audiences": "tenure", "user_claim": "sub", "groups_claim": "groups" }),
            ),
            (
                "entity",
                "ann",
                json!({ "alias": { "jwt": { "name": "ann" }, "approle": { "name": "role_id(r)" } } }),
            ),
        ]
        .map(|(kind, label, block)| ((kind, label.to_owned()), block)),
    );
    let enforcement = ("mfa_enforcement", "e".to_owned());
    let mut unenforced = blocks.clone();
    unenforced.remove(&enforcement);

    site.apply(&unenforced).await;
    site.post(
        "auth/jwt/login",
        json!({ "role": "r", "jwt": site.jwt("ann", &["x"], "a") }),
    );
    site.apply(&blocks).await;

    let unlinked = json!({ "alias": { "approle": { "name": "role_id(r)" } } });
    blocks.insert(("entity", "ann".to_owned()), unlinked);
    site.apply(&blocks).await;
    let output = site.output.lock().unwrap().clone();
    assert!(
        !output.contains("entity \"ann\"\n      no longer needs"),
        "{output}"
    );

    let review = site.server.run("tenure access who kv/a");
    assert!(review.contains("yes (e)"), "{review}");

    blocks.remove(&enforcement);
    let plan = site.plan(&blocks, &site).await.to_string();
    assert!(plan.contains("  entity \"ann\"\n"), "{plan}");
}
