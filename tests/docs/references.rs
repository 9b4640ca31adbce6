//! Checks the source files that Markdown pages name.

use std::{fmt::Write, fs, path::Path};

/// Docs refer to source files by name, so a moved file must not leave a stale reference.
#[test]
fn source_files_named_in_docs_exist() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut files = Vec::new();
    collect_files(&root, &mut files);
    let mut missing = String::new();
    for document in files.iter().filter(|file| file.ends_with(".md")) {
        let text = fs::read_to_string(document).unwrap();
        let words = text.split(|c: char| c.is_whitespace() || "`(),".contains(c));
        let mentioned_files = words.filter(|word| word.ends_with(".rs") && !word.contains("://"));
        for name in mentioned_files {
            let end = format!("/{}", name.trim_start_matches("../"));
            if !files.iter().any(|file| file.ends_with(&end)) {
                writeln!(missing, "{document}: {name}").unwrap();
            }
        }
    }
    assert!(missing.is_empty(), "these files do not exist:\n{missing}");
}

/// Collects the project's files under a directory.
pub fn collect_files(directory: &Path, files: &mut Vec<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let (path, name) = {
            let entry = entry.unwrap();
            (entry.path(), entry.file_name())
        };
        if ["target", "node_modules", "gen"]
            .iter()
            .any(|generated| name == *generated)
            || name.to_string_lossy().starts_with('.')
        {
            continue;
        }
        if path.is_dir() {
            collect_files(&path, files)
        } else {
            files.push(path.display().to_string())
        }
    }
}
