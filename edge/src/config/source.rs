//! Finds configuration files and parses their syntax.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use tenure_core::hcl::{self, Document};
use tenure_core::types::text;

use super::error::{ConfigError, Origin};
use crate::limits::FILE_BYTES_MAX;

/// Expands `paths` to a deduplicated list of files. A file is used whatever its name. A directory
/// contributes its `*.hcl` and `*.json` files in name order.
pub fn expand_paths(paths: &[PathBuf]) -> Result<Vec<PathBuf>, ConfigError> {
    let mut files = Vec::new();
    let mut seen = Vec::new();
    for path in paths {
        let found = files_at(path)?;
        if found.is_empty() {
            return Err(ConfigError::File {
                path: path.to_owned(),
                problem: "the directory contains no .hcl or .json file".into(),
            });
        }

        for file in found {
            // Skip duplicates: a listener that is defined twice would fail to bind.
            let canonical = std::fs::canonicalize(&file).map_err(|e| unreadable(&file, e))?;
            if !seen.contains(&canonical) {
                seen.push(canonical);
                files.push(file);
            }
        }
    }
    Ok(files)
}

/// Returns whether a path is a directory without configuration files, which [`expand_paths`] rejects.
pub fn is_empty_directory(path: &Path) -> bool {
    files_at(path).is_ok_and(|files| files.is_empty())
}

fn files_at(path: &Path) -> Result<Vec<PathBuf>, ConfigError> {
    if !std::fs::metadata(path)
        .map_err(|e| unreadable(path, e))?
        .is_dir()
    {
        return Ok(vec![path.to_owned()]);
    }

    let mut files = Vec::new();
    for entry in std::fs::read_dir(path).map_err(|e| unreadable(path, e))? {
        let file = entry.map_err(|e| unreadable(path, e))?.path();
        let hidden = file
            .file_name()
            .is_some_and(|name| name.as_encoded_bytes().starts_with(b"."));
        let is_config = file
            .extension()
            .is_some_and(|extension| extension == "hcl" || extension == "json");
        if !hidden && is_config && file.is_file() {
            files.push(file);
        }
    }

    files.sort();
    Ok(files)
}

fn unreadable(path: &Path, source: std::io::Error) -> ConfigError {
    ConfigError::Read {
        path: path.to_owned(),
        source,
    }
}

/// Reads and parses one file, as JSON if it starts with `{` and otherwise as HCL.
pub fn read(path: &Path) -> Result<(Arc<Path>, Document), ConfigError> {
    let file_error = |problem: String| ConfigError::File {
        path: path.to_owned(),
        problem,
    };

    let size = std::fs::metadata(path)
        .map_err(|e| unreadable(path, e))?
        .len();
    if size > FILE_BYTES_MAX {
        return Err(file_error(format!(
            "the file is larger than {FILE_BYTES_MAX} bytes"
        )));
    }

    let bytes = std::fs::read(path).map_err(|e| unreadable(path, e))?;
    let text = text::decode(&bytes).map_err(|error| file_error(error.to_string()))?;

    parse(path, &text)
}

/// Parses `text`. `path` is used only in error messages.
pub fn parse(path: &Path, text: &str) -> Result<(Arc<Path>, Document), ConfigError> {
    let path: Arc<Path> = path.into();
    match hcl::read(text) {
        Ok(document) => Ok((path, document)),
        Err(error) => Err(ConfigError::Syntax {
            origin: Origin::File {
                path,
                at: Some(error.at),
            },
            message: format!("syntax error: {}", error.kind),
        }),
    }
}
