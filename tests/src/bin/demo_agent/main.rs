//! `make demo-agent`: the tutorial of the agent, shown on a development server, an agent and a database, which are gone
//! afterwards. Every line that claims something has checked it first; the exit code is 0 only if all of it was true.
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

/// What services ask for.
const CREDENTIAL: &str = "/v1/database/creds/orders";

fn main() -> ExitCode {
    stage::run(show())
}

async fn show() -> Outcome<()> {
    let mut stage = Stage {
        began: Instant::now(),
        steps: 0,
    };
    println!("An agent stands beside services, so that they never handle a token.");
    println!("This shows it with a server, an agent and a PostgreSQL on this machine.");

    stage.step("Start a development server, and teach it to make database users");
    let mut setting = Setting::start().await?;
    say(format!("server: http://{}", setting.server));
    say(format!("database: {}", setting.database.address));

    stage.step("Start an agent with this configuration");
    setting.config()?.lines().for_each(say);
    setting.start_agent().await?;
    say("");
    say("it has logged in, and says so:");
    for line in setting
        .log()?
        .lines()
        .filter(|line| line.contains("auth.handler"))
    {
        say(line);
    }

    stage.step("A service asks the agent for a database user, without a token");
    let service = Http(setting.agent);
    let first = service.get(CREDENTIAL, "").await?;
    first.must_be(200)?;
    let (name, password) = (first.text("/data/username")?, first.text("/data/password")?);
    if !setting.database.admits(&name, &password) {
        return Err("the user can't log in".to_owned());
    }
    say(format!("$ curl http://{}{CREDENTIAL}", setting.agent));
    say(format!("  lease_id  {}", first.text("/lease_id")?));
    say(format!("  username  {name}"));
    say(format!("  password  {}", hint(&password)));
    say(format!(
        "the database lets it in; the answer took {:.1} ms",
        first.took.as_secs_f64() * 1_000.0
    ));

    stage.step("Another service asks for the same");
    let again = service.get(CREDENTIAL, "").await?;
    same(&first, &again, "/lease_id")?;
    let users = setting.database.users()?.len();
    if users != 1 {
        return Err(format!("there are {users} users"));
    }
    say("it gets the same user: the agent has kept the answer, and renews its lease");
    say(format!(
        "the server wasn't asked: {:.1} ms",
        again.took.as_secs_f64() * 1_000.0
    ));

    stage.step("A person logs in through the agent, and makes a token, twice");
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
        "both times it is {}, which the agent keeps alive",
        hint(&made)
    ));

    stage.step("The token is revoked through the agent");
    let revoke = format!("{{\"token\":\"{made}\"}}");
    let revoked = service
        .post("/v1/auth/token/revoke", &student, &revoke)
        .await?;
    revoked.must_be(204)?;
    let other = service
        .post("/v1/auth/token/create", &student, r#"{"ttl":"12m"}"#)
        .await?;
    differs(&token, &other, "/auth/client_token")?;
    say("asked for once more, it is another one: what has ended is answered no more");

    stage.step("The database user is ended at the server, where the agent isn't asked");
    let lease = format!("{{\"lease_id\":\"{}\"}}", first.text("/lease_id")?);
    let root = setting.root()?;
    let direct = Http(setting.server);
    direct
        .post("/v1/sys/leases/revoke", &root, &lease)
        .await?
        .must_be(204)?;
    let ended = Instant::now();
    until("the agent gives another user", SOON, async || {
        let new = service.get(CREDENTIAL, "").await?;
        new.must_be(200)?;
        differs(&first, &new, "/lease_id")
    })
    .await?;
    say(format!(
        "the agent heard of it: after {} ms services get another user",
        ended.elapsed().as_millis()
    ));

    stage.step("Somebody clears the agent's cache");
    let before = service.get(CREDENTIAL, "").await?;
    let cleared = service
        .post("/agent/v1/cache-clear", "", r#"{"type":"all"}"#)
        .await?;
    cleared.must_be(200)?;
    let after = service.get(CREDENTIAL, "").await?;
    differs(&before, &after, "/lease_id")?;
    say("the next request goes to the server again");

    stage.step("Clean up");
    setting.stop()?;
    say("agent, server and database have stopped, and their data is deleted");
    println!(
        "\nAll of it was checked. It took {:.1} s.",
        stage.began.elapsed().as_secs_f64()
    );
    Ok(())
}

fn same(one: &http::Answer, other: &http::Answer, place: &str) -> Outcome<()> {
    match one.text(place)? == other.text(place)? {
        true => Ok(()),
        false => Err(format!("{place} is another one")),
    }
}

fn differs(one: &http::Answer, other: &http::Answer, place: &str) -> Outcome<()> {
    match one.text(place)? == other.text(place)? {
        true => Err(format!("{place} is the same")),
        false => Ok(()),
    }
}
