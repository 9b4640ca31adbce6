//! Checks that the Rust guide's worker and every example in a doc comment are compiled.

use std::{fs, path::Path};

use super::references::collect_files;

#[allow(dead_code, clippy::print_stdout)]
#[path = "../../examples/rust/worker.rs"]
mod worker;

#[test]
fn rust_guide_prints_the_worker_unchanged() {
    let worker = include_str!("../../examples/rust/worker.rs");
    let guide = include_str!("../../docs/clients/rust-sdk.md");
    assert!(
        guide.contains(&format!("```rust\n{worker}```\n")),
        "docs/clients/rust-sdk.md must print examples/rust/worker.rs unchanged"
    );
}

/// Crates without examples set `doctest = false` to save a build, which would hide a new example.
#[test]
fn crates_without_doc_tests_have_no_examples() {
    let mut files = Vec::new();
    collect_files(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join(".."),
        &mut files,
    );
    for file in files.iter().filter(|file| file.ends_with(".rs")) {
        if !has_example(&fs::read_to_string(file).unwrap()) {
            continue;
        }
        let mut directories = Path::new(file).ancestors();
        let manifest =
            directories.find_map(|path| fs::read_to_string(path.join("Cargo.toml")).ok());
        assert!(
            !manifest.unwrap().contains("doctest = false"),
            "{file} has an example: remove `doctest = false` from its crate, or mark the block as `text`"
        );
    }
    assert!(has_example(include_str!("../../client/src/lib.rs")));
}

fn has_example(source: &str) -> bool {
    let lines = source.lines().map(str::trim_start);
    let comments = lines.filter_map(|line| line.strip_prefix("///").or(line.strip_prefix("//!")));
    let fences = comments.filter_map(|line| line.trim().strip_prefix("```"));
    fences.step_by(2).any(|language| language != "text")
}
