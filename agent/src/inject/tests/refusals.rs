//! What can't be done is refused with the name of the annotation, and nothing that is sent ends the webhook.

use serde_json::{Value, json};

use super::{Question, REVIEW, defaults};
use crate::inject::review;
use crate::limits::{WARNING_CHARS_MAX, WARNINGS_MAX};

#[test]
fn refusals_name_the_annotation() {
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
            "is needed: what does the pod log in for?",
        ),
        ("role", json!(7), "is no text"),
        (
            "tls-skip-verify",
            json!("true"),
            "whoever answers would be given the token",
        ),
        ("namespace", json!("team-a"), "there are no namespaces"),
        ("agent-run-as-user", json!("root"), "is not a whole number"),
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
            "there is no container \"web\"",
        ),
        (
            "agent-copy-volume-mounts",
            json!("web"),
            "there is no container \"web\"",
        ),
        (
            "agent-inject-file-db",
            json!("../token"),
            "leads out of /vault/secrets",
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
            "writes /vault/secrets/db, as that of DB does",
        ),
        (
            "secret-volume-path",
            json!("secrets"),
            "is no folder such as",
        ),
        (
            "secret-volume-path",
            json!("/data/"),
            "container \"orders\" has something else at \"/data\"",
        ),
        (
            "agent-service-account-token-volume-name",
            json!("none"),
            "there is no volume \"none\"",
        ),
        (
            "agent-service-account-token-volume-name",
            json!("data"),
            "has no token of a service account",
        ),
        ("agent-json-patch", json!("{}"), "is no JSON patch"),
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
        ("agent-json-patch", json!(deep), "16 names deep"),
        ("agent-init-json-patch", json!(many), "100 steps at most"),
        (
            "template-lease-renewal-threshold",
            json!("90"),
            "is not a part such as 0.9",
        ),
    ] {
        let answer = Question::with(&[(name, value.clone())]).ask();
        let refusal = answer.refusal();
        let says = refusal.starts_with(&format!("annotation vault.hashicorp.com/{name}"));
        // Of two that write one file, the second is named.
        assert!(says || name.ends_with("DB"), "{name}: {refusal}");
        assert!(refusal.contains(problem), "{name}={value}: {refusal}");
    }
    let system = Question::with(&[])
        .set("/request/namespace", "kube-system".into())
        .ask();
    assert!(
        system.refusal().contains("pods of kube-system"),
        "{}",
        system.refusal()
    );
    let both = [
        ("agent-pre-populate", "false".into()),
        ("agent-pre-populate-only", "true".into()),
    ];
    assert!(
        Question::with(&both)
            .ask()
            .refusal()
            .contains("leaves no agent")
    );
    let quit = [
        ("agent-enable-quit", "true".into()),
        ("agent-cache-listener-port", "70000".into()),
    ];
    assert!(
        Question::with(&quit)
            .ask()
            .refusal()
            .contains("70000 is no port")
    );
}

#[test]
fn what_does_nothing_is_a_warning() {
    for (name, value, warning) in [
        (
            "agent-injekt-secret-db",
            "x",
            "agent-injekt-secret-db is not known",
        ),
        ("agent-inject-template-bd", "x", "\"warnings\""),
        (
            "agent-inject-file-bd",
            "x",
            "no agent-inject-secret-bd says what to write",
        ),
        ("go-max-procs", "2", "no program in Go"),
        (
            "agent-telemetry-disable_hostname",
            "true",
            "/agent/v1/metrics",
        ),
    ] {
        let answer = Question::with(&[(name, value.into())]).ask();
        assert!(answer.is_changed);
        match warning {
            "\"warnings\"" => assert_eq!(answer.warnings(), "null"),
            warning => assert!(answer.warnings().contains(warning), "{}", answer.warnings()),
        }
    }
    let names: Vec<String> = (0..40)
        .map(|index| format!("{}{index}", "x".repeat(400)))
        .collect();
    let many: Vec<_> = names
        .iter()
        .map(|name| (name.as_str(), Value::from("x")))
        .collect();
    let answer = Question::with(&many).ask();
    let warnings = answer.response["warnings"].as_array().unwrap();
    assert_eq!(warnings.len(), WARNINGS_MAX);
    assert!(
        warnings
            .iter()
            .all(|one| one.as_str().unwrap().len() <= WARNING_CHARS_MAX)
    );
}

#[test]
fn what_is_no_question_is_an_error() {
    for (body, problem) in [
        ("", "no AdmissionReview"),
        ("[]", "no AdmissionReview"),
        ("{\"kind\":\"AdmissionReview\"}", "apiVersion"),
        (
            &REVIEW.replace("admission.k8s.io/v1", "admission.k8s.io/v1beta1"),
            "v1beta1",
        ),
        (&"[".repeat(1 << 20), "no AdmissionReview"),
    ] {
        let error = review(body.as_bytes(), &defaults()).unwrap_err();
        assert!(error.contains(problem), "{error}");
    }
}

/// Every place of the question in turn holds something else: no answer is a panic.
#[test]
fn no_shape_of_a_pod_ends_the_webhook() {
    let whole: Value = serde_json::from_str(REVIEW).unwrap();
    let mut places = Vec::new();
    collect(&whole, String::new(), &mut places);
    assert!(places.len() > 100);
    let mut refused = 0;
    for place in &places {
        for odd in [
            json!(null),
            json!("x"),
            json!(7),
            json!([]),
            json!(["x"]),
            json!({}),
            json!([[]]),
        ] {
            let question = Question(whole.clone()).set(place, odd);
            let answer = review(question.0.to_string().as_bytes(), &defaults());
            refused +=
                usize::from(answer.is_ok_and(|answer| answer["response"]["allowed"] == false));
        }
    }
    assert!(refused > 10, "{refused}");
}

fn collect(value: &Value, place: String, out: &mut Vec<String>) {
    let escaped = |name: &str| name.replace('~', "~0").replace('/', "~1");
    match value {
        Value::Object(all) => all
            .iter()
            .for_each(|(name, one)| collect(one, format!("{place}/{}", escaped(name)), out)),
        Value::Array(all) => all
            .iter()
            .enumerate()
            .for_each(|(index, one)| collect(one, format!("{place}/{index}"), out)),
        _ => {}
    }
    out.push(place);
}
