//! `tenure token list`.

use std::{
    num::NonZeroUsize,
    time::{Duration, SystemTime},
};

use clap::{ArgAction, Args};
use tenure_client::{proto::ListAccessorsRequest, scanned_share};

use super::super::common::{CommonArgs, Context};
use crate::{
    duration,
    failure::{Failure, code},
    namespace::visible_children,
    output::tokens_report,
    progress::{Progress, Unit},
};

/// Tokens per request.
const PAGE_ROWS: u32 = 500;

/// Flags of `tenure token list`.
#[derive(Args, Clone, Debug)]
pub(crate) struct ListArgs {
    /// List only tokens created with this token role. Login roles, such as AppRole's, do not match
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    role: String,

    /// List only tokens that have this policy, also through their entity or its groups
    #[arg(
        long,
        value_name = "NAME",
        default_value = "",
        hide_default_value = true
    )]
    policy: String,

    /// List only tokens whose display name has this prefix
    #[arg(
        long,
        value_name = "PREFIX",
        default_value = "",
        hide_default_value = true
    )]
    display_name: String,

    /// List only orphan tokens, or with =false only tokens that have a parent
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true",
          value_name = "BOOL", hide_possible_values = true, action = ArgAction::Set)]
    orphan: Option<bool>,

    /// List only tokens that expire within this duration
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    expires_within: Option<Duration>,

    /// Maximum number of tokens to print
    #[arg(long, value_name = "COUNT", default_value = "10000")]
    limit: NonZeroUsize,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: ListArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = context.client(&args.common)?;

    let before = args.expires_within.and_then(|within| {
        let at = SystemTime::now().checked_add(within)?;
        Some(tenure_client::proto::Timestamp::from(at))
    });
    let mut request = ListAccessorsRequest {
        page_size: PAGE_ROWS,
        role: args.role,
        policy: args.policy,
        include_identity_policies: true,
        display_name_prefix: args.display_name,
        orphan: args.orphan,
        expires_before: before,
        ..ListAccessorsRequest::default()
    };

    let mut tokens = Vec::new();
    let progress = Progress::start("Listing", Unit::Scan("tokens"));
    let is_truncated = loop {
        let page = client
            .list_tokens(request.clone())
            .await
            .map_err(|error| Failure::call("listing tokens", &error))?;

        let share = scanned_share(&page.next_page_token);
        progress.counter().add_page(page.tokens.len() as u64, share);
        tokens.extend(page.tokens);

        request.page_token = page.next_page_token;
        let over_limit = tokens.len() > args.limit.get();
        if request.page_token.is_empty() || over_limit {
            break over_limit || !request.page_token.is_empty();
        }
    };
    drop(progress);

    tokens.truncate(args.limit.get());
    if tokens.is_empty() {
        // As in Vault, an empty list prints a message and exits with 2.
        let failure = Failure::not_found("No tokens found");
        if visible_children(&client).await.is_empty() {
            return Err(failure);
        }

        return Err(failure.with_note("The child namespaces were not searched; use -namespace."));
    }

    let output = &args.common.output;
    output.show(&tokens_report(&tokens), context.env, context.console)?;
    if is_truncated {
        let message = format!(
            "More tokens exist: the output was truncated at -limit={}",
            args.limit
        );
        context.console.error(&message);
    }

    Ok(code::OK)
}
