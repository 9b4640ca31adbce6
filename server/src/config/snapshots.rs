//! The `snapshot_auto` stanzas. Reading them does not access their destinations.

use std::{path::PathBuf, time::Duration};

use tenure_edge::config::{ApiUrl, ConfigError, Configured, Section, Value, as_string};

use super::{
    defaults::{
        SNAPSHOT_FILE_PREFIX, SNAPSHOT_NAME_BYTES_MAX, SNAPSHOT_RETAIN, SNAPSHOT_SCHEDULES_MAX,
    },
    keys,
    seal::{KeySource, as_key_source},
};

/// `snapshot_auto "name"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotSchedule {
    /// The stanza's name.
    pub name: String,
    /// `interval`.
    pub interval: Duration,
    /// `retain`, which is at least 1.
    pub retain: u64,
    /// The start of every snapshot file name: `file_prefix`, a hyphen and the stanza's name.
    pub file_name_prefix: String,
    /// The destination.
    pub storage: SnapshotStorage,
}

/// The destination of a schedule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotStorage {
    /// `storage_type = "local"`: a directory.
    Local(PathBuf),
    /// `storage_type = "aws-s3"`.
    S3(Box<S3Storage>),
}

/// The settings of `storage_type = "aws-s3"`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3Storage {
    /// `aws_s3_bucket`.
    pub bucket: String,
    /// `path_prefix`. It is empty or ends with a slash.
    pub key_prefix: String,
    /// `aws_s3_region`.
    pub region: Option<String>,
    /// `aws_s3_endpoint`, as a scheme and authority.
    pub endpoint: Option<String>,
    /// `aws_s3_force_path_style`.
    pub force_path_style: bool,
    /// `aws_s3_ca_file`.
    pub ca_file: Option<PathBuf>,
    /// The server-side encryption algorithm, as S3 names it.
    pub encryption: Option<&'static str>,
    /// `aws_s3_kms_key`.
    pub kms_key: Option<String>,
    /// The access key ID, secret access key and session token. If `None`, the default AWS
    /// credential chain is used.
    pub keys: Option<(String, KeySource, Option<KeySource>)>,
}

/// Reads a `snapshot_auto` stanza.
pub(super) fn read(
    name: String,
    section: Section,
    warnings: &mut Vec<String>,
) -> Result<SnapshotSchedule, ConfigError> {
    let mut section = section.with_table(&keys::SNAPSHOT_AUTO);
    let name = plain_name(name).map_err(|problem| section.error("name", problem))?;
    let interval = value(section.duration("interval")?);
    let interval = interval.ok_or_else(|| section.error("interval", "is required"))?;
    let retain = section.number("retain")?.unwrap_or(SNAPSHOT_RETAIN);
    let file_prefix = value(section.parse("file_prefix", as_plain_name)?);
    let file_prefix = file_prefix.as_deref().unwrap_or(SNAPSHOT_FILE_PREFIX);

    let path = value(section.parse("path_prefix", as_string)?).unwrap_or_default();
    let storage = match value(section.parse("storage_type", as_string)?).as_deref() {
        Some("local") => SnapshotStorage::Local(read_local(&mut section, path)?),
        Some("aws-s3") => SnapshotStorage::S3(Box::new(read_s3(&mut section, &path)?)),
        _ => return Err(section.error("storage_type", "must be \"local\" or \"aws-s3\"")),
    };

    section.finish(warnings)?;
    Ok(SnapshotSchedule {
        file_name_prefix: format!("{file_prefix}-{name}"),
        name,
        interval,
        retain,
        storage,
    })
}

/// Checks the schedules from all configuration files. Two schedules with the same file name prefix
/// would delete each other's snapshots.
pub(super) fn check(
    schedules: Vec<SnapshotSchedule>,
) -> Result<Vec<SnapshotSchedule>, ConfigError> {
    let invalid = |problem| ConfigError::Missing {
        key: "snapshot_auto",
        problem,
    };
    if schedules.len() > SNAPSHOT_SCHEDULES_MAX {
        return Err(invalid("at most 8 schedules are allowed"));
    }

    for (index, schedule) in schedules.iter().enumerate() {
        let clashes = |other: &SnapshotSchedule| {
            other.name == schedule.name
                || other
                    .file_name_prefix
                    .eq_ignore_ascii_case(&schedule.file_name_prefix)
        };
        if schedules.iter().take(index).any(clashes) {
            return Err(invalid(
                "two schedules have the same name or the same file names",
            ));
        }
    }

    Ok(schedules)
}

fn read_local(section: &mut Section, path: String) -> Result<PathBuf, ConfigError> {
    let names = keys::SNAPSHOT_AUTO.keys.iter().map(|key| key.name);
    for name in names.filter(|name| name.starts_with("aws_")) {
        section.parse(name, |_| {
            Err::<(), _>("requires storage_type = \"aws-s3\"".to_owned())
        })?;
    }
    let path = PathBuf::from(path);
    if path.is_absolute() {
        Ok(path)
    } else {
        Err(section.error("path_prefix", "must be the absolute path of a directory"))
    }
}

fn read_s3(section: &mut Section, path: &str) -> Result<S3Storage, ConfigError> {
    let bucket = value(section.parse("aws_s3_bucket", as_plain_name)?);
    let bucket = bucket.ok_or_else(|| section.error("aws_s3_bucket", "is required"))?;

    let key_prefix = match path.trim_matches('/') {
        "" => String::new(),
        path if path.split('/').all(is_key_segment) => format!("{path}/"),
        _ => {
            let problem = "must not contain control characters, or an empty, . or .. segment, and \
                 no segment may start with a space";
            return Err(section.error("path_prefix", problem));
        }
    };

    let uses_s3_keys = section.flag("aws_s3_server_side_encryption")?;
    let uses_kms = section.flag("aws_s3_enable_kms")?;
    let kms_key = value(section.parse("aws_s3_kms_key", as_string)?);
    if kms_key.is_some() && !uses_kms {
        return Err(section.error("aws_s3_kms_key", "requires aws_s3_enable_kms = true"));
    }
    let encryption = match (uses_s3_keys, uses_kms) {
        (false, false) => None,
        (true, false) => Some("AES256"),
        (false, true) => Some("aws:kms"),
        (true, true) => {
            let problem = "cannot be combined with aws_s3_server_side_encryption";
            return Err(section.error("aws_s3_enable_kms", problem));
        }
    };

    let id = value(section.parse("aws_access_key_id", as_string)?);
    let secret = value(section.parse("aws_secret_access_key", as_key_source)?);
    let token = value(section.parse("aws_session_token", as_key_source)?);
    let keys = match (id, secret, token) {
        (None, None, None) => None,
        (Some(id), Some(secret), token) => Some((id, secret, token)),
        _ => {
            let problem = "must be set together with aws_secret_access_key";
            return Err(section.error("aws_access_key_id", problem));
        }
    };

    Ok(S3Storage {
        bucket,
        key_prefix,
        region: value(section.parse("aws_s3_region", as_plain_name)?),
        endpoint: value(section.parse("aws_s3_endpoint", as_endpoint)?),
        force_path_style: section.flag("aws_s3_force_path_style")?,
        ca_file: value(section.parse("aws_s3_ca_file", as_string)?).map(PathBuf::from),
        encryption,
        kms_key,
        keys,
    })
}

fn value<T>(setting: Option<Configured<T>>) -> Option<T> {
    setting.map(|setting| setting.value)
}

/// Returns whether a segment of an object key survives both a URL and an XML listing unchanged.
fn is_key_segment(segment: &str) -> bool {
    !matches!(segment, "" | "." | "..")
        && !segment.starts_with(char::is_whitespace)
        && !segment.contains(char::is_control)
}

fn as_endpoint(value: &Value) -> Result<String, String> {
    let url = as_string(value)?;
    ApiUrl::parse(&url)?;
    Ok(url.trim_end_matches('/').to_owned())
}

fn as_plain_name(value: &Value) -> Result<String, String> {
    plain_name(as_string(value)?)
}

/// Validates a name that becomes part of a file name or URL.
fn plain_name(name: String) -> Result<String, String> {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let is_valid = name.starts_with(|c: char| c.is_ascii_alphanumeric())
        && name.len() <= SNAPSHOT_NAME_BYTES_MAX
        && name.chars().all(is_allowed);
    if is_valid {
        Ok(name)
    } else {
        Err(format!(
            "must start with a letter or digit, and have at most {SNAPSHOT_NAME_BYTES_MAX} \
             letters, digits, '-', '_' and '.'"
        ))
    }
}
