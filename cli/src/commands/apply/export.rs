//! `tenure export`: writes a cluster's configuration into a new directory.

use std::{fs, path::PathBuf};

use clap::Args;

use super::{
    failure,
    session::{Session, SessionArgs},
};
use crate::{
    commands::common::Context,
    failure::{Failure, code},
};

/// Flags of `tenure export`.
#[derive(Args, Debug)]
pub(crate) struct ExportArgs {
    /// Directory for the files. It must not exist, or contain only hidden files
    #[arg(value_name = "DIR")]
    directory: PathBuf,

    #[command(flatten)]
    session: SessionArgs,
}

pub(crate) async fn export(args: ExportArgs, context: &mut Context<'_>) -> Result<u8, Failure> {
    let directory = &args.directory;
    let name = args.directory.display();
    let mut entries = fs::read_dir(directory).into_iter().flatten().flatten();
    if entries.any(|entry| !entry.file_name().to_string_lossy().starts_with('.')) {
        return Err(Failure::local(format!("Error: {name} is not empty")));
    }

    let session = Session::open(&args.session, context).await?;
    let export = tenure_apply::export(&session.cluster).await;
    session.close(context).await;
    let export = export.map_err(failure)?;

    let write_error = |error| Failure::local(format!("Error writing to {name}: {error}"));
    fs::create_dir_all(directory).map_err(write_error)?;
    for (file, content) in &export.files {
        fs::write(directory.join(file), content).map_err(write_error)?;
    }

    for warning in &export.warnings {
        context.console.error(&format!("Warning: {warning}"));
    }

    let source = match args.session.namespace(context.env)?.as_str() {
        "" => String::new(),
        path => format!(" of the namespace {path}"),
    };
    let mut lines = vec![format!(
        "Success! Wrote the configuration{source} to {name}."
    )];
    if !export.secret_files.is_empty() {
        let heading = "To create these objects elsewhere, put their secrets under -allow-file as:";
        lines.push(heading.to_owned());
        lines.extend(export.secret_files.iter().map(|file| format!("  {file}")));
    }
    context.console.line(&lines.join("\n"))?;
    Ok(code::OK)
}
