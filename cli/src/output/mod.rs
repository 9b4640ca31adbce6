//! Prints command results as a table, JSON, YAML or a single field.

mod audit;
mod auth;
mod envelope;
mod exact_json;
mod lease;
mod lines;
mod mfa;
mod mount;
mod namespace;
mod policy;
mod qr_code;
mod quota;
mod raw;
mod role;
mod secret;
mod table;
mod token;
mod wrapped;

use clap::{
    Args, ValueEnum,
    builder::{PossibleValue, PossibleValuesParser, TypedValueParser},
};
use serde::Serialize;
use serde_json::Value;
use zeroize::Zeroizing;

pub(crate) use self::{
    audit::audit_report,
    auth::auth_report,
    envelope::Envelope,
    exact_json::{ExactJson, Fields},
    lease::{granted_report, lease_count_report, lease_report, leases_report},
    lines::{LineArgs, show_line},
    mfa::{enrollment_report, requirement_report},
    mount::mounts_report,
    namespace::{namespace_label, namespace_report, namespaces_report},
    policy::{capabilities_report, explained_report, names_report, policy_report},
    quota::{lease_quotas_report, quota_config_report, rate_limits_report},
    role::{role_report, tokens_report, tree_report},
    secret::{data_report, detailed_keys_report, keys_report, kv_report, leased_report},
    table::{columns, escape_controls, key_values, or_na},
    token::token_report,
    wrapped::wrapped_report,
};
use crate::{console::Console, env::Env, failure::Failure};

/// An output format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Format {
    /// Human-readable text
    #[value(alias = "pretty")]
    Table,
    /// JSON with the same fields as Vault's API
    Json,
    /// YAML with the same fields as JSON
    Yaml,
    /// A `.env` file. Only `kv get` accepts and prints it.
    #[value(skip)]
    Env,
}

impl Format {
    /// Makes a command's `-format` flag also accept `env`.
    pub(crate) fn allow_env(flag: clap::Arg) -> clap::Arg {
        let usual = Self::value_variants()
            .iter()
            .filter_map(Self::to_possible_value);
        let env = PossibleValue::new("env").help("The secret's fields as a .env file");
        let parser = PossibleValuesParser::new(usual.chain([env]));

        flag.help("Output format. Default: table. Environment, except for env: TENURE_FORMAT or VAULT_FORMAT")
            .value_parser(parser.map(|name| Self::from_str(&name, true).unwrap_or(Self::Env)))
    }
}

/// Output flags, shared by every command that prints a response.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Output")]
pub(crate) struct OutputArgs {
    /// Output format. Default: table. Environment: TENURE_FORMAT or VAULT_FORMAT
    #[arg(long, value_enum, value_name = "FORMAT", ignore_case = true)]
    pub(crate) format: Option<Format>,

    /// Print only the value of this field. A newline is added only on a terminal
    #[arg(long, value_name = "NAME")]
    pub(crate) field: Option<String>,
}

impl OutputArgs {
    /// Returns the format from the flag, the environment or the default.
    pub(crate) fn format(&self, env: &Env) -> Result<Format, Failure> {
        if let Some(format) = self.format {
            return Ok(format);
        }
        let Some(name) = env.setting("FORMAT") else {
            return Ok(Format::Table);
        };
        Format::from_str(&name, true).map_err(|_| {
            Failure::local(format!(
                "Error: invalid format {name:?} in TENURE_FORMAT or VAULT_FORMAT: must be \
                 table, json or yaml"
            ))
        })
    }

    /// Fails if [`Self::show`] would reject the format or the field for a report like this one.
    pub(crate) fn check<D: Serialize>(&self, sample: &Report<D>, env: &Env) -> Result<(), Failure> {
        self.render(sample, self.format(env)?, false).map(drop)
    }

    /// Prints a report whose `keys` fields cannot be read again. If `-field` selects none of them,
    /// it prints the whole report, because the keys would be lost.
    pub(crate) fn show_with_keys<D: Serialize>(
        &self,
        report: &Report<D>,
        keys: &[&str],
        env: &Env,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let text = self.render_with_keys(report, keys, env, console)?;
        console.print(&text)
    }

    /// Returns the text that [`Self::show_with_keys`] prints to standard output.
    pub(crate) fn render_with_keys<D: Serialize>(
        &self,
        report: &Report<D>,
        keys: &[&str],
        env: &Env,
        console: &mut Console,
    ) -> Result<Zeroizing<String>, Failure> {
        let mut output = self.clone();
        if output
            .field
            .take_if(|name| !keys.contains(&name.as_str()))
            .is_some()
        {
            console
                .error("WARNING! -field is ignored, because the new keys are returned only once.");
        }

        output.warn_and_render(report, env, console)
    }

    /// Prints a report in the selected format.
    pub(crate) fn show<D: Serialize, F: FieldLookup>(
        &self,
        report: &Report<D, F>,
        env: &Env,
        console: &mut Console,
    ) -> Result<(), Failure> {
        let text = self.warn_and_render(report, env, console)?;
        console.print(&text)
    }

    fn warn_and_render<D: Serialize, F: FieldLookup>(
        &self,
        report: &Report<D, F>,
        env: &Env,
        console: &mut Console,
    ) -> Result<Zeroizing<String>, Failure> {
        let format = self.format(env)?;
        // JSON and YAML documents include the warnings.
        if format == Format::Table || self.field.is_some() {
            print_warnings(&report.warnings, console);
        }
        self.render(report, format, console.is_terminal())
    }

    /// Prints a response that has no data: the `success` line, or in JSON and YAML the response's
    /// warnings, if it has any.
    pub(crate) fn show_success(
        &self,
        success: &str,
        warnings: &[String],
        env: &Env,
        console: &mut Console,
    ) -> Result<(), Failure> {
        if warnings.is_empty() || self.field.is_some() || self.format(env)? == Format::Table {
            for warning in warnings {
                console.error(&format!("WARNING! {warning}"));
            }
            return console.line(success);
        }
        let report = Report::flat(String::new(), Envelope::warnings(warnings))?;
        self.show(&report, env, console)
    }

    fn render<D: Serialize, F: FieldLookup>(
        &self,
        report: &Report<D, F>,
        format: Format,
        terminal: bool,
    ) -> Result<Zeroizing<String>, Failure> {
        if let Some(name) = &self.field {
            let value = report
                .fields
                .find(name)
                .or_else(|| report.fields.implicit(name, &report.document));
            let value = value.ok_or_else(|| {
                let available = match report.fields.names().as_slice() {
                    [] => "it has no fields".to_owned(),
                    names => format!("available fields: {}", names.join(", ").escape_debug()),
                };
                Failure::local(format!(
                    "Error: no field {name:?} in the response; {available}"
                ))
                .with_vault_phrase(Some(format!("Field {name:?} not present in secret")))
            })?;

            let mut text = Zeroizing::new(match format {
                Format::Table | Format::Env => value.plain(),
                Format::Json => tenure_json::to_string(&value).map_err(json_error)?,
                Format::Yaml => yaml(&value)?.trim_end().to_owned(),
            });
            if terminal {
                text.push('\n');
            }
            return Ok(text);
        }

        let text = match format {
            Format::Table | Format::Env => report.table.clone(),
            Format::Json => {
                let mut text =
                    tenure_json::to_string_pretty(&report.document).map_err(json_error)?;
                text.push('\n');
                text
            }
            Format::Yaml => yaml(&report.document)?,
        };
        Ok(Zeroizing::new(text))
    }
}

/// A command's result, prepared for every output format.
pub(crate) struct Report<D, F = serde_json::Map<String, Value>> {
    /// The rendered table.
    pub(crate) table: String,
    /// The document for JSON and YAML output.
    pub(crate) document: D,
    /// The values that `-field` can select.
    pub(crate) fields: F,
    /// Warnings from the server.
    pub(crate) warnings: Vec<String>,
}

/// A set of fields that `-field` can select by name.
pub(crate) trait FieldLookup {
    /// Returns the value of the field.
    fn find(&self, name: &str) -> Option<ExactJson>;

    /// Returns the names of all fields.
    fn names(&self) -> Vec<&str>;

    /// Returns a field that Vault's CLI supplies from the response's envelope. It applies only if
    /// no other field has that name.
    fn implicit(&self, name: &str, document: &impl Serialize) -> Option<ExactJson> {
        (name == "data").then(|| envelope_field(document, name))?
    }
}

/// Returns a top-level field of a response that has data, unless it is an empty string.
fn envelope_field(document: &impl Serialize, name: &str) -> Option<ExactJson> {
    let text = Zeroizing::new(tenure_json::to_string(document).ok()?);
    let envelope = Fields::parse(&text).ok()?;

    match (envelope.get("data")?, envelope.get(name)?) {
        (_, ExactJson::Text(text)) if text.is_empty() => None,
        (ExactJson::Object(_), value) => Some(value.clone()),
        _ => None,
    }
}

impl FieldLookup for serde_json::Map<String, Value> {
    fn find(&self, name: &str) -> Option<ExactJson> {
        self.get(name).map(ExactJson::from)
    }

    fn names(&self) -> Vec<&str> {
        self.keys().map(String::as_str).collect()
    }
}

impl FieldLookup for Fields {
    fn find(&self, name: &str) -> Option<ExactJson> {
        self.get(name).cloned()
    }

    fn names(&self) -> Vec<&str> {
        self.0.iter().map(|(name, _)| name.as_str()).collect()
    }

    fn implicit(&self, name: &str, document: &impl Serialize) -> Option<ExactJson> {
        match name {
            "refresh_interval" => envelope_field(document, "lease_duration"),
            "data" | "lease_duration" | "renewable" | "request_id" => {
                envelope_field(document, name)
            }
            _ => None,
        }
    }
}

impl<D: Serialize> Report<D> {
    /// Creates a report whose fields are the top-level fields of its document.
    pub(crate) fn flat(table: String, document: D) -> Result<Self, Failure> {
        let fields = match serde_json::to_value(&document).map_err(json_error)? {
            Value::Object(fields) => fields,
            _ => serde_json::Map::new(),
        };
        Ok(Self {
            table,
            document,
            fields,
            warnings: Vec::new(),
        })
    }
}

fn yaml<D: Serialize>(document: &D) -> Result<String, Failure> {
    let text = tenure_json::to_string(document).map_err(json_error)?;
    let document = ExactJson::parse(&text).map_err(json_error)?;
    serde_saphyr::to_string(&document.for_yaml())
        .map_err(|error| Failure::local(format!("Error writing YAML: {error}")))
}

pub(crate) fn json_error(error: serde_json::Error) -> Failure {
    Failure::local(format!("Error writing JSON: {error}"))
}

/// Formats a value as Vault does in tables and for `-field`.
pub(crate) fn plain(value: &Value) -> String {
    ExactJson::from(value).plain()
}

/// Prints the server's warnings, if there are any, to standard error.
pub(crate) fn print_warnings(warnings: &[String], console: &mut Console) {
    if warnings.is_empty() {
        return;
    }
    let mut text = "WARNING! The following warnings were returned from Tenure:\n".to_owned();
    for warning in warnings {
        text.push_str("\n  * ");
        text.push_str(warning);
    }
    text.push('\n');
    console.error(&text);
}

/// Formats a timestamp as RFC 3339.
pub(crate) fn time(timestamp: &tenure_client::proto::Timestamp) -> String {
    timestamp.to_string()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn report() -> Report<Value> {
        let document = json!({"token": "hvs.x", "uses": 3, "ok": true, "none": null,
            "policies": ["a", "b"], "meta": {"k": "v"}, "tricky": "yes: no"});
        Report::flat("the table\n".into(), document).unwrap()
    }

    fn args(field: Option<&str>) -> OutputArgs {
        OutputArgs {
            format: None,
            field: field.map(str::to_owned),
        }
    }

    #[test]
    fn field_flag_prints_only_the_value() {
        let render = |name: &str, format, terminal| {
            args(Some(name))
                .render(&report(), format, terminal)
                .unwrap()
                .to_string()
        };
        assert_eq!(render("token", Format::Table, false), "hvs.x");
        assert_eq!(render("token", Format::Table, true), "hvs.x\n");
        assert_eq!(render("token", Format::Json, false), "\"hvs.x\"");
        assert_eq!(render("uses", Format::Table, false), "3");
        assert_eq!(render("ok", Format::Table, false), "true");
        assert_eq!(render("none", Format::Table, false), "<nil>");
        assert_eq!(render("policies", Format::Table, false), "[a b]");
        assert_eq!(render("policies", Format::Json, false), "[\"a\",\"b\"]");
        assert_eq!(render("meta", Format::Table, false), "map[k:v]");
        let failure = args(Some("nope"))
            .render(&report(), Format::Table, false)
            .unwrap_err();
        assert_eq!(failure.code(), 1);
        let message = failure.message().unwrap();
        assert!(message.contains("available fields: ") && message.contains("policies"));
        assert!(!message.contains("hvs.x"), "{message}");
    }

    #[test]
    fn each_format_renders_its_representation() {
        let render = |format| {
            args(None)
                .render(&report(), format, false)
                .unwrap()
                .to_string()
        };
        assert_eq!(render(Format::Table), "the table\n");
        let json: Value = serde_json::from_str(&render(Format::Json)).unwrap();
        assert_eq!(json, report().document);
        assert!(render(Format::Json).ends_with("}\n"));
        let yaml = render(Format::Yaml);
        assert!(yaml.contains("token: hvs.x\n"), "{yaml}");
        // Strings that YAML would misparse are quoted.
        assert!(
            yaml.contains("tricky: \"yes: no\"") || yaml.contains("tricky: 'yes: no'"),
            "{yaml}"
        );
        assert!(yaml.contains("uses: 3\n"), "{yaml}");
    }

    #[test]
    fn the_format_comes_from_the_flag_then_the_environment() {
        let env = Env::from_pairs(&[("VAULT_FORMAT", "JSON")]);
        assert_eq!(args(None).format(&env).unwrap(), Format::Json);
        let flag = OutputArgs {
            format: Some(Format::Yaml),
            field: None,
        };
        assert_eq!(flag.format(&env).unwrap(), Format::Yaml);
        assert_eq!(
            args(None).format(&Env::from_pairs(&[])).unwrap(),
            Format::Table
        );
        let env = Env::from_pairs(&[("TENURE_FORMAT", "xml")]);
        assert_eq!(args(None).format(&env).unwrap_err().code(), 1);
    }
}
