//! The commands, one file each, and what they share: flags, the runtime, Ctrl-C.

mod agent;
mod agent_inject;
mod audit;
mod auth;
mod delete;
mod dev_cluster;
mod kv;
mod lease;
mod list;
mod login;
mod mounts;
mod operator;
mod patch;
mod path_help;
mod policy;
mod print;
mod quota;
mod read;
mod server;
mod status;
mod token;
mod token_kind;
mod unwrap;
mod version;
mod version_history;
mod write;

use std::{
    future::Future,
    hash::{BuildHasher, Hasher, RandomState},
    time::Duration,
};

use clap::{Args, Subcommand};
use tenure_client::Client;

use self::list::Levels;
use crate::{
    connection::ConnectionArgs,
    console::Console,
    duration,
    env::Env,
    failure::{Failure, code},
    output::{OutputArgs, wrapped_report},
};

/// Every command of `tenure`.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Run a server
    Server(server::ServerArgs),
    /// Run an agent beside services: it logs in for them, and keeps tokens and secrets alive
    #[command(after_help = agent::HELP)]
    Agent(Box<agent::AgentArgs>),
    /// Give agents to the pods of a Kubernetes cluster that ask for one: its API server calls this webhook
    #[command(after_help = agent_inject::HELP)]
    AgentInject(Box<agent_inject::AgentInjectArgs>),
    /// Show whether a server is initialised and sealed. Exits 0 when it is unsealed, 2 when
    /// it is sealed or not initialised, 1 on an error
    Status(status::StatusArgs),
    /// Create, show, renew and revoke tokens
    #[command(subcommand, arg_required_else_help = true)]
    Token(token::TokenCommand),
    /// Get a token by a name and a password, or take one that you have, for the next commands
    #[command(after_help = login::HELP)]
    Login(Box<login::LoginArgs>),
    /// Enable, list, tune, move and disable auth methods, and show how to log in by them
    #[command(
        subcommand,
        arg_required_else_help = true,
        disable_help_subcommand = true
    )]
    Auth(auth::AuthCommand),
    /// Show the token that commands call with
    #[command(subcommand, arg_required_else_help = true)]
    Print(print::PrintCommand),
    /// Read a path
    Read(read::ReadArgs),
    /// Write a path
    #[command(after_help = crate::data_input::HELP)]
    Write(write::WriteArgs),
    /// Change fields of what is at a path and keep the others
    #[command(after_help = crate::data_input::HELP)]
    Patch(patch::PatchArgs),
    /// List the names under a path
    List(list::ListArgs),
    /// List all secrets below a path, whatever folders they are in
    Scan(list::ListArgs),
    /// Delete a path
    Delete(delete::DeleteArgs),
    /// Show a wrapped answer. That ends its token: it is shown once
    #[command(after_help = token::SECRETS)]
    Unwrap(unwrap::UnwrapArgs),
    /// Read and write secrets of the key/value engine, of either version
    #[command(subcommand, arg_required_else_help = true)]
    Kv(kv::KvCommand),
    /// Enable, list, tune, move and disable secrets engines
    #[command(subcommand, arg_required_else_help = true)]
    Secrets(mounts::MountsCommand),
    /// Show what a mount does, or what a path under it takes
    PathHelp(path_help::PathHelpArgs),
    /// Put resources on lease; show, renew, keep alive, revoke, list, count and watch leases
    #[command(subcommand, arg_required_else_help = true)]
    Lease(lease::LeaseCommand),
    /// Write, show, list, delete and format policies
    #[command(subcommand, arg_required_else_help = true)]
    Policy(policy::PolicyCommand),
    /// List, enable and disable audit devices, and find values in their records
    #[command(subcommand, arg_required_else_help = true)]
    Audit(audit::AuditCommand),
    /// Set, show, list and remove quotas: rate limits and lease counts
    #[command(subcommand, arg_required_else_help = true)]
    Quota(quota::QuotaCommand),
    /// Initialise, unseal, seal and change the cluster
    #[command(subcommand, arg_required_else_help = true)]
    Operator(operator::OperatorCommand),
    /// Show the version
    Version(version::VersionArgs),
    /// Show which versions have run the cluster, and since when
    VersionHistory(version_history::VersionHistoryArgs),
}

/// Flags of every command that calls a server.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct CommonArgs {
    #[command(flatten)]
    pub(crate) connection: ConnectionArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    /// Wrap the answer: it waits for so long behind a token, and `tenure unwrap` shows it, once. Also
    /// TENURE_WRAP_TTL, VAULT_WRAP_TTL
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, help_heading = "Output")]
    pub(crate) wrap_ttl: Option<Duration>,
}

impl CommonArgs {
    /// For how long the answer is to be wrapped, if it is to be.
    fn wrap_ttl(&self, env: &Env) -> Result<Option<Duration>, Failure> {
        let ttl = match (self.wrap_ttl, env.setting("WRAP_TTL")) {
            (None, Some(text)) => Some(duration::parse(&text).map_err(|error| {
                Failure::local(format!("Error: WRAP_TTL of the environment: {error}"))
            })?),
            (ttl, _) => ttl,
        };
        Ok(ttl.filter(|ttl| !ttl.is_zero()))
    }
}

/// What a command works with.
pub(crate) struct Context<'a> {
    pub(crate) env: &'a Env,
    pub(crate) console: &'a mut Console,
    /// Whose answers are to be wrapped, and how that is shown.
    wrapping: Option<(Client, OutputArgs)>,
}

impl Context<'_> {
    /// A client with the token of the environment.
    fn client(&mut self, common: &CommonArgs) -> Result<Client, Failure> {
        let client = common.connection.client(self.env, self.console)?;
        self.wrapping(client, common)
    }

    /// The same client for answers that are wrapped, if the flags ask for it.
    fn wrapping(&mut self, client: Client, common: &CommonArgs) -> Result<Client, Failure> {
        let Some(ttl) = common.wrap_ttl(self.env)? else {
            return Ok(client);
        };
        let client = client.with_wrapping(ttl);
        self.wrapping = Some((client.clone(), common.output.clone()));
        Ok(client)
    }

    /// Shows where the answer waits, if it was wrapped: the command itself has nothing to show then.
    fn show_wrapped(&mut self, done: Result<u8, Failure>) -> Result<u8, Failure> {
        let Some((client, output)) = self.wrapping.take() else {
            return done;
        };
        let Some(info) = client.take_wrap_info() else {
            return done;
        };
        output.show(&wrapped_report(info), self.env, self.console)?;
        Ok(code::OK)
    }

    /// Prints a response that has no data, and returns the exit code.
    fn success(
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

    /// A client without a token.
    fn anonymous(&self, common: &CommonArgs) -> Result<Client, Failure> {
        common.connection.anonymous(self.env)
    }
}

/// Runs a command and answers with its exit code.
pub(crate) fn run(command: Command, env: &Env, console: &mut Console) -> Result<u8, Failure> {
    let mut context = Context {
        env,
        console,
        wrapping: None,
    };
    let done = carry_out(command, &mut context);
    context.show_wrapped(done)
}

fn carry_out(command: Command, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        // The server brings its own runtime and handles its own signals.
        Command::Server(args) => server::run(&args),
        Command::Agent(args) => agent::run(*args),
        Command::AgentInject(args) => agent_inject::run(*args),
        Command::Version(args) => version::run(&args, context),
        Command::VersionHistory(args) => interruptible(version_history::run(args, context)),
        Command::Status(args) => interruptible(status::run(args, context)),
        Command::Token(command) => interruptible(token::run(command, context)),
        Command::Login(args) => interruptible(login::run(*args, context)),
        Command::Auth(command) => interruptible(auth::run(command, context)),
        Command::Print(command) => print::run(&command, context),
        Command::Lease(command) => interruptible(lease::run(command, context)),
        Command::Policy(command) => interruptible(policy::run(command, context)),
        Command::Audit(command) => interruptible(audit::run(command, context)),
        Command::Quota(command) => interruptible(quota::run(command, context)),
        Command::Read(args) => interruptible(read::run(args, context)),
        Command::Write(args) => interruptible(write::run(args, context)),
        Command::Patch(args) => interruptible(patch::run(args, context)),
        Command::List(args) => interruptible(list::run(Levels::One, args, context)),
        Command::Scan(args) => interruptible(list::run(Levels::All, args, context)),
        Command::Unwrap(args) => interruptible(unwrap::run(args, context)),
        Command::Delete(args) => interruptible(delete::run(args, context)),
        Command::Kv(command) => interruptible(kv::run(command, context)),
        Command::Secrets(command) => {
            interruptible(mounts::run(mounts::Kind::Secrets, command, context))
        }
        Command::PathHelp(args) => interruptible(path_help::run(args, context)),
        Command::Operator(command) => interruptible(operator::run(command, context)),
    }
}

/// Runs a command until it ends or Ctrl-C is pressed. Ctrl-C drops it, which gives the
/// terminal its echo back where a secret was asked for.
fn interruptible<F>(command: F) -> Result<u8, Failure>
where
    F: Future<Output = Result<u8, Failure>>,
{
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::local(format!("Error starting: {error}")))?;
    let outcome = runtime.block_on(async {
        tokio::select! {
            outcome = command => outcome,
            Ok(()) = tokio::signal::ctrl_c() => Err(Failure::quiet(code::INTERRUPTED)),
        }
    });
    // A thread may still wait for a key press: it must not hold the process.
    runtime.shutdown_background();
    outcome
}

/// An id that no other call of this caller has. It needs to be unique, not secret: fresh
/// hash states are seeded at random.
fn new_request_id() -> String {
    let random = || RandomState::new().build_hasher().finish();
    format!("cli-{:016x}{:016x}", random(), random())
}
