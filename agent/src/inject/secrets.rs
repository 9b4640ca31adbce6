//! The secret files that a pod requests, and their templates.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use super::table;
use super::values::{AnnotationError, Annotations};

/// The highest valid file mode.
const MODE_MAX: u32 = 0o777;

/// A file to render.
#[derive(Debug)]
pub(super) struct SecretFile<'a> {
    /// The suffix of its annotations.
    name: &'a str,
    /// The mounted directory that contains it.
    pub dir: &'a str,
    /// Its full path.
    path: String,
}

/// Returns a pod's files, and rejects two that have the same path.
pub(super) fn read<'a>(
    annotations: &'a Annotations<'a>,
    warnings: &mut Vec<String>,
) -> Result<Vec<SecretFile<'a>>, AnnotationError> {
    let sources = [table::SECRET, table::TEMPLATE, table::TEMPLATE_FILE];
    let mut names = BTreeMap::new();
    for source in &sources {
        for (name, _) in annotations.suffixed_values(source) {
            names.entry(name).or_insert(source);
        }
    }

    for (annotation, name) in annotations.secret_annotations() {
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
            return Err(annotations.error(source, Some(name), problem));
        }
        files.push(file);
    }

    Ok(files)
}

impl<'a> SecretFile<'a> {
    fn read(annotations: &'a Annotations<'a>, name: &'a str) -> Result<Self, AnnotationError> {
        let dir = volume_path(annotations, Some(name))?;
        let default_name = if annotations.flag_for_secret(&table::PRESERVE_SECRET_CASE, name) {
            name.to_owned()
        } else {
            name.to_lowercase()
        };
        let file = annotations
            .pod_value(&table::FILE, Some(name))
            .unwrap_or(&default_name);

        let mut parts = file.split('/');
        if parts.any(|part| part == "..") {
            let problem = format!("{file:?} escapes {dir}");
            return Err(annotations.error(&table::FILE, Some(name), problem));
        }

        if let Some(mode) = annotations.pod_value(&table::PERMS, Some(name)) {
            let number = u32::from_str_radix(mode, 8);
            if number.is_err() || number.is_ok_and(|number| number > MODE_MAX) {
                let problem = format!("{mode:?} is not a valid file mode; use octal, such as 0400");
                return Err(annotations.error(&table::PERMS, Some(name), problem));
            }
        }

        Ok(Self {
            name,
            dir,
            path: format!("{dir}/{}", file.trim_start_matches('/')),
        })
    }

    /// Returns the file's `template` stanza.
    pub(super) fn template(&self, annotations: &Annotations<'_>) -> Value {
        let annotation_value = |annotation| annotations.pod_value(annotation, Some(self.name));
        // The pod's containers usually run as other users than the agent.
        let mode = annotations.for_secret(&table::PERMS, self.name);
        let mut template =
            json!({ "destination": self.path, "create_dest_dirs": true, "perms": mode });
        let is_custom = match (
            annotation_value(&table::TEMPLATE),
            annotation_value(&table::TEMPLATE_FILE),
        ) {
            (Some(text), _) => {
                template["contents"] = text.into();
                true
            }
            (None, Some(file)) => {
                template["source"] = file.into();
                true
            }
            (None, None) => {
                let path = annotation_value(&table::SECRET).unwrap_or_default();
                template["contents"] = default_template(annotations, path).into();
                false
            }
        };

        for (key, annotation, applies) in [
            ("left_delimiter", &table::LEFT_DELIMITER, is_custom),
            ("right_delimiter", &table::RIGHT_DELIMITER, is_custom),
            ("command", &table::COMMAND, true),
        ] {
            if let Some(value) = annotation_value(annotation).filter(|_| applies) {
                template[key] = value.into();
            }
        }

        // A default template names no key, and must print a response whose fields may be null.
        if annotation_value(&table::ERROR_ON_MISSING_KEY).is_some() || !is_custom {
            let is_error = annotations.flag_for_secret(&table::ERROR_ON_MISSING_KEY, self.name);
            template["error_on_missing_key"] = is_error.into();
        }

        template
    }
}

/// Returns the directory of the named secret, or the default directory.
pub(super) fn volume_path<'a>(
    annotations: &'a Annotations<'a>,
    name: Option<&str>,
) -> Result<&'a str, AnnotationError> {
    let annotation = &table::SECRET_VOLUME_PATH;
    let per_secret_dir = name.and_then(|name| annotations.pod_value(annotation, Some(name)));
    let (dir, name) = match per_secret_dir {
        Some(dir) => (dir, name),
        None => (annotations.text(annotation), None),
    };
    let trimmed = dir.trim_end_matches('/');
    let is_valid = trimmed.len() > 1 && trimmed.starts_with('/') && !trimmed.contains([':', ',']);
    if is_valid {
        Ok(trimmed)
    } else {
        let problem = format!("{dir:?} is not a valid absolute directory, such as /vault/secrets");
        Err(annotations.error(annotation, name, problem))
    }
}

/// Returns the default template for a secret.
fn default_template(annotations: &Annotations<'_>, path: &str) -> String {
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
