//! Tests of the accepted HCL and JSON syntax, and of error messages.

use super::*;

/// Renders the parsed tree on one line, without positions or comments.
fn render_parsed(text: &str) -> String {
    match read(text) {
        Ok(document) => render_items(&document.items),
        Err(error) => format!("{error}"),
    }
}

fn render_items(parsed: &[Item]) -> String {
    let render_item = |item: &Item| {
        let labels: String = item
            .labels
            .iter()
            .map(|l| format!("<{}>", l.text))
            .collect();
        format!("{}{labels}={}", item.key.text, render_node(&item.node))
    };
    parsed.iter().map(render_item).collect::<Vec<_>>().join(" ")
}

fn render_node(node_: &Node) -> String {
    match &node_.kind {
        NodeKind::Null => "null".into(),
        NodeKind::Bool(value) => value.to_string(),
        NodeKind::Number(raw) => match number(raw) {
            Some(Scalar::Integer(whole)) => whole.to_string(),
            Some(Scalar::Float(float)) => format!("{float:?}"),
            None => format!("bad {raw}"),
        },
        NodeKind::Text(word) => format!("{:?}", word.text),
        NodeKind::List(elements, _) => {
            let rendered: Vec<_> = elements
                .iter()
                .map(|element| render_node(&element.node))
                .collect();
            format!("[{}]", rendered.join(" "))
        }
        NodeKind::Object(inner, _) => format!("{{{}}}", render_items(inner)),
    }
}

#[test]
fn parses_hcl_syntax() {
    for (text, expected) in [
        ("a = 1 b = \"x\" c = true", "a=1 b=\"x\" c=true"),
        ("a = 1, b = 2,\n", "a=1 b=2"),
        ("\"a b\" \"c\" d { }", "a b<c><d>={}"),
        ("a \"b\"\n{\n x = 1\n}", "a<b>={x=1}"),
        ("a = {\n x = 1\n}\na { x = 2 }", "a={x=1} a={x=2}"),
        ("a = [{ x = 1 }, { y = [] },]", "a=[{x=1} {y=[]}]"),
        ("a = [,1,,2,]", "a=[1 2]"),
        (
            "a = [0x1F, 017, -3, 0, 1.5, 2e3, 1E-2, .5]",
            "a=[31 15 -3 0 1.5 2000.0 0.01 0.5]",
        ),
        (
            r#"a = "\x41\101\u00e4\U0001f600\n\t\\\"" "#,
            "a=\"AA\u{e4}\u{1f600}\\n\\t\\\\\\\"\"",
        ),
        (
            r#"a = "x ${env "HOME" {"k"}} \n $5 $${y}""#,
            r#"a="x ${env \"HOME\" {\"k\"}} \n $5 $${y}""#,
        ),
        ("a = \"${\n}\"", "a=\"${\\n}\""),
        (
            "a = <<EOF\n one\n  two\nEOF\nb = 1",
            "a=\" one\\n  two\\n\" b=1",
        ),
        (
            "a = <<-EOF\n    one\n      two\n    EOF\nb = 1",
            "a=\"one\\n  two\\n\" b=1",
        ),
        (
            "a = <<-EOF\n one\n    two\n    EOF",
            "a=\" one\\n    two\\n\"",
        ),
        ("a = <<E\r\none\r\nE\r\nb = 1\r\n", "a=\"one\\n\" b=1"),
        ("a = [<<E\nE\n, <<E\nEE\nE\n]", "a=[\"\" \"EE\\n\"]"),
        (
            "# one\n// two\n/* three\n = */ a /**/ = /* \" */ 1 # four",
            "a=1",
        ),
        ("\u{feff}a = 1\r\n\0\0", "a=1"),
        ("a = 1\n\u{1a}", "a=1"),
        ("", ""),
        ("\u{feff}", ""),
    ] {
        assert_eq!(render_parsed(text), expected, "{text}");
    }
}

#[test]
fn json_parses_to_the_same_tree() {
    for (text, expected) in [
        (
            r#"{"a": 1, "b": "x", "c": true, "d": null}"#,
            "a=1 b=\"x\" c=true d=null",
        ),
        ("\u{feff} {\"a\": 1, \"a\": 2,}\n", "a=1 a=2"),
        (
            r#"{"a": [1, -2.5e1, "\u00e4\ud83d\ude00\/ ${x}",]}"#,
            "a=[1 -25.0 \"\u{e4}\u{1f600}/ ${x}\"]",
        ),
        (
            "{\t\"a\": [1., -.5, \"x\t\\\\\ty\"]}",
            r#"a=[1.0 -0.5 "x\t\\\ty"]"#,
        ),
        ("{}", ""),
    ] {
        assert_eq!(render_parsed(text), expected, "{text}");
    }
    let blocks = |text: &str| {
        let item = read(text).unwrap().items.remove(0);
        let rendered = item.into_blocks(1).unwrap().into_iter().map(|block| {
            let labels: Vec<_> = block
                .labels
                .iter()
                .map(|label| label.text.as_str())
                .collect();
            format!("{}({})", labels.join(","), render_items(&block.items))
        });
        rendered.collect::<Vec<_>>().join(" ")
    };
    for (text, expected) in [
        ("a \"b\" { x = 1 }", "b(x=1)"),
        ("a \"b\" \"c\" { x = 1 }", "b,c(x=1)"),
        (r#"{"a": {"b": {"x": 1}}}"#, "b(x=1)"),
        (r#"{"a": {"b": {"x": 1}, "c": {}}}"#, "b(x=1) c()"),
        (
            r#"{"a": [{"b": {"x": 1}}, {"b": [{"x": 2}, {"x": 3}]}]}"#,
            "b(x=1) b(x=2) b(x=3)",
        ),
        ("a = [{ b { x = 1 } }]", "b(x=1)"),
        ("a {}", ""),
    ] {
        assert_eq!(blocks(text), expected, "{text}");
    }
    let item = read("a = { b = 1 }").unwrap().items.remove(0);
    let error = item.into_blocks(1).err().unwrap();
    assert_eq!(
        error.to_string(),
        "line 1, column 11: expected a block: { … }"
    );
}

#[test]
fn errors_include_a_position_and_a_hint() {
    for (text, expected) in [
        ("a = 1\n  b ? 2", "line 2, column 5: unexpected character"),
        (
            "a = \u{201c}x\u{201d}",
            "line 1, column 5: unexpected typographic quote; use \"",
        ),
        (
            "a = 'x'",
            "line 1, column 5: strings must be in double quotes; use \"",
        ),
        ("a\u{a0}= 1", "line 1, column 2: unexpected no-break space"),
        (
            "a: 1",
            "line 1, column 2: unexpected \":\"; use \"=\" between a key and its value",
        ),
        (
            "a = 1;",
            "line 1, column 6: unexpected \";\"; separate attributes",
        ),
        ("a\0 = 1", "line 1, column 2: unexpected NUL character"),
        (
            "a = x",
            "line 1, column 5: expected a value (strings must be in double quotes)",
        ),
        (
            "a = 10s",
            "line 1, column 5: expected a number (other values must be in double quotes)",
        ),
        ("a = 08", "line 1, column 5: expected a number"),
        ("a = 0x", "line 1, column 5: expected a number"),
        ("a =", "line 1, column 4: expected a value"),
        ("a", "line 1, column 2: expected \"=\" or \"{\""),
        ("a \"b\" = {}", "line 1, column 7: expected \"{\""),
        ("a = \"\u{e4}\" }", "line 1, column 9: expected a key"),
        ("a = {", "line 1, column 6: expected \"}\""),
        ("a = [1 2]", "line 1, column 8: expected \",\" or \"]\""),
        ("a = \"x\nb = 1", "line 1, column 5: unterminated string"),
        ("a = \"${x\" b = 1", "line 1, column 5: unterminated string"),
        (
            "a = \"C:\\data\"",
            "line 1, column 9: unknown escape sequence in a string; write a backslash as \\\\",
        ),
        ("a = \"\\xff\"", "line 1, column 7: unknown escape"),
        ("a = <<E\nx", "line 1, column 5: unterminated heredoc"),
        (
            "a = <<E x\nE",
            "line 1, column 5: expected a delimiter after \"<<\"",
        ),
        (
            "a = << \n",
            "line 1, column 5: expected a delimiter after \"<<\"",
        ),
        ("/* a", "line 1, column 1: unterminated comment"),
        (
            "# one\ra = 1",
            "line 1, column 1: unsupported CR line ending",
        ),
        (
            "{\n \"a\": 1\n \"b\"}",
            "line 3, column 2: expected \",\" or \"}\"",
        ),
        (
            "{\"a\": \u{201c}x\u{201d}}",
            "line 1, column 7: unexpected typographic quote",
        ),
        ("{\"a\": \"x\n}", "line 1, column 7: unterminated string"),
        ("{\"a\": \"x\\\ty\"}", "line 1, column 10: unknown escape"),
        ("{\"a\": \"x\0\"}", "line 1, column 9: unexpected control"),
        ("{\"a\": 0x10}", "line 1, column 7: expected a number"),
        ("{\"a\": 010}", "line 1, column 7: expected a number"),
        ("{\"a\": 1} b", "line 1, column 10: expected end of input"),
        (
            "{a: 1}",
            "line 1, column 2: expected a key in double quotes",
        ),
    ] {
        let actual = render_parsed(text);
        assert!(actual.starts_with(expected), "{text:?}: {actual}");
    }
}

#[test]
fn formatting_preserves_heredocs() {
    for text in [
        "a = <<E\nx\n  y\nE\nb = 1",
        "a { b = <<-E\n  x\n  E\n, # one\n c = 1 }",
        "a = [<<E\nx\nE\n, /* one */ 2]",
        "a = [<<E\nE\n]",
    ] {
        let formatted = format(&read(text).unwrap());
        assert_eq!(
            render_parsed(&formatted),
            render_parsed(text),
            "{formatted}"
        );
        assert_eq!(format(&read(&formatted).unwrap()), formatted);
        assert_eq!(formatted.contains("one"), text.contains("one"));
    }
}

#[test]
fn deep_nesting_does_not_overflow_the_stack() {
    for open in ["a {", "{\"a\":", "{\"a\":["] {
        let deep = open.repeat(50_000);
        assert!(render_parsed(&deep).ends_with("levels deep"), "{open}");
    }
    let deep = format!("a = {}", "[".repeat(50_000));
    assert!(render_parsed(&deep).ends_with("levels deep"));
}
