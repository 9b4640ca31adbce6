//! Output for an MFA enrollment, and for a login that needs a second factor.

use serde_json::{Map, Value, json};
use tenure_client::{MfaMethod, MfaRequirement};

use super::{Envelope, Report, columns, escape_controls, key_values, or_na, qr_code};

/// Builds the output of `mfa enroll` from the response's `url` and `barcode`.
pub(crate) fn enrollment_report(
    data: Value,
    owner: Option<String>,
    warnings: Vec<String>,
    request_id: Option<String>,
    is_terminal: bool,
) -> Report<Envelope<Value, ()>> {
    let url = data["url"].as_str().unwrap_or_default();
    let heading = owner.map_or_else(String::new, |owner| format!("Enrolled {owner}.\n"));
    let table = format!(
        "{heading}Add this secret to an authenticator app now. It cannot be displayed again.\n\n{}\n{}\n",
        qr_code::render(url, is_terminal).unwrap_or_default(),
        escape_controls(url),
    );

    Report {
        table,
        fields: data.as_object().cloned().unwrap_or_default(),
        document: Envelope::data(data)
            .with_ttl_and_warnings(0, &warnings)
            .with_request_id(request_id),
        warnings,
    }
}

/// Builds the output of a login that awaits its codes.
pub(crate) fn requirement_report(requirement: &MfaRequirement) -> Report<Envelope<(), Value>> {
    let mut constraints = Map::new();
    let mut rows = Vec::new();
    for (name, methods) in &requirement.constraints {
        let any = Vec::from_iter(methods.iter().map(method_json));
        constraints.insert(name.clone(), json!({"any": any}));
        rows.extend(methods.iter().map(|method| method_row(name, method)));
    }

    let id = requirement.request_id.expose();
    let tables = [
        key_values(&[("mfa_request_id".to_owned(), id.to_owned())]),
        columns(
            &["Enforcement", "Method ID", "Method Name", "Enrolled"],
            &rows,
        ),
    ];
    let fields = Map::from_iter([
        ("mfa_request_id".to_owned(), json!(id)),
        ("mfa_constraints".to_owned(), json!(constraints)),
    ]);

    Report {
        table: tables.join("\n"),
        document: Envelope::auth(json!({"client_token": "", "mfa_requirement": fields}), &[]),
        fields,
        warnings: Vec::new(),
    }
}

fn method_row(enforcement: &str, method: &MfaMethod) -> Vec<String> {
    vec![
        enforcement.to_owned(),
        method.id.clone(),
        or_na(&method.name),
        method.is_enrolled.to_string(),
    ]
}

/// Returns a method as the HTTP API does.
fn method_json(method: &MfaMethod) -> Value {
    let mut fields =
        json!({"type": method.kind, "id": method.id, "uses_passcode": method.uses_passcode});
    if !method.name.is_empty() {
        fields["name"] = json!(method.name);
    }
    if !method.is_enrolled {
        fields["not_enrolled"] = json!(true);
    }

    fields
}
