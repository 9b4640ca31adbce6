//! Issues AWS credentials: access keys of new IAM users, and temporary STS credentials.

use std::collections::BTreeMap;

use prost::Message;
use serde_json::{Value, json};
use tenure_core::{
    lease::credential::{self, NewCredential, RoleTtls},
    request_error::RequestError,
    state::{CredentialQueue, CredentialRecord, Credentials, ReadError, Table},
    types::{Path, Secret, Ttl, TtlRequest, UnixMillis},
};

use super::{
    role::{ASSUMED_ROLE, FEDERATION_TOKEN, IAM_USER, Role},
    stored_config::{LeaseConfig, RootConfig},
};
use crate::{
    Comparison,
    aws::{AwsAction, AwsCall, AwsCredentialSteps, AwsOperation, AwsUserRevocation, AwsValues},
    backend::Reply,
    errors::external_unreachable,
    fields::{Field, FieldKind},
    hooks::{self, CredentialRevocation},
    limits::{
        AWS_CLOCK_SKEW_MS_MAX, AWS_STS_TTL_S_DEFAULT, AWS_STS_TTL_S_MIN, AWS_USER_CREATION_GRACE_MS,
    },
    name_template,
    request::{Request, Scope},
    secrets::settings::optional_ttl,
};

/// The values of `.Type` in a template.
const IAM_USER_NAME_TYPE: &str = "IAM";
const STS_NAME_TYPE: &str = "STS";
/// The connection name under which all of a mount's credentials are stored, since a mount has one
/// account.
pub(super) const CONNECTION: &str = "root";

const ROLE_ARN: Field = Field::new(
    "role_arn",
    FieldKind::Text,
    "ARN of the IAM role to assume. Required if the role allows several.",
);
const SESSION_NAME: Field = Field::new(
    "role_session_name",
    FieldKind::Text,
    "Session name for an assumed role. Generated if omitted. Characters that AWS rejects become underscores.",
)
.compared_as(Comparison::Converted(sanitize_pattern));
const TTL: Field = Field::new(
    "ttl",
    FieldKind::Duration,
    "TTL of temporary credentials. Defaults to the role's default_sts_ttl.",
);
const MFA_CODE: Field = Field::new(
    "mfa_code",
    FieldKind::Text,
    "Current code from the role's MFA device.",
)
.secret();

pub(super) const FIELDS: &[Field] = &[ROLE_ARN, SESSION_NAME, TTL, MFA_CODE];

/// The data needed to revoke an IAM user.
#[derive(Clone, PartialEq, prost::Message)]
struct IssuedUser {
    #[prost(string, tag = "1")]
    name: String,
    /// The ID of the account in which the user is created.
    #[prost(string, tag = "2")]
    account: String,
}

/// Returns the account ID of any IAM user that is not yet revoked, or `None` if there is no such
/// user.
pub(super) fn issued_users_account(request: &Request<'_>) -> Result<Option<String>, RequestError> {
    let view = request.context.view;
    let connection = credential::connection_key(view, request.mount.id, CONNECTION);
    let range = CredentialQueue::connection_range(&connection);
    let Some(first) = view.scan::<CredentialQueue>(range, 1)?.pop() else {
        return Ok(None);
    };
    let row = view.get::<Credentials>(&first.key.lease)?;
    let user = row.map(|row| decode_user(&row.value)).transpose()?;
    Ok(user.map(|user| user.account))
}

fn decode_user(record: &CredentialRecord) -> Result<IssuedUser, ReadError> {
    let user = IssuedUser::decode(record.data.expose().as_slice());
    user.map_err(|_| ReadError::Malformed {
        table: Credentials::NAME,
    })
}

/// Replaces characters that AWS does not allow in names with underscores.
fn sanitize(text: &str) -> String {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "+=,.@_-".contains(c);
    text.chars()
        .map(|c| if is_allowed(c) { c } else { '_' })
        .collect()
}

/// Like [`sanitize`], but keeps the wildcards of a policy's pattern.
fn sanitize_pattern(text: &str) -> String {
    Vec::from_iter(text.split('*').map(sanitize)).join("*")
}

/// Generates a user or session name from the template.
fn generate_name(
    template: &str,
    kind: &str,
    role: &str,
    request: &mut Request<'_>,
) -> Result<String, String> {
    let caller = request.caller;
    let display = caller.map_or("", |caller| caller.entry().record().display_name.as_str());
    let display = sanitize(display);
    let role = sanitize(role);
    let entries = [
        ("Type", kind),
        ("DisplayName", display.as_str()),
        ("PolicyName", role.as_str()),
    ];
    let name = name_template::render(template, entries, request.context.now, request.random)?;
    let max_len = if kind == STS_NAME_TYPE { 32 } else { 64 };
    if (2..=max_len).contains(&name.len()) && sanitize(&name) == name {
        Ok(name)
    } else {
        Err(format!(
            "a name must be 2 to {max_len} characters: letters, digits or any of +=,.@_-"
        ))
    }
}

/// Rejects a template that does not produce a valid, unique name each time.
pub(super) fn check_template(
    field: &str,
    template: &str,
    request: &mut Request<'_>,
) -> Result<(), RequestError> {
    for kind in [IAM_USER_NAME_TYPE, STS_NAME_TYPE] {
        name_template::check(field, || generate_name(template, kind, "role", request))?;
    }
    Ok(())
}

/// Handles `creds/{name}`.
pub(super) fn issue(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    issue_under_prefix("creds", request)
}

/// Handles `sts/{name}`.
pub(super) fn issue_sts(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    issue_under_prefix("sts", request)
}

fn issue_under_prefix(prefix: &str, request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let role_name = request.segment("name");
    let role = request.get::<Role>(role_name)?;
    let role = role.ok_or_else(|| RequestError::invalid("unknown role"))?;
    let root = RootConfig::load(request)?;
    let path = format!("{}/{prefix}/{role_name}", request.mount.path.as_str());
    let path = Path::parse(&path).map_err(|error| RequestError::argument("path", error))?;
    match role.credential_type.as_str() {
        IAM_USER => issue_user(request, (role_name, &role), &root, path),
        _ => issue_session(request, (role_name, &role), &root, path),
    }
}

/// Returns the TTLs in `config/lease`, capped by a role's maximum.
fn user_ttls(scope: &Scope<'_>, role_max: Option<Ttl>) -> Result<RoleTtls, RequestError> {
    let (default, max) = LeaseConfig::load(scope)?;

    Ok(RoleTtls {
        default,
        max: max.into_iter().chain(role_max).min(),
    })
}

/// Returns the current TTLs of an IAM user. If its role is gone or now issues another type of
/// credential, the original maximum applies in place of the role's.
pub(super) fn renewal_ttls(
    scope: &Scope<'_>,
    record: &CredentialRecord,
    issued: RoleTtls,
) -> Result<RoleTtls, RequestError> {
    let role_max = match scope.get::<Role>(&hooks::role_name(record))? {
        Some(role) if role.credential_type == IAM_USER => optional_ttl(role.max_sts_ttl),
        _ => issued.max,
    };

    user_ttls(scope, role_max)
}

fn issue_user(
    request: &mut Request<'_>,
    (role_name, role): (&str, &Role),
    root: &RootConfig,
    path: Path,
) -> Result<Reply, RequestError> {
    let user = generate_name(root.template(), IAM_USER_NAME_TYPE, role_name, request)
        .map_err(|problem| RequestError::argument("username_template", problem))?;
    let ttls = user_ttls(request, optional_ttl(role.max_sts_ttl))?;

    // Record the account ID. By revocation time, the root credentials may belong to another
    // account, which would not find the user.
    let identity = request.call_aws(AwsCall {
        account: root.account(request),
        operation: AwsOperation::Action(AwsAction::sts("GetCallerIdentity")),
    })?;
    let account = identity.get("Account").filter(|id| !id.is_empty());
    let account =
        account.ok_or_else(|| external_unreachable("the response contains no account ID"))?;

    let data = IssuedUser {
        name: user.clone(),
        account: account.to_owned(),
    };
    let new_credential = NewCredential {
        path,
        mount: request.mount,
        connection: CONNECTION,
        data: Secret::new(data.encode_to_vec()),
        ttl: TtlRequest::new(ttls.default),
        max_ttl: ttls.max,
        renewable: true,
        late_creation_ms: 0,
    };

    let steps = AwsCredentialSteps {
        account: root.account(request),
        actions: create_user_actions(&user, role_name, role),
        to_json: |values| {
            let keys = json!({
                "access_key": values.get("AccessKeyId")?,
                "secret_key": values.get("SecretAccessKey")?,
                "security_token": null,
                "session_token": null,
            });
            Some(keys.to_string())
        },
    };
    let granted = request.issue(new_credential, |_| steps)?;

    Ok(Reply {
        warnings: granted.warnings,
        lease: Some(granted.info),
        ..Reply::default()
    })
}

/// Returns the actions that create an IAM user. Permissions are attached before the access key is
/// created.
fn create_user_actions(user: &str, role_name: &str, role: &Role) -> Vec<AwsAction> {
    let user_action = |name| AwsAction::iam(name).with("UserName", user);
    let mut actions = vec![
        user_action("CreateUser")
            .with("Path", role.user_path.clone())
            .with("PermissionsBoundary", role.permissions_boundary_arn.clone())
            .with_tags(role.iam_tags.iter()),
    ];

    let policies = role.policy_arns.iter();
    actions
        .extend(policies.map(|arn| user_action("AttachUserPolicy").with("PolicyArn", arn.clone())));
    if !role.policy_document.is_empty() {
        let put = user_action("PutUserPolicy").with("PolicyName", sanitize(role_name));
        actions.push(put.with("PolicyDocument", role.policy_document.clone()));
    }

    let groups = role.iam_groups.iter();
    actions
        .extend(groups.map(|group| user_action("AddUserToGroup").with("GroupName", group.clone())));

    actions.push(user_action("CreateAccessKey"));
    actions
}

/// Issues temporary credentials. They expire on their own and cannot be revoked early.
fn issue_session(
    request: &mut Request<'_>,
    (role_name, role): (&str, &Role),
    root: &RootConfig,
    path: Path,
) -> Result<Reply, RequestError> {
    let ttl = session_ttl(request, role)?;
    let seconds = ttl.as_seconds().to_string();
    let action = match role.credential_type.as_str() {
        ASSUMED_ROLE => AwsAction::sts("AssumeRole")
            .with("RoleArn", role_arn(request, role)?)
            .with("ExternalId", role.external_id.clone())
            .with_tags(role.session_tags.iter()),
        FEDERATION_TOKEN => AwsAction::sts("GetFederationToken"),
        _ => AwsAction::sts("GetSessionToken")
            .with("SerialNumber", role.mfa_serial_number.clone())
            .with("TokenCode", request.text(&MFA_CODE)?.unwrap_or_default()),
    };
    let action = action
        .with("DurationSeconds", seconds)
        .with("Policy", role.policy_document.clone())
        .with_list("PolicyArns", "arn", &role.policy_arns);

    let action = match role.credential_type.as_str() {
        ASSUMED_ROLE => {
            let name = session_name(request, root, (IAM_USER_NAME_TYPE, role_name))?;
            action.with_random("RoleSessionName", name)
        }
        FEDERATION_TOKEN => {
            let name = session_name(request, root, (STS_NAME_TYPE, role_name))?;
            action.with_random("Name", name)
        }
        _ => action,
    };

    let values = request.call_aws(AwsCall {
        account: root.account(request),
        operation: AwsOperation::Action(action),
    })?;
    let lifetime = remaining_lifetime(values, request.context.now)?.min(ttl);
    let keys = session_json(values, lifetime)
        .ok_or_else(|| external_unreachable("the response contains no credentials"))?;

    let granted = request.issue_fixed_lease(path, lifetime)?;
    let mut warnings = granted.warnings;
    if lifetime.as_millis() + AWS_CLOCK_SKEW_MS_MAX < ttl.as_millis() {
        warnings.push(format!(
            "the credentials expire in {} seconds, so the lease is shortened",
            lifetime.as_seconds()
        ));
    }

    Ok(Reply {
        warnings,
        lease: Some(granted.info),
        ..Reply::json(keys.to_string())
    })
}

/// Returns the time until temporary credentials expire. STS can grant less than was requested
/// without an error, as it does for an account's root user.
fn remaining_lifetime(values: &AwsValues, now: UnixMillis) -> Result<Ttl, RequestError> {
    let expires_at = values.get("Expiration").and_then(UnixMillis::from_rfc3339);
    let expires_at = expires_at
        .ok_or_else(|| external_unreachable("the response contains no valid expiry time"))?;

    let remaining = expires_at.remaining(now);
    if remaining.is_zero() {
        let problem = "STS returned credentials that have already expired; check the node's clock";
        return Err(external_unreachable(problem));
    }
    Ok(remaining)
}

fn session_json(values: &AwsValues, ttl: Ttl) -> Option<Value> {
    let token = values.get("SessionToken")?;
    let mut keys = BTreeMap::from([
        ("access_key", json!(values.get("AccessKeyId")?)),
        ("secret_key", json!(values.get("SecretAccessKey")?)),
        ("security_token", json!(token)),
        ("session_token", json!(token)),
        ("ttl", json!(ttl.as_seconds())),
    ]);
    if let Some(arn) = values.get("Arn") {
        keys.insert("arn", json!(arn));
    }
    Some(json!(keys))
}

fn session_ttl(request: &Request<'_>, role: &Role) -> Result<Ttl, RequestError> {
    if request.is_negative(&TTL) {
        return Err(RequestError::argument(TTL.name, "must not be negative"));
    }
    let requested = request.duration(&TTL)?.filter(|ttl| !ttl.is_zero());
    let default_ttl = Ttl::from_seconds(AWS_STS_TTL_S_DEFAULT).unwrap_or_default();
    let ttl = requested
        .or(optional_ttl(role.default_sts_ttl))
        .unwrap_or(default_ttl);
    let max_ttl = request.mount.effective_ttls(request.context.ttl).max_ttl();
    let max_ttl = optional_ttl(role.max_sts_ttl).map_or(max_ttl, |max| max.min(max_ttl));
    if ttl.min(max_ttl).as_seconds() < AWS_STS_TTL_S_MIN {
        let problem = format!(
            "STS requires at least {AWS_STS_TTL_S_MIN} seconds; also check the role's \
             max_sts_ttl and the mount's maximum TTL"
        );
        return Err(RequestError::argument(TTL.name, problem));
    }
    Ok(ttl.min(max_ttl))
}

fn role_arn(request: &Request<'_>, role: &Role) -> Result<String, RequestError> {
    let requested = request.text(&ROLE_ARN)?.filter(|arn| !arn.is_empty());
    match (requested, role.role_arns.as_slice()) {
        (Some(arn), allowed) if allowed.contains(&arn) => Ok(arn),
        (Some(_), _) => Err(RequestError::argument(
            ROLE_ARN.name,
            "is not in the role's role_arns",
        )),
        (None, [arn]) => Ok(arn.clone()),
        (None, _) => Err(RequestError::argument(
            ROLE_ARN.name,
            "is required because the role has several role_arns",
        )),
    }
}

/// Returns the requested session name, or generates one.
fn session_name(
    request: &mut Request<'_>,
    root: &RootConfig,
    (kind, role_name): (&str, &str),
) -> Result<String, RequestError> {
    let requested = request.text(&SESSION_NAME)?.filter(|name| !name.is_empty());
    if let Some(requested) = requested.filter(|_| kind == IAM_USER_NAME_TYPE) {
        // Policies would compare an asterisk, but AWS would get an underscore.
        let name = sanitize_pattern(&requested);
        if !(2..=64).contains(&name.len()) || name.contains('*') {
            return Err(RequestError::argument(
                SESSION_NAME.name,
                "must be 2 to 64 characters, without *",
            ));
        }
        return Ok(name);
    }
    generate_name(root.template(), kind, role_name, request)
        .map_err(|problem| RequestError::argument("username_template", problem))
}

/// Returns how to revoke the IAM user of a credential record.
pub(super) fn revocation(
    scope: &Scope<'_>,
    record: &CredentialRecord,
) -> Result<CredentialRevocation, RequestError> {
    let user = decode_user(record)?;
    let propagated_at = record.created.saturating_add_ms(AWS_USER_CREATION_GRACE_MS);
    Ok(CredentialRevocation::Aws(AwsUserRevocation {
        account: RootConfig::load(scope)?.account(scope),
        name: user.name,
        account_id: user.account,
        missing_means_deleted: propagated_at <= scope.context.now,
    }))
}
