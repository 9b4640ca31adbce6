//! Translates a command to the equivalent HTTP request, for a dry run.

use serde_json::json;

use super::{
    Command,
    audit::{self, AuditCommand},
    auth::AuthCommand,
    common::Context,
    dry_run::{
        flags::unsupported,
        request::{HttpRequest, Operation},
    },
    kv, lease,
    mounts::{self, Kind},
    namespace::NamespaceCommand,
    operator,
    policy::{self, PolicyCommand},
    token,
};
use crate::{data_input, failure::Failure};

pub(super) async fn translate(
    command: Command,
    context: &mut Context<'_>,
) -> Result<HttpRequest, Failure> {
    Ok(match command {
        Command::Read(args) => {
            let fields = data_input::fields(&args.parameters).await?;
            let query = data_input::query(&fields);
            HttpRequest::read(args.path.trim_matches('/')).with_query(query)
        }
        Command::Write(args) => {
            HttpRequest::new(Operation::Write, args.path.trim_start_matches('/'))
                .with_body(args.body().await?)
                .with_mfa_codes(args.mfa_codes(context.env)?)
        }
        Command::Patch(args) => {
            HttpRequest::new(Operation::Patch, args.path.trim_start_matches('/'))
                .with_body(data_input::object(&data_input::fields(&args.data).await?))
        }
        Command::List(args) => HttpRequest::new(Operation::List, args.path.trim_matches('/')),
        Command::Scan(args) => HttpRequest::new(Operation::Scan, args.path.trim_matches('/')),
        Command::Delete(args) => {
            HttpRequest::new(Operation::Delete, args.path.trim_start_matches('/'))
        }
        Command::Status(_) => HttpRequest::read("sys/seal-status"),
        Command::Audit(command) => translate_audit(command)?,
        Command::Namespace(command) => translate_namespace(&command)?,
        Command::Policy(command) => translate_policy(command).await?,
        Command::Auth(AuthCommand::Mounts(command)) => {
            mounts::http_request::translate(Kind::Auth, command)?
        }
        Command::Secrets(command) => mounts::http_request::translate(Kind::Secrets, command)?,
        Command::Kv(command) => kv::http_request::translate(command, context).await?,
        Command::Lease(command) => lease::http_request::translate(command)?,
        Command::Operator(command) => operator::http_request::translate(&command)?,
        Command::Token(command) => token::http_request::translate(command, context).await?,
        _ => return Err(unsupported("this command")),
    })
}

fn translate_audit(command: AuditCommand) -> Result<HttpRequest, Failure> {
    let device = |path: &str| format!("sys/audit/{}", path.trim_matches('/'));
    Ok(match command {
        AuditCommand::List(_) => HttpRequest::read("sys/audit"),
        AuditCommand::Enable(args) => HttpRequest::write(
            device(args.path.as_ref().unwrap_or(&args.kind)),
            json!({
                "type": args.kind,
                "description": args.description,
                "options": audit::parse_options(&args.options)?,
            }),
        ),
        AuditCommand::Disable(args) => HttpRequest::new(Operation::Delete, device(&args.path)),
        AuditCommand::Hash(args) => HttpRequest::write(
            format!("sys/audit-hash/{}", args.path.trim_matches('/')),
            json!({ "input": args.input }),
        ),
    })
}

fn translate_namespace(command: &NamespaceCommand) -> Result<HttpRequest, Failure> {
    const PATH: &str = "sys/namespaces";

    Ok(match command {
        NamespaceCommand::Create(args) => HttpRequest::write(
            format!("{PATH}/{}", args.target.name()),
            json!({ "custom_metadata": args.metadata()? }),
        ),
        NamespaceCommand::List(_) => HttpRequest::new(Operation::List, PATH),
        NamespaceCommand::Scan(_) => HttpRequest::new(Operation::Scan, PATH),
        NamespaceCommand::Lookup(args) => HttpRequest::read(format!("{PATH}/{}", args.name())),
        NamespaceCommand::Patch(args) => {
            let request = args.request()?;
            let mut metadata = json!(request.custom_metadata);
            for key in request.remove_keys {
                metadata[key] = json!(null);
            }

            HttpRequest::new(Operation::Patch, format!("{PATH}/{}", request.name))
                .with_body(json!({ "custom_metadata": metadata }).to_string())
        }
        NamespaceCommand::Delete(args) => {
            HttpRequest::new(Operation::Delete, format!("{PATH}/{}", args.name()))
        }
    })
}

async fn translate_policy(command: PolicyCommand) -> Result<HttpRequest, Failure> {
    let path = |name: &str| format!("sys/policies/acl/{}", name.to_lowercase());
    Ok(match command {
        PolicyCommand::Write(args) => HttpRequest::write(
            path(&args.name),
            json!({
                "policy": policy::read_policy_file(&args.file).await?,
                policy::ALLOW_SLASHES: args.allow_slashes_in_identity_templates.then_some(true),
                policy::ALLOW_WILDCARDS: args.allow_wildcards_in_identity_templates.then_some(true),
            }),
        ),
        PolicyCommand::Read(args) => HttpRequest::read(path(&args.name)),
        PolicyCommand::List(_) => HttpRequest::new(Operation::List, "sys/policies/acl"),
        PolicyCommand::Delete(args) => HttpRequest::new(Operation::Delete, path(&args.name)),
        PolicyCommand::Fmt(_) => return Err(unsupported("this command")),
    })
}
