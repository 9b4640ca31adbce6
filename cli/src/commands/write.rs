//! `tenure write`.

use std::time::Duration;

use clap::Args;
use tenure_client::{
    Code, Error, Secret,
    proto::{Auth, ReadResponse, WrapInfo, WriteRequest, WriteResponse},
};
use tenure_proto::HEADER_WARNINGS;

use super::{
    common::{CommonArgs, Context, new_request_id},
    mfa::{self, MfaArgs},
};
use crate::{
    data_input,
    env::Env,
    failure::{Failure, code},
    namespace::{descendant, split_built_in},
    output::{
        OutputArgs, auth_report, data_report, granted_report, leased_report, print_warnings,
        wrapped_report,
    },
};

/// Flags of `tenure write`.
#[derive(Args, Clone, Debug)]
pub(crate) struct WriteArgs {
    /// Path to write
    #[arg(value_name = "PATH")]
    pub(super) path: String,

    /// Fields to write: key=value, key=@file or key=-, or @file or - for a JSON object
    #[arg(value_name = "KEY=VALUE")]
    data: Vec<String>,

    /// Allow a write without any fields
    #[arg(short, long)]
    force: bool,

    #[command(flatten)]
    mfa: MfaArgs,

    #[command(flatten)]
    common: CommonArgs,
}

impl WriteArgs {
    /// Reads the fields and returns them as a JSON object.
    pub(super) async fn body(&self) -> Result<String, Failure> {
        if self.data.is_empty() && !self.force {
            return Err(Failure::local(
                "Error: specify at least one field, or use -force to write without data",
            ));
        }
        Ok(data_input::object(&data_input::fields(&self.data).await?))
    }

    /// Returns the MFA methods and codes to send. Only a path under `auth/` can be a login.
    pub(super) fn mfa_codes(&self, env: &Env) -> Result<Vec<(String, Secret)>, Failure> {
        let (_, local) = split_built_in(self.path.trim_start_matches('/'));
        if local.starts_with("auth/") {
            self.mfa.codes(env)
        } else {
            Ok(Vec::new())
        }
    }
}

/// Calls `send` with a new request ID, or with none for a built-in path, which accepts one only
/// through its own gRPC service.
pub(super) async fn with_request_id<T>(
    path: &str,
    send: impl AsyncFn(String) -> Result<T, Error>,
) -> Result<T, Error> {
    let (prefix, local) = split_built_in(path);
    let may_be_built_in = local.starts_with("sys/") || local.starts_with("auth/token/");
    if may_be_built_in && prefix.is_empty() {
        return send(String::new()).await;
    }

    // `shop/sys/a` may be a secret in the mount `shop`, which needs the ID to survive a failover.
    // If `shop` is a namespace, the server rejects the ID before it runs the request.
    match send(new_request_id()).await {
        Err(error) if may_be_built_in && rejects_request_id(&error) => send(String::new()).await,
        result => result,
    }
}

fn rejects_request_id(error: &Error) -> bool {
    error.code() == Code::InvalidArgument && error.message().contains("request_id: not supported")
}

/// Returns the wrapping TTL for `path` if the user sets none. `sys/wrapping/wrap` requires one,
/// and Vault's CLI defaults to five minutes.
pub(super) fn default_wrap_ttl(path: &str) -> Option<Duration> {
    let (_, local) = split_built_in(path.trim_matches('/'));
    (local == "sys/wrapping/wrap").then_some(Duration::from_secs(300))
}

pub(crate) async fn run(mut args: WriteArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let data = args.body().await?;
    if let Some(default) = default_wrap_ttl(&args.path) {
        args.common.wrap_ttl = args.common.wrap_ttl(context.env)?.or(Some(default));
    }

    let client = context.client(&args.common)?;
    let mut client = mfa::with_codes(client, &args.mfa_codes(context.env)?)?;

    let path = args.path.trim_start_matches('/');
    let written = with_request_id(path, async |request_id| {
        let request = WriteRequest {
            path: path.to_owned(),
            data: data.as_bytes().to_vec(),
            request_id,
        };
        client.write(request).await
    })
    .await
    .map_err(|error| Failure::call("writing", &error).for_route(path, &error));

    let written = match written {
        Ok(written) => written,
        Err(failure) => {
            // A second factor is valid only in the namespace of its login.
            let (prefix, _) = split_built_in(path);
            client = descendant(&client, prefix).unwrap_or(client);

            let output = Some(&args.common.output);
            WriteResponse {
                auth: Some(args.mfa.complete(failure, &client, output, context).await?),
                ..WriteResponse::default()
            }
        }
    };

    print_write_result(
        written,
        path,
        client.last_request_id(),
        &args.common,
        context,
    )
}

/// Prints the response to a write or patch of `path`.
pub(super) fn print_write_result(
    written: WriteResponse,
    path: &str,
    request_id: Option<String>,
    common: &CommonArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    if let Some(raw) = &written.raw {
        return common
            .output
            .show_raw(raw, written.warnings, context.env, context.console);
    }
    let is_empty = written.data.is_empty()
        && written.lease_id.is_empty()
        && written.auth.is_none()
        && written.wrap_info.is_none();
    if is_empty && common.output.field.is_none() {
        let line = format!("Success! Data written to: {path}");

        // Any other warning turns the JSON output into a document.
        let mut warnings = written.warnings;
        if warnings
            .iter()
            .all(|text| HEADER_WARNINGS.contains(&text.as_str()))
        {
            print_warnings(&std::mem::take(&mut warnings), context.console);
        }
        return context.success(common, &line, &warnings);
    }
    show(written, request_id, &common.output, context)
}

/// Prints a response: a wrapping token, a token, a lease, or data.
pub(super) fn show(
    response: WriteResponse,
    request_id: Option<String>,
    output: &OutputArgs,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let env = context.env;
    let console = &mut *context.console;
    if let Some(info) = response.wrap_info {
        let info = WrapInfo {
            warnings: response.warnings,
            ..info
        };
        output.show(&wrapped_report(info), env, console)?;
    } else if let Some(auth) = response.auth {
        let auth = Auth {
            warnings: [auth.warnings, response.warnings].concat(),
            ..auth
        };
        output.show(&auth_report(auth, request_id), env, console)?;
    } else if !response.lease_id.is_empty() && !response.data.is_empty() {
        let read = ReadResponse {
            data: response.data,
            lease_id: response.lease_id,
            lease_duration: response.lease_duration,
            renewable: response.renewable,
            warnings: response.warnings,
            ..ReadResponse::default()
        };
        output.show(&leased_report(read, request_id)?, env, console)?;
    } else if !response.lease_id.is_empty() {
        let report = granted_report(
            response.lease_id,
            response.lease_duration,
            response.renewable,
            response.warnings,
            request_id,
        );
        output.show(&report, env, console)?;
    } else {
        let ttl = response.lease_duration;
        let report = data_report(&response.data, ttl, response.warnings, request_id)?;
        output.show(&report, env, console)?;
    }

    // The caller can accept a partial batch failure by setting `partial_failure_response_code` to a
    // status below 400. Only a status of 400 or above fails the command.
    if response.partial_status >= 400 {
        console.error("Error: some items of the batch failed; see \"error\" in batch_results");
        return Ok(code::REJECTED);
    }

    Ok(code::OK)
}
