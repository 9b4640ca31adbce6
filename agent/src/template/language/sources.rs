//! Template functions that read external data: secrets, files, the environment, the time and other
//! templates.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use tenure_core::go_time;
use tenure_edge::config::expand_address_templates;

use super::bytes;
use super::call::{ANY, Args, Function, FunctionResult, function, list, text};
use super::pass::{Query, RenderPass};
use super::sprig::clean_path;
use super::value::Value;

pub(super) const FUNCTIONS: &[Function] = &[
    function(
        "secret",
        (1, ANY),
        "`secret \"secret/data/app\"`: reads a secret, with the fields `.Data`, `.LeaseID`, \
         `.LeaseDuration`, `.Renewable`, `.RequestID`, `.Warnings`, `.Auth` and `.WrapInfo`. \
         With `\"key=value\"` arguments, writes them to the path and returns the response. \
         For kv version 2, `data/` is optional and `?version=3` selects a version.",
        secret,
    ),
    function(
        "pkiCert",
        (1, ANY),
        "`pkiCert \"pki/issue/web\" \"common_name=web.example.com\"`: returns a certificate, with \
         the PEM fields `.Cert`, `.Key`, `.CA` and the list `.CAChain`. See \
         [Certificates](#certificates).",
        |pass, args| {
            Ok(pass.query(Query::Certificate {
                path: secret_path(args)?,
                parameters: parameters(args)?,
                destination: pass.options.destination.clone(),
            }))
        },
    ),
    function(
        "PemEncoded.Data",
        (1, 1),
        "`.Data` of a `pkiCert` result: returns the result itself, so `.Data.Key` is `.Key`.",
        |_, args| Ok(args.value(0).clone()),
    ),
    function(
        "secrets",
        (1, 1),
        "`secrets \"secret/metadata/\"`: lists the keys under a path.",
        |pass, args| match args.text(0)?.trim() {
            "" => list([]),
            path => Ok(pass.query(Query::List(path.trim_matches('/').to_owned()))),
        },
    ),
    function(
        "file",
        (1, 1),
        "`file \"/etc/app/name\"`: returns a file's content. The template is rendered again \
         when the file changes.",
        file,
    ),
    function(
        "env",
        (1, 1),
        "`env \"HOME\"`: returns an environment variable of the agent, or an empty string \
         if it is unset.",
        |_, args| text(variable(&args.text(0)?).unwrap_or_default()),
    ),
    function(
        "mustEnv",
        (1, 1),
        "Like `env`, but fails if the variable is unset or empty.",
        |_, args| {
            let name = args.text(0)?;
            let value = variable(&name).filter(|value| !value.is_empty());
            text(value.ok_or_else(|| format!("environment variable {name} is unset or empty"))?)
        },
    ),
    function(
        "envOrDefault",
        (2, 2),
        "`envOrDefault \"PORT\" \"80\"`: like `env`, with a default for an unset variable.",
        |_, args| match variable(&args.text(0)?) {
            Some(value) => text(value),
            None => text(args.text(1)?),
        },
    ),
    function(
        "timestamp",
        (0, 1),
        "`timestamp \"2006-01-02\"`: formats the current UTC time with a Go layout. \
         `\"unix\"` gives seconds, and the default is RFC 3339.",
        |pass, args| match args.len() {
            0 => text(go_time::format(pass.now, "2006-01-02T15:04:05Z07:00")),
            _ => match &*args.text(0)? {
                "unix" => text((pass.now.get() / 1_000).to_string()),
                layout => text(go_time::format(pass.now, layout)),
            },
        },
    ),
    function(
        "sockaddr",
        (1, ANY),
        "`sockaddr \"GetPrivateIP\"`: returns an address of this machine, as in \
         configuration files.",
        |_, args| {
            let words = (0..args.len())
                .map(|at| args.text(at))
                .collect::<Result<Vec<_>, _>>()?
                .join(" ");
            text(expand_address_templates(&format!("{{{{ {words} }}}}"))?)
        },
    ),
    function(
        "executeTemplate",
        (1, 2),
        "`executeTemplate \"name\" .`: renders a template created with `define`, and \
         returns the result as a string.",
        |pass, args| text(pass.execute(&args.text(0)?, args.value(1))?),
    )
    .accepts_missing(),
];

fn variable(name: &str) -> Option<String> {
    // `std::env::var_os` may panic on such names.
    let is_name = !name.is_empty() && !name.contains(['=', '\0']);
    let value = is_name.then(|| std::env::var_os(name)).flatten()?;
    Some(bytes::to_text(value.as_encoded_bytes()))
}

fn secret(pass: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    let path = secret_path(args)?;
    Ok(pass.query(match args.len() {
        1 => Query::Read(normalize_read_path(&path)),
        _ => Query::Write(path, parameters(args)?),
    }))
}

/// Normalizes a path, so that all spellings of a secret share one read. Separate reads could return
/// the user of one rotation and the password of another.
fn normalize_read_path(text: &str) -> String {
    let (path, parameters) = text.split_at(text.find('?').unwrap_or(text.len()));
    clean_path(path) + parameters
}

fn secret_path(args: Args<'_>) -> Result<String, String> {
    match args.text(0)?.trim().trim_matches('/') {
        "" => Err("the path is empty".to_owned()),
        path => Ok(path.to_owned()),
    }
}

/// Parses the `key=value` arguments that follow a path.
fn parameters(args: Args<'_>) -> Result<BTreeMap<String, String>, String> {
    let mut data = BTreeMap::new();
    for at in 1..args.len() {
        let pair = args.text(at)?;
        if pair.is_empty() {
            continue;
        }
        let Some((key, value)) = pair.split_once('=') else {
            return Err(format!("argument {} must have the form key=value", at + 1));
        };
        data.insert(key.trim().to_owned(), value.trim().to_owned());
    }
    Ok(data)
}

/// Returns the result of `pkiCert`. `issuers` starts with the certificate's own.
pub fn pem_encoded(certificate: &str, key: &str, issuers: &[String]) -> Value {
    let chain = issuers.iter().map(|issuer| Value::from(issuer.as_str()));
    let fields = vec![
        ("Cert", certificate.into()),
        ("Key", key.into()),
        ("CA", issuers.first().map_or("", String::as_str).into()),
        ("CAChain", Value::List(chain.collect())),
    ];
    Value::new_struct("dependency.PemEncoded", fields)
}

fn file(pass: &RenderPass<'_>, args: Args<'_>) -> FunctionResult {
    let path = PathBuf::from(args.text(0)?.trim());
    if path.as_os_str().is_empty() {
        return text("");
    }
    match &pass.options.sandbox {
        Some(dir) if !is_within(&path, dir) => {
            Err(format!("{} is outside of sandbox_path", path.display()))
        }
        _ => Ok(pass.query(Query::File(path))),
    }
}

/// Returns whether `path` is inside `dir`, after resolving symlinks. For a missing file, checks its
/// parent directory.
pub(super) fn is_within(path: &Path, dir: &Path) -> bool {
    let parent = || path.parent().map(Path::canonicalize)?.ok();
    let real = path.canonicalize().ok().or_else(parent);
    let dir = dir.canonicalize().ok();
    real.zip(dir)
        .is_some_and(|(real, dir)| real.starts_with(dir))
}
