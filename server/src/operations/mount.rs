//! `MountService` calls.

use std::{collections::BTreeMap, num::NonZeroU32};

use prost_types::Duration;
use tenure_backends::follow_up::{AwaitedRevocation, FollowUp};
use tenure_core::{
    lease::credential::RevocationTarget,
    mount::{
        self, AttributesChange, LockoutChange, ManageMounts, MountChange, MountInfo, MountKind,
        NewMount,
    },
    state::{AuditNonHmacKeys, MountAttributes, MountRecord, UserLockout},
    token::{Context, Permit, authorize},
    types::{MountId, Namespace, Path, TokenId, Ttl},
};
use tenure_platform::blocking::block_in_place;
use tenure_proto::v1;

use super::{
    convert::{duration, ttl},
    token_role::{role_token_type, token_type},
};
use crate::{
    error::Error,
    pipeline::{Access, Call, Planned, Scope, UnauthenticatedPlan, UnauthenticatedScope},
    random::SystemRandom,
};

/// The old name of kv, which clients still send.
const GENERIC: &str = "generic";

impl Call for v1::MountRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        parse_path("path", &self.path).map(ManageMounts::Mount)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let path = parse_path("path", &self.path)?;
        let config = self.config.unwrap_or_default();
        let kind = MountKind::for_path(&path);
        let (backend, options) = resolve_backend(kind, self)?;
        tenure_backends::check_cluster_version(permit.context().view, kind, &backend)?;
        tenure_backends::check_namespace(permit.context().namespace(), kind, &backend)?;

        if self.case_insensitive_aliases && self.case_sensitive_aliases {
            return Err(Error::invalid_argument(
                "set only one of case_insensitive_aliases and case_sensitive_aliases",
            ));
        }
        let case_insensitive_aliases = self.case_insensitive_aliases
            || (!self.case_sensitive_aliases
                && tenure_backends::has_case_insensitive_aliases(&backend));

        let new = NewMount {
            path,
            kind,
            backend,
            options,
            token_type: role_token_type(config.token_type)?.unwrap_or_default(),
            case_insensitive_aliases,
            description: self.description.clone(),
            default_ttl: mount_ttl("default_lease_ttl", config.default_lease_ttl.as_ref())?,
            max_ttl: mount_ttl("max_lease_ttl", config.max_lease_ttl.as_ref())?,
            audit: AuditNonHmacKeys {
                request: self.audit_non_hmac_request_keys.clone(),
                response: self.audit_non_hmac_response_keys.clone(),
            },
            attributes: MountAttributes {
                seal_wrap: self.seal_wrap,
                local: self.local,
                external_entropy_access: self.external_entropy_access,
                force_no_cache: self.force_no_cache,
                listing_visibility: self.listing_visibility.clone(),
                passthrough_request_headers: self.passthrough_request_headers.clone(),
                allowed_response_headers: self.allowed_response_headers.clone(),
                generic_alias: self.r#type == GENERIC,
            },
        };

        let plan = mount::mount(permit, new, &mut SystemRandom)?;
        Ok(Planned::new(
            plan.txn,
            v1::MountResponse {
                mount: Some(mount_to_proto(plan.response)),
            },
        ))
    }
}

impl Call for v1::UnmountRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        parse_path("path", &self.path).map(ManageMounts::Unmount)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let path = parse_path("path", &self.path)?;
        let plan = mount::unmount(permit, &path, &mut SystemRandom)?;
        let follow_up = mount::waits_for_credentials(scope.context, &path)?.map(|mount| {
            FollowUp::Revoke(AwaitedRevocation {
                credentials: RevocationTarget::Mount(mount),
                force: false,
            })
        });

        let warnings = if plan.response {
            Vec::new()
        } else {
            vec!["nothing is mounted at this path".to_owned()]
        };
        Ok(Planned::new(plan.txn, v1::UnmountResponse { warnings }).with_follow_up(follow_up))
    }
}

impl Call for v1::TuneMountRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        parse_path("path", &self.path).map(ManageMounts::Tune)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let path = parse_path("path", &self.path)?;
        let change = MountChange {
            case_insensitive_aliases: self.case_insensitive_aliases,
            description: self.description.clone(),
            default_ttl: ttl_update("default_lease_ttl", &self.default_lease_ttl)?,
            max_ttl: ttl_update("max_lease_ttl", &self.max_lease_ttl)?,
            options: self.options.clone().into_iter().collect(),
            token_type: role_token_type(self.token_type)?,
            user_lockout: self
                .user_lockout_config
                .as_ref()
                .map(lockout_change)
                .transpose()?,
            audit_request: audit_keys(&self.audit_non_hmac_request_keys),
            audit_response: audit_keys(&self.audit_non_hmac_response_keys),
            attributes: AttributesChange {
                seal_wrap: self.seal_wrap,
                local: self.local,
                external_entropy_access: self.external_entropy_access,
                listing_visibility: self.listing_visibility.clone(),
                passthrough_request_headers: string_list(&self.passthrough_request_headers),
                allowed_response_headers: string_list(&self.allowed_response_headers),
            },
        };

        // A change of `case_insensitive_aliases` reads every entity.
        let plan = block_in_place(|| mount::tune(permit, &path, change, &mut SystemRandom))?;
        Ok(Planned::new(
            plan.txn,
            v1::TuneMountResponse {
                mount: Some(mount_to_proto(plan.response)),
            },
        ))
    }
}

impl Call for v1::RemountRequest {
    const ACCESS: Access = Access::Write;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        Ok(ManageMounts::Remount)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let from = parse_path("from", &self.from)?;
        let to = parse_path("to", &self.to)?;
        let plan = mount::remount(permit, &from, to, &mut SystemRandom)?;
        Ok(Planned::new(
            plan.txn,
            v1::RemountResponse {
                mount: Some(mount_to_proto(plan.response)),
            },
        ))
    }
}

impl Call for v1::ListMountsRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        Ok(match v1::MountListing::try_from(self.listing) {
            Ok(v1::MountListing::Unspecified) => ManageMounts::List,
            Ok(v1::MountListing::Auth) => ManageMounts::ListAuth,
            Ok(v1::MountListing::Visible) => ManageMounts::ListVisible,
            Err(_) => return Err(Error::invalid_argument("listing: unknown value")),
        })
    }

    fn runs_in_closing_namespace(&self, _context: Context<'_>) -> bool {
        true
    }

    fn is_mount_lookup(&self) -> bool {
        matches!(self.action(), Ok(ManageMounts::ListVisible))
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        _scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        // This evaluates the policies once per mount, which can take a while.
        let mounts = block_in_place(|| mount::list(permit))?;
        Ok(Planned::read_only(v1::ListMountsResponse {
            mounts: mounts.into_iter().map(mount_to_proto).collect(),
            has_namespaces: matches!(permit.action(), ManageMounts::List)
                && tenure_core::namespace::has_children(permit.context().view)?,
        }))
    }

    fn plan_unauthenticated(
        &self,
        scope: &UnauthenticatedScope<'_>,
    ) -> Option<UnauthenticatedPlan<Self::Answer>> {
        if scope.token.is_some() || self.listing() != v1::MountListing::Visible {
            return None;
        }
        let listed = mount::list_public(scope.context).map(|mounts| {
            let mounts = mounts.into_iter().map(public_mount_to_proto).collect();
            Planned::read_only(v1::ListMountsResponse {
                mounts,
                has_namespaces: false,
            })
        });
        Some(listed.map_err(Error::from).into())
    }
}

impl Call for v1::GetMountRequest {
    const ACCESS: Access = Access::Read;
    const IN_NAMESPACES: bool = true;
    type Action = ManageMounts;

    fn action(&self) -> Result<ManageMounts, Error> {
        if !self.uuid.is_empty() {
            let id = MountId::parse(&self.uuid)
                .ok_or_else(|| Error::invalid_argument("uuid: invalid mount UUID"))?;
            return Ok(ManageMounts::ReadRemountStatus(id));
        }
        match v1::MountLook::try_from(self.look) {
            // This may be a secret's path, which can be longer than a mount path.
            Ok(v1::MountLook::Unspecified) => {
                parse_logical_path(&self.path).map(|path| ManageMounts::LookupByPath(path, None))
            }
            Ok(v1::MountLook::Mount) => parse_path("path", &self.path).map(ManageMounts::Read),
            Ok(v1::MountLook::Tuning) => {
                parse_path("path", &self.path).map(ManageMounts::ReadTuning)
            }
            Err(_) => Err(Error::invalid_argument("look: unknown value")),
        }
    }

    fn runs_in_closing_namespace(&self, _context: Context<'_>) -> bool {
        true
    }

    fn is_mount_lookup(&self) -> bool {
        matches!(self.action(), Ok(ManageMounts::LookupByPath(..)))
    }

    fn select_namespace(
        &self,
        context: Context<'_>,
        token: Option<&TokenId>,
    ) -> Result<Option<Namespace>, Error> {
        match (self.action(), token) {
            (Ok(ManageMounts::LookupByPath(path, _)), Some(token)) => {
                Ok(mount::lookup_namespace(context, token, &path)?)
            }
            _ => Ok(None),
        }
    }

    fn authorize<'a>(&self, scope: &Scope<'a>) -> Result<Permit<'a, ManageMounts>, Error> {
        let mut action = self.action()?;
        if let ManageMounts::LookupByPath(path, _) = &mut action
            && let Some(local) = path.as_str().strip_prefix(namespace_in_path(scope))
        {
            *path = parse_logical_path(local)?;
        }

        authorize_read(action, scope)
    }

    fn plan(
        &self,
        permit: &Permit<'_, ManageMounts>,
        scope: &Scope<'_>,
    ) -> Result<Planned<Self::Answer>, Error> {
        let mut mount = mount_to_proto(mount::read(permit)?);
        mount.path.insert_str(0, namespace_in_path(scope));

        Ok(Planned::read_only(v1::GetMountResponse {
            mount: Some(mount),
        }))
    }
}

/// Returns the start of a looked-up path that selected a descendant namespace, or an empty string.
fn namespace_in_path<'a>(scope: &'a Scope<'_>) -> &'a str {
    scope
        .requested
        .relative_path(scope.context.namespace())
        .unwrap_or_default()
}

/// Authorizes reading a mount. A lookup by path first resolves the mount that serves the path.
pub(super) fn authorize_read<'a>(
    action: ManageMounts,
    scope: &Scope<'a>,
) -> Result<Permit<'a, ManageMounts>, Error> {
    let action = match action {
        ManageMounts::LookupByPath(path, _) => mount::lookup_action(scope.context, &path)?,
        action => action,
    };
    Ok(authorize(scope.context, scope.caller, action)?)
}

/// Strips the optional trailing slash of a mount path.
fn strip_trailing_slash(text: &str) -> &str {
    text.strip_suffix('/').unwrap_or(text)
}

fn parse_path(field: &str, text: &str) -> Result<Path, Error> {
    Path::parse(strip_trailing_slash(text))
        .map_err(|error| Error::invalid_argument(format!("{field}: {error}")))
}

pub(super) fn parse_logical_path(text: &str) -> Result<Path, Error> {
    let path = Path::parse_logical(strip_trailing_slash(text));
    path.map_err(|error| Error::invalid_argument(format!("path: {error}")))
}

/// Converts a mount TTL. Absent and zero both mean the system default.
fn mount_ttl(field: &str, requested: Option<&Duration>) -> Result<Option<Ttl>, Error> {
    Ok(ttl(field, requested)?.requested())
}

/// Converts a mount TTL for an update. The outer `None` keeps the current value.
fn ttl_update(field: &str, duration: &Option<Duration>) -> Result<Option<Option<Ttl>>, Error> {
    let requested = duration.as_ref();
    requested
        .map(|requested| mount_ttl(field, Some(requested)))
        .transpose()
}

fn audit_keys(requested: &Option<v1::AuditKeys>) -> Option<Vec<String>> {
    requested.as_ref().map(|requested| requested.keys.clone())
}

fn string_list(requested: &Option<v1::Texts>) -> Option<Vec<String>> {
    requested.as_ref().map(|requested| requested.values.clone())
}

fn lockout_change(requested: &v1::UserLockoutConfig) -> Result<LockoutChange, Error> {
    Ok(LockoutChange {
        disabled: requested.lockout_disable,
        threshold: requested.lockout_threshold.map(NonZeroU32::new),
        duration: ttl_update("lockout_duration", &requested.lockout_duration)?,
        counter_reset: ttl_update(
            "lockout_counter_reset_duration",
            &requested.lockout_counter_reset_duration,
        )?,
    })
}

fn lockout_to_proto(lockout: UserLockout) -> v1::UserLockoutConfig {
    v1::UserLockoutConfig {
        lockout_threshold: lockout.threshold.map(NonZeroU32::get),
        lockout_duration: lockout.duration.map(duration),
        lockout_counter_reset_duration: lockout.counter_reset.map(duration),
        lockout_disable: Some(lockout.disabled),
    }
}

/// Returns the type and version of the backend that a request would mount.
pub fn requested_backend(request: &v1::MountRequest) -> Option<(String, String)> {
    let mut kinds = [MountKind::Secrets, MountKind::Auth].into_iter();
    let (name, mut options) = kinds.find_map(|kind| resolve_backend(kind, request).ok())?;
    Some((
        name,
        options.remove("version").unwrap_or_else(|| "1".to_owned()),
    ))
}

/// Returns the requested backend and its options. A version suffix on the type, as in `kv-v2`,
/// becomes the `version` option.
fn resolve_backend(
    kind: MountKind,
    requested: &v1::MountRequest,
) -> Result<(String, BTreeMap<String, String>), Error> {
    let mut options = requested.options.clone();
    let (name, version) = match requested.r#type.rsplit_once("-v") {
        Some((name, version)) => (name, Some(version)),
        None if kind == MountKind::Secrets && requested.r#type == GENERIC => ("kv", None),
        None => (requested.r#type.as_str(), None),
    };
    if let Some(version) = version
        && options
            .insert("version".to_owned(), version.to_owned())
            .is_some_and(|old| old != version)
    {
        let message = "options: the version conflicts with the version in the mount type";
        return Err(Error::invalid_argument(message));
    }
    tenure_backends::check_mount(kind, name, &options)?;
    Ok((name.to_owned(), options))
}

/// Returns the fields of a mount that an unauthenticated client may see.
fn public_mount_to_proto(mount: MountRecord) -> v1::MountInfo {
    v1::MountInfo {
        path: format!("{}/", mount.path.as_str()),
        r#type: mount.backend,
        description: mount.description,
        options: mount.options,
        ..v1::MountInfo::default()
    }
}

fn mount_to_proto(info: MountInfo) -> v1::MountInfo {
    let mount = info.mount;
    let effective = info.effective;
    let token_type = match mount.kind() {
        MountKind::Auth => token_type(mount.token_type).into(),
        MountKind::Secrets => v1::RoleTokenType::Unspecified.into(),
    };
    let attributes = mount.attributes;

    let mut options = mount.options;
    let default_version = mount.backend == "kv" && !options.contains_key("version");
    if default_version {
        options.insert("version".to_owned(), "1".to_owned());
    }

    v1::MountInfo {
        path: format!("{}/", mount.path.as_str()),
        r#type: mount.backend,
        description: mount.description,
        accessor: mount.accessor,
        uuid: mount.id.to_string(),
        config: Some(v1::MountConfig {
            default_lease_ttl: mount.default_ttl.map(duration),
            max_lease_ttl: mount.max_ttl.map(duration),
            token_type,
        }),
        effective: Some(v1::MountConfig {
            default_lease_ttl: Some(duration(effective.default_ttl())),
            max_lease_ttl: Some(duration(effective.max_ttl())),
            token_type,
        }),
        options: options.into_iter().collect(),
        default_version,
        moved_from: mount
            .moved_from
            .map_or_else(String::new, |path| format!("{}/", path.as_str())),
        user_lockout_config: mount.user_lockout.map(lockout_to_proto),
        audit_non_hmac_request_keys: mount.audit.request,
        audit_non_hmac_response_keys: mount.audit.response,
        case_insensitive_aliases: mount.case_insensitive_aliases,
        seal_wrap: attributes.seal_wrap,
        local: attributes.local,
        external_entropy_access: attributes.external_entropy_access,
        force_no_cache: attributes.force_no_cache,
        listing_visibility: attributes.listing_visibility,
        passthrough_request_headers: attributes.passthrough_request_headers,
        allowed_response_headers: attributes.allowed_response_headers,
        type_alias: if attributes.generic_alias {
            GENERIC.to_owned()
        } else {
            String::new()
        },
    }
}
