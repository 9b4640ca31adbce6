//! Writes a cluster's configuration as HCL. It contains no secret or role ID. An accessor or a
//! generated ID that cannot be replaced with a name causes a warning.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};
use tenure_backends::{Content, Rehearsed, fields::Field, without_private_keys};
use tenure_core::policy::DEFAULT_POLICY_TEXT;

use super::{
    literal_ids, order,
    rehearse::{Rehearser, is_redacted, now},
};
use crate::{
    error::{Error, Result, is_invisible, printable},
    model::{
        address::{Address, join},
        mfa, namespace,
        object::Objects,
        reference::Reference,
        schema::{self, Kind},
        stored::Stored,
        system::{
            ALIAS_CASE, INHERITABLE, MEMBER_ENTITIES, ignores_alias_case_by_default,
            overrides_inheritance,
        },
        value::{self, format_field, is_empty, names, quote, strings, text},
    },
    reading::{api::Api, cluster::Cluster, snapshot::Snapshot},
};

/// The files that describe a cluster.
#[derive(Default)]
pub struct Export {
    /// The content of each file, by its name.
    pub files: BTreeMap<String, String>,
    /// The files that the secret references name, relative to an allowed directory.
    pub secret_files: Vec<String>,
    /// What the files leave out.
    pub warnings: Vec<String>,
}

/// Reads the configuration of the cluster's selected namespace.
///
/// # Errors
/// Fails if a part of it cannot be read.
pub async fn export(cluster: &dyn Cluster) -> Result<Export> {
    let api = Api(cluster);
    let mut snapshot = Snapshot::read_mounts(api).await?;
    snapshot.read_objects(api, &Objects::new()).await?;
    snapshot.require_complete("an export")?;
    let mfa_failure = snapshot.read_mfa(api, &Objects::new()).await?;
    let has_audit_devices =
        api.namespace().is_empty() && !is_empty(&api.get("sys/audit").await.unwrap_or_default());
    let children_warnings = read_children(&mut snapshot, api).await?;

    let mut export = from_snapshot(&snapshot)?;
    export
        .warnings
        .extend(mfa_failure.map(|reason| format!("left out login MFA: {reason}")));
    export.warnings.extend(children_warnings);
    if has_audit_devices {
        let warning =
            "left out the audit devices, which belong in each node's server configuration";
        export.warnings.push(warning.to_owned());
    }

    if !snapshot.namespace.is_empty() || snapshot.has_namespaces {
        let name = quote(namespace::label(&snapshot.namespace).trim_end_matches('/'));
        let content = format!("# These files apply only to this namespace.\ntarget {name} {{}}\n");
        export.files.insert("target.hcl".to_owned(), content);
    }

    Ok(export)
}

/// Adds the child namespaces to the snapshot. Returns warnings of the parts that are left out.
async fn read_children(snapshot: &mut Snapshot, api: Api<'_>) -> Result<Vec<String>> {
    if !snapshot.has_namespaces {
        return Ok(Vec::new());
    }

    match snapshot.read_children(api).await {
        Err(error) if error.status == Some(403) => {
            return Ok(vec![format!("left out the child namespaces: {error}")]);
        }
        result => result?,
    }

    let token = api.lookup_self().await?;
    let lists = [namespace::LIST_PATH.to_owned()];
    let gaps = snapshot.filter_gaps(api, &token, &lists, now()).await?;

    let contents = "left out the contents of the child namespaces; export each with -namespace";
    let hidden = gaps
        .iter()
        .map(|gap| format!("may have left out child namespaces: {gap}"));
    Ok(hidden.chain([contents.to_owned()]).collect())
}

fn from_snapshot(snapshot: &Snapshot) -> Result<Export> {
    let rehearser = Rehearser::new()?;
    let mut export = Export::default();
    let all = || snapshot.objects.values();
    let members: BTreeSet<_> = all()
        .flat_map(|stored| {
            names(&stored.values, MEMBER_ENTITIES).chain(names(&stored.values, mfa::ENTITIES.field))
        })
        .collect();

    let mut aliases: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let mut objects = Vec::new();
    for stored in all() {
        match stored.address.owner() {
            Some(owner) => aliases.entry(owner.key()).or_default().push(stored),
            None => objects.push(stored),
        }
    }
    objects.sort_by_key(|stored| order::stage(&stored.address));

    let mut written = Vec::new();
    for stored in objects {
        let address = &stored.address;
        let values = &stored.values;
        let aliases = aliases.remove(&address.key()).unwrap_or_default();
        let is_implicit = match address.kind() {
            Kind::Policy => {
                address.name == "default"
                    && values.len() == 1
                    && stored.data["policy"] == DEFAULT_POLICY_TEXT
            }
            Kind::Namespace => false,
            Kind::Entity => {
                stored.is_login_entity()
                    && values.is_empty()
                    && !members.contains(address.name.as_str())
                    && !aliases
                        .iter()
                        .any(|alias| alias.values.contains_key("custom_metadata"))
            }
            Kind::Mount(_) if address.r#type.can_delete => {
                schema::backend(address, values).is_none()
            }
            _ if address.r#type.backend.is_none() => {
                !address.r#type.can_delete && values.is_empty()
            }
            _ => {
                (address.name.is_empty() || address.is_default_identity_key())
                    && rehearser.initial(address).as_ref() == Some(values)
            }
        };

        if address.is_mfa() {
            export.warnings.extend(mfa_warnings(stored, snapshot));
        }

        if !is_implicit {
            let mut block = format!("{address} {{\n");
            write_fields(stored, "  ", &rehearser, &mut block, &mut export);
            written.push(stored);

            for alias in aliases {
                if snapshot
                    .names
                    .is_role_id(&alias.address, &alias.data["name"])
                {
                    if let Some(denial) = &snapshot.role_id_denial {
                        let problem =
                            format!("cannot find the role of {}: {denial}", alias.address);
                        return Err(Error::new(problem));
                    }
                    let warning = format!(
                        "left out {}, whose name is not the ID of a role",
                        alias.address
                    );
                    export.warnings.push(printable(&warning));
                    continue;
                }

                let mount =
                    Address::for_mount(text(&alias.data["mount_path"]).trim_end_matches('/'));
                block += &format!("\n  alias {} {{\n", quote(&mount.name));
                write_fields(alias, "    ", &rehearser, &mut block, &mut export);
                block += "  }\n";
                written.push(alias);
            }

            let file = export.files.entry(file_name(address)).or_default();
            file.extend([if file.is_empty() { "" } else { "\n" }, &block, "}\n"]);
        }
    }

    export
        .warnings
        .extend(literal_ids::warnings(snapshot, &written));

    let skipped = snapshot.skipped.iter();
    export
        .warnings
        .extend(skipped.map(|object| printable(&format!("left out {object}"))));
    Ok(export)
}

/// Describes the parts of a method or an enforcement that another cluster would not get.
fn mfa_warnings(stored: &Stored, snapshot: &Snapshot) -> Vec<String> {
    let address = &stored.address;
    if address.kind() == Kind::MfaMethod {
        return vec![format!("left out the enrolled secrets of {address}")];
    }

    let mut warnings = Vec::new();
    for list in mfa::ID_LISTS {
        for id in strings(&stored.data[list.api_field]).filter(|id| !snapshot.names.has_id(id)) {
            let entry = mfa::entry_for_id(id);
            let warning = if names(&stored.values, list.field).any(|kept| kept == entry) {
                format!(
                    "{address} has {entry}, which is deleted or has no usable name; replace it before you apply the files to another cluster"
                )
            } else {
                format!("left out the deleted target {id} of {address}")
            };
            warnings.push(printable(&warning));
        }
    }

    warnings
}

fn file_name(address: &Address) -> String {
    let name = match address.kind() {
        Kind::Namespace => "namespaces".to_owned(),
        Kind::Policy => "policies".to_owned(),
        Kind::Entity | Kind::Group => "identity".to_owned(),
        Kind::MfaMethod | Kind::MfaEnforcement => "mfa".to_owned(),
        _ if address.mount == schema::IDENTITY => "identity".to_owned(),
        _ if address.path().starts_with("auth/token/") => "auth-token".to_owned(),
        _ if address.mount.is_empty() || address.mount.starts_with("sys/") => "system".to_owned(),
        _ if address.mount.starts_with("auth/") => address.mount.clone(),
        _ => format!("secrets-{}", address.mount),
    };
    let letters = name.chars().take(100);
    let letters = letters.map(|c| {
        if c.is_ascii_alphanumeric() {
            c.to_ascii_lowercase()
        } else {
            '-'
        }
    });
    letters.chain(".hcl".chars()).collect()
}

fn write_fields(
    stored: &Stored,
    indent: &str,
    rehearser: &Rehearser,
    block: &mut String,
    export: &mut Export,
) {
    let address = &stored.address;
    let mut lines = Vec::new();
    let needs_history = fields_that_need_history(stored, rehearser);
    let mut withheld = Vec::new();

    for field in &address.r#type.fields {
        let value = stored.values.get(field.name);
        if is_referenced(stored, field) {
            let file = join(&address.path(), field.name);
            lines.push((field.name, Reference::File(file.clone()).to_string()));
            export.secret_files.push(printable(&file));
        } else if field.write_only && has_evidence(stored, field) {
            let warning = format!(
                "left out {} of {address}, which cannot be read; set it before you apply the files",
                field.name
            );
            export.warnings.push(printable(&warning));
            withheld.push(field.name);
        } else if needs_history.contains(&field.name) {
            let warning = format!(
                "left out {} of {address}, which a new key cannot have",
                field.name
            );
            export.warnings.push(printable(&warning));
        } else if address.kind() == Kind::GroupAlias && field.name == "auth" {
            // It is the block's label.
        } else if field.name == INHERITABLE && !overrides_inheritance(&stored.values) {
            // It has the default for the quota's path.
        } else if value.is_some()
            || field.required
            || field.name == INHERITABLE
            || (field.name == ALIAS_CASE && ignores_alias_case_by_default(address, &stored.values))
        {
            let name = field.name;
            let mut value = value::get(&stored.values, field);
            let mut warn = |text: String| export.warnings.push(printable(&text));
            if field.content == Content::KeyFile && remove_private_keys(&mut value) {
                warn(format!(
                    "left out a private key in {name} of {address}; replace that key"
                ));
            }

            // A read has already redacted a connection URL, but kept its `{{password}}`.
            let is_redacted = address.r#type.resource.redacted.contains(&name);
            if !is_redacted && field.content.has_secret(&value) {
                warn(format!(
                    "left out {name} of {address}, which appears to contain a secret; set it before you apply the files"
                ));
                withheld.push(name);
            } else {
                lines.push((name, format_value(field, &value)))
            }
        }
    }

    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    block.extend(
        lines
            .iter()
            .map(|(name, value)| format!("{indent}{name:width$} = {value}\n")),
    );

    // Applying the block would reset an omitted field, which may restrict access. An unknown field
    // prevents that.
    let reminder = |name| format!("{indent}set_{name}_before_applying = true\n");
    block.extend(withheld.into_iter().map(reminder));
}

/// Removes the PEM private keys from all strings in a value, and returns whether there were any.
fn remove_private_keys(value: &mut Value) -> bool {
    let visit = |found, inner| remove_private_keys(inner) || found;
    match value {
        Value::String(text) => {
            let length = text.len();
            *text = without_private_keys(text);
            text.len() < length
        }
        Value::Array(items) => items.iter_mut().fold(false, visit),
        Value::Object(members) => members.values_mut().fold(false, visit),
        _ => false,
    }
}

/// Returns whether a field holds a secret that a read does not return, or returns only in part.
fn is_referenced(stored: &Stored, field: &Field) -> bool {
    match stored.address.r#type.resource.secrets {
        _ if field.public => false,
        _ if !field.write_only => {
            stored
                .address
                .r#type
                .resource
                .redacted
                .contains(&field.name)
                && stored.values.get(field.name).is_some_and(is_redacted)
        }
        None => true,
        Some(_) => has_evidence(stored, field),
    }
}

/// Returns whether a read shows that a write-only field is set.
fn has_evidence(stored: &Stored, field: &Field) -> bool {
    let secrets = stored.address.r#type.resource.secrets.unwrap_or_default();
    secrets.iter().any(|(name, evidence)| {
        *name == field.name && (evidence.is_empty() || !is_empty(&stored.data[evidence]))
    })
}

/// Returns the fields whose values require earlier versions of a key.
fn fields_that_need_history(stored: &Stored, rehearser: &Rehearser) -> Vec<&'static str> {
    let resource = &stored.address.r#type.resource;
    let computed = resource
        .computed
        .iter()
        .copied()
        .filter(|_| resource.update_suffix.is_some());
    let is_rejected = |name: &&'static str| {
        let value = stored.values.get(name).filter(|value| **value != 1);
        value.is_some_and(|value| {
            let body = Map::from_iter([((*name).to_owned(), value.clone())]);
            matches!(
                rehearser.create(&stored.address, body),
                Rehearsed::Rejected(_)
            )
        })
    };
    computed.filter(is_rejected).collect()
}

/// Formats a value, as a heredoc if that keeps it exactly.
fn format_value(field: &Field, value: &Value) -> String {
    let content = text(value);
    let is_plain = |c: char| !is_invisible(c) || c == '\n';
    let is_policy = field.name == "policy";
    if !(content.ends_with('\n') || is_policy)
        || !content.chars().all(is_plain)
        || content.contains("EOT")
    {
        return format_field(field, value);
    }
    format!(
        "<<EOT\n{}\nEOT",
        content.strip_suffix('\n').unwrap_or(content)
    )
}
