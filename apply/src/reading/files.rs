//! Finds and parses configuration files. It reads nothing outside the given paths.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, Read},
    path::{Path, PathBuf},
};

use tenure_core::{
    hcl::{self, Item},
    types::text,
};
use zeroize::Zeroizing;

use crate::{
    error::{Error, Location, Result},
    limits::FILE_BYTES_MAX,
};

/// The types of top-level blocks.
const KEYWORDS: [&str; 11] = [
    "secrets",
    "auth",
    "policy",
    "entity",
    "group",
    "mfa_method",
    "mfa_enforcement",
    "resource",
    "secret",
    "namespace",
    "target",
];

/// A block with one label.
pub(crate) struct Block {
    pub keyword: String,
    pub label: String,
    pub location: Location,
    pub items: Vec<Item>,
}

/// Returns the blocks of the files at or under `paths`, and adds every problem to `errors`.
pub(crate) fn read_blocks(paths: &[PathBuf], errors: &mut Error) -> Vec<Block> {
    let mut files = Vec::new();
    let mut seen = BTreeSet::new();
    for path in paths {
        let seen_count = seen.len();
        let file_count = files.len();
        let root = path.canonicalize().map_err(|error| io_error(path, &error));
        let found = root.and_then(|root| find_files(path, &root, &mut seen, &mut files));
        // With -prune, a wrong directory would otherwise delete everything.
        if errors.collect(found).is_some() && files.len() == file_count && seen.len() > seen_count {
            let path = path.display();
            errors.add(Error::new(format!(
                "{path}: contains no .hcl or .json file"
            )));
        }
    }
    files
        .iter()
        .filter_map(|file| errors.collect(parse(file)))
        .flatten()
        .collect()
}

fn io_error(path: &Path, error: &io::Error) -> Error {
    Error::new(format!("{}: {error}", path.display()))
}

fn find_files(
    path: &Path,
    root: &Path,
    seen: &mut BTreeSet<PathBuf>,
    files: &mut Vec<PathBuf>,
) -> Result<()> {
    let failed = |error| io_error(path, &error);
    let target = path.canonicalize().map_err(failed)?;
    if !target.starts_with(root) {
        let path = path.display();
        return Err(Error::new(format!(
            "{path}: is a symbolic link that leads out of the configuration directory"
        )));
    }

    if !seen.insert(target) {
        return Ok(());
    }
    if !path.is_dir() {
        files.push(path.to_owned());
        return Ok(());
    }

    let mut entries = fs::read_dir(path)
        .map_err(failed)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()
        .map_err(failed)?;
    entries.sort();

    for entry in entries {
        let name = entry.file_name().unwrap_or_default().to_string_lossy();
        let name = name.to_lowercase();
        let is_config = name.ends_with(".hcl") || name.ends_with(".json");
        if !name.starts_with('.') && (is_config || entry.is_dir()) {
            find_files(&entry, root, seen, files)?;
        }
    }

    Ok(())
}

/// Reads a regular text file.
pub(crate) fn read_text(path: &Path, bytes_max: u64) -> Result<Zeroizing<String>, String> {
    let mut bytes = Zeroizing::new(Vec::new());
    // Opening a FIFO would block.
    let metadata = path.metadata().map_err(|error| error.to_string())?;
    if !metadata.is_file() {
        return Err("is not a regular file".to_owned());
    }
    let read = File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes));
    if read.map_err(|error| error.to_string())? as u64 > bytes_max {
        return Err(format!("is larger than {bytes_max} bytes"));
    }
    text::decode(&bytes).map_err(|error| error.to_string())
}

fn parse(path: &Path) -> Result<Vec<Block>> {
    let name = path.display().to_string();
    let content = read_text(path, FILE_BYTES_MAX)
        .map_err(|problem| Error::new(format!("{name}: {problem}")))?;

    let file = Location {
        file: name.into(),
        line: Some(1),
    };
    let document = hcl::read(&content);
    let document = document.map_err(|error| file.at(error.at.line).error(error.kind))?;

    let mut blocks = Vec::new();
    for item in document.items {
        let hint = match item.key.text.as_str() {
            keyword if KEYWORDS.contains(&keyword) => {
                blocks.extend(labelled_blocks(item, &file)?);
                continue;
            }
            "path" => "put policy rules in a policy block".to_owned(),
            "audit" => "set audit devices in the server configuration".to_owned(),
            _ => format!("use one of {}", KEYWORDS.join(", ")),
        };

        let problem = format!("{}: unknown block type; {hint}", item.key.text);
        return Err(file.at(item.key.at.line).error(problem));
    }

    Ok(blocks)
}

/// Converts an item to blocks that have exactly one label.
pub(crate) fn labelled_blocks(item: Item, file: &Location) -> Result<Vec<Block>> {
    let keyword = item.key.text.clone();
    let line = item.key.at.line;
    let invalid = |line| {
        let problem =
            format!("{keyword}: must be a block with one label: {keyword} \"NAME\" {{ … }}");
        file.at(line).error(problem)
    };

    let blocks = item
        .into_blocks(1)
        .map_err(|error| invalid(error.at.line))?;
    let blocks = blocks.into_iter().map(|block| match &block.labels[..] {
        [label] => Ok(Block {
            keyword: keyword.clone(),
            label: label.text.clone(),
            location: file.at(label.at.line),
            items: block.items,
        }),
        _ => Err(invalid(line)),
    });
    blocks.collect()
}
