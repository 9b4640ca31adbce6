//! Output for lists of mounts.

use serde_json::{Map, Value, json};
use tenure_backends::system::render;
use tenure_client::proto;

use super::{Report, columns, or_na, plain};
use crate::duration;

/// Builds the output of `secrets list` and `auth list`.
pub(crate) fn mounts_report(
    mounts: &[proto::MountInfo],
    detailed: bool,
    server_version: Option<&str>,
) -> Report<Map<String, Value>> {
    let document: Map<_, _> = mounts
        .iter()
        .map(|mount| (name(mount), entry(mount, server_version)))
        .collect();

    let rows: Vec<_> = mounts
        .iter()
        .map(|mount| mount_cells(mount, detailed))
        .collect();
    let header: Vec<_> = rows
        .first()
        .into_iter()
        .flatten()
        .map(|(title, _)| *title)
        .collect();
    let rows = rows
        .into_iter()
        .map(|row| row.into_iter().map(|(_, cell)| cell).collect());

    Report {
        table: columns(&header, &rows.collect::<Vec<_>>()),
        fields: document.clone(),
        document,
        warnings: Vec::new(),
    }
}

/// Returns the mount's path, without the prefix of auth methods.
fn name(mount: &proto::MountInfo) -> String {
    mount
        .path
        .strip_prefix("auth/")
        .unwrap_or(&mount.path)
        .to_owned()
}

/// Returns the mount's JSON. Unlike the HTTP API, the CLI shows the type and version in effect.
fn entry(mount: &proto::MountInfo, server_version: Option<&str>) -> Value {
    let effective = proto::MountInfo {
        type_alias: String::new(),
        default_version: false,
        ..mount.clone()
    };

    render::mount(&effective, server_version)
}

/// Returns the mount's default and maximum TTL in seconds. 0 means the system setting.
fn ttls(mount: &proto::MountInfo) -> [i64; 2] {
    let config = mount.config.unwrap_or_default();
    let ttls = [config.default_lease_ttl, config.max_lease_ttl];
    ttls.map(|ttl| ttl.map_or(0, |ttl| ttl.seconds))
}

/// Returns the token type of an auth method, or `None` if the mount has none.
fn token_type(mount: &proto::MountInfo) -> Option<&'static str> {
    let kind = mount.config.unwrap_or_default().token_type;
    (kind != i32::from(proto::RoleTokenType::Unspecified)).then(|| render::token_type(kind))
}

/// Returns the table cells of a mount, with their column titles.
fn mount_cells(mount: &proto::MountInfo, detailed: bool) -> Vec<(&'static str, String)> {
    let ttl = |seconds| match seconds {
        0 => "system".to_owned(),
        seconds => duration::format_seconds(seconds),
    };

    let mut cells = vec![
        ("Path", name(mount)),
        ("Type", mount.r#type.clone()),
        ("Accessor", mount.accessor.clone()),
    ];
    if detailed {
        let [default, max] = ttls(mount);
        cells.extend([("Default TTL", ttl(default)), ("Max TTL", ttl(max))]);
        cells.extend(token_type(mount).map(|kind| ("Token Type", kind.to_owned())));
        cells.push(("Options", plain(&json!(mount.options))));
    }
    cells.push(("Description", or_na(&mount.description)));
    if detailed {
        cells.push(("UUID", mount.uuid.clone()));
        cells.push(("Local", mount.local.to_string()));
        cells.push(("Seal Wrap", mount.seal_wrap.to_string()));
    }

    cells
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_shows_the_fields_that_are_audited_in_plaintext() {
        let mount = proto::MountInfo {
            path: "auth/approle/".into(),
            audit_non_hmac_request_keys: vec!["role_id".into()],
            ..Default::default()
        };

        let report = mounts_report(&[mount], false, None);

        let config = &report.document["approle/"]["config"];
        assert_eq!(config["audit_non_hmac_request_keys"], json!(["role_id"]));
    }
}
