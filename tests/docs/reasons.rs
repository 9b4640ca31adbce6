//! Checks that `ErrorReason` in proto/tenure/v1/errors.proto lists every reason that the server
//! returns.

use std::{collections::BTreeSet, fs, path::Path};

#[test]
fn every_reason_is_in_the_table() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let table = fs::read_to_string(root.join("proto/tenure/v1/errors.proto")).unwrap();
    let table: BTreeSet<_> = (table.lines())
        .filter_map(|line| line.trim().strip_prefix("ERROR_REASON_"))
        .filter_map(|line| line.split(' ').next())
        .collect();
    let mut used = BTreeSet::new();
    for directory in ["core/src", "edge/src", "server/src"] {
        collect_reasons(&root.join(directory), &mut used);
    }
    assert!(used.len() > 60, "found only {} reasons", used.len());
    let missing: Vec<_> = (used.iter())
        .filter(|reason| !table.contains(reason.as_str()))
        .collect();
    assert!(missing.is_empty(), "not in errors.proto: {missing:?}");
}

fn collect_reasons(directory: &Path, used: &mut BTreeSet<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy().into_owned();
        if path.is_dir() {
            collect_reasons(&path, used);
        } else if name.ends_with(".rs") {
            let source = fs::read_to_string(&path).unwrap();
            let product_code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
            used.extend(reasons(product_code));
        }
    }
}

/// Returns the strings that follow a gRPC code (`Code::X, "REASON"`), that a `fn reason` returns,
/// or that are the value of a constant with the same name.
fn reasons(source: &str) -> BTreeSet<String> {
    let has_reason_fn = source.contains("fn reason(");
    let parts: Vec<_> = source.split('"').collect();
    let mut found = BTreeSet::new();
    for pair in parts.windows(2) {
        let (before, text) = (pair[0].trim_end(), pair[1]);
        let upper = |c: char| c.is_ascii_uppercase() || c == '_';
        if text.len() < 4 || !text.chars().all(upper) {
            continue;
        }
        let follows_code = before
            .strip_suffix(',')
            .and_then(|before| before.rsplit_once("Code::"))
            .is_some_and(|(_, name)| name.chars().all(char::is_alphanumeric));
        let is_constant = before.ends_with(&format!("const {text}: &str ="));
        if follows_code || is_constant || (has_reason_fn && before.ends_with("=>")) {
            found.insert(text.to_owned());
        }
    }
    found
}
