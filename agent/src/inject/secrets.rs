//! The files that a pod asks for, and the templates that they are made of.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::table;
use super::values::{Annotations, Refusal};

/// Largest mode of a file.
const MODE_MAX: u32 = 0o777;

/// One file.
#[derive(Debug)]
pub(super) struct SecretFile<'a> {
    /// What its annotations end with.
    name: &'a str,
    /// The folder that is mounted for it.
    pub folder: &'a str,
    /// The whole path.
    path: String,
}

/// All files of a pod, each at a path of its own.
pub(super) fn read<'a>(
    annotations: &'a Annotations<'a>,
    warnings: &mut Vec<String>,
) -> Result<Vec<SecretFile<'a>>, Refusal> {
    let sources = [table::SECRET, table::TEMPLATE, table::TEMPLATE_FILE];
    let mut names = BTreeMap::new();
    for source in &sources {
        for (name, _) in annotations.named(source) {
            names.entry(name).or_insert(source);
        }
    }
    for (annotation, name) in annotations.of_secrets() {
        if !names.contains_key(name) {
            warnings.push(format!(
                "annotation {annotation} does nothing: no agent-inject-secret-{name} says what to write"
            ));
        }
    }
    let mut files: Vec<SecretFile<'_>> = Vec::new();
    for (name, source) in names {
        let file = SecretFile::read(annotations, name)?;
        if let Some(other) = files.iter().find(|other| other.path == file.path) {
            let problem = format!("writes {}, as that of {} does", file.path, other.name);
            return Err(annotations.refuse(source, Some(name), problem));
        }
        files.push(file);
    }
    Ok(files)
}

impl<'a> SecretFile<'a> {
    fn read(annotations: &'a Annotations<'a>, name: &'a str) -> Result<Self, Refusal> {
        let folder = folder(annotations, Some(name))?;
        let usual = match annotations.flag_of(&table::PRESERVE_SECRET_CASE, name) {
            true => name.to_owned(),
            false => name.to_lowercase(),
        };
        let file = annotations.own(&table::FILE, Some(name)).unwrap_or(&usual);
        let mut parts = file.split('/');
        if parts.any(|part| part == "..") {
            let problem = format!("{file:?} leads out of {folder}");
            return Err(annotations.refuse(&table::FILE, Some(name), problem));
        }
        if let Some(mode) = annotations.own(&table::PERMS, Some(name)) {
            let number = u32::from_str_radix(mode, 8);
            if number.is_err() || number.is_ok_and(|number| number > MODE_MAX) {
                let problem = format!("{mode:?} is not a valid file mode; use octal, such as 0400");
                return Err(annotations.refuse(&table::PERMS, Some(name), problem));
            }
        }
        Ok(Self {
            name,
            folder,
            path: format!("{folder}/{}", file.trim_start_matches('/')),
        })
    }

    /// The stanza `template` for it.
    pub(super) fn template(&self, annotations: &Annotations<'_>) -> Value {
        let own = |annotation| annotations.own(annotation, Some(self.name));
        let mut template = json!({ "destination": self.path, "create_dest_dirs": true });
        let is_own = match (own(&table::TEMPLATE), own(&table::TEMPLATE_FILE)) {
            (Some(text), _) => {
                template["contents"] = text.into();
                true
            }
            (None, Some(file)) => {
                template["source"] = file.into();
                true
            }
            (None, None) => {
                let path = own(&table::SECRET).unwrap_or_default();
                template["contents"] = usual(annotations, path).into();
                false
            }
        };
        for (key, annotation, counts) in [
            ("left_delimiter", &table::LEFT_DELIMITER, is_own),
            ("right_delimiter", &table::RIGHT_DELIMITER, is_own),
            ("command", &table::COMMAND, true),
            ("perms", &table::PERMS, true),
        ] {
            if let Some(value) = own(annotation).filter(|_| counts) {
                template[key] = value.into();
            }
        }
        if annotations.flag_of(&table::ERROR_ON_MISSING_KEY, self.name) {
            template["error_on_missing_key"] = true.into();
        }
        template
    }
}

/// The folder of a secret, or of those that say nothing.
pub(super) fn folder<'a>(
    annotations: &'a Annotations<'a>,
    name: Option<&str>,
) -> Result<&'a str, Refusal> {
    let annotation = &table::SECRET_VOLUME_PATH;
    let own = name.and_then(|name| annotations.own(annotation, Some(name)));
    let (folder, name) = match own {
        Some(folder) => (folder, name),
        None => (annotations.text(annotation), None),
    };
    let trimmed = folder.trim_end_matches('/');
    let is_good = trimmed.len() > 1 && trimmed.starts_with('/') && !trimmed.contains([':', ',']);
    match is_good {
        true => Ok(trimmed),
        false => {
            let problem = format!("{folder:?} is no folder such as /vault/secrets");
            Err(annotations.refuse(annotation, name, problem))
        }
    }
}

/// What a secret without a template is written by.
fn usual(annotations: &Annotations<'_>, path: &str) -> String {
    // What JSON escapes, a string of a template escapes as well.
    let path = Value::from(path);
    match annotations.text(&table::DEFAULT_TEMPLATE) {
        "json" => format!("{{{{ with secret {path} }}}}{{{{ .Data | toJSON }}}}\n{{{{ end }}}}"),
        _ => format!(
            "{{{{ with secret {path} }}}}{{{{ range $k, $v := .Data }}}}{{{{ $k }}}}: {{{{ $v }}}}\n\
             {{{{ end }}}}{{{{ end }}}}"
        ),
    }
}
