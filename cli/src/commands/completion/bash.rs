//! Bash completion: the generated function, wrapped to accept single-dash flags and `flag=value`.

/// Registered after the generated `_tenure`, which it replaces as the completion function.
const WRAPPER: &str = r#"
_tenure_any_dashes() {
    local cur="$2" prev="$3"
    # Bash splits -format=json into three words.
    if [[ $prev == = ]]; then
        prev="${COMP_WORDS[COMP_CWORD - 2]}"
    fi
    if [[ $prev == -[a-z]?* ]]; then
        prev="-$prev"
    fi
    if [[ $cur == - || $cur == -[a-z]* ]]; then
        _tenure "$1" "-$cur" "$prev"
        COMPREPLY=("${COMPREPLY[@]#-}")
    else
        _tenure "$1" "$cur" "$prev"
    fi
}

complete -F _tenure_any_dashes -o bashdefault -o default tenure
"#;

/// Returns the complete script, given `clap_complete`'s output.
pub(super) fn script(generated: &str) -> String {
    format!("{generated}{WRAPPER}")
}
