//! Translates `tenure kv` commands to HTTP requests, for a dry run. The path depends on the
//! engine's version, so the mount is still looked up on the server.

use serde_json::json;
use tenure_backends::secrets::kv::MOVE_REQUIREMENTS;

use super::{
    super::{
        common::Context,
        dry_run::{
            flags::unsupported,
            request::{HttpRequest, Operation},
        },
    },
    KvCommand,
    location::{PathArgs, version_body},
    metadata::MetadataCommand,
    patch::PatchMethod,
    rename::MoveArgs,
};
use crate::{data_input, failure::Failure};

pub(crate) async fn translate(
    command: KvCommand,
    context: &mut Context<'_>,
) -> Result<HttpRequest, Failure> {
    let versions = |path, versions| HttpRequest::write(path, json!({ "versions": versions }));
    Ok(match command {
        KvCommand::Get(args) => match args.version {
            None => HttpRequest::read(args.path.resolve(context).await?.path("data")),
            Some(version) => HttpRequest::read(versioned_path(&args.path, "data", context).await?)
                .with_query([("version".to_owned(), version.to_string())]),
        },
        KvCommand::Put(args) => {
            let (location, body) = args.prepare_put(context).await?;
            HttpRequest::new(Operation::Write, location.path("data")).with_body(body)
        }
        KvCommand::Patch(args) if args.method == PatchMethod::Rw => {
            return Err(unsupported("-method=rw, which sends two requests"));
        }
        KvCommand::Patch(args) => {
            let body = version_body(&data_input::object(&args.updates().await?), args.put.cas);
            let path = versioned_path(&args.put.path, "data", context).await?;
            HttpRequest::new(Operation::Patch, path).with_body(body)
        }
        KvCommand::List(args) => HttpRequest::new(
            Operation::List,
            args.resolve(context).await?.path("metadata"),
        ),
        KvCommand::Scan(args) => HttpRequest::new(
            Operation::Scan,
            args.resolve(context).await?.path("metadata"),
        ),
        KvCommand::Delete(args) if args.versions.is_empty() => HttpRequest::new(
            Operation::Delete,
            args.path.resolve(context).await?.path("data"),
        ),
        KvCommand::Delete(args) => versions(
            versioned_path(&args.path, "delete", context).await?,
            args.versions,
        ),
        KvCommand::Undelete(args) => versions(
            versioned_path(&args.path, "undelete", context).await?,
            args.versions,
        ),
        KvCommand::Destroy(args) => versions(
            versioned_path(&args.path, "destroy", context).await?,
            args.versions,
        ),
        KvCommand::Move(args) => translate_move(&args, context).await?,
        KvCommand::EnableVersioning(args) => HttpRequest::write(
            format!("sys/mounts/{}/tune", args.path.trim_matches('/')),
            json!({ "options": { "version": "2" } }),
        ),
        KvCommand::Metadata(command) => translate_metadata(&command, context).await?,
        KvCommand::Rollback(_) | KvCommand::Watch(_) => return Err(unsupported("this command")),
    })
}

async fn translate_move(
    args: &MoveArgs,
    context: &mut Context<'_>,
) -> Result<HttpRequest, Failure> {
    if args.is_directory()? {
        return Err(unsupported("a directory, which takes several requests"));
    }

    let (source, destination) = args.resolve(context).await?;
    let rules = MOVE_REQUIREMENTS.iter().map(|requirement| {
        let path = requirement.path(&source.mount, &source.name, &destination);
        (path, requirement.capabilities())
    });

    let body = json!({ "destination": destination, "dry_run": args.dry_run.then_some(true) });
    Ok(HttpRequest::write(source.path("move"), body).with_other_rules(rules.collect()))
}

async fn translate_metadata(
    command: &MetadataCommand,
    context: &mut Context<'_>,
) -> Result<HttpRequest, Failure> {
    let (operation, args, body) = match command {
        MetadataCommand::Get(args) => (Operation::Read, args, None),
        MetadataCommand::Put(args) => (Operation::Write, &args.path, Some(args.put_body()?)),
        MetadataCommand::Patch(args) => (Operation::Patch, &args.path, Some(args.body()?)),
        MetadataCommand::Delete(args) => (Operation::Delete, args, None),
    };
    let request = HttpRequest::new(operation, versioned_path(args, "metadata", context).await?);
    Ok(match body {
        Some(body) => request.with_body(body),
        None => request,
    })
}

/// Returns the API path of `part`. Fails unless the engine is version 2.
async fn versioned_path(
    args: &PathArgs,
    part: &str,
    context: &mut Context<'_>,
) -> Result<String, Failure> {
    let location = args.resolve(context).await?;
    location.require_versioned()?;
    Ok(location.path(part))
}
