//! Zsh completion: the generated script, with a single-dash copy of every long flag.

/// Returns the complete script, given `clap_complete`'s output.
pub(super) fn script(generated: &str) -> String {
    // With `-s`, `_arguments` would read `-force` as the short flags `-f -o -r -c -e`.
    let generated = generated.replace("_arguments_options=(-s ", "_arguments_options=(");
    let mut script = String::new();
    // Each spec ends with a line continuation, and may itself span several lines.
    for spec in generated.split_inclusive(" \\\n") {
        script.extend(single_dash_spec(spec));
        script.push_str(spec);
    }
    script
}

/// Returns the single-dash form of `line` if it specifies a long flag: `'(CONFLICTS)*--NAME…`,
/// where the conflicts and the `*` are optional.
fn single_dash_spec(line: &str) -> Option<String> {
    let spec = line.trim_start().strip_prefix('\'')?;
    let spec = match spec.strip_prefix('(') {
        Some(conflicts) => conflicts.split_once(')')?.1,
        None => spec,
    };
    let flag = spec.strip_prefix('*').unwrap_or(spec);
    let name = flag.strip_prefix("--")?;
    Some(format!("{}-{name}", line.strip_suffix(flag)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn multiline_specs_are_copied_whole() {
        let spec = "-format=[x]:F:((a\nb))' \\\n";
        assert_eq!(script(&format!("'-{spec}")), format!("'{spec}'-{spec}"));
    }

    #[test]
    fn only_long_flags_are_copied() {
        for (line, expected) in [
            ("'--ttl=[a --b]' \\", Some("'-ttl=[a --b]' \\")),
            (
                "'(--a -b)*--policy=[x]' \\",
                Some("'(--a -b)*-policy=[x]' \\"),
            ),
            ("'-f[Allow --x]' \\", None),
            ("'::key -- Unseal key:_default' \\", None),
        ] {
            assert_eq!(single_dash_spec(line).as_deref(), expected);
        }
    }
}
