//! Declares which endpoints of a backend are configuration. `tenure plan`, `apply`, `export` and
//! `migrate` use the declarations directly, and the console through the OpenAPI document.
//!
//! A path that can be written and read back is a resource without any declaration, provided that
//! its parent lists the names. A [`Configuration`] excludes the other writes, and describes the
//! resources that behave differently.

use serde_json::{Map, Value};

use super::backend::{Backend, Endpoint, EndpointAuth, Verb};

/// Names of fields.
pub type FieldNames = &'static [&'static str];

/// The exceptions to the derivation of a backend's resources.
#[derive(Clone, Copy)]
pub struct Configuration {
    /// The resources that differ from [`Resource::new`].
    pub resources: &'static [Resource],
    /// The patterns of writes that perform an action or store data. A final `*` matches any suffix.
    pub excluded: &'static [&'static str],
}

impl Configuration {
    /// Creates a declaration that only excludes writes.
    pub const fn excluding(excluded: &'static [&'static str]) -> Self {
        Self {
            resources: &[],
            excluded,
        }
    }

    /// Returns whether the write at the pattern `path` is excluded.
    pub fn excludes(&self, path: &str) -> bool {
        let mut excluded = self.excluded.iter();
        excluded.any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => path.starts_with(prefix),
            None => path == *pattern,
        })
    }
}

/// A type of configuration object. Its fields are those of its write endpoints.
#[derive(Clone, Copy)]
pub struct Resource {
    /// The pattern of its endpoints. Only the last segment can be a variable.
    pub path: &'static str,
    /// The segment that follows the path in an update, if the path itself only creates.
    pub update_suffix: Option<&'static str>,
    /// Whether names are case-insensitive.
    pub folds_case: bool,
    /// Whether a write resets the fields that it omits.
    pub is_replaced: bool,
    /// Whether deleting the object can destroy key material, or the only copy of a password.
    pub holds_key: bool,
    /// The boolean field that must be set before the object can be deleted.
    pub deletion_field: Option<&'static str>,
    /// The fields that cannot change after creation.
    pub fixed: FieldNames,
    /// The fields that cannot change once they are true or not empty.
    pub one_way: FieldNames,
    /// The fields whose stored value is kept if a file omits them, because the server chooses it.
    pub computed: FieldNames,
    /// The fields whose stored value is valid only with that of another field, each with that field.
    pub depends_on: &'static [(&'static str, &'static str)],
    /// The fields that affect a write, but are not stored.
    pub inputs: FieldNames,
    /// The readable fields that a root rotation changes. They are sent only with the secrets.
    pub rotated: FieldNames,
    /// The addresses of external services, which a read returns without any password in them. A
    /// file can give one as a secret reference.
    pub redacted: FieldNames,
    /// The fields that a file cannot set, each with the reason. A member of an object is written
    /// `field.member`.
    pub rejected: &'static [(&'static str, &'static str)],
    /// The write-only secrets that an export refers to, each with the key of the read response that
    /// is not empty if the secret is set, or `""` if it always is. A change of that key sends the
    /// secret again. `None` means all write-only secrets, always.
    pub secrets: Option<&'static [(&'static str, &'static str)]>,
    /// The fields that name another resource, each with the parent path of that resource: relative
    /// to the mount, or absolute if it starts with a slash.
    pub references: &'static [(&'static str, &'static str)],
    /// The field that lists the policies of the tokens that the object issues.
    pub policies_field: &'static str,
    /// A JSON object of fields with which a write calls no external service.
    pub offline: &'static str,
    /// The member of a read response that contains further fields of a write.
    pub nested: Option<&'static str>,
    /// The members of a read response that a write knows by another name, each with that name.
    pub renamed: &'static [(&'static str, &'static str)],
    /// Converts the result of [`Self::to_write_fields`] to the values that a file would declare.
    /// Returns `None` for an object that is not configuration.
    pub normalize: fn(Value) -> Option<Value>,
    /// The error with which a read reports that the object does not exist, if it is not a 404.
    pub absent_error: Option<&'static str>,
    /// The side effect of creating the object.
    pub on_create: Option<&'static str>,
    /// A boolean field with which creating the object has no side effect, and the warning that
    /// applies instead. Sending one of the object's secrets implies that field.
    pub adopts_if: Option<(&'static str, &'static str)>,
    /// The side effect of sending an existing object's secrets again.
    pub on_resend: &'static str,
    /// The side effect of updating the object.
    pub on_update: Option<&'static str>,
    /// If not empty, `on_update` applies only if one of these fields changes.
    pub on_update_of: FieldNames,
}

impl Resource {
    /// Creates a resource whose read returns what was written. Override the defaults with struct
    /// update syntax.
    pub const fn new(path: &'static str) -> Self {
        Self {
            path,
            update_suffix: None,
            folds_case: false,
            is_replaced: false,
            holds_key: false,
            deletion_field: None,
            fixed: &[],
            one_way: &[],
            computed: &[],
            depends_on: &[],
            inputs: &[],
            rotated: &[],
            redacted: &[],
            rejected: &[],
            secrets: None,
            references: &[],
            policies_field: "token_policies",
            offline: "{}",
            nested: None,
            renamed: &[],
            normalize: Some,
            absent_error: None,
            on_create: None,
            adopts_if: None,
            on_resend: "its stored secrets are overwritten, even if they were rotated",
            on_update: None,
            on_update_of: &[],
        }
    }

    /// Like [`Self::new`], with case-insensitive names.
    pub const fn case_insensitive(path: &'static str) -> Self {
        Self {
            folds_case: true,
            ..Self::new(path)
        }
    }

    /// Like [`Self::new`], for a write that resets the fields that it omits.
    pub const fn replaced(path: &'static str) -> Self {
        Self {
            is_replaced: true,
            ..Self::new(path)
        }
    }

    /// Moves the members of a read response to where a write has them.
    pub fn to_write_fields(&self, data: &mut Map<String, Value>) {
        if let Some(Value::Object(nested)) = self.nested.and_then(|name| data.remove(name)) {
            data.extend(nested);
        }

        for (read_name, write_name) in self.renamed {
            if let Some(value) = data.remove(*read_name) {
                data.insert((*write_name).to_owned(), value);
            }
        }
    }

    /// Returns the path under which the objects are named, or `None` if there is only one object.
    pub fn parent(&self) -> Option<&'static str> {
        let (parent, _) = self.path.split_once('{')?;
        Some(parent.trim_end_matches('/'))
    }
}

/// An ACL policy.
pub const POLICY: Resource = Resource {
    is_replaced: true,
    ..Resource::case_insensitive("sys/policies/acl/{name}")
};

/// A rate limit.
pub const RATE_LIMIT_QUOTA: Resource = Resource::replaced("sys/quotas/rate-limit/{name}");

/// A lease count quota.
pub const LEASE_COUNT_QUOTA: Resource = Resource::replaced("sys/quotas/lease-count/{name}");

/// The resources that belong to no backend, and whose writes replace them.
pub const SYSTEM: &[Resource] = &[
    POLICY,
    Resource {
        path: "sys/policy/{name}",
        renamed: &[("rules", "policy")],
        ..POLICY
    },
    RATE_LIMIT_QUOTA,
    LEASE_COUNT_QUOTA,
];

impl Backend {
    /// Returns the endpoint with exactly this pattern.
    pub fn endpoint_at(&self, verb: Verb, pattern: &str) -> Option<&'static Endpoint> {
        let mut endpoints = self.endpoints.iter();
        endpoints.find(|endpoint| endpoint.verb == verb && endpoint.path == pattern)
    }

    /// Returns the backend's resources.
    pub fn resources(&self) -> impl Iterator<Item = Resource> {
        let writes = self.endpoints.iter().filter(|endpoint| {
            endpoint.verb == Verb::Write && endpoint.caller != EndpointAuth::Unauthenticated
        });
        writes.filter_map(|write| {
            let mut declared = self.configuration.resources.iter();
            if let Some(resource) = declared.find(|resource| resource.path == write.path) {
                return Some(*resource);
            }
            let resource = Resource::new(write.path);
            let is_listed = resource.parent().is_none_or(|parent| {
                write.path.ends_with('}') && self.endpoint_at(Verb::List, parent).is_some()
            });
            let is_readable = self.endpoint_at(Verb::Read, write.path).is_some();
            (is_listed && is_readable && !self.configuration.excludes(write.path))
                .then_some(resource)
        })
    }
}
