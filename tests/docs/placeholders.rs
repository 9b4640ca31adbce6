//! Keeps placeholders visible in generated pages. Markdown takes a bare `<name>` for an HTML tag,
//! and shows nothing.

/// Returns `markdown` with each `<` escaped, except in code, which Markdown shows literally.
pub fn escape_placeholders(markdown: &str) -> String {
    let mut escaped = String::new();
    let mut in_fence = false;
    let mut in_span = false;
    for line in markdown.split_inclusive('\n') {
        let is_fence = line.starts_with("```");
        in_fence ^= is_fence;
        if is_fence || in_fence || line.starts_with("    ") {
            escaped.push_str(line);
            continue;
        }

        // A code span can continue on the next line, but not in the next paragraph or table row.
        if line.starts_with(['\n', '|']) {
            in_span = false;
        }
        for character in line.chars() {
            in_span ^= character == '`';
            if character == '<' && !in_span && !escaped.ends_with('\\') {
                escaped.push('\\');
            }
            escaped.push(character);
        }
    }

    escaped
}
