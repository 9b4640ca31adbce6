//! `tenure plan`, `apply`, `export` and `access`. The `tenure-apply` crate does the work.

mod access;
mod export;
mod http;
mod session;
mod usage;
mod usage_tables;

use std::path::PathBuf;

use clap::Args;
use tenure_apply::{Cluster, Config, Error, Options, SecretSources};

use self::session::{Session, SessionArgs};
pub(crate) use self::{
    access::{AccessCommand, access},
    export::{ExportArgs, export},
};
use super::common::Context;
use crate::{
    failure::{Failure, code},
    interrupt::Deferral,
};

/// Help text of `plan`.
pub(super) const PLAN_HELP: &str = "Exits 0 if nothing would change, 2 if something would, and 1 on \
     any error. It writes nothing, and reads no secret that the files refer to.";

/// Help text of `apply`.
pub(super) const APPLY_HELP: &str = "Prints the plan and applies it, without a prompt. Exits 0 on \
     success, and 1 on any error. After an error or an interruption, run it again.";

/// The exit code of a plan with changes.
const HAS_CHANGES: u8 = 2;

/// The flags that `plan` and `apply` share.
#[derive(Args, Debug)]
struct FileArgs {
    /// Configuration files, or directories of .hcl and .json files
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,

    /// Delete the objects that the files do not declare, except namespaces
    #[arg(long)]
    prune: bool,

    /// Let -prune delete this mount with its data, this key or issuer, or this role or mapping that
    /// may be the caller's. Repeatable
    #[arg(long, value_name = "PATH", requires = "prune")]
    delete: Vec<String>,

    /// Send the write-only fields of this object again, such as a password. A final * matches any
    /// suffix. Repeatable
    #[arg(long, value_name = "PATH")]
    resend: Vec<String>,

    /// Let secret references read the files in this directory. Repeatable
    #[arg(long, value_name = "DIR")]
    allow_file: Vec<PathBuf>,

    /// Let secret references read this environment variable. A final * matches any suffix.
    /// Repeatable
    #[arg(long, value_name = "NAME")]
    allow_env: Vec<String>,

    /// Let secret references read the kv secrets at or under this path. Repeatable
    #[arg(long, value_name = "PATH")]
    allow_kv: Vec<String>,
}

impl FileArgs {
    fn load(self) -> Result<(Config, Options), Failure> {
        let config = Config::load(&self.paths).map_err(failure)?;
        let options = Options {
            prune: self.prune,
            delete: self.delete,
            resend: self.resend,
            sources: SecretSources {
                directories: self.allow_file,
                variables: self.allow_env,
                kv_paths: self.allow_kv,
            },
        };
        Ok((config, options))
    }
}

/// Flags of `tenure plan`.
#[derive(Args, Debug)]
pub(crate) struct PlanArgs {
    #[command(flatten)]
    files: FileArgs,

    /// Only validate the files, without a server
    #[arg(long)]
    validate: bool,

    /// Exit 1 if anyone gains access, or if the access changes are incomplete or not modelled
    #[arg(long, conflicts_with = "validate")]
    no_new_access: bool,

    #[command(flatten)]
    session: SessionArgs,
}

/// Flags of `tenure apply`.
#[derive(Args, Debug)]
pub(crate) struct ApplyArgs {
    #[command(flatten)]
    files: FileArgs,

    /// Change nothing unless the plan has this ID, which `tenure plan` printed
    #[arg(long, value_name = "ID")]
    plan_id: Option<String>,

    #[command(flatten)]
    session: SessionArgs,
}

fn failure(error: Error) -> Failure {
    Failure::local(format!("Error: {error}"))
}

pub(crate) async fn plan(args: PlanArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let (config, options) = args.files.load()?;
    if args.validate {
        let namespace = args.session.namespace(context.env)?;
        if !namespace.is_empty() {
            config.check_for_namespace(&namespace).map_err(failure)?;
        }

        for warning in config.validate().map_err(failure)? {
            context.console.error(&format!("Warning: {warning}"));
        }
        context.console.line("The files are valid.")?;
        return Ok(code::OK);
    }

    let session = Session::open(&args.session, context).await?;
    let plan = tenure_apply::plan(&config, &session.cluster, &options);
    let plan = session.cluster.with_progress(plan).await;
    session.close(context).await;
    let plan = plan.map_err(failure)?;

    print(context, &plan.to_string())?;
    if args.no_new_access && !plan.adds_no_access() {
        return Err(Failure::local(
            "Error: the plan adds access, or may do so, which -no-new-access forbids; review its \
             access changes",
        ));
    }

    Ok(if plan.is_empty() {
        code::OK
    } else {
        HAS_CHANGES
    })
}

pub(crate) async fn apply(args: ApplyArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let (config, options) = args.files.load()?;
    let session = Session::open(&args.session, context).await?;

    let result = async {
        let plan = tenure_apply::plan(&config, &session.cluster, &options);
        let plan = session.cluster.with_progress(plan).await.map_err(failure)?;
        print(context, &plan.to_string())?;
        if plan.is_empty() {
            return Ok(code::OK);
        }

        if args.plan_id.is_some_and(|id| id != plan.id()) {
            return Err(Failure::local(
                "Error: the plan differs from the one that -plan-id names, because the files, the \
                 flags, the namespace, the cluster or the CLI's release have changed; nothing was \
                 applied",
            ));
        }

        let console = &mut *context.console;
        // Output that cannot be written must not interrupt the changes.
        let mut progress = |line: &str| drop(console.line(line));
        let _deferral = Deferral::start();
        tenure_apply::apply(&plan, &session.cluster, &options, &mut progress)
            .await
            .map_err(|error| failure(error).or_interrupted())?;

        let subject = match session.cluster.namespace() {
            "" => "cluster".to_owned(),
            path => format!("namespace {path}"),
        };
        print(
            context,
            &format!("Success! The {subject} matches the files."),
        )?;
        Ok(code::OK)
    };

    let result = result.await;
    session.close(context).await;
    result
}

/// Prints a line. A closed pipe is not a reason to exit with success.
fn print(context: &mut Context<'_>, text: &str) -> Result<(), Failure> {
    match context.console.line(text) {
        Err(failure) if failure.code() == code::OK => Ok(()),
        result => result,
    }
}
