//! Converts the flags that `enable` and `tune` share to mount settings.

use std::{collections::BTreeMap, time::Duration};

use tenure_client::proto;

use crate::failure::Failure;

pub(super) fn to_proto_duration(duration: Option<Duration>) -> Option<proto::Duration> {
    duration.and_then(|duration| proto::Duration::try_from(duration).ok())
}

/// Parses `-options`, and adds `-version` as the `version` option.
pub(super) fn options(
    version: Option<u32>,
    entries: &[String],
) -> Result<BTreeMap<String, String>, Failure> {
    let mut options = BTreeMap::new();
    for entry in entries {
        let (key, value) = entry
            .split_once('=')
            .ok_or_else(|| Failure::local("Error: -options must have the form key=value"))?;
        options.insert(key.to_owned(), value.to_owned());
    }
    if let Some(version) = version {
        options.insert("version".to_owned(), version.to_string());
    }
    Ok(options)
}
