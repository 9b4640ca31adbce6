//! Tests of timelines, their export, and its limits.

use std::{
    fs,
    sync::Arc,
    time::{Duration, SystemTime},
};

use http::HeaderMap;
use tenure_edge::telemetry::Metrics;
use tenure_url::HttpUrl;
use tokio::time::{advance, pause, resume};
use tonic::Code;

use super::*;
use crate::{
    config::OtlpConfig,
    effects::mock_server::{mock_server, scripted_server},
    limits::{
        SLOW_REQUEST_LINES_MAX, TRACE_QUEUE_MAX, TRACE_STAGE_SPANS_MAX, TRACES_PER_SECOND_MAX,
    },
};

const SAMPLED: &str = "00-0af7651916cd43dd8448eb211c80319c-00ad6b7169203331-01";
const UNSAMPLED: &str = "00-0af7651916cd43dd8448eb211c80319c-00ad6b7169203331-00";
const SLOW: Duration = Duration::from_secs(1);

struct Node {
    metrics: Metrics,
    tracer: Arc<Tracer>,
}

impl Node {
    fn new(config: Option<OtlpConfig>) -> Self {
        let metrics = Metrics::new();
        let collector = config.map(|config| Collector::load(&config).unwrap());
        let tracer = Arc::new(Tracer::new(&metrics, "n1", SLOW, collector));

        Self { metrics, tracer }
    }

    fn start(&self, traceparent: &str) -> Timeline {
        Timeline::start(&self.tracer, "/m", "id", TraceContext::parse(traceparent))
    }

    /// Records a request of an authenticated caller.
    async fn serve(&self, traceparent: &str, duration: Duration) {
        let timeline = self.start(traceparent);
        timeline.set_authenticated();
        timeline.enter(Stage::Plan);
        advance(duration).await;
    }

    fn metric(&self, series: &str) -> f64 {
        let text = self.metrics.encode().unwrap();
        let mut lines = text.lines();
        let value = lines.find_map(|line| line.strip_prefix("tenure_")?.strip_prefix(series));
        value.unwrap().trim().parse().unwrap()
    }

    /// Returns the number of requests in a stage, and their seconds.
    fn stage(&self, name: &str) -> (f64, f64) {
        let series = |part| format!("request_stage_duration_seconds_{part}{{stage=\"{name}\"}}");
        (self.metric(&series("count")), self.metric(&series("sum")))
    }

    fn dropped(&self, reason: &str) -> f64 {
        self.metric(&format!("traces_dropped_total{{reason=\"{reason}\"}}"))
    }
}

fn otlp(endpoint: &str) -> OtlpConfig {
    OtlpConfig {
        endpoint: HttpUrl::parse(endpoint).unwrap(),
        ca_file: None,
        headers_file: None,
    }
}

async fn node_with_collector() -> Node {
    let (url, _) = scripted_server(&[("200 OK", "")]).await;
    Node::new(Some(otlp(&url)))
}

#[test]
fn only_a_valid_traceparent_is_accepted() {
    let parsed = |text: &str| TraceContext::parse(text).map(|context| context.to_string());

    for (text, expected) in [
        (SAMPLED.to_owned(), SAMPLED),
        (SAMPLED.replace("-01", "-02"), UNSAMPLED),
        (format!("01{}-later-fields", &SAMPLED[2..]), SAMPLED),
    ] {
        assert_eq!(parsed(&text).as_deref(), Some(expected));
    }

    for text in [
        String::new(),
        "00-xyz".to_owned(),
        SAMPLED.to_uppercase(),
        format!("{SAMPLED}-"),
        format!("{SAMPLED}0"),
        format!("ff{}", &SAMPLED[2..]),
        SAMPLED.replace("0a", "ä"),
        SAMPLED.replace("00ad6b7169203331", &"0".repeat(16)),
        SAMPLED.replace("0af7651916cd43dd8448eb211c80319c", &"0".repeat(32)),
    ] {
        assert_eq!(parsed(&text), None, "{text}");
    }

    let mut headers = HeaderMap::new();
    for is_accepted in [true, false] {
        headers.append(&TRACEPARENT, SAMPLED.parse().unwrap());
        assert_eq!(TraceContext::from_headers(&headers).is_some(), is_accepted);
    }
}

#[tokio::test(start_paused = true)]
async fn stages_are_summed_until_the_last_clone_is_dropped() {
    let node = Node::new(None);
    let request = node.start("");
    for stage in [Stage::Read, Stage::Commit, Stage::Read, Stage::External] {
        request.enter(stage);
        advance(SLOW).await;
    }

    // The caller's deadline passes, and a task continues through both of its stages.
    let task = request.clone();
    request.enter(Stage::Audit);
    advance(SLOW).await;
    task.enter(Stage::Commit);
    request.enter(Stage::Audit);
    request.finish(Code::DeadlineExceeded);
    drop(request);
    advance(2 * SLOW).await;
    assert_eq!(node.stage("read"), (0.0, 0.0));

    drop(task);
    let stages = ["read", "commit", "external", "audit", "plan"].map(|name| node.stage(name));
    let expected = [(1.0, 2.0), (1.0, 3.0), (1.0, 2.0), (0.0, 0.0), (0.0, 0.0)];
    assert_eq!(stages, expected);
}

#[tokio::test]
async fn only_a_node_with_a_collector_becomes_the_parent() {
    let forwarded = |node: &Node, traceparent| {
        let timeline = node.start(traceparent);
        timeline.enter(Stage::Forward);
        timeline.forwarded_context()
    };
    let caller = TraceContext::parse(SAMPLED).unwrap();

    let plain = Node::new(None);
    assert_eq!(forwarded(&plain, SAMPLED), Some(caller));
    assert_eq!(forwarded(&plain, ""), None);

    let exporting = node_with_collector().await;
    let child = forwarded(&exporting, SAMPLED).unwrap();
    assert_eq!((child.trace_id, child.is_sampled), (caller.trace_id, true));
    assert_ne!(child.span_id, caller.span_id);
    assert!(!forwarded(&exporting, "").unwrap().is_sampled);
}

#[tokio::test]
async fn the_forwarded_span_is_kept_beyond_the_limit() {
    let node = node_with_collector().await;
    let timeline = node.start(SAMPLED);
    for _ in 0..TRACE_STAGE_SPANS_MAX {
        timeline.enter(Stage::Read);
        timeline.enter(Stage::Wait);
    }

    timeline.enter(Stage::Forward);
    let parent = timeline.forwarded_context().unwrap();
    timeline.enter(Stage::Audit);
    timeline.enter(Stage::Node);

    let trace = spans::Trace {
        record: timeline.take_record(),
        ended: SystemTime::now(),
    };
    let request = spans::export_request("n1", vec![trace]);
    let spans = &request.resource_spans[0].scope_spans[0].spans;
    assert_eq!(spans.len(), 1 + TRACE_STAGE_SPANS_MAX);
    assert_eq!(spans.last().unwrap().span_id, parent.span_id);

    let attributes = &spans[0].attributes;
    assert!(attributes.iter().any(|pair| pair.key == "tenure.stages_ms"));
}

#[tokio::test]
async fn a_trace_that_arrives_during_an_export_waits_for_the_next_batch() {
    let node = Arc::new(Node::new(None));
    let mut busy_node = Some(Arc::clone(&node));
    let (url, _) = mock_server(move |_| {
        if let Some(node) = busy_node.take() {
            node.start(SAMPLED).set_authenticated();
        }
        ""
    })
    .await;
    node.tracer
        .configure(SLOW, Collector::load(&otlp(&url)).ok());

    node.start(SAMPLED).set_authenticated();
    node.tracer.send_backlog().await;
    assert_eq!(node.metric("traces_exported_total"), 1.0);

    node.tracer.flush().await;
    assert_eq!(node.metric("traces_exported_total"), 2.0);
}

#[tokio::test]
async fn sampled_and_slow_requests_of_authenticated_callers_are_exported() {
    for (traceparent, duration, is_authenticated, exported) in [
        (SAMPLED, Duration::ZERO, true, 1.0),
        (UNSAMPLED, Duration::ZERO, true, 0.0),
        (UNSAMPLED, SLOW, true, 1.0),
        ("", SLOW, true, 1.0),
        (SAMPLED, SLOW, false, 0.0),
    ] {
        let node = node_with_collector().await;

        pause();
        let timeline = node.start(traceparent);
        if is_authenticated {
            timeline.set_authenticated();
        }
        advance(duration).await;
        drop(timeline);
        resume();

        node.tracer.flush().await;
        let case = format!("{traceparent} {duration:?} {is_authenticated}");
        assert_eq!(node.metric("traces_exported_total"), exported, "{case}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_rate_and_the_queue_are_bounded() {
    let node = node_with_collector().await;

    // A slow request is admitted although sampled requests have reached their limit.
    let slow = node.start("");
    slow.set_authenticated();
    advance(SLOW).await;
    for _ in 0..TRACES_PER_SECOND_MAX + 3 {
        node.serve(SAMPLED, Duration::ZERO).await;
    }
    drop(slow);
    assert_eq!(node.dropped("rate_limit"), 3.0);

    for _ in 0..TRACE_QUEUE_MAX {
        node.serve("", SLOW).await;
    }
    let excess = f64::from(TRACES_PER_SECOND_MAX + 1);
    assert_eq!(node.dropped("queue_full"), excess);
}

#[tokio::test(start_paused = true)]
async fn unauthenticated_callers_have_their_own_log_limit() {
    let tracer = Node::new(None).tracer;
    for is_authenticated in [false, true] {
        for _ in 0..SLOW_REQUEST_LINES_MAX {
            assert_eq!(tracer.admit_line(is_authenticated), Some(0));
        }
        assert_eq!(tracer.admit_line(is_authenticated), None);
    }

    advance(Duration::from_secs(1)).await;
    let admitted = [true, true, false].map(|is_authenticated| tracer.admit_line(is_authenticated));
    assert_eq!(admitted, [Some(1), Some(0), None]);
}

#[tokio::test]
async fn a_failed_export_is_counted() {
    // The second response is a partial success with one rejected span.
    for response in [("401 Unauthorized", ""), ("200 OK", "\n\x02\x08\x01")] {
        let (url, requests) = scripted_server(&[response]).await;
        let node = Node::new(Some(otlp(&format!("{url}/otlp/v1/traces/"))));

        let timeline = node.start(SAMPLED);
        timeline.set_authenticated();
        drop(timeline);
        node.tracer.flush().await;

        assert_eq!(node.dropped("export_failed"), 1.0);
        assert_eq!(node.metric("traces_exported_total"), 0.0);
        assert!(requests.lock().await[0].starts_with("post /otlp/v1/traces http"));
    }
}

#[test]
fn invalid_files_are_rejected_without_quoting_them() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("file");
    let error = |config: &OtlpConfig, content: &str| {
        fs::write(&path, content).unwrap();
        Collector::load(config).err().unwrap()
    };

    let headers = OtlpConfig {
        headers_file: Some(path.clone()),
        ..otlp("https://collector.test")
    };
    for (content, expected) in [
        ("", "is empty"),
        ("a: b\n\ncanary", "header 2 must have the form"),
        ("x canary: b", "header 1 has an invalid name"),
        ("canary:", "header 1 has an empty or invalid value"),
        ("a: canary\x7f", "header 1 has an empty or invalid value"),
        ("Content-Type: canary", "header 1 must not be content-type"),
    ] {
        let error = error(&headers, content);
        assert!(error.starts_with("otlp_headers_file: "), "{error}");
        assert!(
            error.contains(expected) && !error.contains("canary"),
            "{error}"
        );
    }

    let ca = OtlpConfig {
        ca_file: Some(path.clone()),
        ..otlp("https://collector.test")
    };
    for content in ["", "not PEM"] {
        assert!(error(&ca, content).starts_with("otlp_ca_file: "));
    }
}
