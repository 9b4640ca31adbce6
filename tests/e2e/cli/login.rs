//! `tenure auth` and `tenure login`: enabling an auth method, logging in and using the token,
//! compared with HTTP and gRPC.

use std::time::Duration;

use serde_json::Value;
use tenure_client::Secret;
use tenure_tests::server_cluster::ServerOptions;

use crate::cli::generic_commands::Shell;
use crate::{http_client::Http, run, start, token_request};

#[test]
fn userpass_login_works_in_the_cli() {
    run(async |scenario| {
        let cluster = start(scenario, ServerOptions::new(1)?).await?;
        let admin = Shell::new(&cluster, 0, scenario.dir())?;
        let enable = ["auth", "enable", "-description=ours", "-path=people", "userpass"];
        let output = admin.run_ok(&enable)?;
        ensure!(output == "Success! Enabled userpass auth method at: people/\n", "{output}");
        let user = "auth/people/users/ann";
        admin.run_ok_with_input(&["write", user, "policies=default", "password=-"], "right")?;
        let listed = admin.run_ok(&["auth", "list", "-detailed"])?;
        let row = listed.lines().find(|line| line.starts_with("people/"));
        ensure!(
            row.is_some_and(|row| row.contains("default-service") && row.contains("ours")),
            "{listed}"
        );
        let engines = admin.run_ok(&["secrets", "list"])?;
        ensure!(!engines.contains("people"), "{engines}");
        let help = admin.run_ok(&["auth", "help", "people/"])?;
        ensure!(help.contains("username"), "{help}");
        let help = admin.run_ok(&["path-help", "auth/people/login/ann"])?;
        ensure!(help.contains("password (string)"), "{help}");

        let mut ann = Shell::new(&cluster, 0, scenario.dir())?;
        ann.token.clear();
        let login = ["login", "-method=userpass", "-path=people", "username=ann", "password=-"];
        let wrong = ann.run(&login, "wrong")?;
        ensure!(wrong.status.code() == Some(2), "{wrong:?}");
        let printed = ann.run_ok_with_input(&login, "right")?;
        ensure!(printed.contains("You are now authenticated"), "{printed}");
        let token_info: Value =
            serde_json::from_str(&ann.run_ok(&["token", "lookup", "-format=json"])?)?;
        let token_info = &token_info["data"];
        ensure!(
            token_info["path"] == "auth/people/login/ann" && token_info["entity_id"] != "",
            "{token_info}"
        );

        // Another client can unwrap a wrapped login, but only once.
        let wrapped = [&login[..], &["-no-store", "-wrap-ttl=5m", "-format=json"]].concat();
        let wrapped: Value = serde_json::from_str(&ann.run_ok_with_input(&wrapped, "right")?)?;
        let info = &wrapped["wrap_info"];
        ensure!(
            wrapped["auth"].is_null() && info["creation_path"] == "auth/people/login/ann",
            "{wrapped}"
        );
        let token = info["token"].as_str().ok_or("no token")?;
        let unwrapped = ann.run_ok_with_input(&["unwrap", "-field=token", "-"], token)?;
        ensure!(unwrapped.starts_with("hvs."), "{unwrapped}");
        let again = ann.run(&["unwrap", "-"], token)?;
        ensure!(again.status.code() == Some(2), "{again:?}");
        admin.run_ok(&["secrets", "enable", "kv"])?;
        admin.run_ok(&["kv", "put", "kv/a", "k=v"])?;
        let get = ["kv", "get", "-wrap-ttl=5m", "-field=wrapping_token", "kv/a"];
        let token = admin.run_ok(&get)?;
        let unwrapped = ann.run_ok_with_input(&["unwrap", "-field=k", "-"], &token)?;
        ensure!(unwrapped == "v", "{unwrapped}");

        // An HTTP login returns the same entity, in Vault's response envelope.
        let mut http = Http::connect(&cluster, 0, "").await?;
        let credentials = r#"{"password":"right"}"#;
        let response = http.request("POST", "auth/people/login/ann", credentials).await?;
        let response = response.must_be(200)?;
        ensure!(response.json()["auth"]["entity_id"] == token_info["entity_id"], "{response:?}");
        let help = "auth/people/login/ann?help=1";
        http.request("GET", help, "").await?.must_be(403)?;
        http.with_token(&admin.token);
        let help = http.request("GET", help, "").await?.must_be(200)?;
        let help = help.text("/help")?;
        ensure!(help.contains("Matching Route: login/"), "{help}");

        let root = cluster.client()?;
        let ttl = Duration::from_secs(60);
        let info = root
            .wrap(ttl, async |client| client.create_token(token_request("wrapped")).await)
            .await?;
        let unwrapped = root.open_wrapped(Secret::new(info.token)).await;
        let created = unwrapped?.auth.ok_or("the wrapped response has no token")?;
        ensure!(created.accessor == info.wrapped_accessor, "{created:?}");

        // The login RPC accepts only login paths, even with a root token.
        for path in ["people/users/ann", "token/create", "none/login/ann", ""] {
            let rejected = root.login(path, b"{}").await;
            ensure!(rejected.is_err(), "{path} was accepted as a login path");
        }
        let token = Secret::new(response.text("/auth/client_token")?);
        admin.run_ok(&["auth", "tune", "-default-lease-ttl=1h", "people"])?;
        admin.run_ok(&["auth", "move", "people", "staff"])?;
        // Moving an auth method revokes its tokens.
        let lookup = root.lookup_token(&token).await;
        ensure!(lookup.is_err(), "the token is still valid");
        let moved = ann.run(&["token", "lookup"], "")?;
        ensure!(moved.status.code() == Some(2), "{moved:?}");
        admin.run_ok(&["auth", "disable", "staff"])?;
        let remaining = admin.run_ok(&["auth", "list"])?;
        ensure!(!remaining.contains("userpass"), "{remaining}");
        Ok(())
    });
}
