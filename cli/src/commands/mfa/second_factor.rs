//! Supplies a login's second factor from `-mfa` or a prompt, or else reports the requirement.

use std::io::{self, IsTerminal};

use clap::Args;
use tenure_client::{Client, MfaRequirement, Secret, proto::Auth};

use super::prompt;
use crate::{
    commands::common::Context,
    env::Env,
    failure::Failure,
    namespace,
    output::{OutputArgs, requirement_report},
};

const HOW_TO_REPEAT: &str = "Run the command on a terminal, or set TENURE_MFA=METHOD:CODE.";

/// The MFA flags of the commands that log in.
#[derive(Args, Clone, Debug, Default)]
pub(crate) struct MfaArgs {
    /// One-time code for a login, with the name or ID of its MFA method. Repeat the flag or use
    /// commas for several methods. Default: prompt if needed. Environment: TENURE_MFA or VAULT_MFA
    #[arg(long = "mfa", value_name = "METHOD:CODE")]
    mfa_codes: Vec<Secret>,

    /// Print a login's MFA requirement instead of prompting for a code, as without a terminal
    #[arg(long)]
    non_interactive: bool,
}

impl MfaArgs {
    /// Returns the methods and their codes, from the flags or else the environment.
    pub(crate) fn codes(&self, env: &Env) -> Result<Vec<(String, Secret)>, Failure> {
        if self.mfa_codes.is_empty()
            && let Some(list) = env.setting("MFA").map(Secret::new)
        {
            // A shell that is set up for Vault's push notifications names a method without a code.
            let entries = list.expose().split(',').filter(|entry| entry.contains(':'));
            return entries.map(parse_code).collect();
        }

        let entries = self
            .mfa_codes
            .iter()
            .flat_map(|list| list.expose().split(','));
        entries.map(parse_code).collect()
    }

    /// Completes a login that ended with `failure`, and returns its token. Any failure other than
    /// an MFA requirement is returned unchanged.
    ///
    /// If there can be no prompt, this fails after printing the requirement with `output`, if any.
    pub(crate) async fn complete(
        &self,
        failure: Failure,
        client: &Client,
        output: Option<&OutputArgs>,
        context: &mut Context<'_>,
    ) -> Result<Auth, Failure> {
        let Some(requirement) = failure.mfa_requirement() else {
            return Err(failure);
        };

        let flag = namespace::flag(client.namespace());
        if prompt::enrolled_methods(requirement)
            .iter()
            .any(Vec::is_empty)
        {
            return Err(failure.with_note(&format!(
                "Ask an administrator to run `tenure mfa enroll{flag} -entity=ID METHOD`."
            )));
        }
        if io::stdin().is_terminal() && !self.non_interactive {
            return prompt::validate(requirement, client, context.console).await;
        }

        let Some(output) = output else {
            return Err(failure.with_note(HOW_TO_REPEAT));
        };

        // A closed pipe is a quiet success, which must not become the result of this login.
        if let Err(problem) = print_requirement(requirement, output, context)
            && let Some(message) = problem.message()
        {
            context.console.error(message);
        }
        Err(failure.with_note(&how_to_finish(&flag)))
    }
}

fn how_to_finish(namespace_flag: &str) -> String {
    let body = r#"{"mfa_request_id": "ID", "mfa_payload": {"METHOD": ["CODE"]}}"#;

    format!(
        "No token was issued. Log in again with -mfa=METHOD:CODE, or finish this login within five \
         minutes:\n\n    echo '{body}' | tenure write{namespace_flag} sys/mfa/validate -"
    )
}

/// Returns a copy of `client` that sends these codes.
pub(crate) fn with_codes(client: Client, codes: &[(String, Secret)]) -> Result<Client, Failure> {
    codes
        .iter()
        .try_fold(client, |client, (method, code)| {
            client.with_mfa_code(method, code)
        })
        .map_err(|error| Failure::local(format!("Error: {error}")))
}

fn parse_code(entry: &str) -> Result<(String, Secret), Failure> {
    match entry.trim().split_once(':') {
        Some((method, code)) if !method.is_empty() && !code.is_empty() => {
            Ok((method.to_owned(), Secret::new(code)))
        }
        _ => Err(Failure::local(
            "Error: -mfa, TENURE_MFA and VAULT_MFA take METHOD:CODE, where METHOD is the name or \
             ID of an MFA method",
        )),
    }
}

fn print_requirement(
    requirement: &MfaRequirement,
    output: &OutputArgs,
    context: &mut Context<'_>,
) -> Result<(), Failure> {
    let report = requirement_report(requirement);

    // A script that selects a field such as the token must not receive anything else in its place.
    if output
        .field
        .as_ref()
        .is_some_and(|name| !report.fields.contains_key(name))
    {
        context
            .console
            .error("To print the request ID, use -field=mfa_request_id.");
        return Ok(());
    }

    output.show(&report, context.env, context.console)
}
