//! Issues AWS credentials: access keys of new IAM users, and temporary STS credentials.

use std::collections::BTreeMap;

use prost::Message;
use serde_json::{Value, json};
use tenure_core::{
    lease::credential::{self, NewCredential},
    refusal::Refusal,
    state::{CredentialQueue, CredentialRecord, Credentials, ReadError, Table},
    types::{Path, Secret, Ttl, TtlRequest},
};

use super::{
    config::{Lease, Root},
    role::{ASSUMED_ROLE, FEDERATION_TOKEN, IAM_USER, Role},
};
use crate::{
    aws::{AwsAction, AwsCall, AwsMaking, AwsQuestion, AwsValues, EndedAwsUser},
    backend::Reply,
    credentials::unreachable,
    fields::{Field, FieldKind},
    limits::{AWS_MISSING_USER_MS_MAX, AWS_STS_TTL_S_DEFAULT},
    name_template,
    request::{Request, Scope},
};

/// The default template for user and session names.
pub(super) const DEFAULT_TEMPLATE: &str = r#"{{ if (eq .Type "STS") }}{{ printf "vault-%s-%s" (unix_time) (random 20) | truncate 32 }}{{ else }}{{ printf "vault-%s-%s-%s" (printf "%s-%s" .DisplayName .PolicyName | truncate 42) (unix_time) (random 20) | truncate 64 }}{{ end }}"#;
/// The values of `.Type` in a template.
const USER: &str = "IAM User";
const SESSION: &str = "STS";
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
    "Session name for an assumed role. Generated if omitted.",
);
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
struct User {
    #[prost(string, tag = "1")]
    name: String,
    /// The ID of the account in which the user is created.
    #[prost(string, tag = "2")]
    account: String,
}

/// Returns the account ID of any IAM user that is not yet revoked, or `None` if there is no such
/// user.
pub(super) fn account_of_users(request: &Request<'_>) -> Result<Option<String>, Refusal> {
    let view = request.context.view;
    let connection = credential::connection_key(view, request.mount.id, CONNECTION);
    let range = CredentialQueue::of_connection(&connection);
    let Some(first) = view.scan::<CredentialQueue>(range, 1)?.pop() else {
        return Ok(None);
    };
    let row = view.get::<Credentials>(&first.key.lease)?;
    let user = row.map(|row| user_of(&row.value)).transpose()?;
    Ok(user.map(|user| user.account))
}

fn user_of(record: &CredentialRecord) -> Result<User, ReadError> {
    let user = User::decode(record.data.expose().as_slice());
    user.map_err(|_| ReadError::Malformed {
        table: Credentials::NAME,
    })
}

/// Replaces characters that AWS does not allow in names with underscores.
fn plain(text: &str) -> String {
    let is_good = |c: char| c.is_ascii_alphanumeric() || "+=,.@_-".contains(c);
    text.chars()
        .map(|c| if is_good(c) { c } else { '_' })
        .collect()
}

/// Generates a user or session name from the template.
fn name(
    template: &str,
    kind: &str,
    role: &str,
    request: &mut Request<'_>,
) -> Result<String, String> {
    let caller = request.caller;
    let display = caller.map_or("", |caller| caller.entry().record().display_name.as_str());
    let (display, role) = (plain(display), plain(role));
    let entries = [
        ("Type", kind),
        ("DisplayName", display.as_str()),
        ("PolicyName", role.as_str()),
    ];
    let name = name_template::render(template, entries, request.context.now, request.random)?;
    let longest = if kind == SESSION { 32 } else { 64 };
    match (2..=longest).contains(&name.len()) && plain(&name) == name {
        true => Ok(name),
        false => Err(format!(
            "a name must be 2 to {longest} characters: letters, digits or any of +=,.@_-"
        )),
    }
}

/// Rejects a template that does not produce a valid, unique name each time.
pub(super) fn check_template(
    field: &str,
    template: &str,
    request: &mut Request<'_>,
) -> Result<(), Refusal> {
    for kind in [USER, SESSION] {
        name_template::check(field, || name(template, kind, "role", request))?;
    }
    Ok(())
}

/// Handles `creds/{name}`.
pub(super) fn make(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    make_below("creds", request)
}

/// Handles `sts/{name}`.
pub(super) fn make_sts(request: &mut Request<'_>) -> Result<Reply, Refusal> {
    make_below("sts", request)
}

fn make_below(folder: &str, request: &mut Request<'_>) -> Result<Reply, Refusal> {
    let role_name = request.segment("name");
    let role = request.get::<Role>(role_name)?;
    let role = role.ok_or_else(|| Refusal::invalid("unknown role"))?;
    let root = Root::of(request)?;
    let path = format!("{}/{folder}/{role_name}", request.mount.path.as_str());
    let path = Path::parse(&path).map_err(|error| Refusal::argument("path", error))?;
    match role.kind.as_str() {
        IAM_USER => make_user(request, (role_name, &role), &root, path),
        _ => make_session(request, (role_name, &role), &root, path),
    }
}

fn make_user(
    request: &mut Request<'_>,
    (role_name, role): (&str, &Role),
    root: &Root,
    path: Path,
) -> Result<Reply, Refusal> {
    let user = name(root.template(), USER, role_name, request);
    let user = user.map_err(|problem| Refusal::argument("username_template", problem))?;
    let (ttl, max_ttl) = Lease::of(request)?;
    // Record the account ID. By revocation time, the root credentials may belong to another
    // account, which would not find the user.
    let identity = request.ask_aws(AwsCall {
        account: root.account(),
        asked: AwsQuestion::Action(AwsAction::sts("GetCallerIdentity")),
    })?;
    let account = identity.get("Account").filter(|id| !id.is_empty());
    let account = account.ok_or_else(|| unreachable("the response contains no account ID"))?;
    let data = User {
        name: user.clone(),
        account: account.to_owned(),
    };
    let new = NewCredential {
        path,
        mount: request.mount,
        connection: CONNECTION,
        data: Secret::new(data.encode_to_vec()),
        ttl: TtlRequest::new(ttl),
        max_ttl,
        renewable: true,
    };
    let making = AwsMaking {
        account: root.account(),
        actions: actions_of_user(&user, role_name, role),
        shown: |values| {
            let keys = json!({
                "access_key": values.get("AccessKeyId")?,
                "secret_key": values.get("SecretAccessKey")?,
                "security_token": null,
            });
            Some(keys.to_string())
        },
    };
    let granted = request.issue(new, |_| making)?;
    Ok(Reply {
        warnings: granted.warnings,
        lease: Some(granted.info),
        ..Reply::default()
    })
}

/// Returns the actions that create an IAM user. Permissions are attached before the access key is
/// created.
fn actions_of_user(user: &str, role_name: &str, role: &Role) -> Vec<AwsAction> {
    let of_user = |name| AwsAction::iam(name).with("UserName", user);
    let mut actions = vec![
        of_user("CreateUser")
            .with("Path", role.path.clone())
            .with("PermissionsBoundary", role.boundary.clone())
            .with_tags(role.tags.iter()),
    ];
    let policies = role.policy_arns.iter();
    actions.extend(policies.map(|arn| of_user("AttachUserPolicy").with("PolicyArn", arn.clone())));
    if !role.document.is_empty() {
        let put = of_user("PutUserPolicy").with("PolicyName", plain(role_name));
        actions.push(put.with("PolicyDocument", role.document.clone()));
    }
    let groups = role.groups.iter();
    actions.extend(groups.map(|group| of_user("AddUserToGroup").with("GroupName", group.clone())));
    actions.push(of_user("CreateAccessKey"));
    actions
}

/// Issues temporary credentials. They expire on their own and cannot be revoked early.
fn make_session(
    request: &mut Request<'_>,
    (role_name, role): (&str, &Role),
    root: &Root,
    path: Path,
) -> Result<Reply, Refusal> {
    let ttl = life_of_session(request, role)?;
    let seconds = ttl.as_seconds().to_string();
    let action = match role.kind.as_str() {
        ASSUMED_ROLE => AwsAction::sts("AssumeRole")
            .with("RoleArn", role_arn(request, role)?)
            .with("ExternalId", role.external_id.clone())
            .with_tags(role.session_tags.iter()),
        FEDERATION_TOKEN => AwsAction::sts("GetFederationToken"),
        _ => AwsAction::sts("GetSessionToken")
            .with("SerialNumber", role.mfa_serial.clone())
            .with("TokenCode", request.text(&MFA_CODE)?.unwrap_or_default()),
    };
    let action = action
        .with("DurationSeconds", seconds)
        .with("Policy", role.document.clone())
        .with_all("PolicyArns", "arn", &role.policy_arns);
    let action = match role.kind.as_str() {
        ASSUMED_ROLE => {
            let name = session_name(request, root, (USER, role_name))?;
            action.with_drawn("RoleSessionName", name)
        }
        FEDERATION_TOKEN => {
            let name = session_name(request, root, (SESSION, role_name))?;
            action.with_drawn("Name", name)
        }
        _ => action,
    };
    let values = request.ask_aws(AwsCall {
        account: root.account(),
        asked: AwsQuestion::Action(action),
    })?;
    let keys = shown_session(values, ttl).ok_or_else(|| unreachable("the response contains no credentials"))?;
    let granted = request.lend(path, ttl)?;
    Ok(Reply {
        warnings: granted.warnings,
        lease: Some(granted.info),
        ..Reply::json(keys.to_string())
    })
}

fn shown_session(values: &AwsValues, ttl: Ttl) -> Option<Value> {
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

fn life_of_session(request: &Request<'_>, role: &Role) -> Result<Ttl, Refusal> {
    if request.is_negative(&TTL) {
        return Err(Refusal::argument(TTL.name, "must not be negative"));
    }
    let asked = request.duration(&TTL)?.filter(|ttl| !ttl.is_zero());
    let usual = Ttl::from_seconds(AWS_STS_TTL_S_DEFAULT).unwrap_or_default();
    let ttl = asked.or(role.default_ttl()).unwrap_or(usual);
    let longest = request.mount.bounds(request.context.ttl).max_ttl();
    let longest = role.max_ttl().map_or(longest, |max| max.min(longest));
    Ok(ttl.min(longest))
}

fn role_arn(request: &Request<'_>, role: &Role) -> Result<String, Refusal> {
    let asked = request.text(&ROLE_ARN)?.filter(|arn| !arn.is_empty());
    match (asked, role.role_arns.as_slice()) {
        (Some(arn), allowed) if allowed.contains(&arn) => Ok(arn),
        (Some(_), _) => Err(Refusal::argument(
            ROLE_ARN.name,
            "is not in the role's role_arns",
        )),
        (None, [arn]) => Ok(arn.clone()),
        (None, _) => Err(Refusal::argument(
            ROLE_ARN.name,
            "is required because the role has several role_arns",
        )),
    }
}

/// Returns the requested session name, or generates one.
fn session_name(
    request: &mut Request<'_>,
    root: &Root,
    (kind, role_name): (&str, &str),
) -> Result<String, Refusal> {
    let asked = request.text(&SESSION_NAME)?.filter(|name| !name.is_empty());
    if let Some(asked) = asked.filter(|_| kind == USER) {
        return match (2..=64).contains(&asked.len()) && plain(&asked) == asked {
            true => Ok(asked),
            false => Err(Refusal::argument(
                SESSION_NAME.name,
                "must be 2 to 64 characters: letters, digits or any of +=,.@_-",
            )),
        };
    }
    let name = name(root.template(), kind, role_name, request);
    name.map_err(|problem| Refusal::argument("username_template", problem))
}

/// Returns how to revoke the IAM user of a credential record.
pub(crate) fn end(scope: &Scope<'_>, record: &CredentialRecord) -> Result<EndedAwsUser, Refusal> {
    let user = user_of(record)?;
    let known_from = record.created.saturating_add_ms(AWS_MISSING_USER_MS_MAX);
    Ok(EndedAwsUser {
        account: Root::of(scope)?.account(),
        name: user.name,
        made_in: user.account,
        missing_is_gone: known_from <= scope.context.now,
    })
}
