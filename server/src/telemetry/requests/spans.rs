//! Converts finished requests to OTLP messages: a server span for each request, with a child for
//! each stage. This file decides everything that a collector learns.

use std::time::{Duration, SystemTime};

use opentelemetry_proto::tonic::{
    collector::trace::v1::ExportTraceServiceRequest,
    common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value::Value},
    resource::v1::Resource,
    trace::v1::{ResourceSpans, ScopeSpans, Span, Status, span::SpanKind, status::StatusCode},
};
use tenure_edge::telemetry::code_name;
use tonic::Code;

use super::{
    Stage,
    timeline::RequestRecord,
    trace_context::{SpanId, random_id},
};

const SERVICE_NAME: &str = "tenure";

/// A finished request that is to be exported.
pub(super) struct Trace {
    pub record: RequestRecord,
    pub ended: SystemTime,
}

/// Returns the message that exports `traces` from the node named `node`.
pub(super) fn export_request(node: &str, traces: Vec<Trace>) -> ExportTraceServiceRequest {
    let resource = Resource {
        attributes: vec![
            string_attribute("service.name", SERVICE_NAME),
            string_attribute("service.version", env!("CARGO_PKG_VERSION")),
            string_attribute("service.instance.id", node),
        ],
        ..Resource::default()
    };
    let scope_spans = ScopeSpans {
        scope: Some(InstrumentationScope {
            name: SERVICE_NAME.to_owned(),
            ..InstrumentationScope::default()
        }),
        spans: traces.into_iter().flat_map(spans).collect(),
        ..ScopeSpans::default()
    };

    ExportTraceServiceRequest {
        resource_spans: vec![ResourceSpans {
            resource: Some(resource),
            scope_spans: vec![scope_spans],
            ..ResourceSpans::default()
        }],
    }
}

/// Returns a request's server span, followed by its stages.
fn spans(Trace { mut record, ended }: Trace) -> Vec<Span> {
    let trace_id = record.join_or_start_trace();
    let server_span_id: SpanId = random_id();

    let ended = ended.duration_since(SystemTime::UNIX_EPOCH);
    let started = ended.unwrap_or_default().saturating_sub(record.duration);
    let unix_nanos =
        |offset: Duration| u64::try_from((started + offset).as_nanos()).unwrap_or(u64::MAX);

    let parent_span_id = record.parent.map(|parent| parent.span_id.to_vec());
    let mut spans = vec![Span {
        trace_id: trace_id.to_vec(),
        span_id: server_span_id.to_vec(),
        parent_span_id: parent_span_id.unwrap_or_default(),
        name: method_name(&record).to_owned(),
        kind: SpanKind::Server.into(),
        start_time_unix_nano: unix_nanos(Duration::ZERO),
        end_time_unix_nano: unix_nanos(record.duration),
        attributes: request_attributes(&record),
        status: is_server_error(record.code()).then(|| Status {
            code: StatusCode::Error.into(),
            ..Status::default()
        }),
        ..Span::default()
    }];

    for interval in &record.intervals {
        let kind = match interval.stage {
            Stage::Forward | Stage::External => SpanKind::Client,
            _ => SpanKind::Internal,
        };

        spans.push(Span {
            trace_id: trace_id.to_vec(),
            span_id: interval.span_id.unwrap_or_else(random_id).to_vec(),
            parent_span_id: server_span_id.to_vec(),
            name: interval.stage.name().to_owned(),
            kind: kind.into(),
            start_time_unix_nano: unix_nanos(interval.start),
            end_time_unix_nano: unix_nanos(interval.end),
            ..Span::default()
        });
    }

    spans
}

fn method_name(record: &RequestRecord) -> &'static str {
    record.method.trim_start_matches('/')
}

fn request_attributes(record: &RequestRecord) -> Vec<KeyValue> {
    let mut attributes = vec![
        string_attribute("rpc.method", method_name(record)),
        string_attribute("rpc.response.status_code", code_name(record.code())),
        string_attribute("tenure.request_id", &record.request_id),
        attribute("tenure.attempts", Value::IntValue(record.attempts.into())),
    ];

    if let Some(backend) = &record.backend {
        attributes.push(string_attribute("tenure.mount_type", backend));
    }
    if record.omitted_intervals > 0 {
        let count = Value::IntValue(record.omitted_intervals.into());
        attributes.push(attribute("tenure.omitted_spans", count));
        attributes.push(string_attribute(
            "tenure.stages_ms",
            &record.totals.to_string(),
        ));
    }

    attributes
}

/// Returns whether OpenTelemetry's conventions for gRPC count the status as the server's error.
fn is_server_error(code: Code) -> bool {
    matches!(
        code,
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    )
}

fn string_attribute(key: &str, value: &str) -> KeyValue {
    attribute(key, Value::StringValue(value.to_owned()))
}

fn attribute(key: &str, value: Value) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value: Some(value) }),
        ..KeyValue::default()
    }
}
