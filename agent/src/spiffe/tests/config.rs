use crate::config::{AgentConfig, Options};

const AUTH: &str = r#"auto_auth { method "kubernetes" { config = { role = "app" } } }"#;

fn load(text: &str) -> Result<AgentConfig, String> {
    let config = AgentConfig::parse("agent.hcl", text, &Options::default(), &Default::default());
    let config = config.map_err(|error| error.to_string())?;
    config.require_work().map_err(|error| error.to_string())?;
    Ok(config)
}

#[test]
fn the_stanza_is_enough_work_for_an_agent() {
    let config = load(&format!(r#"{AUTH} spiffe {{ role = "a" socket = "s" }}"#)).unwrap();
    assert_eq!(config.spiffe.unwrap().mount, "spiffe");

    let stanza = r#"spiffe { role = "a" mount = "/ids/" directory = "d" }"#;
    let config = load(&format!("{AUTH} {stanza} exit_after_auth = true")).unwrap();
    assert_eq!(config.spiffe.unwrap().mount, "ids");
}

#[test]
fn mistakes_are_reported() {
    let wrapped = r#"auto_auth {
      method "kubernetes" { wrap_ttl = "1m" config = { role = "app" } }
      sink "file" { config = { path = "token" } }
    }"#;
    let once = format!("{AUTH} exit_after_auth = true");
    for (rest, keys, expected) in [
        (AUTH, r#"socket = "s""#, "role: is required"),
        (AUTH, r#"role = "a" socket = "unix:///s""#, "must be a path"),
        (AUTH, r#"role = "a""#, "required unless directory is set"),
        (AUTH, r#"role = "a" socket = "s" mode = 1"#, "mode"),
        ("", r#"role = "a" socket = "s""#, "requires auto_auth"),
        (wrapped, r#"role = "a" socket = "s""#, "wrap_ttl"),
        (&once, r#"role = "a" socket = "s""#, "nothing to write"),
    ] {
        let error = load(&format!("{rest} spiffe {{ {keys} }}")).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}
