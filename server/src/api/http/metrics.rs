//! The `sys/metrics` route. It returns OpenMetrics text with `format=prometheus` or to a scraper
//! that asks for it in the `Accept` header, and otherwise Vault's JSON format.

use std::time::SystemTime;

use tenure_backends::fields::{Field, FieldKind::Choice};
use tenure_edge::telemetry::{OPEN_METRICS, summary};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{Route, read},
};
use crate::error::Error;

const FORMAT: Field = Field::new(
    "format",
    Choice(&["json", "prometheus"]),
    "Response format. By default, the `Accept` header selects it.",
);

impl HttpCall for v1::GetMetricsRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/metrics")];
    const FIELDS: &'static [Field] = &[FORMAT];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        match input.query.get(&FORMAT) {
            None | Some("json" | "prometheus") => Ok(Self {}),
            Some(_) => Err(Error::invalid_argument(
                "format: must be json or prometheus",
            )),
        }
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        let accept = input.accept.as_ref().and_then(|value| value.to_str().ok());
        let is_text = match input.query.get(&FORMAT) {
            None => accept.is_some_and(prefers_open_metrics),
            Some(format) => format == "prometheus",
        };
        if is_text {
            Reply::plain(response.text, OPEN_METRICS)
        } else {
            Reply::bare(
                http::StatusCode::OK,
                summary(&response.text, SystemTime::now()),
            )
        }
    }
}

/// Returns whether an `Accept` header lists a media type that Vault treats as a Prometheus scrape,
/// and does not list JSON before it.
fn prefers_open_metrics(accept: &str) -> bool {
    let accept = accept.to_ascii_lowercase();
    let mut choices = accept.split(',').filter_map(|range| {
        if range.contains("application/openmetrics-text") || range.contains("prometheus/telemetry")
        {
            return Some(true);
        }
        range.contains("application/json").then_some(false)
    });
    choices.next().unwrap_or(false)
}
