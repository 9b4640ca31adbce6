//! The commands, one per file, and their dispatch.

mod agent;
mod agent_inject;
mod apply;
mod audit;
mod auth;
mod bulk;
mod common;
mod completion;
mod coverage;
mod delete;
#[cfg(feature = "server")]
mod dev_cluster;
pub(crate) mod dry_run;
mod http_request;
mod kv;
mod lease;
mod list;
mod listing;
mod login;
mod man;
mod mfa;
mod migrate;
mod mounts;
mod namespace;
mod operator;
mod patch;
mod path_help;
mod policy;
mod print;
mod quota;
mod read;
mod reconnect;
mod run;
#[cfg(feature = "server")]
mod self_init;
mod server;
mod ssh;
mod status;
mod token;
mod token_kind;
mod transit;
mod unwrap;
mod version;
mod version_history;
mod write;

use clap::Subcommand;

use self::{
    common::{Context, interruptible},
    list::ListDepth,
};
use crate::{console::Console, env::Env, failure::Failure};

/// The top-level commands.
#[derive(Subcommand, Debug)]
pub(crate) enum Command {
    /// Start a server
    Server(server::ServerArgs),
    /// Start an agent that logs in for local services and renews their tokens and leases
    #[command(after_help = agent::HELP)]
    Agent(Box<agent::AgentArgs>),
    /// Run a program with secrets in its environment
    #[command(after_help = run::HELP)]
    Run(Box<run::RunArgs>),
    /// Start the Kubernetes admission webhook that injects agents into annotated pods
    #[command(after_help = agent_inject::HELP)]
    AgentInject(Box<agent_inject::AgentInjectArgs>),
    /// Print a server's seal and HA status. Exits 0 if unsealed, 2 if sealed or uninitialized, and
    /// 1 on error
    Status(status::StatusArgs),
    /// Create, look up, renew and revoke tokens
    #[command(subcommand, arg_required_else_help = true)]
    Token(token::TokenCommand),
    /// Log in with an auth method or a token, and store the token for later commands
    #[command(after_help = login::HELP)]
    Login(Box<login::LoginArgs>),
    /// Enable, list, tune, move and disable auth methods
    #[command(
        subcommand,
        arg_required_else_help = true,
        disable_help_subcommand = true
    )]
    Auth(auth::AuthCommand),
    /// Enroll users in a second factor for logins
    #[command(subcommand, arg_required_else_help = true)]
    Mfa(mfa::MfaCommand),
    /// Print the CLI's current settings
    #[command(subcommand, arg_required_else_help = true)]
    Print(print::PrintCommand),
    /// Read data from a path
    Read(read::ReadArgs),
    /// Write data to a path
    #[command(after_help = crate::data_input::HELP)]
    Write(write::WriteArgs),
    /// Update some fields at a path and keep the others
    #[command(after_help = crate::data_input::HELP)]
    Patch(patch::PatchArgs),
    /// List the keys under a path
    List(list::ListArgs),
    /// List all secrets under a path, recursively
    Scan(list::ListArgs),
    /// Delete the data at a path
    Delete(delete::DeleteArgs),
    /// Unwrap a wrapped response. The wrapping token works only once
    #[command(after_help = token::TOKEN_ARGUMENT_HELP)]
    Unwrap(unwrap::UnwrapArgs),
    /// Read and write secrets in a key/value engine, version 1 or 2
    #[command(subcommand, arg_required_else_help = true)]
    Kv(kv::KvCommand),
    /// Enable, list, tune, move and disable secrets engines
    #[command(subcommand, arg_required_else_help = true)]
    Secrets(mounts::MountsCommand),
    /// Sign your SSH key, and connect to a host with the certificate
    #[command(after_help = ssh::HELP)]
    Ssh(Box<ssh::SshArgs>),
    /// Import keys into a transit engine
    #[command(subcommand, arg_required_else_help = true)]
    Transit(transit::TransitCommand),
    /// Print the API help for a mount or path
    PathHelp(path_help::PathHelpArgs),
    /// Grant, look up, renew, revoke, list and watch leases
    #[command(subcommand, arg_required_else_help = true)]
    Lease(lease::LeaseCommand),
    /// Write, read, list, delete and format policies
    #[command(subcommand, arg_required_else_help = true)]
    Policy(policy::PolicyCommand),
    /// Create, list, update and delete namespaces
    #[command(subcommand, arg_required_else_help = true)]
    Namespace(namespace::NamespaceCommand),
    /// List, enable and disable audit devices, and hash values to search audit logs
    #[command(subcommand, arg_required_else_help = true)]
    Audit(audit::AuditCommand),
    /// Manage rate limits and lease count quotas
    #[command(subcommand, arg_required_else_help = true)]
    Quota(quota::QuotaCommand),
    /// Initialize, unseal, back up and manage the cluster
    #[command(subcommand, arg_required_else_help = true)]
    Operator(operator::OperatorCommand),
    /// Copy the data of a running Vault or OpenBao into Tenure
    #[command(after_help = migrate::HELP)]
    Migrate(Box<migrate::MigrateArgs>),
    /// Print the changes that make the cluster match configuration files, and who gains or loses
    /// access
    #[command(after_help = apply::PLAN_HELP)]
    Plan(Box<apply::PlanArgs>),
    /// Make the cluster match configuration files
    #[command(after_help = apply::APPLY_HELP)]
    Apply(Box<apply::ApplyArgs>),
    /// Write the cluster's configuration as files for `tenure apply`, without secrets
    Export(Box<apply::ExportArgs>),
    /// List who has access to a path, what a principal can do, and which access was used
    #[command(subcommand, arg_required_else_help = true)]
    Access(apply::AccessCommand),
    /// Print the CLI's version
    Version(version::VersionArgs),
    /// List the versions that the cluster has run
    VersionHistory(version_history::VersionHistoryArgs),
    /// Print a shell completion script
    Completion(completion::CompletionArgs),
    /// Write a man page for every command
    #[command(hide = true)]
    Man(man::ManArgs),
}

/// Runs a command and returns its exit code. `definition` builds the whole command tree, without
/// examples, for the commands that describe it.
pub(crate) fn run(
    command: Command,
    definition: fn() -> clap::Command,
    env: &Env,
    console: &mut Console,
) -> Result<u8, Failure> {
    let mut context = Context::new(env, console);
    let result = dispatch(command, definition, &mut context);
    context.show_wrapped(result)
}

/// Returns the error for a command that the client build leaves out.
fn needs_server_build(command: &str) -> Failure {
    Failure::local(format!(
        "Error: `tenure {command}` needs the server, which this client build leaves out. Use the \
         full build for Linux: a package, the container image or `make install`"
    ))
}

fn dispatch(
    command: Command,
    definition: fn() -> clap::Command,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    match command {
        // The server and the agent create their own runtimes and handle signals themselves.
        Command::Server(args) => server::run(&args, context.env, context.console),
        Command::Agent(args) => agent::run(*args),
        Command::Run(args) => run::run(*args, context),
        Command::AgentInject(args) => agent_inject::run(*args),
        Command::Version(args) => version::run(&args, context),
        Command::Completion(args) => completion::run(&args, definition(), context),
        Command::Man(args) => man::run(&args, definition()),
        Command::VersionHistory(args) => interruptible(version_history::run(args, context)),
        Command::Status(args) => interruptible(status::run(args, context)),
        Command::Token(command) => interruptible(token::run(command, context)),
        Command::Login(args) => interruptible(login::run(*args, context)),
        Command::Auth(command) => interruptible(auth::run(command, context)),
        Command::Mfa(command) => interruptible(mfa::run(command, context)),
        Command::Print(command) => print::run(&command, context),
        Command::Lease(command) => interruptible(lease::run(command, context)),
        Command::Policy(command) => interruptible(policy::run(command, context)),
        Command::Namespace(command) => interruptible(namespace::run(command, context)),
        Command::Audit(command) => interruptible(audit::run(command, context)),
        Command::Quota(command) => interruptible(quota::run(command, context)),
        Command::Read(args) => interruptible(read::run(args, context)),
        Command::Write(args) => interruptible(write::run(args, context)),
        Command::Patch(args) => interruptible(patch::run(args, context)),
        Command::List(args) => interruptible(list::run(ListDepth::Children, args, context)),
        Command::Scan(args) => interruptible(list::run(ListDepth::Recursive, args, context)),
        Command::Unwrap(args) => interruptible(unwrap::run(args, context)),
        Command::Delete(args) => interruptible(delete::run(args, context)),
        Command::Kv(command) => interruptible(kv::run(command, context)),
        Command::Secrets(command) => {
            interruptible(mounts::run(mounts::Kind::Secrets, command, context))
        }
        Command::Ssh(args) => interruptible(ssh::run(*args, context)),
        Command::Transit(command) => interruptible(transit::run(command, context)),
        Command::PathHelp(args) => interruptible(path_help::run(args, context)),
        Command::Migrate(args) => interruptible(migrate::run(*args, context)),
        Command::Plan(args) => interruptible(apply::plan(*args, context)),
        Command::Apply(args) => interruptible(apply::apply(*args, context)),
        Command::Export(args) => interruptible(apply::export(*args, context)),
        Command::Access(command) => interruptible(apply::access(command, context)),
        Command::Operator(command) => interruptible(operator::run(command, context)),
    }
}
