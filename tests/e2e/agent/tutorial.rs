//! Runs the "Vault Agent Caching" tutorial from setup to cleanup, against three nodes and moto. In
//! its shell, `vault` is either Tenure's CLI (gRPC) or OpenBao's (HTTP). The agent is always
//! Tenure's.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use tenure_client::Secret;
use tenure_tests::moto::{AwsKey, Moto};
use tenure_tests::server_cluster::{
    ServerCluster, ServerOptions, WAIT_TIMEOUT, tenure_binary, wait_until,
};
use tenure_tests::{Process, Scenario, ensure_installed, ports};

use super::Agent;
use crate::{TestResult, run, run_with_input, start};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/e2e/agent/tutorial");
const CONFIG: &str = include_str!("tutorial/vault-agent.hcl");
const READ_CREDENTIALS: &str = "vault read aws/creds/readonly";
const CREATE_TOKEN: &str = "vault token create -ttl=12m";

#[test]
#[ignore = "system: other programs"]
fn tutorial_works_with_the_tenure_cli() {
    run(async |scenario| run_tutorial(scenario, &tenure_binary()?).await);
}

#[test]
#[ignore = "system: other programs"]
fn tutorial_works_with_the_openbao_cli() {
    run(async |scenario| run_tutorial(scenario, &ensure_installed("bao", &[])?).await);
}

async fn run_tutorial(scenario: &Scenario, program: &Path) -> TestResult {
    let moto = Moto::start(&scenario.logs())?;
    let options = ServerOptions { tls: false, ..ServerOptions::new(3)? };
    let mut cluster = start(scenario, options).await?;
    let standby = cluster.standby().await?;
    let address = cluster.node(standby)?.url();
    let mut server = Terminal::open(scenario.dir().join("server"), program, &address)?;
    configure(&mut server, &cluster, &moto)?;

    let mut terminal = Terminal::open(scenario.dir().join("client"), program, &address)?;
    terminal.export_key(&moto.assume_role()?);
    let mut client = AgentHost::start(scenario, terminal, "agent", CONFIG).await?;
    scenario.log("step 3: the agent runs");
    let (key, lease) = client.request_aws_credentials(&moto).await?;
    let token = client.request_tokens().await?;
    scenario.log("step 4: credentials and tokens are cached");
    client.evict(&lease, &token).await?;
    cluster.node(standby)?.ensure_rejects(&Secret::new(token)).await?;
    ensure!(moto.grants_read_access(&key)?, "clearing the cache revoked a key");
    scenario.log("step 5: cache entries are evicted");

    let cached_lease = table_value(&client.run_line(READ_CREDENTIALS)?, "lease_id")?;
    server.run_line("vault lease revoke -prefix aws/creds/readonly")?;
    wait_until("all IAM users are deleted", WAIT_TIMEOUT, async || {
        let users = moto.users()?;
        ensure!(users.is_empty(), "{users:?}");
        Ok(())
    })
    .await?;
    ensure!(!moto.grants_read_access(&key)?, "the key still works");
    // The revocation bypassed the agent, which still evicts the entry.
    client.wait_for_logs(&["evicting index from cache"]).await?;
    ensure!(
        table_value(&client.run_line(READ_CREDENTIALS)?, "lease_id")? != cached_lease,
        "a revoked key was returned"
    );
    scenario.log("step 6: everything is revoked");

    let log = client.agent.log()?;
    for secret in [&key.secret, "pAssw0rd", "hvs."] {
        ensure!(!log.contains(secret), "{secret} is in the log");
    }
    client.agent.stop()?;
    check_request_header_is_required(scenario, client.terminal).await
}

/// Runs step 2 of the tutorial, which configures the auth methods and the AWS secrets engine.
fn configure(server: &mut Terminal, cluster: &ServerCluster, moto: &Moto) -> TestResult {
    server.export_key(&moto.admin);
    server.export("AWS_ENDPOINT_URL", &moto.url());
    server.export("CLIENT_ROLE_ARN", &moto.role);
    server.export("READER_POLICY_ARN", &moto.policy);
    server.run_line(&format!("vault login {}", cluster.root().expose()))?;
    let printed =
        server.run_line(&format!("'{FIXTURES}/aws_auth.sh'; '{FIXTURES}/aws_secrets.sh'"))?;
    let expected = [
        "Success! Enabled the kv secrets engine at: kv/",
        "Success! Uploaded policy: myapp",
        "Success! Enabled aws auth method at: aws/",
        "Success! Data written to: auth/aws/config/client",
        "Success! Data written to: auth/aws/role/app-role",
        "Success! Enabled userpass auth method at: userpass/",
        "Success! Data written to: auth/userpass/users/student",
        "Success! Enabled the aws secrets engine at: aws/",
        "Success! Data written to: aws/config/root",
        "Success! Data written to: aws/config/lease",
        "Success! Data written to: aws/roles/readonly",
    ];
    ensure!(printed.lines().eq(expected), "{printed}");
    Ok(())
}

/// Runs the tutorial's section on request forgery protection.
async fn check_request_header_is_required(scenario: &Scenario, terminal: Terminal) -> TestResult {
    let config = CONFIG.replace("tls_disable", "require_request_header");
    let mut client = AgentHost::start(scenario, terminal, "guarded", &config).await?;
    let rejected = client.run_line("curl $VAULT_AGENT_ADDR/v1/aws/creds/readonly")?;
    ensure!(rejected.contains("missing 'X-Vault-Request' header"), "{rejected}");
    let line = r#"curl --header "X-Vault-Request: true" $VAULT_AGENT_ADDR/v1/aws/creds/readonly"#;
    let response = client.run_line(line)?;
    ensure!(response.contains("access_key"), "{response}");
    // The CLIs send the header automatically.
    client.run_line(READ_CREDENTIALS)?;
    client.agent.stop()
}

/// A shell on one of the tutorial's two machines.
struct Terminal {
    home: PathBuf,
    variables: BTreeMap<&'static str, String>,
}

impl Terminal {
    fn open(home: PathBuf, vault: &Path, server: &str) -> TestResult<Self> {
        std::fs::create_dir_all(&home)?;
        symlink(vault, home.join("vault"))?;
        let variables = BTreeMap::from([
            ("HOME", home.display().to_string()),
            ("PATH", format!("{}:/usr/bin:/bin", home.display())),
            ("VAULT_ADDR", server.to_owned()),
        ]);
        Ok(Self { home, variables })
    }

    fn export(&mut self, name: &'static str, value: &str) {
        self.variables.insert(name, value.to_owned());
    }

    fn export_key(&mut self, key: &AwsKey) {
        self.export("AWS_ACCESS_KEY_ID", &key.id);
        self.export("AWS_SECRET_ACCESS_KEY", &key.secret);
        self.export("AWS_SESSION_TOKEN", &key.token);
    }

    fn command(&self, program: impl AsRef<Path>) -> Command {
        let mut command = tenure_tests::command(program.as_ref());
        command.current_dir(&self.home).envs(&self.variables);
        command
    }

    /// Runs a shell command that must succeed, and returns its output.
    fn run_line(&self, line: &str) -> TestResult<String> {
        let output = run_with_input(self.command("bash").args(["-ec", line]), "")?;
        ensure!(output.status.success(), "$ {line}\n{output:?}");
        Ok(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

/// The machine that runs the agent.
struct AgentHost {
    terminal: Terminal,
    agent: Agent,
    /// The length of the agent's log before the last command.
    log_offset: usize,
}

impl AgentHost {
    /// Runs step 3 of the tutorial, which starts the agent and checks its auto-auth token.
    async fn start(
        scenario: &Scenario,
        mut terminal: Terminal,
        name: &str,
        config: &str,
    ) -> TestResult<Self> {
        let (address, home) = (ports::free_address(), terminal.variables["HOME"].clone());
        let config = config.replace("<home>", &home).replace("<agent>", &address.to_string());
        let config = config.replace("<server>", &terminal.variables["VAULT_ADDR"]);
        std::fs::write(terminal.home.join("vault-agent.hcl"), config)?;
        let mut command = terminal.command(tenure_binary()?);
        command.args(["agent", "-config=vault-agent.hcl", "-log-level=debug"]);
        let process = Process::spawn(command, &scenario.logs(), name)?;
        terminal.variables.remove("VAULT_AGENT_ADDR");
        let mut client = Self { terminal, agent: Agent { process }, log_offset: 0 };
        client
            .wait_for_logs(&[
                "[INFO]  sink.file: creating file sink",
                &format!(
                    "[INFO]  sink.file: file sink configured: path={home}/vault-token-via-agent"
                ),
                "[DEBUG] cache: auto-auth token is allowed to be used; configuring inmem sink",
                &format!("[INFO]  cache: starting listener: addr={address}"),
                "[INFO]  auth.handler: starting auth handler",
                "[INFO]  auth.handler: authenticating",
                "[INFO]  sink.server: starting sink server",
                "[INFO]  auth.handler: authentication successful, sending token to sinks",
                "[INFO]  auth.handler: starting renewal process",
                &format!("[INFO]  sink.file: token written: path={home}/vault-token-via-agent"),
                "[DEBUG] cache.leasecache: storing auto-auth token into the cache",
                "[INFO]  auth.handler: renewed auth token",
            ])
            .await?;
        let output =
            client.run_line(r#"VAULT_TOKEN="$(cat vault-token-via-agent)" vault token lookup"#)?;
        ensure_rows(&output, &[("path", "auth/aws/login"), ("policies", "[default myapp]")])?;
        client.terminal.export("VAULT_AGENT_ADDR", &format!("http://{address}"));
        Ok(client)
    }

    /// Runs the first half of step 4. Returns the AWS key and its lease ID.
    async fn request_aws_credentials(&mut self, moto: &Moto) -> TestResult<(AwsKey, String)> {
        let output = self.run_line(READ_CREDENTIALS)?;
        ensure_rows(
            &output,
            &[("lease_duration", "1h"), ("lease_renewable", "true"), ("security_token", "<nil>")],
        )?;
        let key = AwsKey {
            id: table_value(&output, "access_key")?,
            secret: table_value(&output, "secret_key")?,
            token: String::new(),
        };
        ensure!(moto.grants_read_access(&key)?, "AWS rejects the key");
        let request = "path=/v1/aws/creds/readonly method=GET";
        self.wait_for_cache_miss_logs(request, "lease").await?;
        self.wait_for_logs(&[
            &format!("[DEBUG] cache: using auto auth token: {request}"),
            "[DEBUG] cache.leasecache: secret renewed: path=/v1/aws/creds/readonly",
        ])
        .await?;

        let lease = table_value(&output, "lease_id")?;
        ensure_rows(
            &self.run_line(READ_CREDENTIALS)?,
            &[("lease_id", &lease), ("secret_key", &key.secret)],
        )?;
        self.wait_for_logs(&[
            "[DEBUG] cache.leasecache: returning cached response: path=/v1/aws/creds/readonly",
        ])
        .await?;
        ensure!(moto.users()?.len() == 1, "a second IAM user was created");
        Ok((key, lease))
    }

    /// Runs the second half of step 4. Returns the token that the student created.
    async fn request_tokens(&mut self) -> TestResult<String> {
        let output = self
            .run_line(r#"vault login -method=userpass username="student" password="pAssw0rd""#)?;
        ensure_rows(
            &output,
            &[("token_duration", "48h"), ("token_policies", r#"["default" "myapp"]"#)],
        )?;
        self.wait_for_cache_miss_logs("path=/v1/auth/userpass/login/student method=POST", "auth")
            .await?;
        self.terminal.export("VAULT_TOKEN", &table_value(&output, "token")?);

        let output = self.run_line(CREATE_TOKEN)?;
        ensure_rows(&output, &[("token_duration", "12m")])?;
        let request = "path=/v1/auth/token/create method=POST";
        self.wait_for_cache_miss_logs(request, "auth").await?;
        self.wait_for_logs(&[&format!(
            "[DEBUG] cache.leasecache: setting parent context: {request}"
        )])
        .await?;
        let token = table_value(&output, "token")?;
        ensure_rows(&self.run_line(CREATE_TOKEN)?, &[("token", &token)])?;
        self.wait_for_logs(&[
            "[DEBUG] cache.leasecache: returning cached response: path=/v1/auth/token/create",
        ])
        .await?;

        // Tokens are renewed only when due, so use a short TTL to see a renewal.
        self.run_line("vault token create -ttl=7s")?;
        self.wait_for_logs(&[
            "[DEBUG] cache.leasecache: secret renewed: path=/v1/auth/token/create",
            "[DEBUG] cache.leasecache: renewal received; updating cache: path=/v1/auth/token/create",
        ]).await?;
        Ok(token)
    }

    /// Runs step 5 of the tutorial, which evicts cache entries by clearing and by revoking them.
    async fn evict(&mut self, lease: &str, token: &str) -> TestResult {
        let post = |data: &str, path: &str| {
            format!("curl --fail --request POST --data '{data}' $VAULT_AGENT_ADDR/{path}")
        };
        let clear = format!(r#"{{ "type": "lease", "value": "{lease}" }}"#);
        self.run_line(&post(&clear, "agent/v1/cache-clear"))?;
        self.wait_for_logs(&[
            &format!("[DEBUG] cache.leasecache: received cache-clear request: type=lease namespace= value={lease}"),
            "[DEBUG] cache.leasecache: canceling context of index attached to accessor",
        ]).await?;
        self.wait_for_eviction_logs("/v1/aws/creds/readonly").await?;

        let by_curl = post(r#"{"token": "TOKEN"}"#, "v1/auth/token/revoke");
        let mut token = token.to_owned();
        for line in ["vault token revoke TOKEN", &by_curl] {
            self.run_line(&line.replace("TOKEN", &token))?;
            self.wait_for_logs(&[
                "[INFO]  cache.apiproxy: forwarding request: path=/v1/auth/token/revoke method=POST",
                "[DEBUG] cache.leasecache: cancelling context of index attached to token",
                "[DEBUG] cache.leasecache: triggered caching eviction from revocation request",
            ]).await?;
            self.wait_for_eviction_logs("/v1/auth/token/create").await?;
            token = self.expect_new_token(&token)?;
        }

        self.run_line(&post(r#"{ "type": "all" }"#, "agent/v1/cache-clear"))?;
        self.wait_for_eviction_logs("/v1/auth/userpass/login/student").await?;
        self.expect_new_token(&token)?;
        // The student's token is no longer cached, so switch back to the agent's token.
        self.terminal.variables.remove("VAULT_TOKEN");
        self.run_line("rm .*-token").map(drop)
    }

    fn expect_new_token(&mut self, old: &str) -> TestResult<String> {
        let token = table_value(&self.run_line(CREATE_TOKEN)?, "token")?;
        ensure!(token != old, "the old token is still returned");
        Ok(token)
    }

    fn run_line(&mut self, line: &str) -> TestResult<String> {
        self.log_offset = self.agent.log()?.len();
        self.terminal.run_line(line)
    }

    /// Waits until the agent has logged all of `expected` since the last command.
    async fn wait_for_logs(&self, expected: &[&str]) -> TestResult {
        wait_until("the agent logs what the tutorial shows", WAIT_TIMEOUT, async || {
            // OpenBao's CLI uses both PUT and POST for writes.
            let log = self.agent.log()?[self.log_offset..].replace("method=PUT", "method=POST");
            let missing = expected.iter().find(|line| !log.contains(**line));
            missing.map_or(Ok(()), |line| Err(failure!("{line:?} isn't in\n{log}")))
        })
        .await?;
        Ok(())
    }

    async fn wait_for_cache_miss_logs(&self, request: &str, kind: &str) -> TestResult {
        self.wait_for_logs(&[
            &format!("[INFO]  cache: received request: {request}"),
            &format!("[DEBUG] cache.leasecache: forwarding request: {request}"),
            &format!("[INFO]  cache.apiproxy: forwarding request: {request}"),
            &format!("[DEBUG] cache.leasecache: processing {kind} response: {request}"),
            &format!("[DEBUG] cache.leasecache: storing response into the cache: {request}"),
            &format!("[DEBUG] cache.leasecache: initiating renewal: {request}"),
        ])
        .await
    }

    async fn wait_for_eviction_logs(&self, path: &str) -> TestResult {
        self.wait_for_logs(&[
            "[DEBUG] cache.leasecache: successfully cleared matching cache entries",
            &format!("[DEBUG] cache.leasecache: context cancelled; stopping renewer: path={path}"),
            "[DEBUG] cache.leasecache: evicting index from cache: id=",
        ])
        .await
    }
}

/// Returns the value of a row in a CLI output table.
fn table_value(table: &str, key: &str) -> TestResult<String> {
    let mut rows = table.lines().filter_map(|line| line.split_once("  "));
    let found = rows.find(|(name, _)| *name == key);
    let (_, value) = found.ok_or_else(|| format!("there is no {key} in\n{table}"))?;
    Ok(value.trim().to_owned())
}

fn ensure_rows(table: &str, rows: &[(&str, &str)]) -> TestResult {
    rows.iter().try_for_each(|(key, value)| {
        ensure!(table_value(table, key)? == *value, "{key} isn't {value} in\n{table}");
        Ok(())
    })
}
