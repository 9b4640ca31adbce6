//! `make demo-agent`: runs the agent tutorial against a temporary dev server, agent and database.
//! The demo verifies each claim before printing it, and exits with 0 only if every check passes.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod environment;
mod http;
#[path = "../demo/stage.rs"]
mod stage;

use std::process::ExitCode;
use std::time::Instant;

use tenure_tests::server_cluster::{Outcome, WAIT_TIMEOUT, wait_until};

use crate::environment::Environment;
use crate::http::Http;
use crate::stage::{Stage, abbreviate, detail};

/// The path from which services request database credentials.
const CREDENTIAL: &str = "/v1/database/creds/orders";

fn main() -> ExitCode {
    stage::run(demo)
}

async fn demo(stage: &mut Stage) -> Outcome<()> {
    println!("The Tenure agent runs next to your services, so that they never handle a token.");
    println!("This demo runs a server, an agent and PostgreSQL on this machine.");

    stage.step("Start a dev server and configure the database secrets engine");
    let mut environment = Environment::start().await?;
    detail(format!("server: http://{}", environment.server));
    detail(format!("database: {}", environment.database.address));

    stage.step("Start an agent with this configuration");
    environment.config()?.lines().for_each(detail);
    environment.start_agent().await?;
    detail("");
    detail("the agent has logged in:");
    for line in environment
        .log()?
        .lines()
        .filter(|line| line.contains("auth.handler"))
    {
        detail(line);
    }

    stage.step("A service requests database credentials from the agent, without a token");
    let service = Http(environment.agent);
    let first = service.get(CREDENTIAL, "").await?;
    first.expect_status(200)?;
    let (name, password) = (
        first.string_at("/data/username")?,
        first.string_at("/data/password")?,
    );
    if !environment.database.can_log_in(&name, &password) {
        return Err("the new database user cannot log in".to_owned());
    }
    detail(format!("$ curl http://{}{CREDENTIAL}", environment.agent));
    detail(format!("  lease_id  {}", first.string_at("/lease_id")?));
    detail(format!("  username  {name}"));
    detail(format!("  password  {}", abbreviate(&password)));
    detail(format!(
        "the credentials work; the request took {:.1} ms",
        first.took.as_secs_f64() * 1_000.0
    ));

    stage.step("A second service makes the same request");
    let again = service.get(CREDENTIAL, "").await?;
    ensure_same(&first, &again, "/lease_id")?;
    let users = environment.database.users()?.len();
    if users != 1 {
        return Err(format!("expected one database user, found {users}"));
    }
    detail("it gets the same user, because the agent cached the response and renews its lease");
    detail(format!(
        "the cached response took {:.1} ms",
        again.took.as_secs_f64() * 1_000.0
    ));

    stage.step("A user logs in through the agent and sends the same token request twice");
    let credentials = r#"{"password":"pAssw0rd"}"#;
    let login = service
        .post("/v1/auth/userpass/login/student", "", credentials)
        .await?;
    login.expect_status(200)?;
    let student = login.string_at("/auth/client_token")?;
    let token = service
        .post("/v1/auth/token/create", &student, r#"{"ttl":"12m"}"#)
        .await?;
    token.expect_status(200)?;
    let repeated = service
        .post("/v1/auth/token/create", &student, r#"{"ttl":"12m"}"#)
        .await?;
    ensure_same(&token, &repeated, "/auth/client_token")?;
    let child_token = token.string_at("/auth/client_token")?;
    detail(format!(
        "both requests return {}, which the agent keeps renewed",
        abbreviate(&child_token)
    ));

    stage.step("Revoke the token through the agent");
    let revoke = format!("{{\"token\":\"{child_token}\"}}");
    let revoked = service
        .post("/v1/auth/token/revoke", &student, &revoke)
        .await?;
    revoked.expect_status(204)?;
    let other = service
        .post("/v1/auth/token/create", &student, r#"{"ttl":"12m"}"#)
        .await?;
    ensure_different(&token, &other, "/auth/client_token")?;
    detail("the same request now returns a new token, because the revoked one was evicted");

    stage.step("Revoke the database lease directly on the server, bypassing the agent");
    let lease = format!("{{\"lease_id\":\"{}\"}}", first.string_at("/lease_id")?);
    let root = environment.root_token()?;
    let direct = Http(environment.server);
    direct
        .post("/v1/sys/leases/revoke", &root, &lease)
        .await?
        .expect_status(204)?;
    let revoked_at = Instant::now();
    wait_until(
        "the agent returns new credentials",
        WAIT_TIMEOUT,
        async || {
            let new = service.get(CREDENTIAL, "").await?;
            new.expect_status(200)?;
            ensure_different(&first, &new, "/lease_id")
        },
    )
    .await?;
    detail(format!(
        "the agent was notified, and returned new credentials after {} ms",
        revoked_at.elapsed().as_millis()
    ));

    stage.step("Clear the agent's cache");
    let before = service.get(CREDENTIAL, "").await?;
    let cleared = service
        .post("/agent/v1/cache-clear", "", r#"{"type":"all"}"#)
        .await?;
    cleared.expect_status(200)?;
    let after = service.get(CREDENTIAL, "").await?;
    ensure_different(&before, &after, "/lease_id")?;
    detail("the next request is forwarded to the server");

    stage.step("Clean up");
    environment.stop()?;
    detail("the agent, server and database have stopped, and their data was deleted");
    Ok(())
}

fn ensure_same(one: &http::Response, other: &http::Response, pointer: &str) -> Outcome<()> {
    if one.string_at(pointer)? == other.string_at(pointer)? {
        Ok(())
    } else {
        Err(format!("{pointer} changed unexpectedly"))
    }
}

fn ensure_different(one: &http::Response, other: &http::Response, pointer: &str) -> Outcome<()> {
    if one.string_at(pointer)? == other.string_at(pointer)? {
        Err(format!("{pointer} did not change"))
    } else {
        Ok(())
    }
}
