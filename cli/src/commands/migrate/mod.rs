//! `tenure migrate`: copies a running Vault or OpenBao through its HTTP API.
//!
//! Every object goes through the same steps: read it from both servers, decide whether it may be
//! written (`decision`), write it, read it back, and record both sides' fingerprints (`state`).
//! An object is withheld if one that restricts it has failed (`dependencies`). At the end, `access`
//! compares the capabilities on both servers. A dry run first writes everything to a temporary
//! server (`rehearsal`).

mod access;
mod aliases;
mod backends;
mod compare;
mod connect;
mod database;
mod decision;
mod dependencies;
mod error;
mod fields;
mod http;
mod id_map;
mod identity;
mod identity_tokens;
mod kv;
mod kv_plan;
mod ldap;
mod leftovers;
mod migration;
mod mounts;
mod policies;
mod record;
mod rehearsal;
mod report;
mod source;
mod ssh;
mod state;
mod system_settings;
mod target;
mod transit;
mod withdrawal;

use std::path::PathBuf;

use clap::Args;

use self::{
    connect::SourceArgs,
    migration::{Migration, Options},
    mounts::Mount,
    rehearsal::TemporaryServer,
    state::State,
};
use super::common::Context;
use crate::{
    connection::ConnectionArgs,
    failure::{Failure, code},
    output::OutputArgs,
};

pub(super) const HELP: &str = "\
The source is only read. Run the command again to resume after an interruption, or to catch up with
the source. It updates its own copies, and reports a conflict for anything else that differs.

The VAULT_ and BAO_ variables and ~/.vault-token apply only to the source. Tenure is selected only
by the connection flags, the TENURE_ variables and ~/.tenure-token.

The report lists what failed, what cannot be copied, what behaves differently and whose access
differs, each with a remedy. The exit code is 2 if anything failed, is in conflict, or has more
access than on the source.

A dry run rehearses the migration on a temporary server, which stores its encrypted data in TMPDIR.";

/// Flags of `tenure migrate`.
#[derive(Args, Debug)]
pub(crate) struct MigrateArgs {
    #[command(flatten)]
    options: Options,

    /// File that records what was copied. It contains paths, but no secrets. Default: a file for
    /// this pair of clusters in ~/.tenure-migrate
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,

    #[command(flatten)]
    source: SourceArgs,
    #[command(flatten)]
    connection: ConnectionArgs,
    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) async fn run(args: MigrateArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    args.output.format(context.env)?;
    let dry_run = args.options.dry_run;
    if dry_run && !cfg!(feature = "server") {
        return Err(super::needs_server_build("migrate -dry-run"));
    }

    let servers = connect::connect(&args.source, &args.connection, dry_run, context).await?;
    let default_path = || {
        context
            .env
            .home_file(&format!(".tenure-migrate/{}", servers.pair))
    };
    let path = args.state.or_else(default_path);
    let path = path.ok_or_else(|| Failure::local("Error: HOME is not set; use -state"))?;
    let state = State::open(&path, &servers.pair, &servers.state_key, dry_run)
        .map_err(|error| Failure::local(format!("Error in {}: {error}", path.display())))?;
    let mut migration = Migration::new(servers.source, servers.target, state, args.options);

    // The server must run until access has been compared.
    let mut server = None;
    if dry_run {
        let started = TemporaryServer::start(&migration.target).await?;
        let rehearsal = server.insert(started).migration(&migration)?;
        context.console.error("Rehearsing on a temporary server");
        copy_all(&rehearsal).await;
        if let Some(error) = rehearsal.fatal_error() {
            migration
                .step::<()>("The rehearsal", async { Err(error) })
                .await;
        }

        migration.rehearsal = Some(Box::new(rehearsal));
        context.console.error("Comparing with Tenure");
    }

    if let Some(mounts) = copy_all(&migration).await {
        leftovers::report_unsupported(&migration).await;
        system_settings::report(&migration).await;
        leftovers::handle_deleted(&migration, &mounts).await;
        access::compare(&migration, &mounts).await;
    }

    if let Some(server) = server {
        server.stop().await;
    }

    let summary = migration.finish();
    args.output
        .show(&summary.report()?, context.env, context.console)?;
    Ok(if summary.has_failures() {
        code::REJECTED
    } else {
        code::OK
    })
}

/// Copies everything, in dependency order: policies refer to mount accessors and identity IDs, and
/// a role must not allow logins before its policies exist. Returns the source's mounts.
async fn copy_all(migration: &Migration) -> Option<Vec<Mount>> {
    let mounts = mounts::copy(migration).await?;
    let identities = identity::copy(migration, &mounts).await;
    policies::copy(migration, &mounts).await;
    identities.enforce_dependencies(migration, &mounts).await;
    identity_tokens::copy(migration).await;
    for mount in mounts.iter().filter(|mount| mount.is_ready) {
        backends::copy(migration, mount).await;
    }
    Some(mounts)
}
