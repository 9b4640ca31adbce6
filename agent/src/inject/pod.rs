//! Adds the agent's volumes, mounts, init container and sidecar to a pod. The input may be
//! arbitrary JSON.

use serde_json::{Value, json};

use super::annotation::PREFIXES;
use super::secrets::{self, SecretFile};
use super::spec::{Role, list};
use super::values::{AnnotationError, Annotations};
use super::{account, container, spiffe, table};

/// Returns whether the fields that injection modifies have the expected types.
fn is_pod(pod: &Value) -> bool {
    let is_list = |name: &str| match &pod["spec"][name] {
        Value::Null => true,
        Value::Array(items) => items.iter().all(Value::is_object),
        _ => false,
    };
    pod["spec"].is_object()
        && ["volumes", "containers", "initContainers"]
            .into_iter()
            .all(is_list)
}

/// Returns a copy of the pod with the agent injected.
pub(super) fn inject(
    pod: &Value,
    annotations: &Annotations<'_>,
    warnings: &mut Vec<String>,
) -> Result<Value, AnnotationError> {
    if !is_pod(pod) {
        return Err(annotations.error(&table::INJECT, None, "the object is not a valid pod"));
    }

    let files = secrets::read(annotations, warnings)?;
    warnings.extend(super::config::unused_role_warning(annotations));
    let roles = roles(annotations)?;
    let account = account::find(pod, annotations)?;
    let mut secret_mounts = secret_mounts(annotations, &files)?;
    let mut patched = pod.clone();

    let mut has_socket = false;
    if let Some(mount) = spiffe::mount(annotations) {
        if secret_mounts
            .iter()
            .any(|other| other["mountPath"] == mount["mountPath"])
        {
            let problem = format!("spiffe-role reserves the directory {}", mount["mountPath"]);
            return Err(annotations.error(&table::SECRET_VOLUME_PATH, None, problem));
        }
        secret_mounts.push(mount);
        spiffe::join_agent_group(&mut patched, annotations);
        has_socket = roles.contains(&Role::Sidecar);
    }
    let sidecar_starts_first =
        container::is_native_sidecar(pod, annotations) && annotations.flag(&table::INIT_FIRST);

    let mut volumes: Vec<Value> = roles
        .iter()
        .map(|role| in_memory_volume(role.home()))
        .collect();
    volumes.extend(secret_mounts.iter().map(|mount| {
        let name = mount["name"].as_str().unwrap_or_default();
        in_memory_volume(name)
    }));
    volumes.extend(container::volumes(annotations));
    volumes.extend(account.as_ref().and_then(|token| token.volume.clone()));

    for volume in &volumes {
        if list(pod, "volumes")
            .iter()
            .any(|container| container["name"] == volume["name"])
        {
            let problem = format!("the pod already has a volume named {}", volume["name"]);
            return Err(annotations.error(&table::INJECT, None, problem));
        }
    }
    append(&mut patched, "volumes", volumes);

    let target = target_containers(pod, annotations)?;
    for (kind, targets) in [("containers", Some(&target)), ("initContainers", None)] {
        let containers = patched["spec"].get_mut(kind).and_then(Value::as_array_mut);
        let Some(containers) = containers else {
            continue;
        };
        for container in containers {
            let name = container["name"].as_str().unwrap_or_default();
            if targets.is_none_or(|targets| targets.iter().any(|target| target == name)) {
                add_secret_mounts(container, &secret_mounts, annotations)?;
                // An init container would wait forever for a sidecar that starts after it.
                let keeps_running = kind == "containers" || container["restartPolicy"] == "Always";
                if has_socket && (keeps_running || sidecar_starts_first) {
                    spiffe::add_variable(container);
                }
            }
        }
    }

    // A native sidecar is an init container that keeps running.
    let mut agent_init_containers: Vec<Value> = Vec::new();
    for role in roles {
        let agent = container::agent(
            pod,
            annotations,
            &files,
            &secret_mounts,
            account.as_ref(),
            role,
        )?;
        if role == Role::Init || container::is_native_sidecar(pod, annotations) {
            agent_init_containers.push(agent)
        } else {
            append(&mut patched, "containers", vec![agent])
        }
    }

    if !agent_init_containers.is_empty() {
        let existing = list(&patched, "initContainers");
        let init_containers = if annotations.flag(&table::INIT_FIRST) {
            [agent_init_containers.as_slice(), existing].concat()
        } else {
            [existing, agent_init_containers.as_slice()].concat()
        };
        patched["spec"]["initContainers"] = init_containers.into();
    }

    share_processes(&mut patched, annotations)?;
    patched["metadata"]["annotations"][format!("{}{}", PREFIXES[0], table::STATUS.name)] =
        "injected".into();
    Ok(patched)
}

fn append(pod: &mut Value, name: &str, values: Vec<Value>) {
    let mut items = list(pod, name).to_vec();
    items.extend(values);
    pod["spec"][name] = items.into();
}

fn in_memory_volume(name: &str) -> Value {
    json!({ "name": name, "emptyDir": { "medium": "Memory" } })
}

/// Returns the agent containers to add.
fn roles(annotations: &Annotations<'_>) -> Result<Vec<Role>, AnnotationError> {
    let init_only = annotations.flag(&table::PRE_POPULATE_ONLY);
    match (annotations.flag(&table::PRE_POPULATE), init_only) {
        (true, true) => Ok(vec![Role::Init]),
        (true, false) => Ok(vec![Role::Init, Role::Sidecar]),
        (false, false) => Ok(vec![Role::Sidecar]),
        (false, true) => {
            let problem = "cannot be true when agent-pre-populate is false";
            Err(annotations.error(&table::PRE_POPULATE_ONLY, None, problem))
        }
    }
}

/// Returns one volume mount per secrets directory.
fn secret_mounts(
    annotations: &Annotations<'_>,
    files: &[SecretFile<'_>],
) -> Result<Vec<Value>, AnnotationError> {
    let default_dir = secrets::volume_path(annotations, None)?;
    let mut dirs = vec![default_dir];
    for file in files {
        if !dirs.contains(&file.dir) {
            dirs.push(file.dir);
        }
    }
    let mounts = dirs.iter().enumerate().map(|(index, dir)| {
        let name = match index {
            0 => "vault-secrets".to_owned(),
            _ => format!("vault-secrets-custom-{}", index - 1),
        };
        json!({ "name": name, "mountPath": dir })
    });
    Ok(mounts.collect())
}

/// Returns the names of the containers that mount the secrets.
fn target_containers(
    pod: &Value,
    annotations: &Annotations<'_>,
) -> Result<Vec<String>, AnnotationError> {
    let container_names: Vec<&str> = list(pod, "containers")
        .iter()
        .filter_map(|container| container["name"].as_str())
        .collect();
    let Some(chosen) = annotations.configured(&table::INJECT_CONTAINERS) else {
        return Ok(container_names.into_iter().map(str::to_owned).collect());
    };
    let chosen: Vec<&str> = chosen
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
        .collect();
    match chosen.iter().find(|name| !container_names.contains(name)) {
        None => Ok(chosen.into_iter().map(str::to_owned).collect()),
        Some(unknown) => {
            let problem = format!("the pod has no container {unknown:?}");
            Err(annotations.error(&table::INJECT_CONTAINERS, None, problem))
        }
    }
}

/// Adds the secret mounts to a container.
fn add_secret_mounts(
    container: &mut Value,
    mounts: &[Value],
    annotations: &Annotations<'_>,
) -> Result<(), AnnotationError> {
    let mut volume_mounts = container["volumeMounts"]
        .as_array()
        .cloned()
        .unwrap_or_default();

    for mount in mounts {
        if volume_mounts
            .iter()
            .any(|other| other["mountPath"] == mount["mountPath"])
        {
            let problem = format!(
                "container {} already has a volume mounted at {}",
                container["name"], mount["mountPath"]
            );
            return Err(annotations.error(&table::SECRET_VOLUME_PATH, None, problem));
        }
        volume_mounts.push(mount.clone());
    }

    container["volumeMounts"] = volume_mounts.into();
    Ok(())
}

fn share_processes(pod: &mut Value, annotations: &Annotations<'_>) -> Result<(), AnnotationError> {
    if annotations.non_empty(&table::SHARE_PROCESSES).is_none() {
        return Ok(());
    }
    let share = annotations.flag(&table::SHARE_PROCESSES);
    let pod_setting = &mut pod["spec"]["shareProcessNamespace"];
    if share && *pod_setting == false {
        let problem = "conflicts with shareProcessNamespace: false in the pod spec";
        return Err(annotations.error(&table::SHARE_PROCESSES, None, problem));
    }
    *pod_setting = share.into();
    Ok(())
}
