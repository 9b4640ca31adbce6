//! Applies environment variables, which override the configuration files.

use std::path::PathBuf;

use tenure_edge::config::{
    ConfigError, Configured, Environment, LogFormat, LogLevel, NodeName, Origin,
    expand_address_templates, parse_bool,
};

use super::keys::{VARIABLES, Variable};
use super::read::Draft;
use super::registration::object_name;
use super::{SealStanza, seal, seal_variables};

pub(super) fn apply(env: &Environment, draft: &mut Draft) -> Result<(), ConfigError> {
    apply_variables(VARIABLES.iter(), env, draft)?;

    let kinds: Vec<_> = [&draft.seal.enabled, &draft.seal.disabled]
        .into_iter()
        .flatten()
        .map(SealStanza::kind)
        .collect();
    seal_variables::warn_about_unused(&kinds, env, &mut draft.warnings);
    Ok(())
}

/// Applies only the variables whose names start with `prefix`, such as `LOG_`.
pub(super) fn apply_prefixed(
    prefix: &str,
    env: &Environment,
    draft: &mut Draft,
) -> Result<(), ConfigError> {
    let variables = VARIABLES
        .iter()
        .filter(|variable| variable.name.starts_with(prefix));
    apply_variables(variables, env, draft)
}

pub(super) fn apply_seal_type(env: &Environment, draft: &mut Draft) -> Result<(), ConfigError> {
    let variables = VARIABLES
        .iter()
        .filter(|variable| variable.name == "SEAL_TYPE");
    apply_variables(variables, env, draft)
}

fn apply_variables(
    variables: impl Iterator<Item = &'static Variable>,
    env: &Environment,
    draft: &mut Draft,
) -> Result<(), ConfigError> {
    let path = |text: &str| Ok(PathBuf::from(text));

    for Variable { name, key } in variables {
        let Some((variable, text)) = env.get(name) else {
            continue;
        };

        let origin = Origin::Environment(variable);
        let result = match *name {
            "API_ADDR" => apply_override(
                &mut draft.addresses.api_addr,
                expand_address_templates(text),
                &origin,
            ),
            "CLUSTER_ADDR" => apply_override(
                &mut draft.addresses.cluster_addr,
                expand_address_templates(text),
                &origin,
            ),
            "LOG_LEVEL" => apply_override(&mut draft.log_level, LogLevel::parse(text), &origin),
            "LOG_FORMAT" => apply_override(&mut draft.log_format, LogFormat::parse(text), &origin),
            "RAFT_NODE_ID" => apply_override(
                &mut draft.storage_env.node_id,
                NodeName::parse(text),
                &origin,
            ),
            "RAFT_PATH" => apply_override(&mut draft.storage_env.path, path(text), &origin),
            "RAFT_RETRY_JOIN_AS_NON_VOTER" => {
                apply_override(&mut draft.storage_env.non_voter, parse_bool(text), &origin)
            }
            "K8S_NAMESPACE" => draft.registration.as_mut().map_or(Ok(()), |stanza| {
                apply_override(&mut stanza.namespace, object_name(text), &origin)
            }),
            "K8S_POD_NAME" => draft.registration.as_mut().map_or(Ok(()), |stanza| {
                apply_override(&mut stanza.pod_name, object_name(text), &origin)
            }),
            "K8S_CLAIM" => apply_override(
                &mut draft.self_init.claim_name_env,
                object_name(text),
                &origin,
            ),
            "SEAL_TYPE" => {
                seal::select(text, origin, env, &mut draft.seal, &mut draft.warnings)?;
                continue;
            }
            _ => Err("this variable is documented but not implemented".to_owned()),
        };

        result.map_err(|problem| ConfigError::Key {
            origin,
            key: (*key).to_owned(),
            problem,
        })?;
    }

    Ok(())
}

fn apply_override<T>(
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
