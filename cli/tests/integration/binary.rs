//! Runs the binary against an in-process fake server, and checks its requests, output and exit
//! codes.

use std::{
    collections::BTreeMap,
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Output, Stdio},
    time::Duration,
};

use serde_json::{Value, json};
use tempfile::TempDir;
use tenure_proto::v1::{self, remove_peer_request::Peer};
use tenure_testing::time_limit;
use tokio::{io::AsyncWriteExt, process::Command, time::timeout};
use tonic::Code;

use crate::{
    closed_port::ClosedPort,
    fake::{CREDENTIALS, Fake, ROOT, RunningFake, SHARE, Step, error_status},
};

/// The timeout for each command.
const TIMEOUT: Duration = Duration::from_secs(60);

/// A fake server and a home directory for the binary.
struct Setup {
    server: RunningFake,
    home: TempDir,
    env: BTreeMap<String, String>,
}

impl Setup {
    async fn new() -> Self {
        let server = Fake::new().serve().await;
        let env = [
            ("TENURE_ADDR".to_owned(), server.url()),
            ("TENURE_TOKEN".to_owned(), ROOT.to_owned()),
        ];
        Self {
            server,
            home: TempDir::new().unwrap(),
            env: env.into(),
        }
    }

    fn fake(&self) -> &Fake {
        &self.server.fake
    }

    fn set_env(&mut self, name: &str, value: &str) {
        self.env.insert(name.to_owned(), value.to_owned());
    }

    fn command(&self, args: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tenure"));
        command
            .args(args)
            .env_clear()
            .env("HOME", self.home.path())
            .envs(&self.env)
            .kill_on_drop(true)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        command
    }

    async fn run(&self, args: &[&str]) -> Output {
        timeout(time_limit(TIMEOUT), self.command(args).output())
            .await
            .unwrap()
            .unwrap()
    }

    async fn run_with_input(&self, args: &[&str], input: &str) -> Output {
        let mut child = self.command(args).stdin(Stdio::piped()).spawn().unwrap();
        let mut stdin = child.stdin.take().unwrap();
        // The command may fail before it reads its input.
        let _ = stdin.write_all(input.as_bytes()).await;
        drop(stdin);
        timeout(time_limit(TIMEOUT), child.wait_with_output())
            .await
            .unwrap()
            .unwrap()
    }

    async fn json(&self, args: &[&str]) -> Value {
        let mut json_args = args.to_vec();
        json_args.push("-format=json");
        let output = self.run(&json_args).await;
        assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }
}

fn exit_code(output: &Output) -> i32 {
    output.status.code().unwrap_or(-1)
}

fn stdout_text(output: &Output) -> String {
    String::from_utf8(output.stdout.clone()).unwrap()
}

fn stderr_text(output: &Output) -> String {
    String::from_utf8(output.stderr.clone()).unwrap()
}

fn seconds(duration: Option<tenure_client::proto::Duration>) -> Option<i64> {
    duration.map(|duration| duration.seconds)
}

#[tokio::test]
async fn token_create_sends_every_flag() {
    let setup = Setup::new().await;
    let output = setup
        .run_with_input(
            &[
                "token",
                "create",
                "-ttl=10h",
                "--explicit-max-ttl",
                "10d",
                "-period",
                "1h30m",
                "-policy=a",
                "-policy",
                "b",
                "-metadata",
                "user=ann",
                "-metadata=team=x=y",
                "-display-name=build",
                "-use-limit=3",
                "-orphan",
                "-no-default-policy",
                "-renewable=false",
                "-type=service",
                "-id=-",
            ],
            "my-own-id\n",
        )
        .await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    let sent = setup.fake().state().last_create.clone().unwrap();
    assert_eq!(sent.id.as_deref(), Some("my-own-id"));
    assert_eq!(seconds(sent.ttl), Some(36_000));
    assert_eq!(seconds(sent.explicit_max_ttl), Some(864_000));
    assert_eq!(seconds(sent.period), Some(5_400));
    assert_eq!(sent.policies, ["a", "b"]);
    assert_eq!(sent.meta.get("user").map(String::as_str), Some("ann"));
    assert_eq!(sent.meta.get("team").map(String::as_str), Some("x=y"));
    assert_eq!(sent.display_name, "build");
    assert_eq!(sent.num_uses, Some(3));
    assert!(sent.orphan && !sent.no_parent);
    assert!(sent.no_default_policy);
    assert_eq!(sent.renewable, Some(false));
    assert_eq!(sent.r#type, v1::TokenType::Service as i32);
}

#[tokio::test]
async fn token_create_without_flags_sends_no_settings() {
    let setup = Setup::new().await;
    setup.run(&["token", "create", "-ttl=0"]).await;
    let sent = setup.fake().state().last_create.clone().unwrap();
    // Only the request ID is set, which makes retries safe.
    assert!(!sent.request_id.is_empty());
    let empty = v1::CreateTokenRequest {
        request_id: sent.request_id.clone(),
        ..Default::default()
    };
    assert_eq!(sent, empty);
}

#[tokio::test]
async fn one_dash_two_dashes_equals_and_space_are_the_same() {
    let setup = Setup::new().await;
    for flags in [
        &["-ttl=10h"][..],
        &["--ttl=10h"],
        &["-ttl", "10h"],
        &["--ttl", "10h"],
    ] {
        let mut args = vec!["token", "create"];
        args.extend(flags);
        let output = setup.run(&args).await;
        assert_eq!(exit_code(&output), 0, "{flags:?}: {}", stderr_text(&output));
        let sent = setup.fake().state().last_create.clone().unwrap();
        assert_eq!(seconds(sent.ttl), Some(36_000), "{flags:?}");
    }
}

#[tokio::test]
async fn token_create_shows_table_json_yaml_and_a_field() {
    let setup = Setup::new().await;
    let create = ["token", "create", "-policy=default", "-policy=unknown"];
    let output = setup.run(&create).await;
    assert!(
        stdout_text(&output).contains("token                hvs.fake-canary-1\n"),
        "{}",
        stdout_text(&output)
    );
    assert!(stdout_text(&output).contains("token_duration       768h\n"));
    assert!(stderr_text(&output).contains("Policy \"unknown\" does not exist"));

    let response = setup.json(&create).await;
    assert_eq!(response["auth"]["client_token"], "hvs.fake-canary-2");
    assert_eq!(response["auth"]["lease_duration"], 2_764_800);
    assert_eq!(
        response["warnings"],
        json!(["Policy \"unknown\" does not exist"])
    );

    let output = setup
        .run(&["token", "create", "-policy=default", "-format=yaml"])
        .await;
    assert!(
        stdout_text(&output).contains("client_token: hvs.fake-canary-3\n"),
        "{}",
        stdout_text(&output)
    );

    let output = setup
        .run(&["token", "create", "-policy=default", "-field=token"])
        .await;
    assert_eq!(stdout_text(&output), "hvs.fake-canary-4");
    let output = setup.run(&["token", "create", "-field=nope"]).await;
    assert_eq!(exit_code(&output), 1);
    assert_eq!(stdout_text(&output), "");
}

#[tokio::test]
async fn token_lookup_accepts_stdin_file_accessor_and_argument() {
    let setup = Setup::new().await;
    let response = setup.json(&["token", "create", "-policy=default"]).await;
    let token = response["auth"]["client_token"]
        .as_str()
        .unwrap()
        .to_owned();

    let lookup = setup.json(&["token", "lookup"]).await;
    assert_eq!(lookup["data"]["path"], "auth/token/root");
    assert_eq!(lookup["request_id"], "a-request-id");
    assert_eq!(lookup["data"]["expire_time"], Value::Null);

    let output = setup
        .run_with_input(
            &["token", "lookup", "-field=id", "-"],
            &format!("{token}\n"),
        )
        .await;
    assert_eq!(stdout_text(&output), token);

    let file = setup.home.path().join("child");
    std::fs::write(&file, &token).unwrap();
    let at_file = format!("@{}", file.display());
    let looked_up = setup.json(&["token", "lookup", &at_file]).await;
    assert_eq!(looked_up["data"]["id"], json!(token));

    let by_accessor = setup
        .json(&["token", "lookup", "-accessor", "accessor-1"])
        .await;
    assert_eq!(by_accessor["data"]["id"], "");
    assert_eq!(by_accessor["data"]["accessor"], "accessor-1");
    // Many guides use this form.
    let by_accessor = setup
        .json(&["token", "lookup", "-accessor=accessor-1"])
        .await;
    assert_eq!(by_accessor["data"]["accessor"], "accessor-1");

    let output = setup.run(&["token", "lookup", "-field=id", &token]).await;
    assert_eq!((exit_code(&output), stdout_text(&output)), (0, token));
    assert!(
        !stderr_text(&output).contains("canary"),
        "{}",
        stderr_text(&output)
    );
    assert!(
        stderr_text(&output).contains("WARNING!"),
        "{}",
        stderr_text(&output)
    );
}

#[tokio::test]
async fn token_renew_and_revoke_reach_their_targets() {
    let setup = Setup::new().await;
    let response = setup.json(&["token", "create", "-policy=default"]).await;
    let token = response["auth"]["client_token"]
        .as_str()
        .unwrap()
        .to_owned();

    let output = setup.run(&["token", "renew", "-increment=1h"]).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    assert_eq!(seconds(setup.fake().state().last_increment), Some(3600));
    let output = setup.run_with_input(&["token", "renew", "-"], &token).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    assert_eq!(seconds(setup.fake().state().last_increment), None);
    let output = setup
        .run(&[
            "token",
            "renew",
            "-accessor",
            "-increment",
            "20m",
            "accessor-1",
        ])
        .await;
    assert!(stdout_text(&output).contains("token_duration       20m\n"));
    assert!(!stdout_text(&output).contains("canary"));

    for args in [
        &["token", "revoke", "-"][..],
        &["token", "revoke", "-mode=orphan", "-"],
    ] {
        let output = setup.run_with_input(args, &token).await;
        assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    }
    let output = setup
        .run(&["token", "revoke", "-accessor", "no-such"])
        .await;
    assert_eq!(exit_code(&output), 0);
    assert!(
        stderr_text(&output).contains("No token found"),
        "{}",
        stderr_text(&output)
    );
    assert_eq!(exit_code(&setup.run(&["token", "revoke"]).await), 1);
    assert_eq!(
        exit_code(&setup.run(&["token", "revoke", "-accessor"]).await),
        1
    );
    assert_eq!(
        exit_code(&setup.run(&["token", "revoke", "-self"]).await),
        0
    );
    let output = setup.run(&["token", "lookup"]).await;
    assert_eq!(exit_code(&output), 2);
    assert!(
        stderr_text(&output).contains("INVALID_TOKEN"),
        "{}",
        stderr_text(&output)
    );
    assert_eq!(
        setup.fake().calls(),
        [
            "create_token",
            "renew_self",
            "renew_token",
            "renew_accessor",
            "revoke_token",
            "revoke_orphan",
            "revoke_accessor",
            "revoke_self",
            "lookup_self"
        ]
    );
}

#[tokio::test]
async fn orphan_creation_falls_back_to_sudo() {
    let setup = Setup::new().await;
    let denied = || {
        Step::Fail(error_status(
            Code::PermissionDenied,
            "PERMISSION_DENIED",
            Some("no"),
        ))
    };
    setup.fake().push(denied());
    let created = setup.run(&["token", "create", "-orphan"]).await;
    assert_eq!(exit_code(&created), 0, "{}", stderr_text(&created));
    let sent = setup.fake().state().last_create.clone().unwrap();
    assert!(sent.no_parent && !sent.orphan, "{sent:?}");

    // A denied request for a non-orphan token is not retried. A request for an orphan fails only if
    // both the create-orphan attempt and the sudo attempt are denied.
    setup.fake().push(denied());
    assert_eq!(exit_code(&setup.run(&["token", "create"]).await), 2);
    setup.fake().push(denied());
    setup.fake().push(denied());
    assert_eq!(
        exit_code(&setup.run(&["token", "create", "-orphan"]).await),
        2
    );
}

#[tokio::test]
async fn exit_codes_distinguish_usage_connection_and_server_errors() {
    let mut setup = Setup::new().await;
    for (args, expected) in [
        (&["no-such-command"][..], 127),
        (&["token", "no-such"], 127),
        (&["operator", "raft", "no-such"], 127),
        (&[], 127),
        (&["token"], 1),
        (&["token", "create", "-no-such-flag"], 1),
        (&["token", "create", "-ttl=soon"], 1),
        (&["token", "create", "-ttl=-5s"], 1),
        (&["token", "create", "-use-limit=-1"], 1),
        (&["token", "create", "-metadata=x"], 1),
        (&["token", "create", "-type=other"], 1),
        (&["token", "create", "-format=xml"], 1),
        (&["token", "create", "surplus"], 1),
        (&["token", "create", "-id=@/no/such/file"], 1),
        (&["token", "create", "-address=nonsense"], 1),
        (&["token", "create", "-ca-cert=/no/such/file"], 1),
        (&["operator", "init", "-n=x"], 1),
        (&["server"], 1),
        (&["-h"], 0),
        (&["-version"], 0),
        (&["version"], 0),
        (&["token", "-h"], 0),
        (&["token", "create", "-help"], 0),
    ] {
        let output = setup.run(args).await;
        assert_eq!(
            exit_code(&output),
            expected,
            "{args:?}: {}",
            stderr_text(&output)
        );
        // Requested output goes to stdout, and errors go to stderr.
        assert_eq!(stdout_text(&output).is_empty(), expected != 0, "{args:?}");
        assert_eq!(stderr_text(&output).is_empty(), expected == 0, "{args:?}");
    }
    assert!(setup.fake().calls().is_empty());

    setup.fake().push(Step::Fail(error_status(
        Code::PermissionDenied,
        "DENIED",
        Some("no"),
    )));
    assert_eq!(exit_code(&setup.run(&["token", "create"]).await), 2);

    let closed = ClosedPort::reserve();
    let unreachable = format!("http://{}", closed.address());
    setup.set_env("TENURE_ADDR", &unreachable);
    let output = setup.run(&["token", "lookup"]).await;
    assert_eq!(exit_code(&output), 1);
    assert!(
        stderr_text(&output).contains("refused"),
        "{}",
        stderr_text(&output)
    );
    assert_eq!(exit_code(&setup.run(&["status"]).await), 1);
}

#[tokio::test]
async fn status_exit_code_reports_the_seal_state() {
    let mut setup = Setup::new().await;
    // `status` needs no token.
    setup.env.remove("TENURE_TOKEN");
    let output = setup.run(&["status"]).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    assert!(
        stdout_text(&output).contains("Sealed                  false\n"),
        "{}",
        stdout_text(&output)
    );
    setup.fake().state().sealed = true;
    let output = setup.run(&["status", "-format=json"]).await;
    assert_eq!(exit_code(&output), 2);
    let status: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(status["sealed"], true);
    assert_eq!(status["t"], 3);
    setup.fake().state().sealed = false;
    setup.fake().state().initialized = false;
    assert_eq!(exit_code(&setup.run(&["status"]).await), 2);
    setup
        .fake()
        .push(Step::Fail(error_status(Code::Internal, "BROKEN", None)));
    assert_eq!(exit_code(&setup.run(&["status"]).await), 1);
}

#[tokio::test]
async fn operator_init_rejects_a_field_that_would_lose_the_keys() {
    let setup = Setup::new().await;
    setup.fake().state().initialized = false;

    for field in ["-field=unseal_keys", "-field=root_token"] {
        assert_eq!(exit_code(&setup.run(&["operator", "init", field]).await), 1);
        assert!(!setup.fake().state().initialized);
    }

    let output = setup
        .run(&["operator", "init", "-field=unseal_keys_hex"])
        .await;
    assert_eq!(exit_code(&output), 0);
}

#[tokio::test]
async fn operator_init_unseal_and_seal() {
    let setup = Setup::new().await;
    setup.fake().state().initialized = false;
    let output = setup.run(&["operator", "init", "-status"]).await;
    assert_eq!(exit_code(&output), 2);
    let keys = setup
        .json(&["operator", "init", "-n=3", "-key-threshold=2"])
        .await;
    assert_eq!(keys["unseal_keys_hex"].as_array().map(Vec::len), Some(3));
    assert_eq!(keys["unseal_threshold"], 2);
    assert_eq!(keys["root_token"], ROOT);
    let output = setup.run(&["operator", "init", "-status"]).await;
    assert_eq!(exit_code(&output), 0);
    assert_eq!(exit_code(&setup.run(&["operator", "init"]).await), 2);

    let hex = keys["unseal_keys_hex"][0].as_str().unwrap().to_owned();
    let base64 = keys["unseal_keys_b64"][0].as_str().unwrap().to_owned();
    let output = setup
        .run_with_input(&["operator", "unseal", "-"], &format!("{hex}\n"))
        .await;
    assert!(
        stdout_text(&output).contains("Unseal Progress         1/3\n"),
        "{}",
        stdout_text(&output)
    );
    let output = setup.run(&["operator", "unseal", "-reset"]).await;
    assert!(
        stdout_text(&output).contains("Unseal Progress         0/3\n"),
        "{}",
        stdout_text(&output)
    );
    let file = setup.home.path().join("key");
    std::fs::write(&file, base64).unwrap();
    let at_file = format!("@{}", file.display());
    for _ in 0..3 {
        let output = setup.run(&["operator", "unseal", &at_file]).await;
        assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    }
    assert_eq!(exit_code(&setup.run(&["status"]).await), 0);
    let output = setup
        .run_with_input(&["operator", "unseal", "-"], "abcd")
        .await;
    assert_eq!(exit_code(&output), 2);
    // A key passed as an argument is accepted with a warning that does not include it.
    let output = setup.run(&["operator", "unseal", &hex]).await;
    assert_eq!(exit_code(&output), 0);
    assert!(
        stderr_text(&output).contains("WARNING!"),
        "{}",
        stderr_text(&output)
    );
    assert!(
        !stderr_text(&output).contains(&hex),
        "{}",
        stderr_text(&output)
    );
    // The CLI cannot prompt, because standard input is not a terminal.
    assert_eq!(exit_code(&setup.run(&["operator", "unseal"]).await), 1);
    assert_eq!(SHARE.to_vec(), hex::decode(hex).unwrap());

    assert_eq!(exit_code(&setup.run(&["operator", "seal"]).await), 0);
    assert!(setup.fake().state().sealed);
}

#[tokio::test]
async fn operator_membership_commands() {
    let setup = Setup::new().await;
    let output = setup
        .run(&[
            "operator",
            "raft",
            "join-token",
            "-ttl=5m",
            "-field=join_token",
        ])
        .await;
    assert_eq!(stdout_text(&output), "join-canary");
    let output = setup
        .run_with_input(
            &[
                "operator",
                "raft",
                "join",
                "-join-token=-",
                "127.0.0.1:8201",
                "127.0.0.1:8211",
            ],
            "join-canary\n",
        )
        .await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    let sent = setup.fake().state().last_join.clone().unwrap();
    assert_eq!(sent.join_token, "join-canary");
    assert_eq!(sent.peer_addresses, ["127.0.0.1:8201", "127.0.0.1:8211"]);
    assert_eq!(
        exit_code(&setup.run(&["operator", "raft", "join"]).await),
        1
    );

    let peers = setup.json(&["operator", "raft", "list-peers"]).await;
    let servers = &peers["data"]["config"]["servers"];
    assert_eq!(servers[0]["node_id"], "node-1");
    assert_eq!(servers[0]["leader"], true);
    assert_eq!(servers[1]["sealed"], Value::Null);
    let output = setup.run(&["operator", "raft", "list-peers"]).await;
    assert!(
        stdout_text(&output).starts_with("Node      Address           State          Voter"),
        "{}",
        stdout_text(&output)
    );
    let members = setup.json(&["operator", "members"]).await;
    let node = &members["Nodes"][0];
    assert_eq!(
        (&node["hostname"], &node["active_node"]),
        (&servers[0]["node_id"], &servers[0]["active"])
    );
    assert!(
        node["cluster_address"]
            .as_str()
            .unwrap()
            .starts_with("https://")
    );
    let versions = setup.json(&["version-history"]).await;
    let names = [&versions[0], &versions[1]].map(|run| run["version"].clone());
    assert_eq!(names, ["0.1.0", "0.2.0"]);
    for args in [
        &["operator", "raft", "remove-peer", "node-2"][..],
        &["operator", "raft", "remove-peer", "-node-id=7"],
        &["operator", "step-down"],
        &["operator", "metrics"],
    ] {
        let output = setup.run(args).await;
        assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    }
    assert_eq!(
        setup.fake().state().removed,
        [Peer::Name("node-2".into()), Peer::NodeId(7)]
    );
}

#[tokio::test]
async fn the_token_comes_from_the_environment_then_from_the_token_files() {
    let mut setup = Setup::new().await;
    let lookup = ["token", "lookup"];
    setup.set_env("VAULT_TOKEN", "wrong");
    assert_eq!(exit_code(&setup.run(&lookup).await), 0);
    // An empty variable counts as unset.
    setup.set_env("TENURE_TOKEN", "");
    assert_eq!(exit_code(&setup.run(&lookup).await), 2);
    setup.env.remove("VAULT_TOKEN");
    let write = |home: &Path, name: &str, token: &str, mode: u32| {
        let path = home.join(name);
        std::fs::write(&path, token).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(mode)).unwrap();
    };
    let home = setup.home.path().to_owned();
    let output = setup.run(&lookup).await;
    assert_eq!(exit_code(&output), 2);
    assert!(
        stderr_text(&output).contains("~/.tenure-token"),
        "{}",
        stderr_text(&output)
    );
    write(&home, ".vault-token", &format!("{ROOT}\n"), 0o600);
    let output = setup.run(&lookup).await;
    assert_eq!(exit_code(&output), 0);
    assert_eq!(stderr_text(&output), "");
    write(&home, ".tenure-token", ROOT, 0o644);
    write(&home, ".vault-token", "wrong", 0o600);
    let output = setup.run(&lookup).await;
    assert_eq!(exit_code(&output), 0);
    assert!(
        stderr_text(&output).contains("chmod 600"),
        "{}",
        stderr_text(&output)
    );
}

#[tokio::test]
async fn login_stores_the_token_for_later_commands() {
    let mut setup = Setup::new().await;
    let login = ["login", "-method=userpass", "username=ann", "password=-"];
    let output = setup.run_with_input(&login, "canary = 1\n").await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    let (sent, has_token) = setup.fake().state().last_login.clone().unwrap();
    assert_eq!(
        (sent.path.as_str(), has_token),
        ("userpass/login/ann", false)
    );
    assert_eq!(String::from_utf8_lossy(&sent.data), CREDENTIALS);
    let stdout = stdout_text(&output);
    assert!(stdout.starts_with("Success! You are now authenticated."));
    assert!(
        stdout.contains("token                hvs.fake-login-canary\n"),
        "{stdout}"
    );
    // The token in the environment still takes precedence.
    let stderr = stderr_text(&output);
    assert!(
        stderr.contains("takes precedence") && stderr.contains("be careful"),
        "{stderr}"
    );
    assert_eq!(
        stdout_text(&setup.run(&["print", "token"]).await),
        format!("{ROOT}\n")
    );

    setup.env.remove("TENURE_TOKEN");
    let file = setup.home.path().join(".tenure-token");
    let mode = std::fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let lookup = setup.json(&["token", "lookup"]).await;
    assert_eq!(lookup["data"]["entity_id"], "an-entity");

    std::fs::remove_file(&file).unwrap();
    let others = ["-path=people/", "-format=json", "-no-store"];
    let output = setup
        .run_with_input(&[&login[..], &others].concat(), "canary = 1")
        .await;
    let response: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(response["auth"]["client_token"], "hvs.fake-login-canary");
    let (sent, _) = setup.fake().state().last_login.clone().unwrap();
    assert_eq!(sent.path, "people/login/ann");
    assert!(!file.exists());
    assert_eq!(stdout_text(&setup.run(&["print", "token"]).await), "\n");
    let output = setup.run_with_input(&login, "wrong").await;
    assert_eq!(
        (exit_code(&output), file.exists()),
        (2, false),
        "{}",
        stderr_text(&output)
    );
}

#[tokio::test]
async fn login_sends_kubernetes_and_github_credentials() {
    let mut setup = Setup::new().await;
    setup.env.remove("TENURE_TOKEN");
    let kubernetes = ["login", "-method=kubernetes", "role=shop", "jwt=-"];
    let github = ["login", "-method=github", "-path=hub", "token=-"];
    for (args, path, data) in [
        (
            kubernetes,
            "kubernetes/login",
            r#"{"jwt":"canary","role":"shop"}"#,
        ),
        (github, "hub/login", r#"{"token":"canary"}"#),
    ] {
        let output = setup.run_with_input(&args, "canary\n").await;
        let (sent, _) = setup.fake().state().last_login.clone().unwrap();
        assert_eq!((sent.path.as_str(), &*sent.data), (path, data.as_bytes()));
        assert!(
            !stderr_text(&output).contains("canary"),
            "{}",
            stderr_text(&output)
        );
    }
    // The token can come from the environment, as in Vault.
    let variable = "VAULT_AUTH_GITHUB_TOKEN".to_owned();
    setup.env.insert(variable, "other".to_owned());
    setup.run(&["login", "-method=github"]).await;
    let (sent, _) = setup.fake().state().last_login.clone().unwrap();
    assert_eq!(sent.data, br#"{"token":"other"}"#);
    for invalid in [
        &["login", "-method=kubernetes", "jwt=canary"][..],
        &["login", "-method=github", "canary"],
    ] {
        let output = setup.run(invalid).await;
        let stderr = stderr_text(&output);
        assert!(
            exit_code(&output) == 1 && !stderr.contains("canary"),
            "{stderr}"
        );
    }
    let output = setup.run(&["auth", "help", "kubernetes"]).await;
    assert!(stdout_text(&output).starts_with("Usage: tenure login -method=kubernetes"));
}

/// In a pod, the command would read the pod's own service account token.
#[tokio::test]
#[ignore = "system: other programs"]
async fn kubernetes_login_without_a_jwt_fails_outside_a_pod() {
    let mut setup = Setup::new().await;
    setup.env.remove("TENURE_TOKEN");

    let output = setup
        .run(&["login", "-method=kubernetes", "role=shop"])
        .await;
    let stderr = stderr_text(&output);
    assert!(
        exit_code(&output) == 1 && !stderr.contains("canary"),
        "{stderr}"
    );
}

#[tokio::test]
async fn login_accepts_an_existing_token() {
    let mut setup = Setup::new().await;
    setup.env.remove("TENURE_TOKEN");
    let file = setup.home.path().join(".tenure-token");
    let output = setup
        .run_with_input(&["login", "-token-only", "-"], ROOT)
        .await;
    assert_eq!(
        (stdout_text(&output).as_str(), file.exists()),
        (ROOT, false)
    );
    assert!(setup.fake().calls().is_empty());
    let output = setup
        .run_with_input(&["login", "-field=policies", "-"], ROOT)
        .await;
    assert_eq!(stdout_text(&output), "[root]");
    std::fs::remove_file(&file).unwrap();
    let output = setup
        .run_with_input(&["login", "-no-print", "token=-"], ROOT)
        .await;
    assert_eq!((exit_code(&output), stdout_text(&output).as_str()), (0, ""));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), ROOT);
    let output = setup.run_with_input(&["login", "-"], "hvs.unknown").await;
    assert_eq!(exit_code(&output), 2);
    // A failed login leaves the stored token unchanged.
    assert_eq!(
        stdout_text(&setup.run(&["print", "token"]).await),
        format!("{ROOT}\n")
    );
    for invalid in [
        &["login"][..],
        &["login", "-no-print", "-no-store", "-"],
        &["login", "-method=none", "canary=1"],
        &["login", "-method=userpass", "password=-"],
        &["login", "-method=userpass", "username=ann", "canary=1"],
        &["login", "-method=approle", "secret_id=canary"],
        &["auth", "help"],
    ] {
        let output = setup.run(invalid).await;
        let stderr = stderr_text(&output);
        assert_eq!(exit_code(&output), 1, "{invalid:?}: {stderr}");
        assert!(!stderr.is_empty() && !stderr.contains("canary"), "{stderr}");
    }
    let output = setup.run(&["auth", "help", "userpass"]).await;
    assert!(stdout_text(&output).starts_with("Usage: tenure login -method=userpass"));
}

#[tokio::test]
async fn tls_errors_include_a_hint() {
    let certified = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let fake = Fake::new();
    let server = fake
        .serve_tls(
            &certified.cert.pem(),
            &certified.signing_key.serialize_pem(),
        )
        .await;
    let mut setup = Setup::new().await;
    let pem = setup.home.path().join("ca.pem");
    std::fs::write(&pem, certified.cert.pem()).unwrap();
    let address = format!("https://127.0.0.1:{}", server.address.port());
    setup.set_env("TENURE_ADDR", &address);
    setup.set_env("VAULT_CACERT", &pem.display().to_string());
    let output = setup.run(&["status"]).await;
    assert_eq!(exit_code(&output), 1);
    assert!(
        stderr_text(&output).contains("-tls-server-name"),
        "{}",
        stderr_text(&output)
    );
    let output = setup.run(&["status", "-tls-server-name=localhost"]).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));

    let without_tls = format!("http://{}", server.address);
    let output = setup.run(&["status", "-address", &without_tls]).await;
    assert_eq!(exit_code(&output), 1);
    assert!(
        stderr_text(&output).contains("use https://"),
        "{}",
        stderr_text(&output)
    );

    let plain = format!("https://{}", setup.server.address);
    let output = setup.run(&["status", "-address", &plain]).await;
    assert_eq!(exit_code(&output), 1);
    assert!(
        stderr_text(&output).contains("http://"),
        "{}",
        stderr_text(&output)
    );
}

#[tokio::test]
async fn errors_without_a_quorum_include_a_hint() {
    let setup = Setup::new().await;
    for (status, reason) in [
        (Code::Unavailable, "NO_ACTIVE_NODE"),
        (Code::DeadlineExceeded, "TIMEOUT"),
    ] {
        setup
            .fake()
            .push(Step::Fail(error_status(status, reason, Some("maybe"))));
        // This revocation is not retried.
        let output = setup.run(&["lease", "revoke", "-prefix", "app"]).await;
        assert_eq!(exit_code(&output), 2);
        assert!(
            stderr_text(&output).contains("lost quorum"),
            "{}",
            stderr_text(&output)
        );
    }
}

#[tokio::test]
async fn several_addresses_are_tried_in_turn() {
    let setup = Setup::new().await;
    let closed = ClosedPort::reserve();
    let both = format!("http://{},{}", closed.address(), setup.server.url());
    let output = setup.run(&["token", "create", "-address", &both]).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
}

#[tokio::test]
async fn closed_stdout_exits_silently() {
    let setup = Setup::new().await;
    for args in [&["-h"][..], &["token", "lookup"], &["version"]] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let child = setup.command(args).stdout(writer).spawn().unwrap();
        let output = timeout(time_limit(TIMEOUT), child.wait_with_output())
            .await
            .unwrap()
            .unwrap();
        assert_eq!(exit_code(&output), 0, "{args:?}: {}", stderr_text(&output));
        assert_eq!(stderr_text(&output), "", "{args:?}");
    }
}

#[tokio::test]
async fn ctrl_c_exits_with_130() {
    let setup = Setup::new().await;
    setup.fake().push(Step::Delay(time_limit(TIMEOUT)));
    let child = setup.command(&["token", "lookup"]).spawn().unwrap();
    let pid = rustix::process::Pid::from_raw(child.id().unwrap() as i32).unwrap();
    timeout(time_limit(TIMEOUT), async {
        while setup.fake().calls().is_empty() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    })
    .await
    .unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    let output = timeout(time_limit(TIMEOUT), child.wait_with_output())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(exit_code(&output), 130);
    assert_eq!(stderr_text(&output), "");
}

#[tokio::test]
async fn lease_grant_lookup_renew_and_revoke() {
    let setup = Setup::new().await;
    // The payload is read byte for byte, including the newline.
    let output = setup
        .run_with_input(
            &[
                "lease",
                "grant",
                "-ttl=90s",
                "-renewable=false",
                "-field=lease_id",
                "/db/prod/",
                "-",
            ],
            "canary\n",
        )
        .await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    let id = stdout_text(&output);
    let grant = setup.fake().state().last_grant.clone().unwrap();
    assert_eq!(
        (grant.path.as_str(), grant.payload.as_slice()),
        ("db/prod", b"canary\n".as_slice())
    );
    assert_eq!(
        (seconds(grant.ttl), grant.renewable),
        (Some(90), Some(false))
    );
    assert!(!grant.request_id.is_empty());

    let lookup = setup.json(&["lease", "lookup", &id]).await;
    assert_eq!(lookup["data"]["id"], json!(id));
    assert_eq!(lookup["data"]["payload_base64"], "Y2FuYXJ5Cg==");
    assert_eq!(
        stdout_text(&setup.run(&["lease", "lookup", "-payload", &id]).await),
        "canary\n"
    );
    assert_eq!(
        stdout_text(&setup.run(&["lease", "payload", &id]).await),
        "canary\n"
    );

    let renewed = setup.json(&["lease", "renew", "-increment=2h", &id]).await;
    assert_eq!(renewed["lease_duration"], json!(7200));
    assert_eq!(renewed["lease_id"], json!(id));
    assert_eq!(seconds(setup.fake().state().last_increment), Some(7200));
    setup.run(&["lease", "renew", "-increment", "0", &id]).await;
    assert_eq!(setup.fake().state().last_increment, None);

    let output = setup.run(&["lease", "revoke", &id]).await;
    assert_eq!(stdout_text(&output), "Success! Revoked lease\n");
    let output = setup.run(&["lease", "lookup", &id]).await;
    assert_eq!(exit_code(&output), 2);
    assert!(
        stderr_text(&output).contains("LEASE_NOT_FOUND"),
        "{}",
        stderr_text(&output)
    );
}

#[tokio::test]
async fn leases_are_listed_counted_and_revoked_by_prefix() {
    let setup = Setup::new().await;
    for path in ["a/b", "a/b", "a/c", "a/b", "d"] {
        let output = setup.run(&["lease", "grant", path]).await;
        assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    }
    let listed = setup.json(&["lease", "list", "a/"]).await;
    assert_eq!(listed.as_array().unwrap().len(), 4);
    assert_eq!(listed[0]["owner_display_name"], "root");
    let table = stdout_text(&setup.run(&["lease", "list"]).await);
    assert_eq!(table.lines().count(), 2 + 5, "{table}");
    let output = setup.run(&["lease", "list", "-limit=1"]).await;
    assert_eq!(stdout_text(&output).lines().count(), 2 + 1);
    assert!(
        stderr_text(&output).contains("More leases"),
        "{}",
        stderr_text(&output)
    );
    let counted = setup
        .run(&["lease", "count", "-field=lease_count", "a"])
        .await;
    assert_eq!(stdout_text(&counted), "4");

    let output = setup.run(&["lease", "revoke", "-prefix", "a/b/"]).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    assert_eq!(setup.fake().state().last_prefix.as_deref(), Some("a/b"));
    assert_eq!(
        stdout_text(&setup.run(&["lease", "count", "-field=lease_count"]).await),
        "2"
    );
    assert_eq!(
        exit_code(&setup.run(&["lease", "list", "nowhere"]).await),
        2
    );
}

#[tokio::test]
async fn payload_argument_warns_without_echoing_it() {
    let setup = Setup::new().await;
    let output = setup.run(&["lease", "grant", "a", "canary"]).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    assert!(
        stderr_text(&output).contains("WARNING!"),
        "{}",
        stderr_text(&output)
    );
    assert!(
        !stderr_text(&output).contains("canary"),
        "{}",
        stderr_text(&output)
    );
    let grant = setup.fake().state().last_grant.clone().unwrap();
    assert_eq!(grant.payload, b"canary");
    let file = setup.home.path().join("payload");
    std::fs::write(&file, [0, 159, 10]).unwrap();
    let source = format!("@{}", file.display());
    let output = setup.run(&["lease", "grant", "a", &source]).await;
    assert_eq!(exit_code(&output), 0, "{}", stderr_text(&output));
    let grant = setup.fake().state().last_grant.clone().unwrap();
    assert_eq!(grant.payload, [0, 159, 10]);
    std::fs::write(&file, vec![0; (64 << 10) + 1]).unwrap();
    assert_eq!(
        exit_code(&setup.run(&["lease", "grant", "a", &source]).await),
        1
    );
}

/// Returns a watch response.
fn watch_response(revision: u64, event: Option<v1::LeaseEvent>) -> v1::WatchResponse {
    v1::WatchResponse {
        events: event.into_iter().collect(),
        revision,
        ..Default::default()
    }
}

/// The command fails unless its watch opens within five seconds.
#[tokio::test]
#[ignore = "system: real time"]
async fn watch_prints_events_and_explains_compaction() {
    let setup = Setup::new().await;
    let granted = v1::LeaseEvent {
        kind: v1::LeaseEventKind::Granted.into(),
        revision: 8,
        time: Some(tenure_client::proto::Timestamp::default()),
        subject: Some(v1::lease_event::Subject::LeaseId("a/b".into())),
        ..Default::default()
    };
    let token = v1::LeaseEvent {
        kind: v1::LeaseEventKind::Revoked.into(),
        revision: 9,
        subject: Some(v1::lease_event::Subject::TokenAccessor("acc".into())),
        ..Default::default()
    };
    let compacted = error_status(Code::OutOfRange, "COMPACTED", None);
    for _ in 0..2 {
        setup.fake().state().watches.push_back(vec![
            Ok(watch_response(7, None)),
            Ok(watch_response(8, Some(granted.clone()))),
            Err(tonic::Status::unavailable("the node stops")),
        ]);
        let resumed_stream = vec![
            Ok(watch_response(9, Some(token.clone()))),
            Err(compacted.clone()),
        ];
        setup.fake().state().watches.push_back(resumed_stream);
    }
    let output = setup.run(&["lease", "watch", "-since=7", "a"]).await;
    assert_eq!(
        stdout_text(&output),
        "1970-01-01T00:00:00Z  granted  a/b  (revision 8)\n  revoked  token acc  (revision 9)\n"
    );
    // The watch resumed after the last event that it printed.
    assert_eq!(
        setup.fake().state().watch_start_revisions,
        [Some(7), Some(9)]
    );
    assert_eq!(exit_code(&output), 2);
    let stderr = stderr_text(&output);
    assert!(stderr.contains("tenure lease list"), "{stderr}");
    let output = setup.run(&["lease", "watch", "-format=json"]).await;
    let lines: Vec<Value> = stdout_text(&output)
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(lines[0]["lease_id"], json!("a/b"));
    assert_eq!(lines[1]["token_accessor"], json!("acc"));
    for args in [
        ["lease", "watch", "-since=0"],
        ["lease", "watch", "-format=xml"],
    ] {
        assert_eq!(exit_code(&setup.run(&args).await), 1, "{args:?}");
    }
    let mut unreachable = Setup::new().await;
    let closed = ClosedPort::reserve();
    unreachable.set_env("TENURE_ADDR", &format!("http://{}", closed.address()));
    for args in [["lease", "watch", "a"], ["lease", "keep-alive", "a"]] {
        let output = unreachable.run(&args).await;
        assert_eq!(exit_code(&output), 1, "{}", stderr_text(&output));
        assert!(
            stderr_text(&output).contains("refused"),
            "{}",
            stderr_text(&output)
        );
    }
}

#[tokio::test]
async fn keep_alive_reports_the_outcome_for_each_lease() {
    let setup = Setup::new().await;
    let result = |id: &str, reason: &str| v1::LeaseRenewed {
        lease_id: id.into(),
        reason: reason.into(),

        ..Default::default()
    };
    let response = v1::KeepAliveResponse {
        results: vec![
            result("a/1", "LEASE_NOT_FOUND"),
            result("a/2", "LEASE_NOT_RENEWABLE"),
            result("a/3", "LEASE_NOT_FOUND"),
        ],
        ..Default::default()
    };
    setup
        .fake()
        .state()
        .keep_alive_responses
        .push_back(Ok(response));
    let output = setup
        .run_with_input(&["lease", "keep-alive", "a/2", "-"], " a/1\n/a/3\n")
        .await;
    assert_eq!(exit_code(&output), 2, "{}", stderr_text(&output));
    let mut lines: Vec<_> = stdout_text(&output).lines().map(str::to_owned).collect();
    lines.sort();
    let expected = [
        "gone  a/1  (LEASE_NOT_FOUND)",
        "gone  a/3  (LEASE_NOT_FOUND)",
        "not renewable  a/2",
    ];
    assert_eq!(lines, expected);
    assert_eq!(exit_code(&setup.run(&["lease", "keep-alive"]).await), 1);
    assert_eq!(
        exit_code(
            &setup
                .run_with_input(&["lease", "keep-alive", "-"], "")
                .await
        ),
        1
    );
}
