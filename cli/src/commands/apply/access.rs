//! `tenure access`: lists who has access to a path, or what a principal can do.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tenure_apply::{Access, AccessReview, Cluster, CodeRequired, Error, Scope, SecondFactor};

use super::{
    failure,
    session::{Session, SessionArgs},
    usage::{self, UnusedArgs, UsedArgs},
    usage_tables::{names, namespace_cell},
};
use crate::{
    commands::common::Context,
    failure::{Failure, code},
    output::{OutputArgs, Report, columns},
};

const HELP: &str = "Exits 0 if the answer is complete, 2 if it is incomplete, and 1 on error. A complete \
     answer needs list and read on all auth methods, policies, entities, groups and identity/mfa/*, list \
     and sudo on auth/token/accessors, and read on auth/token/lookup-self. For a path that issues \
     certificates, it also needs read on the mount's config/acme. \
     With namespaces, these permissions are needed in each one that is evaluated.";

/// The exit code of an incomplete answer.
const INCOMPLETE: u8 = 2;

/// The subcommands of `tenure access`.
#[derive(Subcommand, Debug)]
pub(crate) enum AccessCommand {
    #[command(flatten)]
    Review(ReviewCommand),
    /// List from audit files who read a path, or what an entity or a token read and changed
    #[command(after_help = usage::HELP)]
    Used(Box<UsedArgs>),
    /// List the grants that no request in the audit files exercised
    #[command(after_help = usage::HELP)]
    Unused(Box<UnusedArgs>),
}

/// The subcommands that evaluate only the configuration.
#[derive(Subcommand, Debug)]
pub(crate) enum ReviewCommand {
    /// List everyone with access to a path, with the policy and the rule that grant it
    #[command(after_help = HELP)]
    Who(Box<WhoArgs>),
    /// List what a user, role, entity, group or token can do
    #[command(after_help = HELP)]
    What(Box<WhatArgs>),
}

/// Flags of `tenure access who`.
#[derive(Args, Debug)]
pub(crate) struct WhoArgs {
    /// API path, or the path of a kv secret as for `tenure kv get`. A final / selects a directory. A
    /// final * and a segment + match as in a policy. It can start with a descendant namespace
    #[arg(value_name = "PATH")]
    path: String,

    /// Mount path, if PATH does not include it
    #[arg(long, value_name = "PATH")]
    mount: Option<String>,

    /// Omit the principals and tokens of the namespaces above the path's, which can also have access
    #[arg(long)]
    no_ancestors: bool,

    /// Omit the descendant namespaces that a wildcard or a directory leads into
    #[arg(long)]
    no_descendants: bool,

    #[command(flatten)]
    session: SessionArgs,

    #[command(flatten)]
    output: OutputArgs,
}

/// Flags of `tenure access what`.
#[derive(Args, Debug)]
pub(crate) struct WhatArgs {
    /// Path of a user or role, entity/NAME, group/NAME, an entity ID, or a name or alias, which
    /// selects all of them in one namespace. It can start with a descendant namespace
    #[arg(value_name = "PRINCIPAL", required_unless_present = "accessor")]
    principal: Option<String>,

    /// List what the token with this accessor can do
    #[arg(long, value_name = "ACCESSOR", conflicts_with = "principal")]
    accessor: Option<String>,

    /// Do not list the descendant namespaces that each rule reaches, or an entity's child tokens in them
    #[arg(long)]
    no_descendants: bool,

    #[command(flatten)]
    session: SessionArgs,

    #[command(flatten)]
    output: OutputArgs,
}

pub(crate) async fn access(
    command: AccessCommand,
    context: &mut Context<'_>,
) -> Result<u8, Failure> {
    match command {
        AccessCommand::Review(command) => review(command, context).await,
        AccessCommand::Used(args) => usage::used(&args, context).await,
        AccessCommand::Unused(args) => usage::unused(&args, context).await,
    }
}

async fn review(command: ReviewCommand, context: &mut Context<'_>) -> Result<u8, Failure> {
    let (session, output) = match &command {
        ReviewCommand::Who(args) => (&args.session, &args.output),
        ReviewCommand::What(args) => (&args.session, &args.output),
    };
    output.format(context.env)?;

    let session = Session::open(session, context).await?;
    let review = read_review(&command, &session.cluster);
    let review = session.cluster.with_progress(review).await;
    session.close(context).await;
    let review = review.map_err(failure)?;

    let is_what = matches!(command, ReviewCommand::What(_));
    output.show(
        &Report::flat(table(&review, is_what), document(&review, is_what))?,
        context.env,
        context.console,
    )?;
    Ok(exit_code(review.incomplete.is_empty(), context))
}

async fn read_review(
    command: &ReviewCommand,
    cluster: &dyn Cluster,
) -> Result<AccessReview, Error> {
    match command {
        ReviewCommand::Who(args) => {
            let mount = args.mount.as_deref().unwrap_or_default().trim_matches('/');
            let path = format!("{mount}/{}", args.path.trim_start_matches('/'));
            let scope = Scope {
                no_ancestors: args.no_ancestors,
                no_descendants: args.no_descendants,
            };

            tenure_apply::who(cluster, &path, scope).await
        }
        ReviewCommand::What(args) => {
            let principal = args.principal.as_deref().unwrap_or_default();
            let scope = Scope {
                no_descendants: args.no_descendants,
                ..Scope::default()
            };

            match &args.accessor {
                Some(accessor) => tenure_apply::what_token(cluster, accessor, scope).await,
                None => tenure_apply::what(cluster, principal, scope).await,
            }
        }
    }
}

/// Returns the exit code of a report. Standard output may be redirected, so a failure is also
/// explained on standard error.
pub(super) fn exit_code(is_complete: bool, context: &mut Context<'_>) -> u8 {
    if is_complete {
        return code::OK;
    }

    context
        .console
        .error("The report is incomplete, for the reasons that it lists.");
    INCOMPLETE
}

fn row(one: &Access) -> Vec<String> {
    vec![
        if one.aliases.is_empty() {
            one.principal.clone()
        } else {
            format!("{} [{}]", one.principal, one.aliases.join(", "))
        },
        one.capabilities.join(", "),
        one.path.clone(),
        one.rule.clone(),
        one.policies.join(", "),
        one.through.join(", "),
        one.mfa.as_ref().map_or_else(|| "n/a".to_owned(), mfa_cell),
        one.conditions.join(", "),
    ]
}

/// Formats rows. The columns about namespaces appear only if they have something to show.
fn access_columns(access: &[&Access], has_namespaces: bool) -> String {
    let mut header = vec![
        "Principal",
        "Capabilities",
        "Path",
        "Rule",
        "Policy",
        "Through",
        "MFA",
        "Conditions",
    ];
    let mut rows = Vec::from_iter(access.iter().copied().map(row));

    if has_namespaces {
        header.insert(0, "Namespace");
        for (cells, one) in rows.iter_mut().zip(access) {
            cells.insert(0, namespace_cell(&one.namespace));
        }
    }
    if access.iter().any(|one| !one.reaches.is_empty()) {
        header.push("Reaches");
        for (cells, one) in rows.iter_mut().zip(access) {
            cells.push(names(one.reaches.iter()));
        }
    }

    columns(&header, &rows).trim_end().to_owned()
}

fn table(review: &AccessReview, is_what: bool) -> String {
    let has_namespaces = review.namespaces != [""];
    let all = review.access.iter().chain(review.tokens.iter().flatten());
    let (folded, shown): (Vec<_>, Vec<_>) = all.partition(|one| is_what && one.is_default);

    let mut sections = Vec::new();
    if !shown.is_empty() {
        sections.push(access_columns(&shown, has_namespaces));
    }
    if !folded.is_empty() {
        sections.push(
            "The built-in default policy lets a token manage itself. -format=json lists its rules."
                .to_owned(),
        );
    }
    if sections.is_empty() || (review.access.is_empty() && !is_what) {
        let scope = if review.tokens.as_ref().is_some_and(Vec::is_empty) {
            ""
        } else {
            " for new logins"
        };
        let kind = if review.indirect.is_empty() {
            ""
        } else {
            " direct"
        };
        sections.push(format!("Found no{kind} access{scope}."));
    }
    if !review.indirect.is_empty() {
        let rows = access_columns(&Vec::from_iter(&review.indirect), has_namespaces);
        sections.push(format!("Indirect access from ancestor namespaces:\n{rows}"));
    }
    sections.extend(
        review
            .warnings
            .iter()
            .map(|warning| format!("Warning: {warning}")),
    );

    let mut text = sections.join("\n\n");
    if !review.incomplete.is_empty() {
        text += &format!(
            "\n\nThis answer is incomplete:\n  {}",
            review.incomplete.join("\n  ")
        );
    }

    format!(
        "{text}\n\nNot covered:\n  {}\n",
        review.not_covered.join("\n  ")
    )
}

fn mfa_cell(mfa: &SecondFactor) -> String {
    let required = mfa.required.as_str();
    let [enforcements, mounts] = [&mfa.enforcements, &mfa.unenforced_at]
        .map(|names| Vec::from_iter(names.iter().map(String::as_str)).join(", "));

    match mfa.required {
        CodeRequired::Yes => format!("{required} ({enforcements})"),
        CodeRequired::Some => format!("{required} ({enforcements}; not all at {mounts})"),
        CodeRequired::No | CodeRequired::Unknown => required.to_owned(),
    }
}

fn entries(access: &[Access], is_what: bool) -> Value {
    let entries = access.iter().map(|one| {
        let mut entry = json!({
            "namespace": one.namespace,
            "principal": one.principal,
            "aliases": one.aliases,
            "capabilities": one.capabilities,
            "path": one.path,
            "rule": one.rule,
            "policies": one.policies,
            "through": one.through,
            "conditions": one.conditions,
            "mfa": one.mfa,
        });
        if is_what {
            entry["reaches"] = json!(one.reaches);
        }
        entry
    });
    entries.collect()
}

fn document(review: &AccessReview, is_what: bool) -> Value {
    json!({
        "namespaces": review.namespaces,
        "access": entries(&review.access, is_what),
        "tokens": review.tokens.as_ref().map(|rows| entries(rows, is_what)),
        "indirect": entries(&review.indirect, is_what),
        "warnings": review.warnings,
        "complete": review.incomplete.is_empty(),
        "incomplete": review.incomplete,
        "not_covered": review.not_covered,
    })
}
