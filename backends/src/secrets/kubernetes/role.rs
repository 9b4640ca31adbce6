//! The engine's roles: the Kubernetes namespaces and the permissions of their tokens.

use std::collections::BTreeMap;

use tenure_core::request_error::RequestError;

use super::{
    names::{self, NAMESPACE_RULE, OBJECT_NAME_RULE},
    rules,
};
use crate::{
    Comparison,
    backend::Reply,
    declare::{Declared, record},
    errors::NOT_FOUND,
    fields::Field,
    kubernetes::{LABEL_PREFIX, ObjectKind, selector::check_selector},
    limits::{KUBERNETES_AUDIENCES_MAX, KUBERNETES_LABELS_MAX, KUBERNETES_TOKEN_TTL_S_MIN},
    records::Record,
    request::{Request, Scope},
};

type Metadata = BTreeMap<String, String>;

/// Labels with this prefix add a ClusterRole's rules to the cluster's built-in roles.
const AGGREGATION_PREFIX: &str = "rbac.authorization.k8s.io/";

record! {
    /// A stored role.
    pub(super) struct Role {
        /// Kubernetes namespaces in which tokens can be issued. * allows all, and is required for
        /// cluster_role_binding.
        #[prost(string, repeated, tag = 1)]
        pub namespaces: Vec<String> =
            StringList.named("allowed_kubernetes_namespaces").grants().restricts(),
            check(check_namespaces);
        /// Label selector for further namespaces, as JSON or YAML with matchLabels or
        /// matchExpressions. The labels are read for each token.
        #[prost(string, tag = 2)]
        pub namespace_selector: String =
            Text.named("allowed_kubernetes_namespace_selector").multiline().grants().restricts(),
            check(check_selector);
        /// Existing service account to issue tokens for. Set exactly one of this,
        /// kubernetes_role_name and generated_role_rules.
        #[prost(string, tag = 3)]
        pub service_account_name: String = Text;
        /// Existing Role or ClusterRole, to which a new service account is bound for each token.
        #[prost(string, tag = 4)]
        pub kubernetes_role_name: String = Text;
        /// RBAC rules as JSON or YAML, under the key rules. A new role and service account are
        /// created for each token.
        #[prost(string, tag = 5)]
        pub generated_role_rules: String = Text.multiline();
        /// Kind of the existing or generated role: Role or ClusterRole.
        #[prost(string, tag = 6)]
        kubernetes_role_type: String =
            Text.default(r#""Role""#).compared_as(Comparison::Converted(role_type)),
            check(check_role_type);
        /// Default TTL of a token. If 0, the mount's default TTL applies.
        #[prost(uint64, tag = 7)]
        pub token_default_ttl: u64 = Duration;
        /// Maximum TTL of a token. If 0, the mount's maximum TTL applies.
        #[prost(uint64, tag = 8)]
        pub token_max_ttl: u64 = Duration.restricts();
        /// Audiences of a token, unless the request sets them. If empty, it is for the API server.
        #[prost(string, repeated, tag = 9)]
        pub token_default_audiences: Vec<String> =
            StringList.restricts_unless_empty(), check(check_audiences);
        /// Go template for the names of generated accounts, roles and bindings, with .DisplayName
        /// and .RoleName. It must use the random function.
        #[prost(string, tag = 10)]
        pub name_template: String = Text;
        /// Labels for the objects that Tenure creates.
        #[prost(btree_map = "string, string", tag = 11)]
        pub extra_labels: Metadata = Map, check(check_labels);
        /// Annotations for the objects that Tenure creates.
        #[prost(btree_map = "string, string", tag = 12)]
        pub extra_annotations: Metadata = Map, check(check_keys);
        /// Only with service_account_name. If true, Tenure creates no Secret and needs no
        /// permission for one, but a token works until it expires, even if its lease is revoked.
        #[prost(bool, tag = 13)]
        pub unrevocable: bool = Bool;
    }
}

impl Record for Role {
    const KIND: u8 = 1;
}

impl Role {
    pub fn allows_all_namespaces(&self) -> bool {
        self.namespaces.iter().any(|name| name == "*")
    }

    /// Returns the kind of the existing or generated Kubernetes role.
    pub fn role_kind(&self) -> ObjectKind {
        if self.kubernetes_role_type == ObjectKind::ClusterRole.name() {
            ObjectKind::ClusterRole
        } else {
            ObjectKind::Role
        }
    }

    /// Returns the rules of the generated role.
    pub fn rules(&self) -> Result<Vec<serde_json::Value>, RequestError> {
        rules::parse(&self.generated_role_rules, self.role_kind()).map_err(|problem| {
            RequestError::argument(Self::FIELD.generated_role_rules.name, problem)
        })
    }

    /// Checks the settings that give a token its permissions.
    fn check_permissions(&self) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        let account = self.service_account_name.as_str();

        match (
            account,
            &*self.kubernetes_role_name,
            &*self.generated_role_rules,
        ) {
            ("", "", rules) if !rules.is_empty() => self.rules().map(drop),
            ("", role, "") if names::is_role_name(role) => Ok(()),
            (_, "", "") if names::is_object_name(account) => Ok(()),
            ("", role, "") if !role.is_empty() => invalid(
                &fields.kubernetes_role_name,
                "is not a valid name of a role",
            ),
            (_, "", "") if !account.is_empty() => invalid(
                &fields.service_account_name,
                &format!("must be {OBJECT_NAME_RULE}"),
            ),
            _ => Err(RequestError::invalid(
                "set exactly one of service_account_name, kubernetes_role_name and \
                 generated_role_rules; an empty value clears a stored one",
            )),
        }
    }

    fn check_combinations(&self) -> Result<(), RequestError> {
        let fields = Self::FIELD;
        if self.namespaces.is_empty() && self.namespace_selector.is_empty() {
            return invalid(
                &fields.namespaces,
                "is required unless allowed_kubernetes_namespace_selector is set",
            );
        }
        if self.token_max_ttl > 0 && self.token_default_ttl > self.token_max_ttl {
            return invalid(&fields.token_default_ttl, "must not exceed token_max_ttl");
        }

        if !self.unrevocable {
            return Ok(());
        }
        if self.service_account_name.is_empty() {
            return invalid(
                &fields.unrevocable,
                "is valid only with service_account_name",
            );
        }

        let ttls = [self.token_default_ttl, self.token_max_ttl];
        if ttls
            .iter()
            .any(|seconds| (1..KUBERNETES_TOKEN_TTL_S_MIN).contains(seconds))
        {
            return invalid(
                &fields.unrevocable,
                "needs TTLs of at least ten minutes, which is Kubernetes' minimum",
            );
        }
        Ok(())
    }

    /// Returns a warning for each setting that has no effect.
    fn warnings(&self) -> Vec<String> {
        let has_metadata = !self.extra_labels.is_empty() || !self.extra_annotations.is_empty();
        let warnings = [
            (
                self.allows_all_namespaces() && !self.namespace_selector.is_empty(),
                "allowed_kubernetes_namespace_selector has no effect, because allowed_kubernetes_namespaces allows all namespaces",
            ),
            (
                !self.service_account_name.is_empty() && !self.name_template.is_empty(),
                "name_template has no effect with service_account_name",
            ),
            (
                self.unrevocable && has_metadata,
                "extra_labels and extra_annotations have no effect, because an unrevocable role creates no objects",
            ),
        ];

        let applicable = warnings.into_iter().filter(|(applies, _)| *applies);
        applicable.map(|(_, warning)| warning.to_owned()).collect()
    }
}

fn invalid<T>(field: &Field, problem: &str) -> Result<T, RequestError> {
    Err(RequestError::argument(field.name, problem))
}

/// Returns Kubernetes' spelling of a role type, which is accepted in any case.
fn role_type(text: &str) -> String {
    let mut types = ["Role", "ClusterRole"].into_iter();
    types
        .find(|name| name.eq_ignore_ascii_case(text))
        .unwrap_or(text)
        .to_owned()
}

fn check_role_type(field: &Field, text: String) -> Result<String, RequestError> {
    let text = role_type(&text);
    match text.as_str() {
        "Role" | "ClusterRole" => Ok(text),
        _ => invalid(field, "must be Role or ClusterRole"),
    }
}

fn check_namespaces(field: &Field, list: Vec<String>) -> Result<Vec<String>, RequestError> {
    if list
        .iter()
        .all(|name| name == "*" || names::is_namespace(name))
    {
        Ok(list)
    } else {
        invalid(
            field,
            &format!(
                "each entry must be * or {NAMESPACE_RULE}; for a group of namespaces, use a selector"
            ),
        )
    }
}

pub(super) fn check_audiences(
    field: &Field,
    list: Vec<String>,
) -> Result<Vec<String>, RequestError> {
    if list.len() > KUBERNETES_AUDIENCES_MAX {
        return invalid(
            field,
            &format!("must have at most {KUBERNETES_AUDIENCES_MAX} entries"),
        );
    }

    Ok(list)
}

fn check_keys(field: &Field, entries: Metadata) -> Result<Metadata, RequestError> {
    if entries.len() > KUBERNETES_LABELS_MAX {
        return invalid(
            field,
            &format!("must have at most {KUBERNETES_LABELS_MAX} entries"),
        );
    }
    if !entries.keys().all(|key| names::is_key(key)) {
        return invalid(
            field,
            "each key must be a valid Kubernetes key, such as team or example.com/team",
        );
    }

    Ok(entries)
}

fn check_labels(field: &Field, labels: Metadata) -> Result<Metadata, RequestError> {
    for prefix in [LABEL_PREFIX, AGGREGATION_PREFIX] {
        if labels.keys().any(|key| key.starts_with(prefix)) {
            return invalid(
                field,
                &format!("keys that start with {prefix} are reserved"),
            );
        }
    }
    if !labels.values().all(|value| names::is_label_value(value)) {
        return invalid(
            field,
            "each value must be at most 63 letters, digits, and inner dashes, underscores and dots",
        );
    }

    check_keys(field, labels)
}

pub(super) fn find(scope: &Scope<'_>) -> Result<Option<Role>, RequestError> {
    scope.get(scope.segment("name"))
}

pub(super) fn exists(scope: &Scope<'_>) -> Result<bool, RequestError> {
    Ok(find(scope)?.is_some())
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Role>()
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mut data = find(request)?.ok_or(NOT_FOUND)?.to_json();
    data["name"] = request.segment("name").into();
    Ok(Reply::json(data.to_string()))
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = request.segment("name");
    let mut role = find(request)?.unwrap_or_else(Role::with_defaults);
    role.update(request)?;

    role.check_permissions()?;
    role.check_combinations()?;
    names::generate(&role.name_template, name, request)?;

    request.put(name, &role)?;
    Ok(Reply {
        warnings: role.warnings(),
        ..Reply::default()
    })
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.delete::<Role>(request.segment("name"));
    Ok(Reply::default())
}
