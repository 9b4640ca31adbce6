//! Builds the agent's init container and sidecar, which differ in their configuration.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use json_patch::{Patch, PatchOperation};
use serde_json::{Value, json};

use super::account::{AccountToken, is_standard_token_dir};
use super::annotation::Annotation;
use super::secrets::SecretFile;
use super::spec::{HOME, Role, list};
use super::values::{AnnotationError, Annotations};
use super::{config, table};
use crate::limits::{CONTAINER_PATCH_DEPTH_MAX, CONTAINER_PATCH_STEPS_MAX};

/// Annotations that add a volume, with the volume's name and mount path.
const ANNOTATED_VOLUMES: [(&Annotation, &str, &str); 3] = [
    (&table::CONFIG_MAP, "vault-config", "/vault/configs"),
    (&table::EXTRA_SECRET, "extra-secrets", "/vault/custom"),
    (&table::TLS_SECRET, "vault-tls-secrets", "/vault/tls"),
];
/// Environment variables of IAM roles for service accounts and of EKS Pod Identity. `AWS_TOKEN_DIR`
/// identifies their tokens' mounts.
const AWS_VARIABLES: [&str; 6] = [
    "AWS_ROLE_ARN",
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_DEFAULT_REGION",
    "AWS_REGION",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];
const AWS_TOKEN_DIR: &str = "eks.amazonaws.com";

/// Returns the volumes that annotations add.
pub(super) fn volumes(annotations: &Annotations<'_>) -> Vec<Value> {
    let annotated_volumes = ANNOTATED_VOLUMES
        .iter()
        .filter_map(|(annotation, name, _)| {
            let source = annotations.non_empty(annotation)?;
            let volume = if annotation.name == table::CONFIG_MAP.name {
                json!({ "name": name, "configMap": { "name": source } })
            } else {
                json!({ "name": name, "secret": { "secretName": source } })
            };
            Some(volume)
        });
    annotated_volumes.collect()
}

/// Returns whether to inject a Kubernetes native sidecar, which is an init container that keeps
/// running. A job's pod needs one in order to finish, unless the job stops the agent itself.
pub(super) fn is_native_sidecar(pod: &Value, annotations: &Annotations<'_>) -> bool {
    if annotations.configured(&table::NATIVE_SIDECAR).is_some() {
        return annotations.flag(&table::NATIVE_SIDECAR);
    }
    let policy = pod["spec"]["restartPolicy"].as_str();
    matches!(policy, Some("Never" | "OnFailure")) && !annotations.flag(&table::ENABLE_QUIT)
}

/// Builds one agent container.
pub(super) fn agent(
    pod: &Value,
    annotations: &Annotations<'_>,
    files: &[SecretFile<'_>],
    secret_mounts: &[Value],
    token: Option<&AccountToken>,
    role: Role,
) -> Result<Value, AnnotationError> {
    let image = annotations.non_empty(&table::IMAGE).ok_or_else(|| {
        let problem = "is required unless the injector sets -vault-image; it must be an image that \
             runs `tenure`";
        annotations.error(&table::IMAGE, None, problem)
    })?;

    let mut mounts = vec![json!({ "name": role.home(), "mountPath": HOME })];
    mounts.extend(token.map(|token| token.mount.clone()));
    mounts.extend_from_slice(secret_mounts);
    for (annotation, name, dir) in ANNOTATED_VOLUMES {
        if annotations.non_empty(annotation).is_some() {
            mounts.push(json!({ "name": name, "mountPath": dir, "readOnly": true }));
        }
    }
    copy_volume_mounts(pod, annotations, &mut mounts)?;

    let mut environment = environment(annotations);
    let mut arguments = vec!["agent".to_owned()];
    if annotations.non_empty(&table::CONFIG_MAP).is_some() {
        let file = match role {
            Role::Init => "config-init.hcl",
            Role::Sidecar => "config.hcl",
        };
        arguments.push(format!("-config=/vault/configs/{file}"));
    } else {
        let config = config::generate(annotations, files, token, role)?.to_string();
        environment.push(json!({ "name": "VAULT_CONFIG", "value": STANDARD.encode(config) }));
    }
    if annotations.text(&table::AUTH_TYPE) == "aws" {
        copy_aws_settings(pod, &mut environment, &mut mounts);
    }

    let mut container = json!({
        "name": role.container(),
        "image": image,
        "args": arguments,
        "env": environment,
        "resources": resources(annotations),
        "volumeMounts": mounts,
    });
    if role == Role::Sidecar && is_native_sidecar(pod, annotations) {
        container["restartPolicy"] = "Always".into();
    }
    if annotations.flag(&table::SET_SECURITY_CONTEXT) {
        container["securityContext"] = security_context(pod, annotations)?;
    }
    if role == Role::Sidecar && annotations.flag(&table::REVOKE_ON_SHUTDOWN) {
        let after = format!("-after={}s", annotations.count(&table::REVOKE_GRACE));
        let command = ["/usr/local/bin/tenure", "token", "revoke", "-self", &after];
        container["lifecycle"] = json!({ "preStop": { "exec": { "command": command } } });
    }

    apply_json_patch(container, annotations, role)
}

/// Returns the container's environment. It also configures the CLI under `kubectl exec`.
fn environment(annotations: &Annotations<'_>) -> Vec<Value> {
    let from_pod = [
        ("NAMESPACE", "metadata.namespace"),
        ("HOST_IP", "status.hostIP"),
        ("POD_IP", "status.podIP"),
    ];
    let from_pod = from_pod.map(
        |(name, path)| json!({ "name": name, "valueFrom": { "fieldRef": { "fieldPath": path } } }),
    );
    let home = json!({ "name": "HOME", "value": HOME });

    let from_annotations = [
        ("VAULT_LOG_LEVEL", &table::LOG_LEVEL),
        ("VAULT_LOG_FORMAT", &table::LOG_FORMAT),
        ("VAULT_ADDR", &table::SERVICE),
        ("VAULT_NAMESPACE", &table::NAMESPACE),
        ("VAULT_CACERT", &table::CA_CERT),
        ("VAULT_CAPATH", &table::CA_KEY),
        ("VAULT_CLIENT_CERT", &table::CLIENT_CERT),
        ("VAULT_CLIENT_KEY", &table::CLIENT_KEY),
        ("VAULT_TLS_SERVER_NAME", &table::TLS_SERVER_NAME),
    ];
    let from_annotations = from_annotations
        .into_iter()
        .filter_map(|(name, annotation)| {
            Some(json!({ "name": name, "value": annotations.non_empty(annotation)? }))
        });

    let ca_certificate = annotations.non_empty(&table::CA_PEM).map(|text| {
        let pem = STANDARD
            .decode(text.trim())
            .ok()
            .and_then(|bytes| String::from_utf8(bytes).ok());
        json!({ "name": "VAULT_CACERT_BYTES", "value": pem.as_deref().unwrap_or(text) })
    });

    from_pod
        .into_iter()
        .chain([home])
        .chain(from_annotations)
        .chain(ca_certificate)
        .collect()
}

/// Copies another container's volume mounts, except its service account token.
fn copy_volume_mounts(
    pod: &Value,
    annotations: &Annotations<'_>,
    mounts: &mut Vec<Value>,
) -> Result<(), AnnotationError> {
    let Some(name) = annotations.non_empty(&table::COPY_VOLUME_MOUNTS) else {
        return Ok(());
    };

    let mut all = list(pod, "containers")
        .iter()
        .chain(list(pod, "initContainers"));
    let Some(source_container) = all.find(|item| item["name"] == name) else {
        let problem = format!("the pod has no container {name:?}");
        return Err(annotations.error(&table::COPY_VOLUME_MOUNTS, None, problem));
    };

    for mount in source_container["volumeMounts"]
        .as_array()
        .into_iter()
        .flatten()
    {
        let path = mount["mountPath"].as_str().unwrap_or_default();
        if !is_standard_token_dir(path) {
            add_mount(mounts, mount);
        }
    }

    Ok(())
}

/// Adds a mount unless its path is taken, because Kubernetes rejects duplicate paths.
fn add_mount(mounts: &mut Vec<Value>, mount: &Value) {
    if !mounts
        .iter()
        .any(|existing| existing["mountPath"] == mount["mountPath"])
    {
        mounts.push(mount.clone());
    }
}

/// Copies the pod's settings for IAM roles for service accounts, which the AWS login uses.
fn copy_aws_settings(pod: &Value, environment: &mut Vec<Value>, mounts: &mut Vec<Value>) {
    let container_items = |name: &'static str| {
        let containers = list(pod, "containers").iter();
        containers.flat_map(move |item| item[name].as_array().into_iter().flatten())
    };
    for name in AWS_VARIABLES {
        environment.extend(
            container_items("env")
                .find(|item| item["name"] == name)
                .cloned(),
        );
    }
    let is_aws = |mount: &&Value| {
        let path = mount["mountPath"].as_str();
        path.is_some_and(|path| path.contains(AWS_TOKEN_DIR))
    };
    for mount in container_items("volumeMounts").filter(is_aws) {
        add_mount(mounts, mount);
    }
}

fn resources(annotations: &Annotations<'_>) -> Value {
    let quantities = |all: [(&str, &Annotation); 3]| -> Value {
        let chosen = all.into_iter().filter_map(|(name, annotation)| {
            Some((
                name.to_owned(),
                Value::from(annotations.non_empty(annotation)?),
            ))
        });
        Value::Object(chosen.collect())
    };

    json!({
        "requests": quantities([
            ("cpu", &table::REQUESTS_CPU),
            ("memory", &table::REQUESTS_MEM),
            ("ephemeral-storage", &table::REQUESTS_EPHEMERAL),
        ]),
        "limits": quantities([
            ("cpu", &table::LIMITS_CPU),
            ("memory", &table::LIMITS_MEM),
            ("ephemeral-storage", &table::LIMITS_EPHEMERAL),
        ]),
    })
}

/// Returns a security context that meets the "restricted" Pod Security Standard.
fn security_context(pod: &Value, annotations: &Annotations<'_>) -> Result<Value, AnnotationError> {
    let mut user = u64::from(annotations.count(&table::RUN_AS_USER));
    if annotations.flag(&table::RUN_AS_SAME_USER) {
        let run_as_user = |context: &Value| context["securityContext"]["runAsUser"].as_u64();
        let first = list(pod, "containers").first();
        let app_user = first
            .and_then(run_as_user)
            .or_else(|| run_as_user(&pod["spec"]));
        user = app_user.filter(|user| *user != 0).ok_or_else(|| {
            let problem = "requires the pod's first container to have a non-root runAsUser";
            annotations.error(&table::RUN_AS_SAME_USER, None, problem)
        })?;
    }

    Ok(json!({
        "runAsUser": user,
        "runAsGroup": annotations.count(&table::RUN_AS_GROUP),
        "runAsNonRoot": user != 0,
        "readOnlyRootFilesystem": true,
        "allowPrivilegeEscalation": false,
        "capabilities": { "drop": ["ALL"] },
        "seccompProfile": { "type": "RuntimeDefault" },
    }))
}

/// Applies the pod's JSON patch to the container. `copy` and `move` are rejected and path depth is
/// limited, because otherwise a short patch could produce a huge container.
fn apply_json_patch(
    mut container: Value,
    annotations: &Annotations<'_>,
    role: Role,
) -> Result<Value, AnnotationError> {
    let annotation = match role {
        Role::Init => &table::INIT_JSON_PATCH,
        Role::Sidecar => &table::JSON_PATCH,
    };
    let Some(text) = annotations.non_empty(annotation) else {
        return Ok(container);
    };

    let reject = |problem: String| annotations.error(annotation, None, problem);
    let patch: Patch = serde_json::from_str(text)
        .map_err(|error| reject(format!("is not a valid JSON patch: {error}")))?;

    let is_bounded = |step: &PatchOperation| match step {
        PatchOperation::Copy(_) | PatchOperation::Move(_) => false,
        _ => step.path().count() <= CONTAINER_PATCH_DEPTH_MAX,
    };
    if patch.len() > CONTAINER_PATCH_STEPS_MAX || !patch.iter().all(is_bounded) {
        let problem = format!(
            "must have at most {CONTAINER_PATCH_STEPS_MAX} operations, each one of add, \
             replace, remove or test, with paths of at most {CONTAINER_PATCH_DEPTH_MAX} \
             segments"
        );
        return Err(reject(problem));
    }

    json_patch::patch(&mut container, &patch).map_err(|error| reject(error.to_string()))?;
    Ok(container)
}
