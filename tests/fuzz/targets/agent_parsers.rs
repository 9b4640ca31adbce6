//! Targets for the parsers that deliver secrets to applications: templates, the injector and dotenv.

use std::sync::LazyLock;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use tenure_agent::{
    fuzz::is_valid_binding,
    inject::{self, values::Defaults},
    template::language::{
        FetchedValues, Program, Query, TemplateOptions, json::parse_response, to_text,
    },
};
use tenure_cli::fuzz::{export_dotenv, import_dotenv};
use tenure_core::types::UnixMillis;

/// The targets by name.
pub const TARGETS: &[super::Target] = &[
    ("template", template),
    ("template_function", template_function),
    ("annotations", annotations),
    ("dotenv", dotenv),
];

const NOW: UnixMillis = UnixMillis::new(1_893_456_000_000);
const SECRET: &[u8] = br#"{"Data": {"user": "app", "port": 5432, "hosts": ["a", "b"]}}"#;

/// Parts of the names of the functions that inspect the machine or are slow by design. `file` and
/// `writeToFile` only record a request, which the renderer's caller would execute.
const SKIPPED_FUNCTIONS: &[&str] = &["env", "Env", "sockaddr", "bcrypt", "htpasswd"];

/// Calls of the functions that parse an argument. `$all` is the input, `$first` its first line, and
/// `$rest` the other lines.
const CALLS: &[&str] = &[
    "printf $first $rest 7 -1.5 true",
    "parseJSON $all | toYAML",
    "parseJSON $all | toTOML",
    "parseYAML $all | toJSONPretty",
    "toYAML $all",
    "sprig_semverCompare $first $rest",
    "sprig_urlParse $all | sprig_urlJoin",
    "sprig_clean $all",
    "sprig_int64 $all",
    "sprig_durationRound $all",
    "sprig_snakecase $all",
    "sprig_camelcase $all",
];

/// Any template renders or fails cleanly, and text without actions renders as itself.
fn template(bytes: &[u8]) {
    let text = to_text(bytes);
    let Ok(program) = Program::parse("fuzz", &text, &TemplateOptions::default()) else {
        return;
    };

    // A template may loop a million times, which libFuzzer would report as a hang.
    let has_large_number = bytes
        .windows(4)
        .any(|window| window.iter().all(u8::is_ascii_digit));
    if has_large_number || SKIPPED_FUNCTIONS.iter().any(|name| text.contains(name)) {
        return;
    }

    let secret = parse_response(SECRET).unwrap();
    let values = FetchedValues::from([(Query::Read("app".to_owned()), secret)]);
    let output = program.render(&values, NOW).output;

    if !text.contains("{{") && !text.starts_with('\u{feff}') {
        assert_eq!(output, Ok(bytes.to_vec()));
    }
}

/// No secret makes a function panic. Any bytes survive base64, and any string survives JSON.
fn template_function(bytes: &[u8]) {
    static PROGRAMS: LazyLock<Vec<Program>> =
        LazyLock::new(|| CALLS.iter().copied().map(compile_call).collect());
    static BASE64: LazyLock<Program> =
        LazyLock::new(|| compile_call("base64Encode $all | base64Decode"));
    static JSON: LazyLock<Program> = LazyLock::new(|| compile_call("toJSON $all | parseJSON"));

    let text = to_text(bytes);
    let (first, rest) = text.split_once('\n').unwrap_or((text.as_str(), ""));
    let values: FetchedValues = [("all", text.as_str()), ("first", first), ("rest", rest)]
        .into_iter()
        .map(|(path, value)| (Query::Read(path.to_owned()), value.into()))
        .collect();

    let _ = parse_response(bytes);
    for program in PROGRAMS.iter() {
        let _ = program.render(&values, NOW);
    }

    assert_eq!(BASE64.render(&values, NOW).output, Ok(bytes.to_vec()));
    if text.as_bytes() == bytes {
        assert_eq!(JSON.render(&values, NOW).output, Ok(bytes.to_vec()));
    }
}

fn compile_call(call: &str) -> Program {
    let variables =
        r#"{{$all := secret "all"}}{{$first := secret "first"}}{{$rest := secret "rest"}}"#;
    let text = [variables, "{{", call, "}}"].concat();

    Program::parse("fuzz", &text, &TemplateOptions::default()).unwrap()
}

/// The injector responds to every pod, and its patch applies to that pod. Each line of the input is
/// an annotation, as `name=value`.
fn annotations(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let required = [
        ("agent-inject", "true"),
        ("agent-image", "tenure"),
        ("service", "https://tenure.example:8200"),
    ];
    let annotations: Map<String, Value> = required
        .into_iter()
        .chain(text.lines().filter_map(|line| line.split_once('=')))
        .map(|(name, value)| (format!("tenure.dev/{name}"), value.into()))
        .collect();

    let mut pod = json!({
        "metadata": { "name": "app", "annotations": annotations },
        "spec": { "containers": [{ "name": "app", "image": "app" }] },
    });
    let request = json!({
        "apiVersion": "admission.k8s.io/v1",
        "request": { "uid": "1", "kind": { "kind": "Pod" }, "operation": "CREATE", "object": pod },
    });
    let review = inject::review(request.to_string().as_bytes(), &Defaults::default()).unwrap();

    if let Some(encoded) = review["response"]["patch"].as_str() {
        let decoded = STANDARD.decode(encoded).unwrap();
        let patch: json_patch::Patch = serde_json::from_slice(&decoded).unwrap();

        json_patch::patch(&mut pod, &patch).unwrap();
    }
}

/// If a value and the variables of a file can be exported, they survive an import. The input is
/// also tried as a variable of `tenure run`.
fn dotenv(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let _ = is_valid_binding(&text);

    let mut variables = import_dotenv(bytes).unwrap_or_default();
    variables.insert("INPUT".to_owned(), text.into_owned());

    if let Some(file) = export_dotenv(variables.clone()) {
        assert_eq!(import_dotenv(file.as_bytes()), Some(variables));
    }
}
