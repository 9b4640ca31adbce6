//! kv version 1: one value per path, replaced as a whole. A read returns exactly the bytes that
//! were written, and earlier values are not kept.

use tenure_core::{
    request_error::RequestError,
    state::{SecretOperation, SecretRecord, Secrets},
    types::{Secret, Ttl},
};

use super::{list, record_change, scan, secret_path};
use crate::{
    backend::{Adapter, Availability, Backend, Endpoint, Migration, MountKind, Reply, Verb},
    errors::{NOT_FOUND, UNSUPPORTED},
    fields::{Field, FieldKind},
    json,
    request::{Request, Scope},
    resource::Configuration,
    watch::{LatestVersion, WatchSupport},
};

/// kv version 1.
pub static V1: Backend = Backend::new(
    "kv",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::Adapted(Adapter::Kv),
    "Stores secrets, one value per path. A write replaces the whole value. A secret's \
         \"ttl\" field tells clients when to read it again.",
    ENDPOINTS,
)
.with_configuration(Configuration::excluding(&["*"]))
.with_version(1)
.with_watch(&WATCH)
.with_no_such_path(UNSUPPORTED);

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::Read, "{path...}", read, "Read a secret."),
    Endpoint {
        fields: &[SECRET],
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
    Endpoint::new(
        Verb::Scan,
        "{path...}",
        scan,
        "List the paths of all secrets under a prefix, recursively.",
    ),
];

static WATCH: WatchSupport = WatchSupport {
    read_prefix: "",
    list_prefix: "",
    has_directories: true,
    has_versions: false,
    scan,
    latest,
};

const SECRET: Field = Field::others("Fields of the secret. At least one is required.")
    .required()
    .secret();

/// Not declared on the endpoint, because a `ttl` that is not a duration is an ordinary field.
const TTL: Field = Field::new("ttl", FieldKind::Duration, "");

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let context = request.context;
    let data = context
        .view
        .get::<Secrets>(&secret_path(request).key())?
        .ok_or(NOT_FOUND)?
        .value
        .data
        .expose()
        .clone();
    let default_ttl = request.mount.effective_ttls(context.ttl).default_ttl();
    Ok(Reply {
        lease_duration: Some(refresh_hint(&data).unwrap_or(default_ttl)),
        data: data.into(),
        ..Reply::default()
    })
}

/// Returns the refresh interval in the secret's `ttl` or `lease` field.
fn refresh_hint(data: &[u8]) -> Option<Ttl> {
    let fields = json::inner_object(std::str::from_utf8(data).ok()?)?;
    let ttl = fields.get("ttl").or_else(|| fields.get("lease"))?;
    TTL.duration(ttl).ok()
}

fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    let row = scope
        .context
        .view
        .get::<Secrets>(&secret_path(scope).key())?;
    Ok(row.is_some())
}

fn latest(scope: &Scope<'_>) -> Result<Option<LatestVersion>, RequestError> {
    let written = scope
        .context
        .view
        .peek_revision::<Secrets>(&secret_path(scope).key())?;
    Ok(written.map(|since_revision| LatestVersion {
        since_revision,
        ..LatestVersion::default()
    }))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let context = request.context;
    let path = secret_path(request);
    let record = SecretRecord {
        data: Secret::new(request.body().to_vec()),
        written: context.now,
    };
    path.add(context.view, &mut request.txn, request.random)?;
    let barrier = context.view.barrier();
    request
        .txn
        .insert::<Secrets>(barrier, &path.key(), &record, request.random)?;
    record_change(request, SecretOperation::Write, &[], 0)?;
    Ok(Reply::default())
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    if exists(request)? {
        let path = secret_path(request);
        request.txn.delete::<Secrets>(&path.key());
        path.remove(request.context.view, &mut request.txn, request.random)?;
        record_change(request, SecretOperation::Remove, &[], 0)?;
    }
    Ok(Reply::default())
}
