//! Checks the templates in `tests/conformance/templates.txt` against the output of OpenBao's agent,
//! and tests Tenure-specific behavior.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use gotmpl::Value;
use serde_json::json;
use tenure_core::types::UnixMillis;

use super::{FetchedValues, Program, Query, RenderPass, TemplateOptions, json};

fn conformance(file: &str) -> String {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/conformance");
    std::fs::read_to_string(dir.join(file)).unwrap()
}

/// Returns the value that a server with these secrets would return for `query`.
fn fake_fetch(secrets: &BTreeMap<String, serde_json::Value>, query: &Query) -> Value {
    let secret = |data| json!({"LeaseID": "", "LeaseDuration": 0, "Renewable": false, "Warnings": [], "Data": data});
    let response = match query {
        Query::File(_) => json!("text of a file\n"),
        Query::List(_) => json!(secrets.keys().collect::<Vec<_>>()),
        Query::Write(path, _) if path == "sys/capabilities-self" => {
            secret(json!({"capabilities": ["root"]}))
        }
        Query::Write(path, _) => panic!("unexpected write to {path}"),
        Query::Read(path) => {
            let name = path
                .split(['/', '?'])
                .rfind(|part| secrets.contains_key(*part));
            secret(json!({"data": secrets[name.unwrap()], "metadata": {"version": 1}}))
        }
    };
    json::read(&response)
}

/// Renders a template repeatedly until all its queries are resolved.
fn render(text: &str, rules: &TemplateOptions) -> Result<Vec<u8>, String> {
    let secrets = serde_json::from_str(&conformance("templates.json")).unwrap();
    let program = Program::parse("t", text, rules)?;
    let mut known = FetchedValues::new();
    loop {
        let now = UnixMillis::new(1_709_210_096_120);
        let pass = RenderPass::new(Arc::new(known.clone()), now, rules.sandbox.clone());
        let rendered = program.render(&pass);
        let queries = pass.queries();
        let missing: Vec<_> = queries
            .iter()
            .filter(|query| !known.contains_key(*query))
            .collect();
        if missing.is_empty() {
            return rendered;
        }
        known.extend(
            missing
                .into_iter()
                .map(|query| (query.clone(), fake_fetch(&secrets, query))),
        );
    }
}

fn text(template: &str) -> Result<String, String> {
    render(template, &TemplateOptions::default()).map(|text| String::from_utf8(text).unwrap())
}

#[test]
fn output_matches_openbao() {
    let cases = conformance("templates.txt");
    let mut wrong = Vec::new();
    let cases = cases.strip_suffix('\n').unwrap_or(&cases);
    for case in cases.split("\n=== ").skip(1) {
        let (name, rest) = case.split_once('\n').unwrap();
        let (template, expected) = rest.split_once("\n---\n").unwrap();
        match text(template) {
            Ok(text) if text == expected => {}
            other => wrong.push(format!("{name}\n  wanted {expected:?}\n  got    {other:?}")),
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn function_names_are_checked_at_parse_time() {
    let parsed = |text: &str, rules: &TemplateOptions| {
        Program::parse("app.tmpl", text, rules)
            .err()
            .unwrap_or_default()
    };
    for (text, expected) in [
        (
            "a\n{{ if false }}{{ nope }}{{ end }}",
            "template: app.tmpl:2: function \"nope\" is not defined",
        ),
        (
            "{{ define \"x\" }}{{ 1 | (key \"a\") }}{{ end }}",
            "\"key\" is not supported: it queries Consul",
        ),
        (
            "{{ with pkiCert \"pki/issue/a\" }}{{ end }}",
            "Tenure has no PKI engine",
        ),
        ("{{ scratch.Nope 1 }}", "\"scratch.Nope\" is not defined"),
        ("{{ toUpper", "unclosed action"),
    ] {
        let error = parsed(text, &TemplateOptions::default());
        assert!(error.contains(expected), "{text}: {error}");
    }
    let denied = TemplateOptions {
        denied: vec!["env".to_owned(), "scratch".to_owned()],
        ..TemplateOptions::default()
    };
    assert!(parsed("{{ env \"A\" }}", &denied).contains("denied"));
    assert!(parsed("{{ scratch.Get \"A\" }}", &denied).contains("denied"));
    assert_eq!(parsed("{{ toUpper \"a\" }}", &denied), "");
}

#[test]
fn missing_key_is_an_error_in_strict_mode() {
    let template = "<<with secret \"secret/data/app\">>{{<< .Data.data.nope >>}}<<end>>";
    let mut rules = TemplateOptions {
        left: Some("<<".to_owned()),
        right: Some(">>".to_owned()),
        ..TemplateOptions::default()
    };
    assert_eq!(render(template, &rules).unwrap(), b"{{<no value>}}");
    rules.strict = true;
    let error = render(template, &rules).unwrap_err();
    assert!(error.contains("no entry for key: nope"), "{error}");
}

#[test]
fn secrets_may_be_any_bytes() {
    let rendered = render(
        "{{ base64Decode \"/wD+gGE=\" }}",
        &TemplateOptions::default(),
    );
    assert_eq!(rendered.unwrap(), [0xff, 0, 0xfe, 0x80, b'a']);
}

#[test]
fn files_outside_the_sandbox_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let inside = dir.path().join("inside");
    std::fs::create_dir(&inside).unwrap();
    std::fs::write(dir.path().join("outside"), "x").unwrap();
    std::os::unix::fs::symlink(dir.path().join("outside"), inside.join("link")).unwrap();
    std::fs::write(inside.join("file"), "x").unwrap();
    let rules = TemplateOptions {
        sandbox: Some(inside.clone()),
        ..TemplateOptions::default()
    };
    let read = |path: PathBuf| render(&format!("{{{{ file {path:?} }}}}"), &rules).is_ok();
    assert!(read(inside.join("file")) && read(inside.join("not-there-yet")));
    assert!(!read(inside.join("link")) && !read(inside.join("../outside")));
}

#[test]
fn runaway_templates_fail() {
    for template in [
        "{{ define \"x\" }}{{ executeTemplate \"x\" }}{{ end }}{{ executeTemplate \"x\" }}",
        "{{ define \"x\" }}{{ template \"x\" }}{{ end }}{{ template \"x\" }}",
        "{{ range loop 9999999999 }}{{ end }}",
        "{{ range loop 100000 }}{{ range loop 100000 }}{{ end }}{{ end }}",
        "{{ $a := sprig_repeat 8000000 \"a\" }}{{ replaceAll \"a\" \"aa\" $a }}",
        "{{ 1 | divide 0 }}",
        "{{ 9223372036854775807 | add 1 }}",
        "{{ indent -1 \"a\" }}",
    ] {
        assert!(text(template).is_err(), "{template}");
    }
}

/// Argument values may be secrets, and errors are logged.
#[test]
fn errors_do_not_include_values() {
    for call in [
        "parseInt",
        "parseUint",
        "parseFloat",
        "parseBool",
        "parseJSON",
        "parseYAML",
        "base64Decode",
        "toTOML",
        "loop",
        "indent 1 | loop",
        "regexMatch \"(\" ",
        "explodeMap",
        "add 1",
        "sprig_fromJson",
    ] {
        let template = format!("{{{{ \"[canary: (\" | {call} }}}}");
        let error = text(&template).unwrap_err();
        assert!(!error.contains("canary"), "{call}: {error}");
    }
}
