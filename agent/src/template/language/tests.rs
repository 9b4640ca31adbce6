//! Checks the templates in `tests/conformance/templates.txt` against the recorded output of Vault's
//! agent, and tests Tenure-specific behavior.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use serde_json::json;
use tenure_core::types::UnixMillis;

use super::{FetchedValues, MissingKeys, Program, Query, TemplateOptions, Value, functions, json};
use crate::template::response::to_secret;

/// The expected output of a template that must fail.
const ERROR: &str = "<error>";
const NOW: UnixMillis = UnixMillis::new(1_709_210_096_120);

fn conformance(file: &str) -> String {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/conformance");
    std::fs::read_to_string(dir.join(file)).unwrap()
}

/// Returns the value that a server with these secrets would return for `query`.
fn fake_fetch(secrets: &BTreeMap<String, &str>, query: &Query) -> Value {
    let parse = |body: String| json::parse_response(body.as_bytes()).unwrap();
    let secret = |data: String| to_secret(&parse(format!(r#"{{"data": {data}}}"#))).value;
    match query {
        Query::File(_) => Value::from("text of a file\n"),
        Query::List(path) if path.ends_with("none") => parse("[]".to_owned()),
        Query::List(_) => parse(json!(secrets.keys().collect::<Vec<_>>()).to_string()),
        Query::Write(path, _) if path == "sys/capabilities-self" => {
            secret(json!({"capabilities": ["root"]}).to_string())
        }
        Query::Write(path, _) | Query::Certificate { path, .. } => {
            panic!("unexpected write to {path}")
        }
        Query::Read(path) | Query::Fields(path) => {
            let data = path
                .rsplit(['/', '?'])
                .find_map(|part| secrets.get(part))
                .unwrap();
            secret(format!(
                r#"{{"data": {data}, "metadata": {{"version": 1}}}}"#
            ))
        }
    }
}

/// Renders a template repeatedly until all its queries are resolved.
fn render(text: &str, rules: &TemplateOptions) -> Result<Vec<u8>, String> {
    let secrets = conformance("templates.json");
    let secrets = tenure_json::object(&secrets).unwrap();
    let program = Program::parse("t", text, rules)?;
    let mut known = FetchedValues::new();
    loop {
        let rendering = program.render(&known, NOW);
        if rendering
            .queries
            .iter()
            .all(|query| known.contains_key(query))
        {
            return rendering.output;
        }
        for query in rendering.queries {
            known.insert(query.clone(), fake_fetch(&secrets, &query));
        }
    }
}

fn text(template: &str) -> Result<String, String> {
    render(template, &TemplateOptions::default()).map(|text| String::from_utf8(text).unwrap())
}

#[test]
fn output_matches_vault() {
    let cases = conformance("templates.txt");
    let like_vault = TemplateOptions {
        missing_keys: MissingKeys::Printable,
        ..TemplateOptions::default()
    };
    let mut wrong = Vec::new();
    let cases = cases.strip_suffix('\n').unwrap_or(&cases);
    for case in cases.split("\n=== ").skip(1) {
        let (name, rest) = case.split_once('\n').unwrap();
        let (template, expected) = rest.split_once("\n---\n").unwrap();
        let output = render(template, &like_vault).map(|text| String::from_utf8(text).unwrap());
        if output.as_deref().unwrap_or(ERROR) != expected {
            wrong.push(format!(
                "{name}\n  wanted {expected:?}\n  got    {output:?}"
            ));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_function_has_a_recorded_case() {
    let cases = conformance("templates.txt");
    let words: BTreeSet<_> = cases
        .split(|c: char| !c.is_alphanumeric() && c != '_')
        .collect();
    let names = functions::all().flat_map(functions::Function::names);
    let missing: Vec<_> = names
        .filter(|name| !words.contains(name.rsplit('.').next().unwrap()))
        .collect();
    // These act on files, so `certificate_tests.rs` covers them.
    assert_eq!(missing, ["pkiCert", "writeToFile"]);
}

#[test]
fn missing_values_and_errors_name_their_line() {
    let render = |text| {
        Program::parse("t", text, &TemplateOptions::default())
            .unwrap()
            .render(&FetchedValues::new(), NOW)
    };
    let rendering = render("{{ $d := sprig_dict }}\n{{ $d.a }}\n{{ 1 }}\n{{ $d.b }}");
    let error = rendering.output.unwrap_err();
    assert!(
        error.starts_with("template: t:2: the key \"a\" is missing"),
        "{error}"
    );
    let error = render("a\n{{ sprig_fail \"no key\" }}").output.unwrap_err();
    assert_eq!(error, "template: t:2: sprig_fail: no key");
}

#[test]
fn modifying_a_secret_does_not_affect_later_renderings() {
    let template =
        r#"{{ with secret "a" }}{{ len .Data }}{{ $_ := sprig_set .Data "x" 1 }}{{ end }}"#;
    let program = Program::parse("t", template, &TemplateOptions::default()).unwrap();
    let secret = to_secret(&json::parse_response(br#"{"data": {"k": "v"}}"#).unwrap());
    let known = FetchedValues::from([(Query::Read("a".to_owned()), secret.value)]);
    for _ in 0..2 {
        assert_eq!(program.render(&known, NOW).output.unwrap(), b"1");
    }
}

#[test]
fn bcrypt_hashes_verify() {
    let line = text(r#"{{ sprig_htpasswd "ann" "pw" }}"#).unwrap();
    assert!(bcrypt::verify("pw", line.strip_prefix("ann:").unwrap()).unwrap());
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
        ("{{ with pkiSign \"pki/sign/a\" }}{{ end }}", "use pkiCert"),
        ("{{ scratch.Nope 1 }}", "\"scratch.Nope\" is not defined"),
        ("{{ toUpper", "unclosed action"),
    ] {
        let error = parsed(text, &TemplateOptions::default());
        assert!(error.contains(expected), "{text}: {error}");
    }
    let denied = TemplateOptions {
        denied: vec![
            "env".to_owned(),
            "scratch".to_owned(),
            "sprig_*sum".to_owned(),
        ],
        ..TemplateOptions::default()
    };
    assert!(parsed("{{ env \"A\" }}", &denied).contains("denied"));
    assert!(parsed("{{ scratch.Get \"A\" }}", &denied).contains("denied"));
    assert!(parsed("{{ sprig_sha1sum \"a\" }}", &denied).contains("denied"));
    assert_eq!(parsed("{{ sprig_upper \"a\" }}", &denied), "");
}

#[test]
fn missing_key_is_an_error_in_strict_mode() {
    let template = "<<with secret \"secret/data/app\">>{{<< .Data.data.nope >>}}<<end>>";
    let mut rules = TemplateOptions {
        left: Some("<<".to_owned()),
        right: Some(">>".to_owned()),
        missing_keys: MissingKeys::Printable,
        ..TemplateOptions::default()
    };
    assert_eq!(render(template, &rules).unwrap(), b"{{<no value>}}");
    rules.missing_keys = MissingKeys::Rejected;
    let error = render(template, &rules).unwrap_err();
    assert!(error.contains("no entry for key: nope"), "{error}");
}

/// Renders `actions` with the keys of a secret as the dot.
fn with_secret(actions: &str) -> Result<String, String> {
    text(
        &[
            "{{ with (secret \"secret/data/app\").Data.data }}",
            actions,
            "{{ end }}",
        ]
        .concat(),
    )
}

#[test]
fn printing_a_missing_key_is_an_error_that_names_it() {
    for actions in [
        "{{ .nope }}",
        "{{ index . \"nope\" }}",
        "{{ $x := .nope }}{{ $x.a }}",
        "{{ or .other .nope }}",
        "{{ .nope | toJSON }}",
        "{{ .nope | toUpper }}",
        "{{ .nope | urlquery }}",
        "{{ .nope | sprig_quote }}",
        "{{ .nope | sprig_int }}",
        "{{ .nope | join \",\" }}",
        "{{ .nope | sprig_uniq | sprig_toStrings | sprig_sortAlpha | join \",\" }}",
        "{{ with printf \"a:%s\" .nope }}{{ . }}{{ end }}",
        "{{ sprig_dict \"password\" .nope | toYAML }}",
        "{{ sprig_list .nope }}",
        "{{ scratch.Set \"a\" .nope }}{{ scratch.Get \"a\" }}",
        "{{ .nope }}{{ if true }}{{ end }}",
    ] {
        let error = with_secret(actions).unwrap_err();
        assert!(
            error.contains("the key \"nope\" is missing"),
            "{actions}: {error}"
        );
    }

    for actions in ["{{ .nothing }}", "{{ range . }}{{ print . }}{{ end }}"] {
        let error = with_secret(actions).unwrap_err();
        assert!(error.contains("the key \"nothing\" is null"), "{error}");
    }

    let error = with_secret("{{ index . .user }}").unwrap_err();
    assert!(error.contains("a value is missing"), "{error}");
}

#[test]
fn a_template_can_test_for_an_optional_key() {
    for (actions, expected) in [
        ("{{ if .nope }}a{{ else }}b{{ end }}", "b"),
        (
            "{{ with .nope }}{{ . }}{{ end }}{{ range .nope }}a{{ end }}",
            "",
        ),
        ("{{ if sprig_int .nope }}a{{ end }}", ""),
        ("{{ gt (sprig_int .nope) 0 }}", "false"),
        ("{{ or .nope 1 }}{{ .nope | sprig_default 2 }}", "12"),
        (
            "{{ sprig_coalesce .nope 1 }}{{ sprig_ternary 1 2 .nope }}",
            "12",
        ),
        ("{{ sprig_list .nope 1 | sprig_compact | toJSON }}", "[1]"),
        ("{{ sprig_kindOf .nope }}", "invalid"),
        ("{{ .nothing | toJSON }}", "null"),
        (
            "{{ sprig_pick . \"nothing\" | toJSON }}",
            "{\"nothing\":null}",
        ),
    ] {
        assert_eq!(with_secret(actions).as_deref(), Ok(expected), "{actions}");
    }
}

/// Otherwise the agent would stop renewing a lease that the working file still holds.
#[test]
fn a_template_with_a_missing_key_still_uses_its_later_secrets() {
    let template = "{{ (sprig_dict).a }}{{ with secret \"db/creds/a\" }}{{ end }}";
    let program = Program::parse("t", template, &TemplateOptions::default()).unwrap();

    let rendering = program.render(&FetchedValues::new(), NOW);

    assert!(rendering.output.is_err());
    assert_eq!(rendering.queries.len(), 1);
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
        "{{ define `x` }}{{ print (print (print (print (print (print (executeTemplate `x`)))))) }}{{ end }}{{ template `x` }}",
        "{{ define `x` }}{{ ((((((executeTemplate `x`).a).a).a).a).a).a }}{{ end }}{{ template `x` }}",
        "{{ range loop 9999999999 }}{{ end }}",
        "{{ range loop 100000 }}{{ range loop 100000 }}{{ end }}{{ end }}",
        "{{ $a := sprig_repeat 8000000 \"a\" }}{{ replaceAll \"a\" \"aa\" $a }}",
        "{{ $d := sprig_dict }}{{ sprig_set $d \"self\" $d }}",
        "{{ $l := 1 }}{{ range 100000 }}{{ $l = sprig_list $l }}{{ end }}",
        "{{ $a := sprig_repeat 1000000 \"a\" }}{{ replaceAll \"a\" $a $a }}",
        "{{ sprig_until 9999999999 }}",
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
        "sprig_mustFromJson",
        "sprig_b32dec",
        "sprig_semver",
        "sprig_toDate \"2006\"",
        "eq 1",
        "index (sprig_list 1)",
    ] {
        let template = format!("{{{{ \"[canary: (\" | {call} }}}}");
        let error = text(&template).unwrap_err();
        assert!(!error.contains("canary"), "{call}: {error}");
    }
}
