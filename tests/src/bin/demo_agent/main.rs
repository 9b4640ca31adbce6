//! `make demo-agent`: runs the agent tutorial against a temporary dev server, agent and database.
//! The demo verifies each claim before printing it, and exits with 0 only if every check passes.
#![allow(clippy::print_stdout, clippy::print_stderr)]

mod http;
mod setting;
#[path = "../demo/stage.rs"]
mod stage;

use std::process::ExitCode;
use std::time::Instant;

use tenure_tests::server_cluster::{Outcome, SOON, until};

use crate::http::Http;
use crate::setting::Setting;
use crate::stage::{Stage, hint, say};

/// The path from which services request database credentials.
const CREDENTIAL: &str = "/v1/database/creds/orders";

fn main() -> ExitCode {
    stage::run(show())
}

async fn show() -> Outcome<()> {
    let mut stage = Stage {
        began: Instant::now(),
        steps: 0,
    };
    println!("The Tenure agent runs next to your services, so that they never handle a token.");
    println!("This demo runs a server, an agent and PostgreSQL on this machine.");

    stage.step("Start a dev server and configure the database secrets engine");
    let mut setting = Setting::start().await?;
    say(format!("server: http://{}", setting.server));
    say(format!("database: {}", setting.database.address));

    stage.step("Start an agent with this configuration");
    setting.config()?.lines().for_each(say);
    setting.start_agent().await?;
    say("");
    say("the agent has logged in:");
    for line in setting
        .log()?
        .lines()
        .filter(|line| line.contains("auth.handler"))
    {
        say(line);
    }

    stage.step("A service requests database credentials from the agent, without a token");
    let service = Http(setting.agent);
    let first = service.get(CREDENTIAL, "").await?;
    first.must_be(200)?;
    let (name, password) = (first.text("/data/username")?, first.text("/data/password")?);
    if !setting.database.admits(&name, &password) {
        return Err("the new database user cannot log in".to_owned());
    }
    say(format!("$ curl http://{}{CREDENTIAL}", setting.agent));
    say(format!("  lease_id  {}", first.text("/lease_id")?));
    say(format!("  username  {name}"));
    say(format!("  password  {}", hint(&password)));
    say(format!(
        "the credentials work; the request took {:.1} ms",
        first.took.as_secs_f64() * 1_000.0
    ));

    stage.step("A second service makes the same request");
    let again = service.get(CREDENTIAL, "").await?;
    same(&first, &again, "/lease_id")?;
    let users = setting.database.users()?.len();
    if users != 1 {
        return Err(format!("expected one database user, found {users}"));
    }
    say("it gets the same user, because the agent cached the response and renews its lease");
    say(format!(
        "the cached response took {:.1} ms",
        again.took.as_secs_f64() * 1_000.0
    ));

    stage.step("A user logs in through the agent and sends the same token request twice");
    let proof = r#"{"password":"pAssw0rd"}"#;
    let login = service
        .post("/v1/auth/userpass/login/student", "", proof)
        .await?;
    login.must_be(200)?;
    let student = login.text("/auth/client_token")?;
    let token = service
        .post("/v1/auth/token/create", &student, r#"{"ttl":"12m"}"#)
        .await?;
    token.must_be(200)?;
    let twin = service
        .post("/v1/auth/token/create", &student, r#"{"ttl":"12m"}"#)
        .await?;
    same(&token, &twin, "/auth/client_token")?;
    let made = token.text("/auth/client_token")?;
    say(format!(
        "both requests return {}, which the agent keeps renewed",
        hint(&made)
    ));

    stage.step("Revoke the token through the agent");
    let revoke = format!("{{\"token\":\"{made}\"}}");
    let revoked = service
        .post("/v1/auth/token/revoke", &student, &revoke)
        .await?;
    revoked.must_be(204)?;
    let other = service
        .post("/v1/auth/token/create", &student, r#"{"ttl":"12m"}"#)
        .await?;
    differs(&token, &other, "/auth/client_token")?;
    say("the same request now returns a new token, because the revoked one was evicted");

    stage.step("Revoke the database lease directly on the server, bypassing the agent");
    let lease = format!("{{\"lease_id\":\"{}\"}}", first.text("/lease_id")?);
    let root = setting.root()?;
    let direct = Http(setting.server);
    direct
        .post("/v1/sys/leases/revoke", &root, &lease)
        .await?
        .must_be(204)?;
    let ended = Instant::now();
    until("the agent returns new credentials", SOON, async || {
        let new = service.get(CREDENTIAL, "").await?;
        new.must_be(200)?;
        differs(&first, &new, "/lease_id")
    })
    .await?;
    say(format!(
        "the agent was notified, and returned new credentials after {} ms",
        ended.elapsed().as_millis()
    ));

    stage.step("Clear the agent's cache");
    let before = service.get(CREDENTIAL, "").await?;
    let cleared = service
        .post("/agent/v1/cache-clear", "", r#"{"type":"all"}"#)
        .await?;
    cleared.must_be(200)?;
    let after = service.get(CREDENTIAL, "").await?;
    differs(&before, &after, "/lease_id")?;
    say("the next request is forwarded to the server");

    stage.step("Clean up");
    setting.stop()?;
    say("the agent, server and database have stopped, and their data was deleted");
    println!(
        "\nAll checks passed in {:.1} s.",
        stage.began.elapsed().as_secs_f64()
    );
    Ok(())
}

fn same(one: &http::Answer, other: &http::Answer, place: &str) -> Outcome<()> {
    match one.text(place)? == other.text(place)? {
        true => Ok(()),
        false => Err(format!("{place} changed unexpectedly")),
    }
}

fn differs(one: &http::Answer, other: &http::Answer, place: &str) -> Outcome<()> {
    match one.text(place)? == other.text(place)? {
        true => Err(format!("{place} did not change")),
        false => Ok(()),
    }
}
