//! `sys/plugins/reload/backend`, which Terraform's provider calls after it writes transit's
//! `cache-config`. Backends are built in and always use their stored settings, so a reload has
//! nothing to do, and the request is only validated.

use serde_json::json;
use tenure_core::{mount::mount_for_path, random, request_error::RequestError, types::Path};

use crate::{
    Comparison,
    backend::{Availability, Backend, Endpoint, Migration, MountKind, Reply, Verb},
    fields::{Field, FieldKind},
    request::Request,
    resource::Configuration,
};

const MOUNTS: Field = Field::new(
    "mounts",
    FieldKind::StringList,
    "Paths of existing mounts. Either this field or plugin is required.",
)
.compared_as(Comparison::PATH);
const PLUGIN: Field = Field::new("plugin", FieldKind::Text, "Name of a plugin.");
const SCOPE: Field = Field::new(
    "scope",
    FieldKind::Choice(&["global"]),
    "Accepted without effect: every node uses the same settings.",
);

/// The backend of `sys/plugins/reload`.
pub static BACKEND: Backend = Backend::new(
    "plugin-reload",
    MountKind::Secrets,
    Availability::AllNamespaces,
    Migration::BuiltIn,
    "Accepts Vault's request to reload plugins, which some tools send after they change a \
     setting. This backend is always mounted at sys/plugins/reload.",
    ENDPOINTS,
)
.with_configuration(Configuration::excluding(&["*"]));

const ENDPOINTS: &[Endpoint] = &[Endpoint {
    fields: &[MOUNTS, PLUGIN, SCOPE],
    ..Endpoint::new(
        Verb::Write,
        "backend",
        reload,
        "Validate the request and change nothing. Backends are built in, and their settings \
         take effect when they are written.",
    )
}];

fn reload(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let mounts = request.string_list(&MOUNTS)?.unwrap_or_default();
    if mounts.is_empty() == request.text(&PLUGIN)?.unwrap_or_default().is_empty() {
        return Err(RequestError::invalid("specify either plugin or mounts"));
    }

    for (index, path) in mounts.iter().enumerate() {
        // Vault also accepts an auth method as `sys/auth/<path>`.
        let path = path.trim_matches('/');
        let auth_path = path
            .strip_prefix("sys/")
            .filter(|path| path.starts_with("auth/"));
        let path = Path::parse(auth_path.unwrap_or(path))
            .map_err(|error| RequestError::argument(MOUNTS.name, error))?;
        if mount_for_path(request.context, &path)?.is_none() {
            let problem = format!("nothing is mounted at the path of item {}", index + 1);
            return Err(RequestError::argument(MOUNTS.name, problem));
        }
    }

    let id = hex::encode(random::array::<16>(request.random));
    Ok(Reply {
        warnings: vec!["no plugins were reloaded: Tenure's backends are built in".to_owned()],
        ..Reply::json(json!({ "reload_id": id }).to_string())
    })
}

#[cfg(test)]
mod tests {
    use crate::{secrets::transit, testing::*};

    #[test]
    fn only_existing_mounts_or_a_plugin_are_accepted() {
        let mut cluster = TestCluster::new(1);
        cluster.mount("t", &transit::BACKEND);
        for (request, is_accepted) in [
            (json!({"mounts": ["t/"]}), true),
            (
                json!({"mounts": "t,auth/token,sys/auth/token", "scope": "global"}),
                true,
            ),
            (json!({"plugin": "transit"}), true),
            (json!({"mounts": ["t", "other"]}), false),
            (json!({"mounts": "sys/auth/other"}), false),
            (json!({"mounts": "t", "plugin": "transit"}), false),
            (json!({"mounts": "t", "scope": "local"}), false),
            (json!({}), false),
        ] {
            let response = cluster.write("sys/plugins/reload/backend", request.clone());
            assert_eq!(response.is_ok(), is_accepted, "{request}");
        }
    }
}
