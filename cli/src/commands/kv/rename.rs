//! `tenure kv move`: its arguments and its output. The server moves one secret per request, and
//! decides whether it may be moved.

use clap::Args;
use serde_json::{Value, json};

use super::{
    super::common::{CommonArgs, Context},
    location::{PathArgs, SecretLocation},
    rename_plan::MovePlan,
};
use crate::{
    failure::{Failure, code},
    output::{Format, Report},
};

pub(super) const HELP: &str = "\
Both paths must be in the same kv version 2 mount. A move never overwrites a secret. Policies and \
clients do not follow the new name.

To move a directory, end both paths with a slash. The command checks every secret before it moves \
the first, and then moves several at a time. If it is interrupted, run it again. It moves only the \
secrets that you can list, and adds them to any that the destination already has.";

/// Flags of `tenure kv move`.
#[derive(Args, Clone, Debug)]
pub(crate) struct MoveArgs {
    /// Current path, including the mount unless -mount is set
    #[arg(value_name = "SOURCE")]
    source: String,

    /// New path, including the mount unless -mount is set
    #[arg(value_name = "DESTINATION")]
    destination: String,

    /// Mount path of the engine
    #[arg(long, value_name = "PATH")]
    mount: Option<String>,

    /// Check the move and print the new paths, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,

    #[command(flatten)]
    common: CommonArgs,
}

impl MoveArgs {
    /// Returns whether the paths are directories. Fails if only one is.
    pub(super) fn is_directory(&self) -> Result<bool, Failure> {
        let is_directory = self.source.ends_with('/');
        if is_directory != self.destination.ends_with('/') {
            return Err(Failure::local(
                "Error: only one of the paths ends with a slash. To move a directory, end both \
                 with a slash. To move a secret, give its complete new path",
            ));
        }

        Ok(is_directory)
    }

    /// Returns the source, and the destination's name in the same mount.
    pub(super) async fn resolve(
        &self,
        context: &mut Context<'_>,
    ) -> Result<(SecretLocation, String), Failure> {
        let source = self.path_args(&self.source).resolve(context).await?;
        let mount = &source.mount;

        // Version 1 would store the request as a secret named `move/…`, and report success.
        if !source.versioned {
            return Err(Failure::local(format!(
                "Error: a move requires version 2 of the kv engine, and the mount {mount}/ is not \
                 versioned. To upgrade a version 1 mount, run `tenure kv enable-versioning`"
            )));
        }

        let destination = self.path_args(&self.destination).resolve(context).await?;
        if destination.mount != *mount {
            return Err(Failure::local(format!(
                "Error: cannot move secrets from {mount}/ to another mount, {}/. Copy them with \
                 `tenure kv get` and `tenure kv put`, which leaves their history behind",
                destination.mount
            )));
        }

        if !self.is_directory()? && (source.name.is_empty() || destination.name.is_empty()) {
            return Err(Failure::local(format!(
                "Error: {mount} is a mount, not a secret. To rename a mount, run `tenure secrets \
                 move`"
            )));
        }

        Ok((source, destination.name))
    }

    fn path_args(&self, path: &str) -> PathArgs {
        PathArgs {
            path: path.to_owned(),
            mount: self.mount.clone(),
            common: self.common.clone(),
        }
    }
}

pub(super) async fn run(args: MoveArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let output = &args.common.output;
    let is_directory = args.is_directory()?;

    // An invalid -format or -field must not fail the command after it has moved the secrets.
    output.check(&report(&[], args.dry_run)?, context.env)?;
    let is_table = output.field.is_none() && output.format(context.env)? == Format::Table;

    let (source, destination) = args.resolve(context).await?;
    let plan = if is_directory {
        MovePlan::for_directory(source, &destination).await?
    } else {
        MovePlan::for_secret(source, destination)
    };
    if is_directory || args.dry_run {
        plan.check().await?;
    }

    let paths = plan.paths();
    if args.dry_run {
        output.show(&report(&paths, true)?, context.env, context.console)?;
        return Ok(code::OK);
    }

    plan.execute(|progress| {
        if is_table {
            // A closed pipe, as after `| head`, would end the command with exit code 0, half done.
            let _ = context.console.line(progress);
        } else {
            context.console.error(progress);
        }
    })
    .await?;

    context.console.error(
        "Policies and clients do not follow a move. To see who has access now, run `tenure access \
         who` with the new path.",
    );
    output.show(&report(&paths, false)?, context.env, context.console)?;
    Ok(code::OK)
}

/// Returns the result for these old and new paths. A real move has already printed them as text.
fn report(paths: &[(String, String)], is_dry_run: bool) -> Result<Report<Value>, Failure> {
    let count = match paths.len() {
        1 => "1 secret".to_owned(),
        count => format!("{count} secrets"),
    };

    let table = if is_dry_run {
        let lines = paths
            .iter()
            .map(|(old, new)| format!("Would move {old} to {new}\n"));
        String::from_iter(lines) + &format!("Dry run: {count} can be moved. Nothing was changed.\n")
    } else {
        format!("Success! Moved {count}.\n")
    };

    let moves = paths
        .iter()
        .map(|(old, new)| json!({ "source": old, "destination": new }));
    let document = json!({ "dry_run": is_dry_run, "moves": Vec::from_iter(moves) });
    Report::flat(table, document)
}
