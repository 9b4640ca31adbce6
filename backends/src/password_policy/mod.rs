//! Password policies, which define how passwords for external systems are generated. Other backends
//! refer to a policy by name. This backend is always mounted at `sys/policies/password`.

mod policy;

use serde_json::json;
use tenure_core::{
    mount::{PASSWORD_POLICIES, built_in_id},
    policy::decode_base64,
    request_error::RequestError,
    state::{BackendKey, BackendRows},
    token::Context,
    types::ClusterVersion,
};

pub(crate) use self::policy::Policy;
use crate::{
    backend::{Backend, Endpoint, MountKind, Reply, Verb},
    errors::{NO_SUCH_PATH, NOT_FOUND},
    fields::{Field, FieldKind},
    records::{self, Record},
    request::{Request, Scope},
    unsupported::Unsupported,
};

const POLICY: Field = Field::new(
    "policy",
    FieldKind::Text,
    "Policy in HCL or JSON, optionally base64-encoded. It sets length, and has one \
     \"charset\" rule for each character set.",
)
.required();

/// The backend.
pub static BACKEND: Backend = Backend {
    name: "password-policy",
    kind: MountKind::Secrets,
    version: None,
    built_in: true,
    help: "Defines how passwords for external systems, such as those of database users, are \
         generated. This backend is always mounted at sys/policies/password.",
    endpoints: &[
        Endpoint::new(Verb::List, "", list, "List all password policies."),
        Endpoint::new(Verb::Read, "{name}", read, "Read a password policy."),
        Endpoint {
            fields: &[POLICY],
            exists: Some(exists),
            unsupported: &[Unsupported::rejected(
                &["entropy_source"],
                "passwords are generated from the operating system's entropy",
            )
            .with_default("platform")],
            ..Endpoint::new(
                Verb::Write,
                "{name}",
                write,
                "Create or replace a password policy.",
            )
        },
        Endpoint::new(
            Verb::Delete,
            "{name}",
            delete,
            "Delete a password policy. Configurations that refer to it can no longer \
             generate passwords.",
        ),
        Endpoint::new(
            Verb::Read,
            "{name}/generate",
            generate,
            "Generate a password from the policy. The password is not stored.",
        ),
    ],
    no_such_path: NO_SUCH_PATH,
    logins: None,
    periodic: None,
    credentials: None,
    min_cluster_version: ClusterVersion::V1,
};

/// A stored policy, as its original text.
#[derive(prost::Message)]
struct StoredPolicy {
    #[prost(string, tag = "1")]
    text: String,
}

impl Record for StoredPolicy {
    const KIND: u8 = 0;
}

/// Returns the named policy, if it exists. Any backend can call this.
///
/// # Errors
/// Fails if the state cannot be read.
pub(crate) fn find(context: Context<'_>, name: &str) -> Result<Option<Policy>, RequestError> {
    let view = context.view;
    let mount = built_in_id(view, PASSWORD_POLICIES);
    let key = BackendKey::new(view.barrier(), mount, StoredPolicy::KIND, name);
    let Some(row) = view.get::<BackendRows>(&key)? else {
        return Ok(None);
    };
    let stored: StoredPolicy = records::decode(&row.value)?;
    Policy::parse(&stored.text).map(Some)
}

fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<StoredPolicy>(scope.segment("name"))?.is_some())
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<StoredPolicy>()
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let stored = request.get::<StoredPolicy>(request.segment("name"))?;
    let stored = stored.ok_or(NOT_FOUND)?;
    Ok(Reply::json(json!({ POLICY.name: stored.text }).to_string()))
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut text = request.text(&POLICY)?.unwrap_or_default();
    if let Ok(decoded) = decode_base64(&text) {
        text = decoded;
    }
    Policy::parse(&text)?;
    request.put(request.segment("name"), &StoredPolicy { text })?;
    Ok(Reply::default())
}

fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name").to_owned();
    request.delete::<StoredPolicy>(&name);
    Ok(Reply::default())
}

fn generate(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let policy = find(request.context, request.segment("name"))?.ok_or(NOT_FOUND)?;
    let password = policy.generate(request.random);
    let data = json!({ "password": password.expose() });
    Ok(Reply::json(data.to_string()))
}
