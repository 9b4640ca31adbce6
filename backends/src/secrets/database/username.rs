//! Generates unique database user names from a Go template, as Vault does.

use tenure_core::{random::Random, request_error::RequestError, types::UnixMillis};

use super::plugins::Plugin;
use crate::name_template;

/// The inputs of a username template.
pub(super) struct UsernameParams<'a> {
    /// The plugin whose rules the name must follow.
    pub plugin: &'a Plugin,
    /// Display name of the caller's token.
    pub display_name: &'a str,
    /// The role's name.
    pub role: &'a str,
    /// Cluster time.
    pub now: UnixMillis,
}

/// Rejects a template that is invalid or that produces the same name twice.
pub(super) fn check(
    field: &str,
    template: &str,
    params: &UsernameParams<'_>,
    random: &mut dyn Random,
) -> Result<(), RequestError> {
    name_template::check(field, || render(template, params, random))
}

/// Generates a user name.
///
/// # Errors
/// Returns a message if the template fails or produces an invalid name.
pub(super) fn render(
    template: &str,
    params: &UsernameParams<'_>,
    random: &mut dyn Random,
) -> Result<String, String> {
    let entries = [
        ("DisplayName", params.display_name),
        ("RoleName", params.role),
    ];
    let name = name_template::render(template, entries, params.now, random)?;
    params.plugin.check_username(&name)?;
    Ok(name)
}

#[cfg(test)]
mod tests {
    use tenure_core::testing::TestRandom;

    use super::{super::plugins::DEFAULT, *};

    fn name(template: &str) -> Result<String, String> {
        let params = UsernameParams {
            plugin: DEFAULT,
            display_name: "token-orders-service",
            role: "readonly",
            now: UnixMillis::new(1_700_000_000_123),
        };
        render(template, &params, &mut TestRandom::new(1))
    }

    #[test]
    fn templates_render_as_in_vault() {
        let default = name(DEFAULT.username_template).unwrap();
        let parts: Vec<_> = default.split('-').collect();
        assert_eq!(parts[..4], ["v", "token", "or", "readonly"], "{default}");
        assert_eq!((parts[4].len(), parts[5]), (20, "1700000000"), "{default}");
        for (template, expected) in [
            ("{{.RoleName | uppercase}}", "READONLY"),
            (
                "{{.DisplayName | replace \"-\" \"_\" | truncate 12}}",
                "token_orders",
            ),
            ("{{unix_time_millis}}", "1700000000123"),
            // Everything after "toke" in "token-orders-service" is hashed.
            ("{{.DisplayName | truncate_sha256 12}}", "toke9b54c90d"),
            ("{{timestamp \"20060102-150405\"}}", "20231114-221320"),
            ("{{.RoleName | hex | decode_hex | base64}}", "cmVhZG9ubHk="),
            ("{{.RoleName | base64 | decode_base64}}", "readonly"),
            ("{{if glob \"read*\" .RoleName}}r{{end}}", "r"),
        ] {
            let name = name(template).unwrap();
            assert!(name.starts_with(expected), "{template}: {name}");
        }
        let generated = name("{{random 10}}-{{random 10}}").unwrap();
        let (one, other) = generated.split_once('-').unwrap();
        assert!(one.len() == 10 && one != other);
        let one = name("{{uuid}}").unwrap();
        let lengths: Vec<_> = one.split('-').map(str::len).collect();
        assert_eq!(lengths, [8, 4, 4, 4, 12]);
    }

    #[test]
    fn template_time_and_memory_are_limited() {
        let replaced = r#" | replace "a" "aaaaaaaaaa""#.repeat(12);
        let doubled = "{{$x = print $x $x}}".repeat(60);
        let tens = "{{range 10}}".repeat(7) + &"{{end}}".repeat(7);
        for template in [
            format!("{{{{\"a\"{replaced}}}}}"),
            format!("{{{{$x := \"a\"}}}}{doubled}"),
            format!("{{{{\"\\\\\"{}}}}}", " | js".repeat(60)),
            format!("a{tens}"),
            r#"a{{define "b"}}c{{end}}"#.to_owned(),
            r#"a{{template "" .}}{{template "" .}}"#.to_owned(),
            "a".repeat(10_000),
        ] {
            assert!(name(&template).is_err(), "{template}");
        }
        let typical = r#"{{printf "%s-%d" .RoleName 7 | print "v-" | truncate 63}}"#;
        assert_eq!(name(typical).unwrap(), "v-readonly-7");
    }

    #[test]
    fn invalid_templates_and_names_are_rejected() {
        for template in [
            "",
            "{{.RoleName",
            "{{unknown}}",
            "{{random}}",
            "{{random 100000}}",
            "{{random 64}}",
            "{{.RoleName | truncate 0}}",
            "{{.RoleName | truncate_sha256 8}}",
            "{{decode_hex \"x\"}}",
            "a\nb",
            "a'b",
        ] {
            assert!(name(template).is_err(), "{template}");
        }
    }
}
