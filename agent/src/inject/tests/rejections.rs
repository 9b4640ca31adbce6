//! Checks that rejections name the invalid annotation, and that no input crashes the webhook.

use serde_json::{Value, json};

use super::{REVIEW, TestReview, defaults};
use crate::inject::review;
use crate::limits::{WARNING_CHARS_MAX, WARNINGS_MAX};

#[test]
fn rejections_name_the_annotation() {
    let deep = format!("[{{\"op\":\"remove\",\"path\":\"{}\"}}]", "/a".repeat(17));
    let many = format!(
        "[{}{{\"op\":\"test\",\"path\":\"/name\",\"value\":\"x\"}}]",
        "{\"op\":\"test\",\"path\":\"/name\",\"value\":\"x\"},".repeat(100)
    );
    for (name, value, problem) in [
        ("agent-inject", json!("yes"), "\"yes\" is not true or false"),
        ("agent-inject", json!("true "), "is not true or false"),
        (
            "role",
            Value::Null,
            "is required for the kubernetes auth method",
        ),
        ("role", json!(7), "is not a string"),
        (
            "tls-skip-verify",
            json!("true"),
            "could send the token to any server",
        ),
        ("namespace", json!("team a"), "a namespace name must be"),
        (
            "agent-run-as-user",
            json!("root"),
            "is not a non-negative integer",
        ),
        ("agent-limits-mem", json!("64 MB"), "is not a quantity"),
        ("agent-limits-cpu", json!("-1"), "is not a quantity"),
        ("auth-min-backoff", json!("soon"), "is not a duration"),
        (
            "agent-inject-default-template",
            json!("yaml"),
            "is not one of map, json",
        ),
        (
            "agent-inject-containers",
            json!("orders, web"),
            "the pod has no container \"web\"",
        ),
        (
            "agent-copy-volume-mounts",
            json!("web"),
            "the pod has no container \"web\"",
        ),
        (
            "agent-inject-file-db",
            json!("../token"),
            "escapes /vault/secrets",
        ),
        (
            "agent-inject-perms-db",
            json!("0999"),
            "is not a valid file mode",
        ),
        (
            "agent-inject-perms-db",
            json!("4755"),
            "is not a valid file mode",
        ),
        (
            "agent-inject-secret-DB",
            json!("kv/db"),
            "writes to /vault/secrets/db, which secret DB also uses",
        ),
        (
            "secret-volume-path",
            json!("secrets"),
            "is not a valid absolute directory",
        ),
        (
            "secret-volume-path",
            json!("/data/"),
            "container \"orders\" already has a volume mounted at \"/data\"",
        ),
        (
            "agent-service-account-token-volume-name",
            json!("none"),
            "the pod has no volume \"none\"",
        ),
        (
            "agent-service-account-token-volume-name",
            json!("data"),
            "has no service account token",
        ),
        ("agent-json-patch", json!("{}"), "is not a valid JSON patch"),
        (
            "agent-json-patch",
            json!("[{\"op\":\"remove\",\"path\":\"/none\"}]"),
            "/none",
        ),
        (
            "agent-json-patch",
            json!("[{\"op\":\"copy\",\"from\":\"\",\"path\":\"/a\"}]"),
            "add, replace",
        ),
        ("agent-json-patch", json!(deep), "at most 16 segments"),
        (
            "agent-init-json-patch",
            json!(many),
            "at most 100 operations",
        ),
        (
            "template-lease-renewal-threshold",
            json!("90"),
            "is not a fraction such as 0.9",
        ),
    ] {
        let result = TestReview::with(&[(name, value.clone())]).send();
        let message = result.rejection();
        let names_annotation =
            message.starts_with(&format!("annotation vault.hashicorp.com/{name}"));
        // If two secrets have the same file, the error names the second.
        assert!(
            names_annotation || name.ends_with("DB"),
            "{name}: {message}"
        );
        assert!(message.contains(problem), "{name}={value}: {message}");
    }
    let system = TestReview::with(&[])
        .set("/request/namespace", "kube-system".into())
        .send();
    assert!(
        system
            .rejection()
            .contains("not allowed in namespace kube-system"),
        "{}",
        system.rejection()
    );
    let both = [
        ("agent-pre-populate", "false".into()),
        ("agent-pre-populate-only", "true".into()),
    ];
    assert!(
        TestReview::with(&both)
            .send()
            .rejection()
            .contains("cannot be true when agent-pre-populate is false")
    );
    let quit = [
        ("agent-enable-quit", "true".into()),
        ("agent-cache-listener-port", "70000".into()),
    ];
    assert!(
        TestReview::with(&quit)
            .send()
            .rejection()
            .contains("70000 is not a valid port")
    );
}

#[test]
fn ignored_annotations_produce_warnings() {
    for (name, value, warning) in [
        (
            "agent-injekt-secret-db",
            "x",
            "agent-injekt-secret-db is unknown",
        ),
        ("agent-inject-template-bd", "x", "\"warnings\""),
        (
            "agent-inject-file-bd",
            "x",
            "no matching agent-inject-secret-bd",
        ),
        ("go-max-procs", "2", "not a Go program"),
        (
            "agent-telemetry-disable_hostname",
            "true",
            "/agent/v1/metrics",
        ),
    ] {
        let result = TestReview::with(&[(name, value.into())]).send();
        assert!(result.is_changed);
        match warning {
            "\"warnings\"" => assert_eq!(result.warnings(), "null"),
            warning => assert!(result.warnings().contains(warning), "{}", result.warnings()),
        }
    }
    let names: Vec<String> = (0..40)
        .map(|index| format!("{}{index}", "x".repeat(400)))
        .collect();
    let many: Vec<_> = names
        .iter()
        .map(|name| (name.as_str(), Value::from("x")))
        .collect();
    let result = TestReview::with(&many).send();
    let warnings = result.response["warnings"].as_array().unwrap();
    assert_eq!(warnings.len(), WARNINGS_MAX);
    assert!(
        warnings
            .iter()
            .all(|item| item.as_str().unwrap().len() <= WARNING_CHARS_MAX)
    );
}

#[test]
fn invalid_review_is_an_error() {
    for (body, problem) in [
        ("", "invalid AdmissionReview"),
        ("[]", "invalid AdmissionReview"),
        ("{\"kind\":\"AdmissionReview\"}", "apiVersion"),
        (
            &REVIEW.replace("admission.k8s.io/v1", "admission.k8s.io/v1beta1"),
            "v1beta1",
        ),
        (&"[".repeat(1 << 20), "invalid AdmissionReview"),
    ] {
        let error = review(body.as_bytes(), &defaults()).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}

/// Replaces each value in the request with values of other types. None may cause a panic.
#[test]
fn malformed_pods_do_not_panic() {
    let sample: Value = serde_json::from_str(REVIEW).unwrap();
    let mut pointers = Vec::new();
    collect_pointers(&sample, String::new(), &mut pointers);
    assert!(pointers.len() > 100);
    let mut rejected = 0;
    for pointer in &pointers {
        for replacement in [
            json!(null),
            json!("x"),
            json!(7),
            json!([]),
            json!(["x"]),
            json!({}),
            json!([[]]),
        ] {
            let request = TestReview(sample.clone()).set(pointer, replacement);
            let result = review(request.0.to_string().as_bytes(), &defaults());
            rejected +=
                usize::from(result.is_ok_and(|result| result["response"]["allowed"] == false));
        }
    }
    assert!(rejected > 10, "{rejected}");
}

fn collect_pointers(value: &Value, pointer: String, out: &mut Vec<String>) {
    let escaped = |name: &str| name.replace('~', "~0").replace('/', "~1");
    match value {
        Value::Object(all) => all.iter().for_each(|(name, item)| {
            collect_pointers(item, format!("{pointer}/{}", escaped(name)), out)
        }),
        Value::Array(all) => all
            .iter()
            .enumerate()
            .for_each(|(index, item)| collect_pointers(item, format!("{pointer}/{index}"), out)),
        _ => {}
    }
    out.push(pointer);
}

#[test]
fn annotations_cannot_start_a_new_log_line() {
    // `tracing` caches whether a log statement is enabled, and another test may reach this one first.
    let name = "inject::tests::rejections::annotations_cannot_start_a_new_log_line";
    if crate::testing::passed_in_own_process(name) {
        return;
    }

    let log = tempfile::NamedTempFile::new().unwrap();
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().unwrap());
    // The error quotes the path that both secrets use.
    let request = TestReview::with(&[
        ("agent-inject-secret-a", "secret/a".into()),
        ("agent-inject-secret-b", "secret/b".into()),
        ("agent-inject-file-a", "x\nforged".into()),
        ("agent-inject-file-b", "x\nforged".into()),
    ]);
    let result = tracing::subscriber::with_default(subscriber.finish(), || request.send());
    result.rejection();
    let log = std::fs::read_to_string(log.path()).unwrap();
    assert!(log.contains("forged") && log.lines().count() == 1, "{log}");
}
