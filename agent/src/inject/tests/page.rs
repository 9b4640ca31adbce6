//! Checks the annotation table in `docs/agent-kubernetes.md`. `make docs` regenerates it.

use std::fmt::Write;
use std::path::Path;
use std::{env, fs};

use super::pods::WRITE;
use crate::inject::annotation::{Foreign, Form};
use crate::inject::table::ALL;

const BEGIN: &str = "<!-- made from the list of annotations by `make docs` -->\n";

#[test]
fn every_annotation_is_documented() {
    let mut table = String::from("\n| Annotation | Default | Description |\n|---|---|---|\n");
    let mut foreign = String::from("\n| Annotation | Behavior |\n|---|---|\n");
    for one in ALL {
        let name = match one.form {
            Form::One => format!("`{}`", one.name),
            Form::Each => format!("`{}-NAME`", one.name),
            Form::Either => format!("`{0}`, `{0}-NAME`", one.name),
            Form::Option => format!("`{}-KEY`", one.name),
        };
        match one.foreign {
            Some(Foreign::Ignored(why)) => {
                writeln!(
                    foreign,
                    "| `{}` | Ignored, with a warning: {why}. |",
                    one.name
                )
            }
            Some(Foreign::RefusedUnless(good, why)) => {
                writeln!(
                    foreign,
                    "| {name} | Rejected unless it is `{good}`: {why}. |"
                )
            }
            None => {
                let default = match one.default {
                    "" => String::new(),
                    text if text.contains(' ') => text.to_owned(),
                    value => format!("`{value}`"),
                };
                writeln!(table, "| {name} | {default} | {} |", one.about)
            }
        }
        .unwrap();
    }
    let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/agent-kubernetes.md");
    let kept = fs::read_to_string(&page).unwrap();
    let (before, _) = kept.split_once(BEGIN).unwrap();
    let wanted = format!(
        "{before}{BEGIN}{table}\nTenure does not support these annotations of Vault's \
         injector:\n{foreign}"
    );
    if env::var_os(WRITE).is_some() {
        fs::write(&page, &wanted).unwrap();
    }
    let kept = fs::read_to_string(&page).unwrap();
    assert!(
        kept == wanted,
        "docs/agent-kubernetes.md is out of date: run `make docs`"
    );
}
