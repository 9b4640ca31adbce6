//! The `service_registration` stanza. A stanza that cannot take effect produces a warning instead
//! of an error, because the server works without it.

use tenure_edge::config::{ConfigError, Configured, Origin, Section, as_string};

use super::keys;

/// `service_registration "kubernetes"`: the pod that this node labels.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodRegistration {
    /// `namespace`.
    pub namespace: String,
    /// `pod_name`.
    pub pod_name: String,
}

/// The stanza before environment variables are applied.
#[derive(Debug)]
pub(super) struct Draft {
    origin: Origin,
    pub namespace: Option<Configured<String>>,
    pub pod_name: Option<Configured<String>>,
}

/// Reads a `service_registration` stanza. Returns `None` for a type other than `kubernetes`.
pub(super) fn read(
    kind: &str,
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<Option<Draft>, ConfigError> {
    let origin = section.origin();
    if kind != "kubernetes" {
        warnings.push(format!(
            "{origin}: service_registration {kind:?}: ignored: only \"kubernetes\" is supported"
        ));
        return Ok(None);
    }
    let mut section = section.with_table(&keys::SERVICE_REGISTRATION);
    let namespace = section.parse("namespace", |value| object_name(&as_string(value)?))?;
    let pod_name = section.parse("pod_name", |value| object_name(&as_string(value)?))?;
    section.finish(warnings)?;
    Ok(Some(Draft {
        origin,
        namespace,
        pod_name,
    }))
}

/// Validates the name of a namespace or pod, which becomes part of a URL.
pub(super) fn object_name(name: &str) -> Result<String, String> {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let is_allowed = |c: char| is_alphanumeric(c) || c == '-' || c == '.';
    if name.starts_with(is_alphanumeric) && name.chars().all(is_allowed) {
        Ok(name.to_owned())
    } else {
        Err(format!(
            "{name:?} is not a Kubernetes name; use lowercase letters, digits, '-' and '.'"
        ))
    }
}

impl Draft {
    /// Returns the pod to label, or warns if the stanza does not identify one.
    pub fn build(self, warnings: &mut Vec<String>) -> Option<PodRegistration> {
        let (key, variable) = match (self.namespace, self.pod_name) {
            (Some(namespace), Some(pod_name)) => {
                return Some(PodRegistration {
                    namespace: namespace.value,
                    pod_name: pod_name.value,
                });
            }
            (None, _) => ("namespace", "TENURE_K8S_NAMESPACE"),
            (_, None) => ("pod_name", "TENURE_K8S_POD_NAME"),
        };
        warnings.push(format!(
            "{}: service_registration \"kubernetes\": ignored: the pod is unknown; set {key} or \
             {variable}",
            self.origin
        ));
        None
    }
}
