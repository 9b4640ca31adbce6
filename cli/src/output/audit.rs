//! Output for audit devices.

use serde_json::{Map, Value, json};
use tenure_client::proto::AuditDevice;

use super::{Report, columns, or_na};

/// Builds the output of `audit list`.
pub(crate) fn audit_report(devices: &[AuditDevice], detailed: bool) -> Report<Map<String, Value>> {
    let document = devices.iter().map(|device| {
        let path = format!("{}/", device.path);
        let entry = json!({
            "type": device.r#type,
            "description": device.description,
            "options": device.options,
            "local": true,
            "path": path,
        });
        (path, entry)
    });
    let document: Map<_, _> = document.collect();

    let rows = devices.iter().map(|device| {
        let mut row = vec![
            format!("{}/", device.path),
            device.r#type.clone(),
            or_na(&device.description),
        ];
        if detailed {
            let options = device
                .options
                .iter()
                .map(|(name, value)| format!("{name}={value}"));
            row.push(or_na(&options.collect::<Vec<_>>().join(" ")));
        }
        row
    });
    let header = ["Path", "Type", "Description", "Options"];
    let headings = if detailed { &header[..] } else { &header[..3] };

    Report {
        table: columns(headings, &rows.collect::<Vec<_>>()),
        fields: document.clone(),
        document,
        warnings: Vec::new(),
    }
}
