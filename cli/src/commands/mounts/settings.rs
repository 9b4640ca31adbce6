//! Converts the flags that `enable` and `tune` share to mount settings.

use std::{collections::BTreeMap, time::Duration};

use tenure_client::proto;

use crate::{commands::common::parse_pairs, failure::Failure};

pub(super) fn to_proto_duration(duration: Option<Duration>) -> Option<proto::Duration> {
    duration.and_then(|duration| proto::Duration::try_from(duration).ok())
}

/// Parses `-options`, and adds `-version` as the `version` option.
pub(super) fn options(
    version: Option<u32>,
    entries: &[String],
) -> Result<BTreeMap<String, String>, Failure> {
    let version = version.map(|version| format!("version={version}"));
    parse_pairs("-options", entries.iter().chain(&version))
}
