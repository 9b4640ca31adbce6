//! Issues service account tokens, and describes their revocation.

use prost::Message;
use tenure_core::{
    lease::credential::NewCredential,
    request_error::RequestError,
    state::{CredentialRecord, Credentials, ReadError, Table},
    types::{Path, Secret, Ttl, TtlRequest, limits::CREDENTIAL_ISSUE_MS_MAX},
};

use super::{
    CONNECTION, config,
    names::{self, NAMESPACE_RULE},
    objects,
    role::{self, Role},
};
use crate::{
    backend::Reply,
    errors::{external_rejection, external_unreachable},
    external_call::{HttpMode, HttpsRequest, OutboundCall},
    fields::{Field, FieldKind},
    follow_up::CreateCredential,
    hooks::CredentialRevocation,
    kubernetes::{
        ApiResponse, ApiServer, ApiSettings, IssuedObjects, KubernetesCreation,
        KubernetesRevocation, ObjectKind, TokenRequest,
        selector::{Selector, labels},
    },
    limits::{KUBERNETES_LATE_CREATION_MS, KUBERNETES_TOKEN_TTL_S_MIN},
    request::{Request, Scope},
    secrets::settings::optional_ttl,
};

const NAMESPACE: Field = Field::new(
    "kubernetes_namespace",
    FieldKind::Text,
    "Kubernetes namespace of the service account. Required unless the role allows exactly one.",
);
const CLUSTER_ROLE_BINDING: Field = Field::new(
    "cluster_role_binding",
    FieldKind::Bool,
    "Grant the role's ClusterRole in all namespaces. The role must allow the namespace *.",
);
const TTL: Field = Field::new(
    "ttl",
    FieldKind::Duration,
    "TTL of the lease. Defaults to the role's token_default_ttl.",
);
const AUDIENCES: Field = Field::new(
    "audiences",
    FieldKind::StringList,
    "Audiences of the token. Defaults to the role's token_default_audiences.",
)
.restricts_unless_empty();

pub(super) const FIELDS: &[Field] = &[NAMESPACE, CLUSTER_ROLE_BINDING, TTL, AUDIENCES];

const UNREVOCABLE: &str =
    "the role is unrevocable: this token works until it expires, even if its lease is revoked";

pub(super) fn issue(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role = role::find(request)?.ok_or_else(|| RequestError::invalid("unknown role"))?;
    let binding = binding_kind(request, &role)?;
    let (ttl, warning) = lease_ttl(request, &role)?;
    let token = TokenRequest {
        namespace: requested_namespace(request, &role)?,
        account: role.service_account_name.clone(),
        audiences: audiences(request, &role)?,
        // A shorter lease ends its token through revocation.
        seconds: ttl.as_seconds().max(KUBERNETES_TOKEN_TTL_S_MIN),
    };

    let settings = config::load(request)?;
    let api = config::api_server(request, &settings)?;
    check_namespace(request, api, &role, &token.namespace)?;

    let mut reply = if role.unrevocable {
        issue_unrevocable(request, api, &token, ttl)?
    } else {
        issue_revocable(request, settings, (&role, binding), token, ttl)?
    };
    reply.warnings.extend(warning);
    Ok(reply)
}

fn requested_namespace(request: &Request<'_>, role: &Role) -> Result<String, RequestError> {
    let requested = request.text(&NAMESPACE)?.filter(|name| !name.is_empty());

    let problem = match (requested, role.namespaces.as_slice()) {
        (Some(name), _) if names::is_namespace(&name) => return Ok(name),
        (None, [only]) if only != "*" && role.namespace_selector.is_empty() => {
            return Ok(only.clone());
        }
        (Some(_), _) => format!("must be {NAMESPACE_RULE}"),
        (None, _) => "is required unless the role allows exactly one namespace".to_owned(),
    };
    Err(RequestError::argument(NAMESPACE.name, problem))
}

/// Checks that the role allows a namespace. Its labels are read only if the role does not list it.
fn check_namespace(
    request: &Request<'_>,
    api: ApiServer<'_>,
    role: &Role,
    namespace: &str,
) -> Result<(), RequestError> {
    if role.allows_all_namespaces() || role.namespaces.iter().any(|name| name == namespace) {
        return Ok(());
    }

    let denial = RequestError::argument(
        NAMESPACE.name,
        "is not in the role's allowed_kubernetes_namespaces, and does not match its selector",
    );
    let Ok(selector) = Selector::parse(&role.namespace_selector) else {
        return Err(denial);
    };

    let read = api.get(&format!("/api/v1/namespaces/{namespace}"));
    let (status, body) = send(request, read)?;
    let response = ApiResponse::new(status, body);

    match (status, labels(body, namespace)) {
        (200, Some(labels)) if selector.matches(&labels) => Ok(()),
        (200, Some(_)) => Err(denial),
        _ if response.is_missing(namespace) => Err(denial),
        _ => Err(failure("failed to read the namespace's labels", &response)),
    }
}

/// Returns the kind of binding that a generated account gets.
fn binding_kind(request: &Request<'_>, role: &Role) -> Result<ObjectKind, RequestError> {
    if request.boolean(&CLUSTER_ROLE_BINDING)? != Some(true) {
        return Ok(ObjectKind::RoleBinding);
    }

    let problem = if !role.service_account_name.is_empty() {
        "does not apply to a role with service_account_name"
    } else if role.role_kind() != ObjectKind::ClusterRole {
        "needs a role with kubernetes_role_type=ClusterRole"
    } else if !role.allows_all_namespaces() {
        "grants access to all namespaces, so it needs a role whose allowed_kubernetes_namespaces has *"
    } else {
        return Ok(ObjectKind::ClusterRoleBinding);
    };
    Err(RequestError::argument(CLUSTER_ROLE_BINDING.name, problem))
}

fn audiences(request: &Request<'_>, role: &Role) -> Result<Vec<String>, RequestError> {
    match request.string_list(&AUDIENCES)? {
        Some(requested) if !requested.is_empty() => role::check_audiences(&AUDIENCES, requested),
        _ => Ok(role.token_default_audiences.clone()),
    }
}

/// Returns the lease's TTL, and a warning if the requested one was capped.
fn lease_ttl(request: &Request<'_>, role: &Role) -> Result<(Ttl, Option<String>), RequestError> {
    if request.is_negative(&TTL) {
        return Err(RequestError::argument(TTL.name, "must not be negative"));
    }

    let mount = request.mount.effective_ttls(request.context.ttl);
    let max =
        optional_ttl(role.token_max_ttl).map_or(mount.max_ttl(), |max| max.min(mount.max_ttl()));
    let requested = request.duration(&TTL)?.filter(|ttl| !ttl.is_zero());

    Ok(match requested.or(optional_ttl(role.token_default_ttl)) {
        None => (mount.default_ttl().min(max), None),
        Some(ttl) if ttl <= max => (ttl, None),
        Some(_) => {
            let seconds = max.as_seconds();
            (
                max,
                Some(format!(
                    "the TTL is capped at {seconds} seconds by token_max_ttl or the mount's maximum TTL"
                )),
            )
        }
    })
}

fn lease_path(scope: &Scope<'_>) -> Result<Path, RequestError> {
    let path = format!(
        "{}/creds/{}",
        scope.mount.path.as_str(),
        scope.segment("name")
    );
    Path::parse(&path).map_err(|error| RequestError::argument("path", error))
}

/// Commits the names of the objects. The driver creates them afterwards, and then the token.
fn issue_revocable(
    request: &mut Request<'_>,
    server: ApiSettings,
    (role, binding): (&Role, ObjectKind),
    mut token: TokenRequest,
    ttl: Ttl,
) -> Result<Reply, RequestError> {
    let objects = objects::choose(request, role, &token.namespace, binding)?;
    if token.account.is_empty() {
        token.account.clone_from(&objects.name);
    }

    let confirmed_by = request
        .context
        .now
        .saturating_add_ms(CREDENTIAL_ISSUE_MS_MAX);
    let manifests = objects::manifests(role, &objects, confirmed_by.saturating_add(ttl))?;

    let new_credential = NewCredential {
        path: lease_path(request)?,
        mount: request.mount,
        connection: CONNECTION,
        data: Secret::new(objects.encode_to_vec()),
        ttl: TtlRequest::new(Some(ttl)),
        max_ttl: Some(ttl),
        renewable: false,
        late_creation_ms: KUBERNETES_LATE_CREATION_MS,
    };
    let creation = KubernetesCreation {
        server,
        objects,
        manifests,
        token,
    };
    let granted = request.issue(new_credential, |_| CreateCredential::Kubernetes(creation))?;

    Ok(Reply {
        warnings: granted.warnings,
        lease: Some(granted.info),
        ..Reply::default()
    })
}

/// Issues a token that is bound to no object, and so only expires.
fn issue_unrevocable(
    request: &mut Request<'_>,
    api: ApiServer<'_>,
    token: &TokenRequest,
    ttl: Ttl,
) -> Result<Reply, RequestError> {
    if ttl.as_seconds() < token.seconds {
        let problem =
            "must be at least ten minutes for an unrevocable role; also check the mount's TTLs";
        return Err(RequestError::argument(TTL.name, problem));
    }

    let creation = api.with_body("POST", &token.path(), &token.body(None));
    let (status, body) = send(request, creation)?;
    let response = ApiResponse::new(status, body);
    let (data, lifetime) = token
        .read_response(&response)
        .ok_or_else(|| failure("failed to create the token", &response))?;

    let path = lease_path(request)?;
    let granted = request.issue_fixed_lease(path, lifetime)?;

    let mut warnings = granted.warnings;
    warnings.push(UNREVOCABLE.to_owned());
    if lifetime < ttl {
        warnings.push(format!(
            "Kubernetes limits the token to {} seconds, so the lease is shortened",
            lifetime.as_seconds()
        ));
    }

    Ok(Reply {
        warnings,
        lease: Some(granted.info),
        ..Reply::json(data)
    })
}

fn send<'r>(
    request: &Request<'r>,
    outgoing: HttpsRequest,
) -> Result<(u16, &'r [u8]), RequestError> {
    match request.call_http(OutboundCall {
        request: outgoing,
        mode: HttpMode::Kubernetes,
    })? {
        Ok(response) => Ok((response.status, response.body.as_slice())),
        Err(error) => Err(external_unreachable(&error.problem)),
    }
}

fn failure(action: &str, response: &ApiResponse) -> RequestError {
    let problem = format!("{action}: {}", response.problem());

    if response.is_rejection() && !response.is_throttled() {
        external_rejection(&problem)
    } else {
        external_unreachable(&problem)
    }
}

/// Returns how to delete the objects of a credential. The role is not needed for that.
pub(super) fn revocation(
    scope: &Scope<'_>,
    record: &CredentialRecord,
) -> Result<CredentialRevocation, RequestError> {
    let objects = IssuedObjects::decode(record.data.expose().as_slice())
        .ok()
        // An unknown kind of object must not count as deleted.
        .filter(|objects| objects.kinds().count() == objects.kinds.len())
        .ok_or(ReadError::Malformed {
            table: Credentials::NAME,
        })?;

    let server = config::load(scope)?;
    Ok(CredentialRevocation::Kubernetes(KubernetesRevocation {
        server,
        objects,
    }))
}
