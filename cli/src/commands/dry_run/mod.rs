//! `-output-curl-string` and `-output-policy`: print a command's request instead of sending it.
//!
//! The CLI uses gRPC, so each command group's `http_request` module translates its commands to
//! the equivalent HTTP request. A dry run never enters the code that executes commands.

mod curl;
pub(super) mod flags;
mod policy;
pub(super) mod request;

use clap::{Arg, ArgAction, ArgMatches, FromArgMatches};

use self::{
    flags::{CURL_FLAG, POLICY_FLAG, unsupported},
    request::HttpRequest,
};
use super::{
    Command,
    common::{CommonArgs, Context, interruptible},
    http_request, write,
};
use crate::{
    connection::ConnectionArgs,
    console::Console,
    env::Env,
    failure::{Failure, code},
};

/// The commands that have an HTTP translation, as a prefix and the words that may follow it.
const SUPPORTED: [(&str, &str); 12] = [
    ("tenure", "read write patch list scan delete status"),
    ("tenure audit", "list enable disable hash"),
    ("tenure auth", "enable disable list tune move"),
    (
        "tenure kv",
        "get put patch list scan delete undelete destroy move enable-versioning",
    ),
    ("tenure kv metadata", "get put patch delete"),
    ("tenure lease", "lookup payload renew revoke"),
    ("tenure namespace", "create list scan lookup patch delete"),
    ("tenure operator", "seal step-down key-status"),
    ("tenure operator raft", "list-peers"),
    ("tenure policy", "write read list delete"),
    ("tenure secrets", "enable disable list tune move"),
    ("tenure token", "create lookup renew revoke"),
];

fn is_supported(name: &str) -> bool {
    let (group, last) = name.rsplit_once(' ').unwrap_or_default();
    let mut groups = SUPPORTED.iter().filter(|(prefix, _)| *prefix == group);
    groups.any(|(_, names)| names.split(' ').any(|name| name == last))
}

/// Adds both flags to the command `name`. A command that does not support them gets them hidden,
/// so that it reports a clear error and can never mistake one for a positional value.
pub(crate) fn add_flags(command: clap::Command, name: &str) -> clap::Command {
    let flag = |id: &'static str, help: &'static str| {
        Arg::new(id)
            .long(id)
            .action(ArgAction::SetTrue)
            .help(help)
            .help_heading("Dry run")
            .hide(!is_supported(name))
    };
    let curl = "Print the equivalent curl command instead of sending the request";
    let policy = "Print a policy that allows the request instead of sending it";
    command
        .arg(flag(CURL_FLAG, curl))
        .arg(flag(POLICY_FLAG, policy).conflicts_with(CURL_FLAG))
}

/// A request to print a command instead of running it.
pub(crate) struct DryRun<'a> {
    flag: &'static str,
    /// The command's full name, such as `tenure kv get`.
    name: String,
    matches: &'a ArgMatches,
    accepts_wrap_ttl: bool,
}

impl<'a> DryRun<'a> {
    /// Returns the dry run that the arguments request, if any.
    pub(crate) fn from_matches(root: &clap::Command, matches: &'a ArgMatches) -> Option<Self> {
        let mut definition = root;
        let mut matches = matches;
        let mut name = root.get_name().to_owned();
        while let Some((word, nested)) = matches.subcommand() {
            (definition, matches) = (definition.find_subcommand(word)?, nested);
            name = format!("{name} {word}");
        }
        let is_set = |flag: &&str| matches!(matches.try_get_one(flag), Ok(Some(true)));
        Some(Self {
            flag: [CURL_FLAG, POLICY_FLAG].into_iter().find(is_set)?,
            name,
            matches,
            accepts_wrap_ttl: definition
                .get_arguments()
                .any(|arg| arg.get_id() == "wrap_ttl"),
        })
    }

    /// Prints the curl command or policy for `command`, and returns the exit code.
    pub(crate) fn run(
        self,
        command: Command,
        env: &Env,
        console: &mut Console,
    ) -> Result<u8, Failure> {
        if !is_supported(&self.name) {
            return Err(unsupported(&format!("`{}`", self.name)));
        }

        let connection: ConnectionArgs = self.parse()?;
        let namespace = connection.namespace(env)?;
        if self.flag == POLICY_FLAG && !namespace.is_empty() {
            console.error(&format!(
                "This policy is for the namespace {namespace}. In a policy of the root, start the \
                 path with {namespace}."
            ));
        }

        let mut context = Context::new(env, console);
        interruptible(async {
            let mut request = http_request::translate(command, &mut context).await?;
            request.namespace = namespace;

            let text = match self.flag {
                POLICY_FLAG => policy::render(&request)?,
                _ => self.curl_command(&request, &connection, env)?,
            };
            context.console.line(&text)?;
            Ok(code::OK)
        })
    }

    fn parse<T: FromArgMatches>(&self) -> Result<T, Failure> {
        T::from_arg_matches(self.matches).map_err(|error| Failure::local(error.to_string()))
    }

    fn curl_command(
        &self,
        request: &HttpRequest,
        connection: &ConnectionArgs,
        env: &Env,
    ) -> Result<String, Failure> {
        let mut wrap_ttl = None;
        if self.accepts_wrap_ttl {
            let common: CommonArgs = self.parse()?;
            wrap_ttl = common
                .wrap_ttl(env)?
                .or(write::default_wrap_ttl(&request.path));
        }
        // Building a client validates the address and the TLS files. It does not connect.
        let client = connection.anonymous(env)?;
        let address = client.addresses().next().unwrap_or_default();
        curl::render(
            request,
            address,
            &connection.tls(env),
            wrap_ttl,
            env.program(),
        )
    }
}
