//! Tests of the template stanzas' syntax.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tenure_core::hcl;
use tenure_edge::config::{ConfigError, Section, keys as edge_keys};

use super::config::TemplateConfig;
use super::tests::template_for;

const TOP_LEVEL_KEYS: edge_keys::KeyTable = edge_keys::KeyTable {
    stanza: "",
    about: "",
    keys: &[
        edge_keys::key(
            "template",
            edge_keys::ValueType::Stanza,
            edge_keys::no_default,
            "",
        ),
        edge_keys::key(
            "template_config",
            edge_keys::ValueType::Stanza,
            edge_keys::no_default,
            "",
        ),
        edge_keys::key(
            "env_template",
            edge_keys::ValueType::Stanza,
            edge_keys::no_default,
            "",
        ),
        edge_keys::key(
            "exec",
            edge_keys::ValueType::Stanza,
            edge_keys::no_default,
            "",
        ),
    ],
    unsupported: &[],
};

pub(super) fn parse_config(text: &str) -> Result<TemplateConfig, ConfigError> {
    let document = hcl::read(text).unwrap();
    let mut top = Section::top_level(Arc::from(Path::new("agent.hcl")), document, &TOP_LEVEL_KEYS);
    let (mut config, mut warnings) = (TemplateConfig::default(), Vec::new());
    config.read(&mut top, &mut warnings)?;
    top.finish(&mut warnings)?;
    config.check()?;
    Ok(config)
}

#[test]
fn vault_forms_of_template_keys_are_accepted() {
    let parse = |keys: &str| {
        parse_config(&template_for("a", keys))
            .unwrap()
            .files
            .remove(0)
    };
    for keys in [
        "command = \"\"",
        "command = []",
        "exec { timeout = \"5s\" }",
        "source = \"\" perms = 0 left_delimiter = \"\"",
    ] {
        let template = parse(keys);
        assert_eq!(
            (template.command, template.file.mode),
            (None, None),
            "{keys}"
        );
    }
    let seconds = |min, max| Some((Duration::from_secs(min), Duration::from_secs(max)));
    assert_eq!(parse("wait = \"2s:10s\"").wait, seconds(2, 10));
    assert_eq!(parse("wait = \"2s\"").wait, seconds(2, 8));
    assert_eq!(parse("wait { max = \"3s\" }").wait, seconds(0, 3));
    let both =
        parse("command = \"a\" command_timeout = \"5s\" exec { command = \"b\" enabled = true }");
    assert_eq!(
        both.command,
        parse("exec { command = \"b\" timeout = \"5s\" }").command
    );
    assert_eq!(
        parse("function_denylist = \"env,file\"")
            .body
            .options
            .denied,
        ["env", "file"]
    );
}

#[test]
fn invalid_stanzas_are_rejected() {
    let file = "contents = \"a\"\n destination = \"/a\"\n";
    for (text, expected) in [
        (
            "template { destination = \"/a\" }".to_owned(),
            "source: is required unless contents is set",
        ),
        (
            "template { contents = \"a\" }".to_owned(),
            "destination: is required",
        ),
        (
            format!("template {{ {file} source = \"b\" }}"),
            "cannot be combined with contents",
        ),
        (
            format!("template {{ {file} perms = \"rw\" }}"),
            "perms: \"rw\" is not a valid file mode",
        ),
        (
            format!("template {{ {file} wait = \"5s:1s\" }}"),
            "wait: must be a minimum and an optional maximum",
        ),
        (
            format!("template {{ {file} wait {{ min = \"5s\"\n max = \"1s\" }} }}"),
            "max: must not be less than min",
        ),
        (
            format!("template {{ {file} nope = 1 }}"),
            "nope: unknown key",
        ),
        (
            "env_template { contents = \"a\" }".to_owned(),
            "env_template: requires a type",
        ),
        (
            "env_template \"A\" { contents = \"a\" }".to_owned(),
            "is required when env_template is set",
        ),
        (
            "exec { command = [\"a\"]\n restart_stop_signal = \"SIGNOPE\" }".to_owned(),
            "is not a supported stop signal",
        ),
        ("exec { command = [\"a\"] }".to_owned(), "env_template"),
        ("exec { command = \"a\" }".to_owned(), "must be a list"),
        (
            "template_config { lease_renewal_threshold = 2 }".to_owned(),
            "between 0 and 1",
        ),
    ] {
        let error = parse_config(&text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
    let json = r#"{"template": [{"contents": "a", "destination": "/a", "perms": "0640", "command": ["a", "b"]}],
      "template_config": {"static_secret_render_interval": "1m"}, "exec": {"command": ["a"]},
      "env_template": [{"Mixed_Case": {"contents": "b"}}]}"#;
    let config = parse_config(json).unwrap();
    assert_eq!(
        config.files.first().and_then(|file| file.file.mode),
        Some(0o640)
    );
    assert_eq!(config.settings.render_interval, Duration::from_secs(60));
    assert_eq!(config.variables.first().unwrap().0, "Mixed_Case");
}
