//! `tenure token role`: manages token roles.

use std::time::Duration;

use clap::{ArgAction, Args, Subcommand};
use tenure_client::proto::{Texts, WriteTokenRoleRequest};

use super::super::{
    common::{CommonArgs, Context},
    token_kind::TokenKind,
};
use crate::{
    duration,
    failure::{Failure, code},
    output::{names_report, role_report},
};

/// Subcommands of `tenure token role`.
#[derive(Subcommand, Debug)]
pub(crate) enum RoleCommand {
    /// Create or update a token role. Omitted settings keep their values
    Write(Box<WriteArgs>),
    /// Print a token role
    Read(NameArgs),
    /// List token roles
    List(ListArgs),
    /// Delete a token role. Its tokens remain valid but can no longer be renewed
    Delete(NameArgs),
}

/// Flags of `tenure token role write`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WriteArgs {
    /// Role name
    name: String,

    /// Comma-separated policies that the role's tokens may have; "" clears the list
    #[arg(long, value_name = "NAMES")]
    allowed_policies: Option<String>,

    /// Comma-separated policies that the role's tokens must not have
    #[arg(long, value_name = "NAMES")]
    disallowed_policies: Option<String>,

    /// Comma-separated glob patterns of allowed policies; * matches any characters
    #[arg(long, value_name = "PATTERNS")]
    allowed_policies_glob: Option<String>,

    /// Comma-separated glob patterns of disallowed policies
    #[arg(long, value_name = "PATTERNS")]
    disallowed_policies_glob: Option<String>,

    /// Comma-separated entity aliases that a token may be attached to; * matches any characters
    #[arg(long, value_name = "PATTERNS")]
    allowed_entity_aliases: Option<String>,

    /// Whether tokens are created without a parent
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          value_name = "BOOL", hide_possible_values = true, action = ArgAction::Set)]
    orphan: Option<bool>,

    /// Whether tokens can be renewed. Default for a new role: true
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          value_name = "BOOL", hide_possible_values = true, action = ArgAction::Set)]
    renewable: Option<bool>,

    /// Suffix to append to the path of each token
    #[arg(long, value_name = "SUFFIX")]
    path_suffix: Option<String>,

    /// Create periodic tokens, whose TTL is reset to this period on each renewal; 0 disables
    #[arg(long, visible_alias = "token-period", value_name = "DURATION", value_parser = duration::parse)]
    period: Option<Duration>,

    /// Maximum lifetime of tokens; 0 uses the general maximum
    #[arg(long, visible_alias = "token-explicit-max-ttl", value_name = "DURATION", value_parser = duration::parse)]
    explicit_max_ttl: Option<Duration>,

    /// Maximum number of uses per token; 0 means unlimited
    #[arg(long, visible_alias = "token-num-uses", value_name = "COUNT")]
    num_uses: Option<u32>,

    /// Comma-separated CIDR blocks that tokens can be used from; "" allows any address
    #[arg(long, visible_alias = "token-bound-cidrs", value_name = "NETWORKS")]
    bound_cidrs: Option<String>,

    /// Type of token that the role issues
    #[arg(long, visible_alias = "token-type", value_enum, ignore_case = true)]
    r#type: Option<TokenKind>,

    /// Do not attach the "default" policy to tokens
    #[arg(long, visible_alias = "token-no-default-policy", num_args = 0..=1, require_equals = true,
          default_missing_value = "true", value_name = "BOOL", hide_possible_values = true,
          action = ArgAction::Set)]
    no_default_policy: Option<bool>,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure token role read` and `delete`.
#[derive(Args, Clone, Debug)]
pub(crate) struct NameArgs {
    /// Role name
    name: String,

    #[command(flatten)]
    common: CommonArgs,
}

/// Flags of `tenure token role list`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(command: RoleCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    match command {
        RoleCommand::Write(args) => write(*args, context).await,
        RoleCommand::Read(args) => read(args, context).await,
        RoleCommand::List(args) => list(args, context).await,
        RoleCommand::Delete(args) => delete(args, context).await,
    }
}

/// Splits a comma-separated list.
fn split_list(text: Option<String>) -> Option<Texts> {
    let text = text?;
    let values = text
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty());
    Some(Texts {
        values: values.map(str::to_owned).collect(),
    })
}

/// Splits a list that restricts nothing when it is empty. One with only blank entries keeps one of
/// them, so that the server rejects it instead of lifting the restriction.
fn split_restriction(text: Option<String>) -> Option<Texts> {
    let is_given = text.as_ref().is_some_and(|text| !text.is_empty());
    let mut list = split_list(text)?;
    if is_given && list.values.is_empty() {
        list.values.push(String::new());
    }
    Some(list)
}

fn to_proto_duration(duration: Option<Duration>) -> Option<tenure_client::proto::Duration> {
    duration.and_then(|duration| tenure_client::proto::Duration::try_from(duration).ok())
}

async fn write(args: WriteArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let request = WriteTokenRoleRequest {
        name: args.name.clone(),
        allowed_policies: split_restriction(args.allowed_policies),
        disallowed_policies: split_restriction(args.disallowed_policies),
        allowed_policies_glob: split_restriction(args.allowed_policies_glob),
        disallowed_policies_glob: split_restriction(args.disallowed_policies_glob),
        allowed_entity_aliases: split_list(args.allowed_entity_aliases),
        orphan: args.orphan,
        renewable: args.renewable,
        path_suffix: args.path_suffix,
        period: to_proto_duration(args.period),
        explicit_max_ttl: to_proto_duration(args.explicit_max_ttl),
        num_uses: args.num_uses,
        bound_cidrs: split_restriction(args.bound_cidrs),
        token_type: TokenKind::to_proto(args.r#type),
        no_default_policy: args.no_default_policy,
    };

    client
        .write_token_role(request)
        .await
        .map_err(|error| Failure::call("writing token role", &error))?;

    let message = format!("Success! Wrote token role: {}", args.name);
    context.console.line(&message)?;
    Ok(code::OK)
}

async fn read(args: NameArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let role = client.read_token_role(&args.name).await;
    let role = role.map_err(|error| Failure::call("reading token role", &error))?;
    let output = &args.common.output;
    output.show(
        &role_report(&role, client.last_request_id()),
        context.env,
        context.console,
    )?;
    Ok(code::OK)
}

async fn list(args: ListArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    let names = client
        .list_token_roles()
        .await
        .map_err(|error| Failure::call("listing token roles", &error))?;
    if names.is_empty() {
        return Err(Failure::not_found("No token roles found"));
    }
    let output = &args.common.output;
    output.show(&names_report(&names), context.env, context.console)?;
    Ok(code::OK)
}

async fn delete(args: NameArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;
    client
        .delete_token_role(&args.name)
        .await
        .map_err(|error| Failure::call("deleting token role", &error))?;
    let message = format!("Success! Deleted token role (if it existed): {}", args.name);
    context.console.line(&message)?;
    Ok(code::OK)
}
