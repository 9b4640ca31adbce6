//! Applies environment variables, which override the configuration files.

use std::path::PathBuf;

use tenure_edge::config::{
    ApiUrl, ConfigError, Configured, Environment, HostPort, LogFormat, LogLevel, NodeName, Origin,
    expand_address_templates,
};

use super::defaults;
use super::keys::{VARIABLES, Variable};
use super::read::Draft;
use super::registration::object_name;

pub(super) fn apply(env: &Environment, draft: &mut Draft) -> Result<(), ConfigError> {
    let api = |text: &str| ApiUrl::parse(&expand_address_templates(text)?);
    let cluster = |text: &str| {
        HostPort::parse(
            &expand_address_templates(text)?,
            Some(defaults::CLUSTER_PORT),
        )
    };
    let path = |text: &str| Ok(PathBuf::from(text));
    for Variable { name, key } in VARIABLES {
        let Some((variable, text)) = env.get(name) else {
            continue;
        };
        let origin = Origin::Environment(variable);
        let set = match *name {
            "API_ADDR" => set(&mut draft.api_addr, api(text), &origin),
            "CLUSTER_ADDR" => set(&mut draft.cluster_addr, cluster(text), &origin),
            "LOG_LEVEL" => set(&mut draft.log_level, LogLevel::parse(text), &origin),
            "LOG_FORMAT" => set(&mut draft.log_format, LogFormat::parse(text), &origin),
            "RAFT_NODE_ID" => set(&mut draft.node_id_env, NodeName::parse(text), &origin),
            "RAFT_PATH" => set(&mut draft.path_env, path(text), &origin),
            "K8S_NAMESPACE" => draft.registration.as_mut().map_or(Ok(()), |stanza| {
                set(&mut stanza.namespace, object_name(text), &origin)
            }),
            "K8S_POD_NAME" => draft.registration.as_mut().map_or(Ok(()), |stanza| {
                set(&mut stanza.pod_name, object_name(text), &origin)
            }),
            _ => Err("this variable is documented but not implemented".to_owned()),
        };
        set.map_err(|problem| ConfigError::Key {
            origin,
            key: (*key).to_owned(),
            problem,
        })?;
    }
    Ok(())
}

fn set<T>(
    slot: &mut Option<Configured<T>>,
    value: Result<T, String>,
    origin: &Origin,
) -> Result<(), String> {
    let origin = origin.clone();
    *slot = Some(Configured {
        value: value?,
        origin,
    });
    Ok(())
}
