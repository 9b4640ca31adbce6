//! The cubbyhole: secrets that are private to one token. No other token can access them, not even
//! root, and they are deleted with the token. Each secret has its own row, and a summary row counts
//! them.
//!
//! Older versions stored all secrets in the summary row. Such secrets are read from there, and are
//! moved to their own rows by the next write.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use tenure_core::{
    request_error::RequestError,
    state::{
        CubbyholeRecord, CubbyholeSecretKey, CubbyholeSecretRecord, CubbyholeSecrets, Cubbyholes,
        Row, key_of, range_of, successor,
    },
    token::{CallerToken, ErrorKind, TokenEntry, TokenError},
    types::{
        Secret,
        limits::{CUBBYHOLE_BYTES_MAX, CUBBYHOLE_SECRETS_MAX, PAGE_ROWS_MAX},
    },
};

use crate::{
    backend::{Availability, Backend, Endpoint, Migration, MountKind, Reply, Verb},
    errors::{NOT_FOUND, UNSUPPORTED},
    fields::Field,
    request::{Request, Scope},
    resource::Configuration,
};

/// The backend.
pub static BACKEND: Backend = Backend::new(
    "cubbyhole",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::BuiltIn,
    "Stores secrets that are private to a token. No other token can access them, not \
         even a root token, and they are deleted when the token expires or is revoked. This \
         backend is always mounted.",
    ENDPOINTS,
)
.with_configuration(Configuration::excluding(&["*"]))
.with_no_such_path(UNSUPPORTED);

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(
        Verb::Read,
        "{path...}",
        read,
        "Read a secret from the token's cubbyhole.",
    ),
    Endpoint {
        fields: &[
            Field::others("Fields of the secret. At least one is required.")
                .required()
                .secret(),
        ],
        exists: Some(exists),
        ..Endpoint::new(
            Verb::Write,
            "{path...}",
            write,
            "Create or replace a secret.",
        )
    },
    Endpoint::new(Verb::Delete, "{path...}", delete, "Delete a secret."),
    Endpoint::new(
        Verb::List,
        "{path...}",
        list,
        "List the names under a prefix. Prefixes end in \"/\".",
    ),
];

/// Batch tokens have no stored state.
const BATCH_TOKEN: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "BATCH_TOKEN",
    "batch tokens do not have a cubbyhole",
);

/// The token and its cubbyhole are deleted by this request.
const LAST_USE: RequestError = RequestError::new(
    ErrorKind::FailedPrecondition,
    "LAST_USE",
    "a token cannot write to its cubbyhole on its last use",
);

/// Returns the error for a cubbyhole that would exceed its limits.
fn cubbyhole_full_error() -> RequestError {
    RequestError::new(ErrorKind::FailedPrecondition, "CUBBYHOLE_FULL", "").with_message(format!(
        "a cubbyhole holds at most {CUBBYHOLE_SECRETS_MAX} secrets and {CUBBYHOLE_BYTES_MAX} bytes"
    ))
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let data = find(request, &path(request))?.ok_or(NOT_FOUND)?;
    Ok(Reply {
        data: data.expose().clone().into(),
        ..Reply::default()
    })
}

fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(find(scope, &path(scope))?.is_some())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let data = Secret::new(request.body().to_vec());
    write_or_delete(request, Some(data))
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if exists(request)? {
        write_or_delete(request, None)
    } else {
        Ok(Reply::default())
    }
}

fn path(scope: &Scope<'_>) -> String {
    scope.segments("path").join("/")
}

/// Returns the caller who owns the cubbyhole.
fn caller<'a>(scope: &Scope<'a>) -> Result<&'a CallerToken, RequestError> {
    let caller = scope.caller.ok_or(TokenError::InvalidToken)?;
    if caller.entry().is_batch() {
        Err(BATCH_TOKEN)
    } else {
        Ok(caller)
    }
}

fn token_entry<'a>(scope: &Scope<'a>) -> Result<&'a TokenEntry, RequestError> {
    caller(scope).map(CallerToken::entry)
}

/// Returns the summary row of the caller's cubbyhole. A row older than the token belonged to an
/// earlier token with the same custom ID. A row from the same revision was created with the token,
/// as for a wrapped response.
fn load_summary(scope: &Scope<'_>) -> Result<Option<Row<Cubbyholes>>, RequestError> {
    let entry = token_entry(scope)?;
    let row = scope.context.view.get::<Cubbyholes>(entry.hash())?;
    Ok(row.filter(|row| row.create_revision >= entry.created_revision()))
}

fn secret_key(scope: &Scope<'_>, path: &str) -> Result<CubbyholeSecretKey, RequestError> {
    let barrier = scope.context.view.barrier();
    Ok(CubbyholeSecretKey::new(
        barrier,
        *token_entry(scope)?.hash(),
        path,
    ))
}

/// Returns a secret's own row, if it has one.
fn secret_row(
    scope: &Scope<'_>,
    path: &str,
) -> Result<Option<Row<CubbyholeSecrets>>, RequestError> {
    let created = token_entry(scope)?.created_revision();
    let row = scope
        .context
        .view
        .get::<CubbyholeSecrets>(&secret_key(scope, path)?)?;
    Ok(row.filter(|row| row.create_revision >= created))
}

fn find(scope: &Scope<'_>, path: &str) -> Result<Option<Secret<Vec<u8>>>, RequestError> {
    if let Some(row) = secret_row(scope, path)? {
        return Ok(Some(row.value.data));
    }
    Ok(load_summary(scope)?.and_then(|mut row| row.value.secrets.remove(path)))
}

/// Writes a secret, or deletes it if `data` is `None`, and updates the summary row.
fn write_or_delete(
    request: &mut Request<'_>,
    data: Option<Secret<Vec<u8>>>,
) -> Result<Reply, RequestError> {
    let caller = caller(request)?;
    let path = path(request);
    // The token's last use deletes the token, so a secret written by this request would never be
    // cleaned up.
    if caller.is_last_use() {
        return Err(LAST_USE);
    }

    let barrier = request.context.view.barrier();
    let hash = caller.entry().hash();
    let stored = load_summary(request)?;
    let mut summary = match &stored {
        Some(row) => row.value.clone(),
        None => CubbyholeRecord::default(),
    };

    let mut legacy_secrets = std::mem::take(&mut summary.secrets);
    if legacy_secrets.remove(&path).is_none()
        && let Some(previous) = secret_row(request, &path)?
    {
        summary.rows = summary.rows.saturating_sub(1);
        summary.bytes = summary.bytes.saturating_sub(size(&previous.value));
    }
    for (path, data) in legacy_secrets {
        put(request, &mut summary, path, data)?;
    }

    match data {
        Some(data) => put(request, &mut summary, path, data)?,
        None => {
            let key = secret_key(request, &path)?;
            request.txn.delete::<CubbyholeSecrets>(&key);
        }
    }
    if summary.rows > CUBBYHOLE_SECRETS_MAX || summary.bytes > CUBBYHOLE_BYTES_MAX {
        return Err(cubbyhole_full_error());
    }

    match stored {
        _ if summary.rows == 0 => request.txn.delete::<Cubbyholes>(hash),
        None => request
            .txn
            .insert::<Cubbyholes>(barrier, hash, &summary, request.random)?,
        Some(mut row) => {
            row.value = summary;
            request
                .txn
                .update::<Cubbyholes>(barrier, &row, request.random)?;
        }
    }

    Ok(Reply::default())
}

/// Writes a secret's row and adds it to the counts.
fn put(
    request: &mut Request<'_>,
    summary: &mut CubbyholeRecord,
    path: String,
    data: Secret<Vec<u8>>,
) -> Result<(), RequestError> {
    let barrier = request.context.view.barrier();
    let key = secret_key(request, &path)?;
    let record = CubbyholeSecretRecord { path, data };
    summary.rows += 1;
    summary.bytes += size(&record);
    request
        .txn
        .insert::<CubbyholeSecrets>(barrier, &key, &record, request.random)?;
    Ok(())
}

fn size(record: &CubbyholeSecretRecord) -> usize {
    record.path.len() + record.data.expose().len()
}

/// Returns the paths of all secrets, sorted.
fn all_paths(scope: &Scope<'_>) -> Result<BTreeSet<String>, RequestError> {
    let view = scope.context.view;
    let entry = token_entry(scope)?;
    let mut paths = BTreeSet::new();
    if let Some(row) = load_summary(scope)? {
        paths.extend(row.value.secrets.into_keys());
    }

    let (mut start, end) = range_of::<CubbyholeSecrets>(entry.hash().as_bytes());
    loop {
        // A page of large secrets may be short, so only an empty page marks the end.
        let rows = view.scan::<CubbyholeSecrets>((start, end.clone()), CUBBYHOLE_SECRETS_MAX)?;
        let Some(last) = rows.last() else {
            return Ok(paths);
        };
        start = successor(&key_of::<CubbyholeSecrets>(&last.key));

        let belongs_to_token =
            |row: &Row<CubbyholeSecrets>| row.create_revision >= entry.created_revision();
        paths.extend(
            rows.into_iter()
                .filter(belongs_to_token)
                .map(|row| row.value.path),
        );
    }
}

/// Lists the names under a prefix, sorted. The page token is the last name of the previous page.
fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = |name: &[u8]| String::from_utf8(name.to_vec()).ok();
    let after = request.page.start(name)?.unwrap_or_default();
    let prefix = match path(request).as_str() {
        "" => String::new(),
        directory => format!("{directory}/"),
    };

    let paths = all_paths(request)?;
    let relative_paths = paths.iter().filter_map(|path| path.strip_prefix(&prefix));
    let names: BTreeSet<_> = relative_paths
        .map(|rest| match rest.split_once('/') {
            Some((first, _)) => format!("{first}/"),
            None => rest.to_owned(),
        })
        .collect();
    if names.is_empty() {
        return Err(NOT_FOUND);
    }

    let limit = request.page.limit.clamp(1, PAGE_ROWS_MAX);
    let mut rest = names.into_iter().filter(|name| *name > after);
    let keys: Vec<_> = rest.by_ref().take(limit).collect();
    let next_page = match (rest.next(), keys.last()) {
        (Some(_), Some(last)) => hex::encode(last),
        _ => String::new(),
    };

    Ok(Reply {
        keys,
        next_page,
        ..Reply::default()
    })
}
