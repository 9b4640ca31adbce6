//! Checks the annotation table in `docs/reference/injector.md`. `make docs` regenerates it.

#[path = "../../../../tests/docs/placeholders.rs"]
mod placeholders;

use std::fmt::Write;
use std::path::Path;
use std::{env, fs};

use self::placeholders::escape_placeholders;
use super::pods::WRITE;
use crate::inject::annotation::{Suffix, Unsupported};
use crate::inject::table::ALL;

const BEGIN: &str = "<!-- made from the list of annotations by `make docs` -->\n";

#[test]
fn every_annotation_is_documented() {
    let mut table = String::from("\n| Annotation | Default | Description |\n|---|---|---|\n");
    let mut unsupported_table = String::from("\n| Annotation | Behavior |\n|---|---|\n");
    for annotation in ALL {
        let name = match annotation.suffix {
            Suffix::Absent => format!("`{}`", annotation.name),
            Suffix::SecretName => format!("`{}-NAME`", annotation.name),
            Suffix::OptionalSecretName => format!("`{0}`, `{0}-NAME`", annotation.name),
            Suffix::Option => format!("`{}-KEY`", annotation.name),
        };
        match annotation.unsupported {
            Some(Unsupported::Ignored(reason)) => {
                writeln!(
                    unsupported_table,
                    "| `{}` | Ignored, with a warning: {reason}. |",
                    annotation.name
                )
            }
            Some(Unsupported::RejectedUnless(allowed, reason)) => {
                writeln!(
                    unsupported_table,
                    "| {name} | Rejected unless it is `{allowed}`: {reason}. |"
                )
            }
            None => {
                let default = match annotation.default {
                    "" => String::new(),
                    text if text.contains(' ') => text.to_owned(),
                    value => format!("`{value}`"),
                };
                writeln!(table, "| {name} | {default} | {} |", annotation.about)
            }
        }
        .unwrap();
    }
    let table = escape_placeholders(&table);
    let unsupported_table = escape_placeholders(&unsupported_table);

    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference/injector.md");
    let current = fs::read_to_string(&page).unwrap();
    let (before, _) = current.split_once(BEGIN).unwrap();
    let expected = format!(
        "{before}{BEGIN}{table}\nTenure does not support these annotations of Vault's \
         injector:\n{unsupported_table}"
    );
    if env::var_os(WRITE).is_some() {
        fs::write(&page, &expected).unwrap();
    }
    let current = fs::read_to_string(&page).unwrap();
    assert!(
        current == expected,
        "docs/reference/injector.md is out of date: run `make docs`"
    );
}
