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
};

pub(crate) use self::policy::Policy;
use crate::{
    Comparison,
    backend::{Availability, Backend, Endpoint, Migration, MountKind, Reply, Verb},
    declare::{Declared, record},
    errors::NOT_FOUND,
    records::{self, Record},
    request::{Request, Scope},
    resource::{Configuration, Resource},
    unsupported::Unsupported,
};

/// The backend.
pub static BACKEND: Backend = Backend::new(
    "password-policy",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::BuiltIn,
    "Defines how passwords for external systems, such as those of database users, are \
     generated. This backend is always mounted at sys/policies/password.",
    ENDPOINTS,
)
.with_configuration(Configuration {
    resources: &[Resource::replaced("{name}")],
    excluded: &[],
});

const ENDPOINTS: &[Endpoint] = &[
    Endpoint::new(Verb::List, "", list, "List all password policies."),
    Endpoint::new(Verb::Read, "{name}", read, "Read a password policy."),
    Endpoint {
        fields: StoredPolicy::FIELDS,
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
];

record! {
    /// A stored policy, as its original text.
    struct StoredPolicy {
        /// Policy in HCL or JSON, optionally base64-encoded. It sets length, and has one "charset"
        /// rule for each character set.
        #[prost(string, tag = 1)]
        policy: String =
            Text.multiline().compared_as(Comparison::DOCUMENT).required(),
            check(|_, text| Ok(decode_base64(&text).unwrap_or(text)));
    }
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
    Policy::parse(&stored.policy).map(Some)
}

fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(scope.get::<StoredPolicy>(scope.segment("name"))?.is_some())
}

fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<StoredPolicy>()
}

fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let stored = request.get::<StoredPolicy>(request.segment("name"))?;
    Ok(stored.ok_or(NOT_FOUND)?.to_reply())
}

fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut stored = StoredPolicy::with_defaults();
    stored.update(request)?;
    Policy::parse(&stored.policy)?;
    request.put(request.segment("name"), &stored)?;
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
