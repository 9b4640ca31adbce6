//! Checks that the function reference in `docs/reference/template-functions.md` matches the code.
//! `make docs` regenerates it.

#[path = "../../../tests/docs/placeholders.rs"]
mod placeholders;

use std::fmt::Write as _;
use std::path::Path;

use tenure_agent::template::language::functions::{GROUPS, UNSUPPORTED};

use self::placeholders::escape_placeholders;

/// Set by `make docs`.
const WRITE_DOCS_ENV: &str = "TENURE_WRITE_DOCS";
const FUNCTIONS_HEADING: &str = "\n## Functions\n";

#[test]
fn the_page_lists_all_functions() {
    let mut functions = String::from(FUNCTIONS_HEADING);
    functions.push_str(
        "\nA piped value is passed as the last argument. Names in one row are equivalent.\n",
    );
    for (title, group) in GROUPS {
        write!(
            functions,
            "\n### {title}\n\n| Function | Description |\n|---|---|\n"
        )
        .unwrap();
        for function in group.iter().copied().flatten() {
            let about = function.about.replace('|', "\\|");
            let names = function.names().collect::<Vec<_>>().join("`, `");
            writeln!(functions, "| `{names}` | {about} |").unwrap();
        }
    }
    functions.push_str("\n### Unsupported functions\n\n| Function | Reason |\n|---|---|\n");
    for (names, reason) in UNSUPPORTED {
        writeln!(functions, "| `{}` | {reason} |", names.join("`, `")).unwrap();
    }
    let functions = escape_placeholders(&functions);

    let file =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/template-functions.md");
    let page = std::fs::read_to_string(&file).unwrap();
    let (intro, current) = page.split_at(page.find(FUNCTIONS_HEADING).unwrap());
    if std::env::var_os(WRITE_DOCS_ENV).is_some() {
        std::fs::write(&file, format!("{intro}{functions}")).unwrap();
    } else {
        assert!(
            current == functions,
            "docs/reference/template-functions.md is out of date: run `make docs`"
        );
    }
}
