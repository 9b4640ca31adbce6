//! Translates `tenure token` commands to HTTP requests, for a dry run.

use serde_json::{Value, json};

use super::{
    super::{
        common::Context,
        dry_run::{
            flags::{unsupported, value_name},
            request::{HttpRequest, Operation},
        },
    },
    TokenCommand,
    argument::{AccessorArgs, token_argument},
    create::{self, CreateArgs},
    revoke::{Mode, RevokeArgs},
};
use crate::{duration::nonzero_seconds, failure::Failure};

pub(crate) async fn translate(
    command: TokenCommand,
    context: &mut Context<'_>,
) -> Result<HttpRequest, Failure> {
    match command {
        TokenCommand::Create(args) => translate_create(args, context).await,
        TokenCommand::Lookup(args) => Ok(
            match target(args.target.as_deref(), &args.accessor, context).await? {
                ("-self", _) => HttpRequest::read("auth/token/lookup-self"),
                (suffix, fields) => {
                    HttpRequest::write(format!("auth/token/lookup{suffix}"), fields)
                }
            },
        ),
        TokenCommand::Renew(args) => {
            let (suffix, mut fields) =
                target(args.target.as_deref(), &args.accessor, context).await?;
            fields["increment"] = json!(nonzero_seconds(args.increment));
            Ok(HttpRequest::write(
                format!("auth/token/renew{suffix}"),
                fields,
            ))
        }
        TokenCommand::Revoke(args) => translate_revoke(args, context).await,
        _ => Err(unsupported("this command")),
    }
}

/// Returns the endpoint's suffix and the fields that identify the token to act on.
async fn target(
    argument: Option<&str>,
    accessor: &AccessorArgs,
    context: &mut Context<'_>,
) -> Result<(&'static str, Value), Failure> {
    Ok(match (accessor.resolve(argument)?, argument) {
        (Some(accessor), _) => ("-accessor", json!({ "accessor": accessor })),
        (None, Some(argument)) => {
            let token = token_argument(argument, context).await?;
            ("", json!({ "token": token.expose() }))
        }
        (None, None) => ("-self", json!({})),
    })
}

async fn translate_revoke(
    args: RevokeArgs,
    context: &mut Context<'_>,
) -> Result<HttpRequest, Failure> {
    if args.after.is_some() {
        return Err(unsupported("-after"));
    }
    if let Some(entity) = &args.entity {
        let fields = json!({ "entity": entity, "dry_run": args.dry_run.then_some(true) });
        return Ok(HttpRequest::write("auth/token/revoke-entity", fields));
    }
    if let Some(prefix) = args.path_prefix()? {
        let path = format!("sys/leases/revoke-prefix/{prefix}");
        return Ok(HttpRequest::new(Operation::Write, path).with_sudo(true));
    }
    let (suffix, fields) = target(args.target.as_deref(), &args.accessor, context).await?;
    let suffix = match (suffix, args.mode) {
        // `-accessor=false` without an argument names no token, and must not mean `-self`.
        ("-self", _) if !args.revoke_self => return Err(Failure::local("Error: specify a token")),
        (_, Some(Mode::Orphan)) => "-orphan",
        _ => suffix,
    };
    Ok(HttpRequest::write(
        format!("auth/token/revoke{suffix}"),
        fields,
    ))
}

async fn translate_create(
    args: CreateArgs,
    context: &mut Context<'_>,
) -> Result<HttpRequest, Failure> {
    let id = args.read_id(context).await?;

    // Listing every field makes a new flag a compile error until it is translated.
    let CreateArgs {
        ttl,
        explicit_max_ttl,
        period,
        policy,
        metadata,
        display_name,
        use_limit,
        orphan,
        no_default_policy,
        renewable,
        r#type,
        role,
        bound_cidr,
        id: _,
        entity_alias,
        common: _,
    } = args;

    let path = match (role.as_str(), orphan) {
        ("", false) => "auth/token/create".to_owned(),
        ("", true) => "auth/token/create-orphan".to_owned(),
        (role, _) => format!("auth/token/create/{role}"),
    };
    let fields = json!({
        "id": id.as_ref().map(|id| id.expose()),
        "policies": policy,
        "meta": create::metadata_map(metadata)?,
        "display_name": Some(display_name).filter(|name| !name.is_empty()),
        "num_uses": use_limit,
        "no_default_policy": no_default_policy.then_some(true),
        "renewable": renewable,
        "ttl": nonzero_seconds(ttl),
        "explicit_max_ttl": nonzero_seconds(explicit_max_ttl),
        "period": nonzero_seconds(period),
        "type": value_name(r#type),
        "bound_cidrs": bound_cidr,
        "entity_alias": entity_alias,
    });

    let requires_sudo = id.is_some() || nonzero_seconds(period).is_some();
    Ok(HttpRequest::write(path, fields).with_sudo(requires_sudo))
}
