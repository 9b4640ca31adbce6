//! The `sys/metrics` route. It returns OpenMetrics text with `format=prometheus`, and otherwise
//! Vault's JSON format.

use tenure_edge::telemetry::{OPEN_METRICS, summary};
use tenure_proto::v1;

use super::{
    HttpCall,
    body::Input,
    reply::Reply,
    route::{Route, read},
};
use crate::error::Error;

impl HttpCall for v1::GetMetricsRequest {
    const ROUTES: &'static [Route] = &[read("/v1/sys/metrics")];

    fn from_http(input: &mut Input) -> Result<Self, Error> {
        match input.query.get("format") {
            None | Some("" | "json" | "prometheus") => Ok(Self {}),
            Some(_) => Err(Error::invalid_argument(
                "format: must be json or prometheus",
            )),
        }
    }

    fn to_reply(response: Self::Answer, input: &Input) -> Reply {
        match input.query.get("format") {
            Some("prometheus") => Reply::plain(response.text, OPEN_METRICS),
            _ => Reply::bare(http::StatusCode::OK, summary(&response.text)),
        }
    }
}
