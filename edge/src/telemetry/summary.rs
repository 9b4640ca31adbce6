//! Converts OpenMetrics text to the JSON metrics format of Vault and OpenBao.

use std::{collections::BTreeMap, time::SystemTime};

use serde_json::{Map, Value, json};
use tenure_core::{go_time, types::UnixMillis};

/// The largest number up to which an `f64` holds every integer.
const EXACT_INTEGER_MAX: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;

/// The parts of a histogram that Vault's format includes.
#[derive(Default)]
struct Sample {
    count: f64,
    sum: f64,
}

/// Converts encoded metrics to Vault's JSON format: gauges, counters, and each histogram's count,
/// sum and mean.
pub fn summary(text: &str, now: SystemTime) -> Value {
    let mut kinds: BTreeMap<&str, &str> = BTreeMap::new();
    let mut gauges = Vec::new();
    let mut counters = Vec::new();
    let mut samples: BTreeMap<(&str, &str), Sample> = BTreeMap::new();

    for line in text.lines() {
        if let Some(declared) = line.strip_prefix("# TYPE ") {
            kinds.extend(declared.split_once(' '));
            continue;
        }
        let Some((name, labels, value)) = parse_sample(line) else {
            continue;
        };

        let base_name = |suffix: &str, kind: &str| {
            let name = name.strip_suffix(suffix)?;
            (kinds.get(name) == Some(&kind)).then_some(name)
        };
        if let Some(name) = base_name("", "gauge") {
            gauges.push(
                json!({ "Name": name, "Value": number(value), "Labels": parse_labels(labels) }),
            );
        } else if let Some(name) = base_name("_total", "counter") {
            counters.push(json!({
                "Name": name, "Count": value as u64, "Sum": number(value),
                "Labels": parse_labels(labels),
            }));
        } else if let Some(name) = base_name("_count", "histogram") {
            samples.entry((name, labels)).or_default().count = value;
        } else if let Some(name) = base_name("_sum", "histogram") {
            samples.entry((name, labels)).or_default().sum = value;
        }
    }

    let samples = samples
        .into_iter()
        .map(|((name, labels), Sample { count, sum })| {
            let mean = if count > 0.0 { sum / count } else { 0.0 };
            json!({
                "Name": name, "Count": count as u64, "Sum": sum, "Mean": mean,
                "Labels": parse_labels(labels),
            })
        });

    json!({
        "Timestamp": timestamp(now),
        "Gauges": gauges,
        "Points": [],
        "Counters": counters,
        "Samples": samples.collect::<Vec<_>>(),
    })
}

/// Returns a whole number as an integer, because Go cannot decode `32.0` into one.
fn number(value: f64) -> Value {
    if value.fract() == 0.0 && value.abs() <= EXACT_INTEGER_MAX {
        json!(value as i64)
    } else {
        json!(value)
    }
}

/// Formats a time in the layout that Telegraf parses.
fn timestamp(time: SystemTime) -> String {
    let elapsed = time
        .duration_since(SystemTime::UNIX_EPOCH)
        .unwrap_or_default();
    let time = UnixMillis::new(elapsed.as_secs().saturating_mul(1000));

    format!("{} +0000 UTC", go_time::format(time, "2006-01-02 15:04:05"))
}

/// Splits a sample line into its name, labels and value.
fn parse_sample(line: &str) -> Option<(&str, &str, f64)> {
    if line.starts_with('#') {
        return None;
    }
    let (series, value) = line.rsplit_once(' ')?;
    let (name, labels) = match series.split_once('{') {
        Some((name, labels)) => (name, labels.strip_suffix('}')?),
        None => (series, ""),
    };
    Some((name, labels, value.parse().ok()?))
}

/// Parses a label list. Tenure's label values come from fixed sets and contain no quotes or commas.
fn parse_labels(text: &str) -> Value {
    let pairs = text
        .split(',')
        .filter_map(|pair| pair.split_once('='))
        .map(|(name, value)| (name.to_owned(), value.trim_matches('"').into()));
    Value::Object(pairs.collect::<Map<_, _>>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_converted_to_vault_json() {
        let text = "# HELP a x.\n# TYPE a gauge\na 3\n# TYPE b counter\nb_total{m=\"/v1/{x...}\",c=\"OK\"} 2\n\
            # TYPE d_seconds histogram\n# UNIT d_seconds seconds\nd_seconds_sum{m=\"x\"} 1.5\n\
            d_seconds_count{m=\"x\"} 3\nd_seconds_bucket{le=\"1\",m=\"x\"} 3\n# EOF\n";
        let expected = json!({
            "Timestamp": "2023-11-14 22:13:20 +0000 UTC",
            "Gauges": [{"Name": "a", "Value": 3, "Labels": {}}],
            "Points": [],
            "Counters": [{
                "Name": "b", "Count": 2, "Sum": 2,
                "Labels": {"m": "/v1/{x...}", "c": "OK"},
            }],
            "Samples": [{
                "Name": "d_seconds", "Count": 3, "Sum": 1.5, "Mean": 0.5, "Labels": {"m": "x"},
            }],
        });
        let now = SystemTime::UNIX_EPOCH + std::time::Duration::from_secs(1_700_000_000);
        assert_eq!(summary(text, now), expected);
    }
}
