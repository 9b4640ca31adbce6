//! The secret files that a pod requests, and their templates.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::table;
use super::values::{Annotations, Refusal};

/// The highest valid file mode.
const MODE_MAX: u32 = 0o777;

/// A file to render.
#[derive(Debug)]
pub(super) struct SecretFile<'a> {
    /// The suffix of its annotations.
    name: &'a str,
    /// The mounted directory that contains it.
    pub folder: &'a str,
    /// Its full path.
    path: String,
}

/// Returns a pod's files, and rejects two that have the same path.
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
                "annotation {annotation} is ignored: there is no matching \
                 agent-inject-secret-{name}"
            ));
        }
    }
    let mut files: Vec<SecretFile<'_>> = Vec::new();
    for (name, source) in names {
        let file = SecretFile::read(annotations, name)?;
        if let Some(other) = files.iter().find(|other| other.path == file.path) {
            let problem = format!(
                "writes to {}, which secret {} also uses",
                file.path, other.name
            );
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
            let problem = format!("{file:?} escapes {folder}");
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

    /// Returns the file's `template` stanza.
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

/// Returns the directory of the named secret, or the default directory.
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
            let problem =
                format!("{folder:?} is not a valid absolute directory, such as /vault/secrets");
            Err(annotations.refuse(annotation, name, problem))
        }
    }
}

/// Returns the default template for a secret.
fn usual(annotations: &Annotations<'_>, path: &str) -> String {
    // JSON string escapes are also valid in a template string.
    let path = Value::from(path);
    match annotations.text(&table::DEFAULT_TEMPLATE) {
        "json" => format!("{{{{ with secret {path} }}}}{{{{ .Data | toJSON }}}}\n{{{{ end }}}}"),
        _ => format!(
            "{{{{ with secret {path} }}}}{{{{ range $k, $v := .Data }}}}{{{{ $k }}}}: {{{{ $v }}}}\n\
             {{{{ end }}}}{{{{ end }}}}"
        ),
    }
}
