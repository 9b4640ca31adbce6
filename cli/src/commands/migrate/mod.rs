//! `tenure migrate`: the flags and the output of [`tenure_migrate`].

mod connect;
mod rehearsal;
mod report;

use std::path::PathBuf;

use clap::Args;
use tenure_migrate::{Migrator, Options, SetupError};

use self::{connect::SourceArgs, rehearsal::TemporaryServer};
use super::common::Context;
use crate::{
    connection::ConnectionArgs,
    console::Console,
    failure::{Failure, code},
    output::{OutputArgs, Report, escape_controls},
};

pub(super) const HELP: &str = "\
The source is only read. Run the command again to resume after an interruption, or to catch up with
the source. It updates its own copies, and reports a conflict for anything else that differs.

The VAULT_ and BAO_ variables and ~/.vault-token apply only to the source. Tenure is selected only
by the connection flags, the TENURE_ variables and ~/.tenure-token. A token helper also applies
only to the source: with one, set TENURE_TOKEN.

The source's namespace is copied with all its descendants. VAULT_NAMESPACE selects only that one.
It goes to Tenure's root, or to the existing namespace that -namespace or TENURE_NAMESPACE selects.
Paths in the report and in flags are relative to it, such as shop/secret/app.

The report lists what failed, what cannot be copied, what behaves differently and whose access
differs, each with a remedy. The exit code is 2 if anything failed, is in conflict, has more
access than on the source, or has access that could not be compared.

TOTP methods and login enforcements are copied, and the report lists who must enroll again. Logins
that would lose their second factor are withheld, even if -exclude skips their enforcement.

A database static role is copied with its current password, and with automatic rotation off. The
copy works until the source next rotates it. The report gives that time, and the steps of the handover.

If the source is an open snapshot, -only is required, and nothing that exists in Tenure is changed.
The flags -overwrite, -overwrite-path and -prune are then rejected. Nothing is written if a namespace
has been replaced by another with the same name, unless -confirm-namespace names it.

A dry run rehearses the migration on a temporary server, which stores its encrypted data in TMPDIR.";

/// Flags of `tenure migrate`.
#[derive(Args, Debug)]
pub(crate) struct MigrateArgs {
    #[command(flatten)]
    options: CopyArgs,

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

/// The flags that control what is written.
#[derive(Args, Debug)]
struct CopyArgs {
    /// Report what would be copied, and write nothing
    #[arg(long)]
    dry_run: bool,

    /// Copy only this kv secret, directory or mount, and everything under it. An existing mount
    /// keeps its settings. Can be repeated
    #[arg(long, value_name = "PATH")]
    only: Vec<String>,

    /// Recover a snapshot's secrets into this namespace, although it only has the same name as the
    /// snapshot's. The path starts at Tenure's root. Can be repeated
    #[arg(long, value_name = "PATH")]
    confirm_namespace: Vec<String>,

    /// Also replace objects that were created, changed or deleted in Tenure. Mounts, transit key
    /// versions, credentials that you wrote and passwords that Tenure rotated are never
    /// replaced
    #[arg(long)]
    overwrite: bool,

    /// Apply -overwrite only to this path and everything under it, as the report names it. Can be
    /// repeated
    #[arg(long, value_name = "PATH", conflicts_with = "overwrite")]
    overwrite_path: Vec<String>,

    /// Delete unchanged copies of objects that have since been deleted on the source, except
    /// namespaces, mounts, transit keys, MFA methods and static roles
    #[arg(long)]
    prune: bool,

    /// Skip this path and everything under it, as the report names it. Can be repeated
    #[arg(long, value_name = "PATH")]
    exclude: Vec<String>,

    /// Copy logins even if their MFA enforcement cannot be read or copied. They then work without
    /// that second factor
    #[arg(long)]
    allow_missing_mfa: bool,

    /// Number of objects to copy at a time, from 1 to 256
    #[arg(long, value_name = "N", default_value_t = 16, value_parser = clap::value_parser!(u16).range(1..=256))]
    parallel: u16,
}

impl From<CopyArgs> for Options {
    fn from(args: CopyArgs) -> Self {
        Self {
            dry_run: args.dry_run,
            overwrite: args.overwrite,
            overwrite_path: args.overwrite_path,
            prune: args.prune,
            only: args.only,
            confirm_namespace: args.confirm_namespace,
            exclude: args.exclude,
            allow_missing_mfa: args.allow_missing_mfa,
            parallel: args.parallel,
            progress: |line| Console::new().error(&escape_controls(line)),
        }
    }
}

impl From<SetupError> for Failure {
    fn from(error: SetupError) -> Self {
        match error {
            SetupError::Local(message) => Self::local(message),
            SetupError::Rejected(message) => Self::not_found(message),
        }
    }
}

pub(crate) async fn run(args: MigrateArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    if context.env.is_vault() {
        return Err(Failure::local(
            "Error: run this command as `tenure migrate`. It sends ~/.vault-token to the source, but \
             under the name `vault` that file holds Tenure's token",
        ));
    }

    args.output.format(context.env)?;
    let dry_run = args.options.dry_run;
    let is_full = args.options.only.is_empty();
    if dry_run && !cfg!(feature = "server") {
        return Err(super::needs_server_build("migrate -dry-run"));
    }

    let clusters = connect::connect(&args.source, &args.connection, context).await?;
    let default_file = format!(".tenure-migrate/{}", clusters.pair);
    let state_file = args
        .state
        .or_else(|| context.env.home_file(&default_file))
        .ok_or_else(|| Failure::local("Error: HOME is not set; use -state"))?;
    let mut migrator = Migrator::open(clusters, &state_file, args.options.into())?;

    let server = if dry_run {
        Some(TemporaryServer::rehearse(&mut migrator).await?)
    } else {
        None
    };
    let result = migrator.run().await;
    if let Some(server) = server {
        server.stop().await;
    }

    let output = Report::flat(report::render(&result, is_full), &result)?;
    args.output.show(&output, context.env, context.console)?;

    if result.success {
        Ok(code::OK)
    } else {
        Ok(code::REJECTED)
    }
}
