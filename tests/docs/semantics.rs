//! Generates docs/semantics.md and docs/tokens-and-leases.md, which map behaviours to their tests,
//! from rows.txt and statements.txt. Fails if a page is out of date or a row names a missing test.
//! `make docs` regenerates the pages.

#![allow(clippy::unwrap_used)]

mod configuration;
mod reasons;

use std::{env, fmt::Write, fs, path::Path};

/// Set by `make docs`.
const WRITE_DOCS_ENV: &str = "TENURE_WRITE_DOCS";

/// A generated page.
struct Page {
    file: &'static str,
    /// Path of the text file that defines the page's rows.
    rows_file: &'static str,
    intro: &'static str,
    columns: &'static str,
}

const PAGES: [Page; 2] = [
    Page {
        file: "docs/semantics.md",
        rows_file: "tests/docs/rows.txt",
        intro: "# Behaviours and their tests\n\nEach row describes a behaviour of Tenure and \
             lists the tests that verify it. *Differs* marks an intentional difference from \
             Vault and OpenBao, with the reason. *Not yet* marks a behaviour that is not \
             implemented.\n\n`make docs` generates this page from `tests/docs/rows.txt`. A \
             test fails if a row names a test that does not exist.\n",
        columns: "Topic | Behaviour",
    },
    Page {
        file: "docs/tokens-and-leases.md",
        rows_file: "tests/docs/statements.txt",
        intro: "# Token and lease behaviour compared with Vault\n\nEach row takes a published \
             statement about Vault's tokens and leases, says whether Tenure behaves the same \
             way, and lists the tests that verify it. *Differs* means that Tenure behaves \
             differently, or that the statement describes an older version of \
             Vault.\n\n`make docs` generates this page from `tests/docs/statements.txt`. A \
             test fails if a row names a test that does not exist.\n",
        columns: "Vault behaviour | Tenure",
    },
];

#[derive(Default)]
struct Row {
    name: String,
    description: String,
    /// Each test's file, relative to the repository root, and its function name.
    tests: Vec<(String, String)>,
    differs: String,
    not_implemented: String,
}

struct Section {
    title: String,
    rows: Vec<Row>,
}

/// Fails if a row names a missing or ignored test, if a row has no test, or if a page is out of
/// date.
#[test]
fn every_row_has_its_tests() {
    PAGES.iter().for_each(check);
}

fn check(page: &Page) {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
    let sections = parse(&fs::read_to_string(root.join(page.rows_file)).unwrap());
    let mut errors = String::new();
    for row in sections.iter().flat_map(|section| &section.rows) {
        if row.tests.is_empty() == row.not_implemented.is_empty() {
            writeln!(
                errors,
                "{}: must have either tests or `left`, but not both",
                row.name
            )
            .unwrap();
        }
        for (file, test) in &row.tests {
            let source = fs::read_to_string(root.join(file)).unwrap_or_default();
            if !is_test(&source, test) {
                writeln!(errors, "{}: {file} has no test {test}", row.name).unwrap();
            }
        }
    }
    assert!(errors.is_empty(), "{}:\n{errors}", page.rows_file);

    let (file, expected) = (root.join(page.file), render(page, &sections));
    if env::var_os(WRITE_DOCS_ENV).is_some() {
        fs::write(&file, &expected).unwrap();
    }
    let current = fs::read_to_string(&file).unwrap_or_default();
    assert!(
        current == expected,
        "{} is out of date: run `make docs`",
        page.file
    );
}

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
fn collect_files(directory: &Path, files: &mut Vec<String>) {
    for entry in fs::read_dir(directory).unwrap() {
        let (path, name) = {
            let entry = entry.unwrap();
            (entry.path(), entry.file_name())
        };
        if name == "target" || name.to_string_lossy().starts_with('.') {
            continue;
        }
        match path.is_dir() {
            true => collect_files(&path, files),
            false => files.push(path.display().to_string()),
        }
    }
}

/// Returns whether `source` has a function called `name` with a test attribute and no `ignore`.
/// Functions inside `proptest!` also count.
fn is_test(source: &str, name: &str) -> bool {
    let lines: Vec<_> = source.lines().map(str::trim).collect();
    let starts = |line: &str| {
        let line = line.strip_prefix("async ").unwrap_or(line);
        line.strip_prefix("fn ")
            .is_some_and(|rest| rest.starts_with(&format!("{name}(")))
    };
    let found = lines.iter().position(|line| starts(line));
    found.is_some_and(|at| {
        let above = lines.iter().take(at).rev();
        let attributes: Vec<_> = above
            .take_while(|line| line.starts_with("#[") || line.starts_with("///"))
            .filter(|line| line.starts_with("#["))
            .collect();
        attributes.iter().any(|line| line.contains("test"))
            && !attributes.iter().any(|line| line.contains("ignore"))
    })
}

/// Parses a rows file. A line is `# section`, `## row`, `test: file function`, `differs: …`, `left:
/// …` or a `//` comment. Any other line is part of the row's description.
fn parse(text: &str) -> Vec<Section> {
    let mut sections: Vec<Section> = Vec::new();
    for line in text.lines().map(str::trim) {
        if line.is_empty() || line.starts_with("//") {
            continue;
        }
        if let Some(title) = line.strip_prefix("# ") {
            sections.push(Section {
                title: title.to_owned(),
                rows: Vec::new(),
            });
            continue;
        }
        let section = sections.last_mut().unwrap();
        if let Some(name) = line.strip_prefix("## ") {
            section.rows.push(Row {
                name: name.to_owned(),
                ..Row::default()
            });
            continue;
        }
        let row = section.rows.last_mut().unwrap();
        let append = |to: &mut String, more: &str| {
            if !to.is_empty() {
                to.push(' ');
            }
            to.push_str(more);
        };
        if let Some(test) = line.strip_prefix("test: ") {
            let (file, name) = test.split_once(' ').unwrap();
            row.tests.push((file.to_owned(), name.to_owned()));
        } else if let Some(text) = line.strip_prefix("differs: ") {
            append(&mut row.differs, text);
        } else if let Some(text) = line.strip_prefix("left: ") {
            append(&mut row.not_implemented, text);
        } else {
            append(&mut row.description, line);
        }
    }
    sections
}

fn render(page: &Page, sections: &[Section]) -> String {
    let (mut out, columns) = (page.intro.to_owned(), page.columns);
    for section in sections {
        let title = &section.title;
        write!(
            out,
            "\n## {title}\n\n| {columns} | Tests |\n|---|---|---|\n"
        )
        .unwrap();
        for row in &section.rows {
            let mut description = row.description.clone();
            if !row.differs.is_empty() {
                write!(description, " *Differs:* {}", row.differs).unwrap();
            }
            if !row.not_implemented.is_empty() {
                write!(description, " *Not yet:* {}", row.not_implemented).unwrap();
            }
            let tests: Vec<_> = (row.tests.iter())
                .map(|(file, name)| format!("`{name}` ([{file}](../{file}))"))
                .collect();
            let (name, description) = (&row.name, description.replace('|', "\\|"));
            writeln!(
                out,
                "| {name} | {} | {} |",
                description.trim(),
                tests.join(", ")
            )
            .unwrap();
        }
    }
    out
}
