//! `tenure auth` and `tenure login`: enabling an auth method, logging in and using the token,
//! compared with HTTP and gRPC.

use std::time::Duration;

use serde_json::Value;
use tenure_client::Secret;
use tenure_tests::server_cluster::ServerOptions;

use crate::{ensure, http_client::Http, paths::Shell, run, start, text, wish};

#[test]
fn people_log_in_at_the_command_line() {
    run("login_command::userpass_login_works_in_the_cli", async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let admin = Shell::of(&cluster, 0, scenario.dir())?;
        let enable = [
            "auth",
            "enable",
            "-description=ours",
            "-path=people",
            "userpass",
        ];
        let told = admin.good(&enable)?;
        ensure(
            told == "Success! Enabled userpass auth method at: people/\n",
            || told,
        )?;
        let user = "auth/people/users/ann";
        admin.good_with(&["write", user, "policies=default", "password=-"], "right")?;
        let listed = admin.good(&["auth", "list", "-detailed"])?;
        let row = listed.lines().find(|line| line.starts_with("people/"));
        ensure(
            row.is_some_and(|row| row.contains("default-service") && row.contains("ours")),
            || listed,
        )?;
        let engines = admin.good(&["secrets", "list"])?;
        ensure(!engines.contains("people"), || engines)?;
        let help = admin.good(&["auth", "help", "people/"])?;
        ensure(help.contains("username"), || help)?;
        let help = admin.good(&["path-help", "auth/people/login/ann"])?;
        ensure(help.contains("password (string)"), || help)?;

        let mut ann = Shell::of(&cluster, 0, scenario.dir())?;
        ann.token.clear();
        let login = [
            "login",
            "-method=userpass",
            "-path=people",
            "username=ann",
            "password=-",
        ];
        let wrong = ann.run(&login, "wrong")?;
        ensure(wrong.status.code() == Some(2), || format!("{wrong:?}"))?;
        let shown = ann.good_with(&login, "right")?;
        ensure(shown.contains("You are now authenticated"), || shown)?;
        let own: Value =
            serde_json::from_str(&ann.good(&["token", "lookup", "-format=json"])?).map_err(text)?;
        let own = &own["data"];
        ensure(
            own["path"] == "auth/people/login/ann" && own["entity_id"] != "",
            || own.to_string(),
        )?;

        // Another client can unwrap a wrapped login, but only once.
        let wrapped = [&login[..], &["-no-store", "-wrap-ttl=5m", "-format=json"]].concat();
        let wrapped: Value =
            serde_json::from_str(&ann.good_with(&wrapped, "right")?).map_err(text)?;
        let info = &wrapped["wrap_info"];
        ensure(
            wrapped["auth"].is_null() && info["creation_path"] == "auth/people/login/ann",
            || wrapped.to_string(),
        )?;
        let token = info["token"].as_str().ok_or("no token")?;
        let opened = ann.good_with(&["unwrap", "-field=token", "-"], token)?;
        ensure(opened.starts_with("hvs."), || opened)?;
        let again = ann.run(&["unwrap", "-"], token)?;
        ensure(again.status.code() == Some(2), || format!("{again:?}"))?;
        admin.good(&["secrets", "enable", "kv"])?;
        admin.good(&["kv", "put", "kv/a", "k=v"])?;
        let get = ["kv", "get", "-wrap-ttl=5m", "-field=wrapping_token", "kv/a"];
        let token = admin.good(&get)?;
        let opened = ann.good_with(&["unwrap", "-field=k", "-"], &token)?;
        ensure(opened == "v", || opened)?;

        // An HTTP login returns the same entity, in Vault's response envelope.
        let mut http = Http::to(&cluster, 0, "").await?;
        let proof = r#"{"password":"right"}"#;
        let answer = http.ask("POST", "auth/people/login/ann", proof).await?;
        let answer = answer.must_be(200)?;
        ensure(
            answer.json()["auth"]["entity_id"] == own["entity_id"],
            || format!("{answer:?}"),
        )?;
        let help = "auth/people/login/ann?help=1";
        http.ask("GET", help, "").await?.must_be(403)?;
        http.with(&admin.token);
        let help = http.ask("GET", help, "").await?.must_be(200)?;
        let help = help.text("/help")?;
        ensure(help.contains("Matching Route: login/"), || help)?;

        let root = cluster.client()?;
        let ttl = Duration::from_secs(60);
        let info = root
            .wrap(ttl, async |client| {
                client.create_token(wish("wrapped")).await
            })
            .await
            .map_err(text)?;
        let opened = root.open_wrapped(Secret::new(info.token)).await;
        let made = opened.map_err(text)?.auth.ok_or("no token in it")?;
        ensure(made.accessor == info.wrapped_accessor, || {
            format!("{made:?}")
        })?;

        // The login RPC accepts only login paths, even with a root token.
        for path in ["people/users/ann", "token/create", "none/login/ann", ""] {
            let refused = root.login(path, b"{}").await;
            ensure(refused.is_err(), || format!("{path} is a login"))?;
        }
        let token = Secret::new(answer.text("/auth/client_token")?);
        admin.good(&["auth", "tune", "-default-lease-ttl=1h", "people"])?;
        admin.good(&["auth", "move", "people", "staff"])?;
        // Moving an auth method revokes its tokens.
        let ended = root.lookup_token(&token).await;
        ensure(ended.is_err(), || "the token is still valid".into())?;
        let moved = ann.run(&["token", "lookup"], "")?;
        ensure(moved.status.code() == Some(2), || format!("{moved:?}"))?;
        admin.good(&["auth", "disable", "staff"])?;
        let left = admin.good(&["auth", "list"])?;
        ensure(!left.contains("userpass"), || left)
    });
}
