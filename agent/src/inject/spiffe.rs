//! Gives a pod's containers the agent's workload identity, if the pod names a SPIFFE role.

use serde_json::{Value, json};

use super::spec::Role;
use super::table;
use super::values::Annotations;

const DIRECTORY: &str = "/run/spiffe";
const SOCKET: &str = "/run/spiffe/api.sock";
const SOCKET_VARIABLE: &str = "SPIFFE_ENDPOINT_SOCKET";

/// Returns the mount of the volume for the socket and the files.
pub(super) fn mount(annotations: &Annotations<'_>) -> Option<Value> {
    annotations.non_empty(&table::SPIFFE_ROLE)?;
    Some(json!({ "name": "tenure-spiffe", "mountPath": DIRECTORY }))
}

/// Returns the agent's `spiffe` stanza. The init container only writes the files.
pub(super) fn stanza(annotations: &Annotations<'_>, container: Role) -> Option<Value> {
    let role = annotations.non_empty(&table::SPIFFE_ROLE)?;
    let mut stanza = json!({ "role": role, "directory": DIRECTORY });
    if container == Role::Sidecar {
        stanza["socket"] = SOCKET.into();
    }
    Some(stanza)
}

/// Sets the variable from which SPIFFE libraries take the socket, unless the container sets it.
pub(super) fn add_variable(container: &mut Value) {
    let mut environment = container["env"].as_array().cloned().unwrap_or_default();
    if environment
        .iter()
        .all(|item| item["name"] != SOCKET_VARIABLE)
    {
        environment.push(json!({ "name": SOCKET_VARIABLE, "value": format!("unix://{SOCKET}") }));
        container["env"] = environment.into();
    }
}

/// Adds the pod's containers to the agent's group, which may use the socket and read the key.
pub(super) fn join_agent_group(pod: &mut Value, annotations: &Annotations<'_>) {
    if !annotations.flag(&table::SET_SECURITY_CONTEXT) {
        return;
    }
    let context = &mut pod["spec"]["securityContext"];
    if context.is_object() || context.is_null() {
        let group = Value::from(annotations.count(&table::RUN_AS_GROUP));
        let mut groups = context["supplementalGroups"]
            .as_array()
            .cloned()
            .unwrap_or_default();
        if !groups.contains(&group) {
            groups.push(group);
        }
        context["supplementalGroups"] = groups.into();
    }
}
