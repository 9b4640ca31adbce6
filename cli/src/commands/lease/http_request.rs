//! Translates `tenure lease` commands to HTTP requests, for a dry run.

use serde_json::json;

use super::{
    super::{
        common::trim_slashes,
        dry_run::{
            flags::unsupported,
            request::{HttpRequest, Operation},
        },
    },
    LeaseCommand,
};
use crate::{duration::nonzero_seconds, failure::Failure};

pub(crate) fn translate(command: LeaseCommand) -> Result<HttpRequest, Failure> {
    Ok(match command {
        LeaseCommand::Lookup(args) => HttpRequest::write(
            "sys/leases/lookup",
            json!({ "lease_id": trim_slashes(&args.id) }),
        ),
        LeaseCommand::Payload(args) => {
            HttpRequest::read(format!("sys/leases/payload/{}", trim_slashes(&args.id)))
        }
        LeaseCommand::Renew(args) => HttpRequest::write(
            "sys/leases/renew",
            json!({ "lease_id": trim_slashes(&args.id), "increment": nonzero_seconds(args.increment) }),
        ),
        LeaseCommand::Revoke(args) if args.recursive => return Err(unsupported("-recursive")),
        LeaseCommand::Revoke(args) if args.own => HttpRequest::write(
            format!("sys/leases/revoke-prefix/{}", trim_slashes(&args.id)),
            json!({ "own_leases_only": true }),
        ),
        LeaseCommand::Revoke(args) if args.prefix => {
            let endpoint = if args.force {
                "revoke-force"
            } else {
                "revoke-prefix"
            };
            let prefix = trim_slashes(&args.id);
            HttpRequest::new(Operation::Write, format!("sys/leases/{endpoint}/{prefix}"))
                .with_sudo(true)
        }
        LeaseCommand::Revoke(args) => HttpRequest::write(
            "sys/leases/revoke",
            json!({ "lease_id": trim_slashes(&args.id) }),
        ),
        _ => return Err(unsupported("this command")),
    })
}
