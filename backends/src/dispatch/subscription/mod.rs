//! Translates stored changes of kv secrets into Vault's event types, and decides which of them a
//! subscriber may receive. It never reads a secret's value.

#[cfg(test)]
mod tests;

use tenure_core::{
    mount::{SharedMount, mount_for_id},
    policy::{Acl, Operation},
    request_error::RequestError,
    state::{SecretChange, SecretEvent, SecretOperation},
    token::{Action, CallerToken, Context, ErrorKind, RequiredAccess, authorize, matches_glob},
};

use super::watch::join;
use crate::Backend;

const USE_LIMITED: RequestError = RequestError::new(
    ErrorKind::PermissionDenied,
    "PERMISSION_DENIED",
    "permission denied: a token with a use limit cannot subscribe to events",
);

/// One of Vault's event types. Its paths are `<mount>/<prefix>/<name>`.
#[derive(Clone, Copy)]
struct EventType {
    name: &'static str,
    /// The prefix of the endpoint that causes the change.
    endpoint_prefix: &'static str,
    /// The prefix at which the changed data is read. Policies authorize the event on that path.
    read_prefix: &'static str,
    /// Whether there is something to read after the change.
    has_data: bool,
}

impl EventType {
    const V1_WRITE: Self = Self::new("kv-v1/write", "", "", true);
    const V1_DELETE: Self = Self::new("kv-v1/delete", "", "", false);
    const WRITE: Self = Self::new("kv-v2/data-write", "data", "data", true);
    const DELETE_LATEST: Self = Self::new("kv-v2/data-delete", "data", "data", false);
    const DELETE: Self = Self::new("kv-v2/delete", "delete", "data", false);
    const UNDELETE: Self = Self::new("kv-v2/undelete", "undelete", "data", true);
    const DESTROY: Self = Self::new("kv-v2/destroy", "destroy", "data", false);
    const METADATA: Self = Self::new("kv-v2/metadata-write", "metadata", "metadata", true);
    const REMOVE: Self = Self::new("kv-v2/metadata-delete", "metadata", "metadata", false);
    const ALL: [Self; 9] = [
        Self::V1_WRITE,
        Self::V1_DELETE,
        Self::WRITE,
        Self::DELETE_LATEST,
        Self::DELETE,
        Self::UNDELETE,
        Self::DESTROY,
        Self::METADATA,
        Self::REMOVE,
    ];

    const fn new(
        name: &'static str,
        endpoint_prefix: &'static str,
        read_prefix: &'static str,
        has_data: bool,
    ) -> Self {
        Self {
            name,
            endpoint_prefix,
            read_prefix,
            has_data,
        }
    }

    /// Returns the type of a change in a mount of this backend, or `None` if it has no event.
    fn for_change(backend: &Backend, change: &SecretChange) -> Option<Self> {
        use SecretOperation::{Delete, Destroy, Metadata, Remove, Undelete, Write};
        let version = backend.version.filter(|_| backend.name == "kv")?;
        Some(match (version, change.operation) {
            (1, Write) => Self::V1_WRITE,
            (1, Remove) => Self::V1_DELETE,
            (2, Write) => Self::WRITE,
            (2, Delete) if change.versions == [change.latest_version] => Self::DELETE_LATEST,
            (2, Delete) => Self::DELETE,
            (2, Undelete) => Self::UNDELETE,
            (2, Destroy) => Self::DESTROY,
            (2, Metadata) => Self::METADATA,
            (2, Remove) => Self::REMOVE,
            _ => return None,
        })
    }
}

/// Returns whether a glob pattern matches any event type that Tenure sends.
pub fn matches_any_event_type(pattern: &str) -> bool {
    EventType::ALL
        .iter()
        .any(|one| matches_glob(pattern, one.name))
}

/// Subscribe to the event types that match a glob pattern.
pub struct SubscribeToEvents(pub String);

impl Action for SubscribeToEvents {
    fn required_access(&self) -> RequiredAccess<'_> {
        RequiredAccess::new(Operation::Read, format!("sys/events/subscribe/{}", self.0))
    }
}

/// An event that a subscriber may receive.
pub struct Notification {
    /// The event's type, such as `kv-v2/data-write`.
    pub event_type: &'static str,
    /// The secret's mount.
    pub mount: SharedMount,
    /// Vault's metadata fields for the event.
    pub metadata: Vec<(&'static str, String)>,
}

/// A caller whose subscription is authorized on one revision of the state.
pub struct Subscriber<'a> {
    context: Context<'a>,
    acl: Acl,
    pattern: String,
}

impl<'a> Subscriber<'a> {
    /// Checks that the caller may subscribe to the event types that match `pattern`.
    ///
    /// # Errors
    /// Fails if the caller is not authorized, or the pattern matches no event type.
    pub fn authorize(
        context: Context<'a>,
        caller: &CallerToken,
        pattern: &str,
    ) -> Result<Self, RequestError> {
        // Each event would have to consume one use.
        if caller.is_use_limited() {
            return Err(USE_LIMITED);
        }
        authorize(context, caller, SubscribeToEvents(pattern.to_owned()))?;
        if !matches_any_event_type(pattern) {
            let names = EventType::ALL.map(|one| one.name).join(", ");
            let problem = format!("must match at least one of {names}");
            return Err(RequestError::argument("event type", problem));
        }
        let acl = caller.entry().acl(context)?;
        Ok(Self {
            context,
            acl,
            pattern: pattern.to_owned(),
        })
    }

    /// Returns whether the event replaced secrets without an event for each, in a mount that the
    /// subscriber has access to. The subscription must then close.
    pub fn is_interrupted_by(&self, event: &SecretEvent) -> bool {
        let SecretEvent::MountChanged(namespace, path) = event else {
            return false;
        };

        namespace == self.context.namespace() && self.acl.allows_any_under(path.as_str())
    }

    /// Returns the event for a change, if the subscriber requested it and may receive it. The event
    /// names, and is authorized on, the path that the secret's mount has now.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn notification(
        &self,
        change: &SecretChange,
    ) -> Result<Option<Notification>, RequestError> {
        if change.namespace != self.context.namespace().id() {
            return Ok(None);
        }

        let mount = mount_for_id(self.context, change.mount)?;
        Ok(mount.and_then(|mount| self.notification_in(mount, change)))
    }

    fn notification_in(&self, mount: SharedMount, change: &SecretChange) -> Option<Notification> {
        let kind = EventType::for_change(Backend::for_mount(&mount)?, change)?;
        let path = |prefix: &str| join(&[mount.path.as_str(), prefix, change.name.as_str()]);
        let read_path = path(kind.read_prefix);
        if !matches_glob(&self.pattern, kind.name) || !self.acl.allows_event(&read_path, kind.name)
        {
            return None;
        }

        let (_, operation) = kind.name.split_once('/')?;
        let mut metadata = vec![
            ("modified", "true".to_owned()),
            ("operation", operation.to_owned()),
            ("path", path(kind.endpoint_prefix)),
        ];
        if kind.has_data {
            metadata.push(("data_path", read_path));
        }
        if kind.read_prefix == "data" {
            metadata.push(("current_version", change.latest_version.to_string()));
        }

        let versions_field = match kind.endpoint_prefix {
            "delete" => Some("deleted_versions"),
            "undelete" => Some("undeleted_versions"),
            "destroy" => Some("destroyed_versions"),
            _ => None,
        };
        let versions = |field| (field, serde_json::json!(change.versions).to_string());
        metadata.extend(versions_field.map(versions));

        Some(Notification {
            event_type: kind.name,
            mount,
            metadata,
        })
    }
}
