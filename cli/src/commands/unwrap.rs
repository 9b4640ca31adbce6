//! `tenure unwrap`.

use clap::Args;

use super::{
    common::{CommonArgs, Context},
    write,
};
use crate::{failure::Failure, secret_input::Source, token_file};

/// Flags of `tenure unwrap`.
#[derive(Args, Clone, Debug)]
pub(crate) struct UnwrapArgs {
    /// Wrapping token. Default: the current token
    #[arg(value_name = "TOKEN|-|@FILE")]
    token: Option<String>,

    #[command(flatten)]
    common: CommonArgs,
}

pub(crate) async fn run(args: UnwrapArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let token = match &args.token {
        Some(source) => {
            let source = Source::parse(source, "Token")?;
            Some(source.read("Token", context.console).await?)
        }
        None => token_file::find(
            context.env,
            args.common.connection.address.as_deref(),
            context.console,
        )?,
    };
    let token = token.ok_or_else(|| Failure::local("Error: specify the wrapping token"))?;
    let client = context.anonymous_client(&args.common)?;
    let unwrapped = client
        .open_wrapped(token)
        .await
        .map_err(|error| Failure::call("unwrapping", &error))?;
    let id = client.last_request_id();
    write::show(unwrapped, id, &args.common.output, context)
}
