//! `tenure lease revoke`.

use clap::Args;
use tenure_client::{Client, Error};
use tenure_proto::DESCENDANTS_OMITTED;

use super::super::common::{Context, trim_slashes};
use crate::{
    connection::ConnectionArgs,
    failure::{Failure, code},
    output::print_warnings,
    progress,
};

/// Flags of `tenure lease revoke`.
#[derive(Args, Clone, Debug)]
pub(crate) struct RevokeArgs {
    /// Lease ID, or with -prefix a path prefix
    #[arg(value_name = "ID|PREFIX")]
    pub(super) id: String,

    /// Atomically revoke all leases under the prefix. Requires sudo on the path, or -own
    #[arg(long)]
    pub(super) prefix: bool,

    /// With -prefix, revoke only the leases of your own token
    #[arg(long, requires = "prefix", conflicts_with_all = ["force", "recursive"])]
    pub(super) own: bool,

    /// With -prefix, remove leases even if the external system fails to revoke them. Requires sudo
    #[arg(short, long, requires = "prefix")]
    pub(super) force: bool,

    /// With -prefix, first revoke in all descendant namespaces. Exits with 2 if any namespace could not
    /// be covered
    #[arg(long)]
    pub(super) recursive: bool,

    /// Accepted for compatibility with Vault. Revocation is always synchronous
    #[arg(long)]
    sync: bool,

    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(crate) async fn run(args: RevokeArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    if args.recursive && !args.prefix {
        return Err(Failure::local("Error: -recursive requires -prefix"));
    }
    if args.recursive && args.force {
        return Err(Failure::local(
            "Error: -recursive cannot be combined with -force, which abandons credentials; use -force \
             in one namespace at a time, with -namespace",
        ));
    }

    let client = args.connection.client(context.env, context.console)?;
    let target = trim_slashes(&args.id);

    if !args.prefix {
        let revoked = progress::wait("Revoking lease", client.revoke_lease(target)).await;
        if revoked.as_ref().is_err_and(Error::is_unknown_lease) {
            context
                .console
                .line("Nothing to revoke: the lease does not exist")?;
            return Ok(code::OK);
        }

        revoked.map_err(|error| {
            let failure = Failure::call("revoking lease", &error);
            if error.message().contains("invalid lease ID") {
                failure.with_note("To revoke all leases under a path, add -prefix.")
            } else {
                failure
            }
        })?;
        context.console.line("Success! Revoked lease")?;
        return Ok(code::OK);
    }

    if args.recursive {
        return super::revoke_recursive::run(&client, target, context.console).await;
    }

    if args.own {
        let response = progress::wait("Revoking leases", client.revoke_own_leases(target)).await;
        let response = response.map_err(|error| Failure::call("revoking leases", &error))?;

        print_warnings(&response.warnings, context.console);
        let message = "Success! Revoked your own leases under the prefix (if any existed)";
        context.console.line(message)?;
        return Ok(code::OK);
    }

    revoke_prefix(&client, target, args.force, context).await
}

/// Revokes the leases and tokens under the prefix `target`, and prints the outcome.
pub(crate) async fn revoke_prefix(
    client: &Client,
    target: &str,
    force: bool,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let response = if force {
        progress::wait("Revoking leases", client.revoke_force_with_response(target)).await
    } else {
        progress::wait(
            "Revoking leases",
            client.revoke_prefix_with_response(target),
        )
        .await
    };
    let response = response.map_err(|error| Failure::call("revoking leases", &error))?;

    print_warnings(&response.warnings, context.console);
    if !force
        && response
            .warnings
            .iter()
            .any(|warning| warning == DESCENDANTS_OMITTED)
    {
        context.console.error(
            "To include descendant namespaces, use `tenure lease revoke -prefix -recursive`.",
        );
    }

    let message = "Success! Revoked the leases under the prefix (if any existed)";
    context.console.line(message)?;
    Ok(code::OK)
}
