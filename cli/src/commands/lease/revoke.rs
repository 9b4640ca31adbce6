//! `tenure lease revoke`.

use clap::Args;
use tenure_client::{Client, Error, proto::RevokePrefixResponse};
use tenure_proto::ONLY_OWN_LEASES_SEARCHED;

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

    /// Atomically revoke all your leases under the prefix. With sudo on the path, revoke the leases
    /// of all tokens
    #[arg(long)]
    pub(super) prefix: bool,

    /// With -prefix, remove leases even if the external system fails to revoke them. Requires sudo
    #[arg(short, long, requires = "prefix")]
    pub(super) force: bool,

    /// Accepted for compatibility with Vault. Revocation is always synchronous
    #[arg(long)]
    sync: bool,

    #[command(flatten)]
    connection: ConnectionArgs,
}

pub(crate) async fn run(args: RevokeArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let client = args.connection.client(context.env, context.console)?;
    let target = trim_slashes(&args.id);

    if !args.prefix {
        let revoked = progress::wait("Revoking lease", client.revoke_lease(target)).await;
        if revoked.as_ref().is_err_and(is_unknown_lease) {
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

    revoke_prefix(&client, target, args.force, context).await
}

/// Returns whether no token has the lease. Without `sudo`, the server searches only the caller's
/// own leases, so the lease may still be valid.
fn is_unknown_lease(error: &Error) -> bool {
    error.reason() == Some("LEASE_NOT_FOUND")
        && !error.metadata().contains_key(ONLY_OWN_LEASES_SEARCHED)
}

/// Revokes the leases and tokens under the prefix `target`, and prints the outcome.
pub(crate) async fn revoke_prefix(
    client: &Client,
    target: &str,
    force: bool,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    let response = if force {
        // A forced revocation requires sudo, so it always covers the leases of all tokens.
        progress::wait("Revoking leases", client.revoke_force(target))
            .await
            .map(|()| RevokePrefixResponse::default())
    } else {
        progress::wait(
            "Revoking leases",
            client.revoke_prefix_with_response(target),
        )
        .await
    };
    let response = response.map_err(|error| Failure::call("revoking leases", &error))?;

    print_warnings(&response.warnings, context.console);
    let message = if response.own_leases_only {
        "Revoked only your own leases under the prefix (if any existed). Leases of other tokens \
         were not revoked."
    } else {
        "Success! Revoked the leases under the prefix (if any existed)"
    };
    context.console.line(message)?;
    Ok(code::OK)
}
