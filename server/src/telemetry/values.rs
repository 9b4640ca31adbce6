//! Helpers for metric values and labels.

use std::{
    fmt,
    sync::{Arc, Mutex, PoisonError},
};

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use prometheus_client::{
    encoding::{EncodeMetric, MetricEncoder},
    metrics::MetricType,
};

/// The characters that would end a label in the text format or confuse its conversion to JSON. The
/// encoder escapes nothing.
const RESERVED: &AsciiSet = &CONTROLS.add(b'"').add(b'\\').add(b',').add(b'%');

/// Percent-encodes the reserved characters in an operator-chosen name, for use as a label value.
pub fn label_value(name: &str) -> String {
    utf8_percent_encode(name, RESERVED).to_string()
}

/// Converts a count to a gauge's value.
pub fn gauge_value(count: impl TryInto<i64>) -> i64 {
    count.try_into().unwrap_or(i64::MAX)
}

/// A gauge that is omitted from the output while its value is unknown. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct OptionalGauge(Arc<Mutex<Option<i64>>>);

impl OptionalGauge {
    /// Sets the value, or removes it.
    pub fn set(&self, value: Option<u64>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = value.map(gauge_value);
    }

    fn get(&self) -> Option<i64> {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl EncodeMetric for OptionalGauge {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        self.get()
            .map_or(Ok(()), |value| encoder.encode_gauge(&value))
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }

    fn is_empty(&self) -> bool {
        self.get().is_none()
    }
}
