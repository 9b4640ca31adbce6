//! Measures reviews and plans of a cluster with many people and tokens.

use std::{thread, time::Instant};

use serde_json::{Value, json};
use tenure_apply::{Method, Request};

use super::{assert_contains, faults::send, order::policy};
use crate::dev_server::DevServer;

const ROLES: usize = 200;
const ENTITIES: usize = 10_000;
const TOKENS_PER_ENTITY: usize = 10;
const WRITERS: usize = 32;

fn config(capabilities: &str) -> String {
    let roles = (0..ROLES).map(|n| {
        let role = format!(r#"role_type = "jwt"  user_claim = "sub"  bound_audiences = "a"  token_policies = "own,p{n}""#);
        format!("resource \"auth/jwt/role/r{n}\" {{ {role} }}\n") + &policy(&format!("p{n}"), &format!("kv/teams/t{n}/*=read"))
    });
    let template = "kv/apps/{{identity.entity.aliases.accessor(jwt).name}}/*";

    roles.collect::<String>()
        + &policy("own", &format!("{template}={capabilities}"))
        + "auth \"jwt\" {}\nresource \"auth/token/roles/t\" { allowed_entity_aliases = \"*\"  orphan = true }"
}

fn add_person(server: &DevServer, accessor: &Value, number: usize) {
    let post = |path, body: Value| {
        let response = send(server, &Request::new(Method::Post, path, body.to_string()));
        assert_eq!(response.status, 200, "{path}");
        serde_json::from_slice::<Value>(&response.body).unwrap()
    };
    let name = format!("app-{number}");
    let token =
        json!({ "entity_alias": name, "policies": ["own", format!("p{}", number % ROLES)] });

    let mut entity = Value::Null;
    for _ in 0..TOKENS_PER_ENTITY {
        entity = post("auth/token/create/t", token.clone())["auth"]["entity_id"].take();
    }
    post(
        "identity/entity-alias",
        json!({ "name": name, "mount_accessor": accessor, "canonical_id": entity }),
    );
}

#[test]
#[ignore = "a measurement"]
fn many_tokens_are_reviewed_in_under_ten_seconds() {
    let server = &DevServer::start_empty();
    server.apply("", &config("read,update"));
    server.write("narrower.hcl", &config("read"));
    server.write("wider.hcl", &config("read,update,delete"));

    let accessor = &server.read("sys/auth/jwt")["accessor"];
    thread::scope(|scope| {
        for first in 0..WRITERS {
            scope.spawn(move || {
                (first..ENTITIES)
                    .step_by(WRITERS)
                    .for_each(|n| add_person(server, accessor, n))
            });
        }
    });

    let times = [
        ("access who kv/apps/app-9999/db", 0, "10 existing tokens"),
        ("access who kv/", 0, "kv/apps/app-9999/*"),
        ("access what app-9999", 0, "kv/apps/app-9999/*"),
        ("plan -no-new-access narrower.hcl", 2, "loses update"),
        ("plan -no-new-access wider.hcl", 1, "existing tokens"),
        ("token revoke -entity=app-9999 -dry-run", 0, " 10 service"),
    ]
    .map(|(command, code, expected)| {
        let started = Instant::now();
        let output = server.shell(&format!("tenure {command}"));
        let elapsed = started.elapsed();
        println!("{command}: {elapsed:?}");

        let text = String::from_utf8_lossy(&output.stdout);
        assert_contains(&text, &[expected]);
        assert!(!text.contains("incomplete"), "{command}");
        assert_eq!(output.status.code(), Some(code), "{command}");
        elapsed
    });
    assert!(cfg!(debug_assertions) || times.iter().all(|time| time.as_secs() < 10));
}
