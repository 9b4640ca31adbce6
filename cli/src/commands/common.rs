//! The flags, context and helpers that commands share, including the runtime and Ctrl-C handling.

use std::{
    collections::BTreeMap,
    future::Future,
    hash::{BuildHasher, Hasher, RandomState},
    time::Duration,
};

use clap::Args;
use tenure_client::Client;

use crate::{
    connection::ConnectionArgs,
    console::Console,
    duration,
    env::Env,
    failure::{Failure, code},
    interrupt,
    output::{Format, OutputArgs, wrapped_report},
};

/// Connection and output flags, shared by most commands that call a server.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct CommonArgs {
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    /// Wrap the response in a single-use token with this TTL; see `tenure unwrap`. Environment:
    /// TENURE_WRAP_TTL or VAULT_WRAP_TTL
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, help_heading = "Output")]
    pub(crate) wrap_ttl: Option<Duration>,
}

impl CommonArgs {
    /// Returns the wrapping TTL, if response wrapping was requested.
    pub(super) fn wrap_ttl(&self, env: &Env) -> Result<Option<Duration>, Failure> {
        let ttl = match self.wrap_ttl {
            None => env.parsed("WRAP_TTL", duration::parse)?,
            ttl => ttl,
        };
        Ok(ttl.filter(|ttl| !ttl.is_zero()))
    }
}

/// The environment and console of a running command.
pub(crate) struct Context<'a> {
    pub(crate) env: &'a Env,
    pub(crate) console: &'a mut Console,
    /// The client that requests wrapped responses, and the flags for printing the wrapping token.
    wrapping: Option<(Client, OutputArgs)>,
}

impl<'a> Context<'a> {
    pub(super) fn new(env: &'a Env, console: &'a mut Console) -> Self {
        Self {
            env,
            console,
            wrapping: None,
        }
    }

    /// Returns a client that sends the current token.
    pub(super) fn client(&mut self, common: &CommonArgs) -> Result<Client, Failure> {
        let client = common.connection.client(self.env, self.console)?;
        self.with_requested_wrapping(client, common)
    }

    /// Enables response wrapping on `client` if the flags or the environment request it.
    pub(super) fn with_requested_wrapping(
        &mut self,
        client: Client,
        common: &CommonArgs,
    ) -> Result<Client, Failure> {
        let Some(ttl) = common.wrap_ttl(self.env)? else {
            return Ok(client);
        };
        let client = client.with_wrapping(ttl);
        self.wrapping = Some((client.clone(), common.output.clone()));
        Ok(client)
    }

    /// Prints the wrapping token if the response was wrapped. It replaces the command's own result,
    /// because the command received no data.
    pub(super) fn show_wrapped(&mut self, result: Result<u8, Failure>) -> Result<u8, Failure> {
        let Some((client, output)) = self.wrapping.take() else {
            return result;
        };
        let Some(info) = client.take_wrap_info() else {
            return result;
        };
        output.show(&wrapped_report(info), self.env, self.console)?;
        Ok(code::OK)
    }

    /// Prints a response that has no data, and returns the exit code.
    pub(super) fn success(
        &mut self,
        common: &CommonArgs,
        line: &str,
        warnings: &[String],
    ) -> Result<u8, Failure> {
        common
            .output
            .show_success(line, warnings, self.env, self.console)?;
        Ok(code::OK)
    }

    /// Fails for a list without entries. In JSON and YAML, the `vault` command prints only the empty
    /// object that scripts for Vault parse.
    pub(super) fn empty_list(
        &mut self,
        common: &CommonArgs,
        failure: Failure,
    ) -> Result<u8, Failure> {
        if common.output.format(self.env)? == Format::Table || !self.env.is_vault() {
            return Err(failure);
        }

        self.console.line("{}")?;
        Err(failure.without_message())
    }

    /// Returns a client that sends no token.
    pub(super) fn anonymous_client(&self, common: &CommonArgs) -> Result<Client, Failure> {
        common.connection.anonymous(self.env)
    }
}

/// Runs a command until it completes or Ctrl-C is pressed. Ctrl-C drops the future, which restores
/// terminal echo if a prompt was open.
pub(super) fn interruptible<F>(command: F) -> Result<u8, Failure>
where
    F: Future<Output = Result<u8, Failure>>,
{
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::local(format!("Error starting the async runtime: {error}")))?;
    let outcome = runtime.block_on(async {
        tokio::select! {
            // The signal handler must be installed before the command creates anything to clean up.
            biased;
            Ok(()) = interrupt::wait() => Err(Failure::quiet(code::INTERRUPTED)),
            outcome = command => outcome,
        }
    });
    // A thread may still be blocked on terminal input. It must not delay the exit.
    runtime.shutdown_background();
    outcome
}

/// Returns a random request ID. It must be unique but need not be secret, so the random seed of
/// `RandomState` is sufficient.
pub(super) fn new_request_id() -> String {
    let random = || RandomState::new().build_hasher().finish();
    format!("cli-{:016x}{:016x}", random(), random())
}

/// Parses `key=value` entries, and rejects a key with two values. `name` describes them in errors.
pub(super) fn parse_pairs<'a>(
    name: &str,
    entries: impl IntoIterator<Item = &'a String>,
) -> Result<BTreeMap<String, String>, Failure> {
    let mut pairs = BTreeMap::new();

    for entry in entries {
        let (key, value) = entry
            .split_once('=')
            .ok_or_else(|| Failure::local(format!("Error: {name} must have the form key=value")))?;

        let earlier = pairs.insert(key.to_owned(), value.to_owned());
        if earlier.is_some_and(|earlier| earlier != value) {
            return Err(Failure::local(format!(
                "Error: the key {key:?} has two values in {name}"
            )));
        }
    }

    Ok(pairs)
}

/// Strips leading and trailing slashes.
pub(super) fn trim_slashes(text: &str) -> &str {
    text.trim_matches('/')
}
