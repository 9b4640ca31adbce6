//! Streams the records of plain and gzipped audit files, and reports the parts that are unreadable.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufRead, BufReader, Read},
    path::{Path, PathBuf},
};

use flate2::bufread::MultiGzDecoder;
use serde::Serialize;
use tenure_core::types::UnixMillis;

use crate::{
    error::{Error, Result},
    limits::AUDIT_LINE_BYTES_MAX,
    model::audit_record::{AuditTime, Record, sanitized},
};

const GZIP_MAGIC: &[u8] = b"\x1f\x8b";

/// The audit files to read, and the period to report on.
#[derive(Default)]
pub struct AuditFiles {
    /// Files, or directories that are searched recursively.
    pub paths: Vec<PathBuf>,
    /// The time of the earliest request to report.
    pub since: Option<AuditTime>,
    /// The time of the latest request to report.
    pub until: Option<AuditTime>,
}

/// The evidence on which a report is based.
#[derive(Default, Serialize)]
pub struct Coverage {
    /// The times of the first and the last record in the requested period.
    pub period: Option<[AuditTime; 2]>,
    /// The files, from the oldest to the newest.
    pub files: Vec<FileCoverage>,
    /// The reasons for which the report may be wrong. Empty if it is complete.
    pub incomplete: Vec<String>,
    /// The limits that also apply to a complete report.
    pub not_covered: Vec<&'static str>,
    /// The paths of the namespaces in which any recorded request ran.
    #[serde(skip)]
    pub(crate) namespaces: BTreeSet<String>,
}

/// The contents of one audit file.
#[derive(Default, Serialize)]
pub struct FileCoverage {
    /// The file's path.
    pub file: String,
    /// The times of its earliest and its latest record.
    pub period: Option<[AuditTime; 2]>,
    /// The number of records.
    pub records: u64,
    /// The number of lines that are malformed or too long.
    pub unparsed_lines: u64,
    /// The number of server log lines, which a container's output has between its records.
    pub log_lines: u64,
}

impl Coverage {
    /// Returns the time of the earliest record, whether or not it is in the requested period.
    pub(crate) fn start(&self) -> Option<AuditTime> {
        self.times().min()
    }

    fn times(&self) -> impl Iterator<Item = AuditTime> {
        self.files.iter().filter_map(|file| file.period).flatten()
    }
}

impl AuditFiles {
    pub(crate) fn includes(&self, time: AuditTime) -> bool {
        self.since.is_none_or(|since| since <= time) && self.until.is_none_or(|until| time <= until)
    }

    /// Visits every record, including those outside the requested period.
    pub(crate) fn scan(&self, mut visit: impl FnMut(&Record)) -> Result<Coverage> {
        if self.since.is_some_and(|since| !self.includes(since)) {
            return Err(Error::new("-since must not be later than -until"));
        }

        let mut coverage = Coverage::default();
        coverage.not_covered.push(
            "files that were not given: every node's files are needed, and a missing file cannot be detected",
        );

        for path in self.list()? {
            let input = File::open(&path).map_err(|error| read_error(&path, &error))?;
            let mut file = FileCoverage {
                file: sanitized(&path.to_string_lossy()),
                ..FileCoverage::default()
            };

            let mut truncated = 0;
            let result = read(input, &mut file, |record| {
                truncated += u64::from(record.truncated);
                if self.includes(record.time) {
                    extend(&mut coverage.period, record.time);
                }

                let namespace = &record.request.namespace;
                if !namespace.id().is_empty() && !coverage.namespaces.contains(&namespace.path) {
                    coverage.namespaces.insert(namespace.path.clone());
                }

                visit(record);
            });

            let name = &file.file;
            let count = file.unparsed_lines;
            if let Err(error) = result {
                coverage
                    .incomplete
                    .push(format!("{name} is truncated or damaged: {error}"));
            } else if count + file.log_lines > 0 && file.records == 0 {
                coverage.incomplete.push(format!(
                    "{name} has no audit records; gzip is the only supported compression"
                ));
            } else if count > 0 {
                coverage
                    .incomplete
                    .push(format!("failed to parse {count} of the lines in {name}"));
            }

            if truncated > 0 {
                coverage.incomplete.push(format!(
                    "the audit device shortened {truncated} of the records in {name}; use a file device's log"
                ));
            }
            coverage.files.push(file);
        }

        coverage.files.sort_by_key(|file| file.period);
        self.check_period(&mut coverage);
        Ok(coverage)
    }

    fn check_period(&self, coverage: &mut Coverage) {
        if coverage.period.is_none() {
            coverage
                .incomplete
                .push("the files have no records in the period".to_owned());
        }

        if let Some((since, start)) = self.since.zip(coverage.start())
            && since < start
        {
            coverage
                .incomplete
                .push(format!("the files start at {start}, after -since"));
        }

        let end = coverage.times().max();
        if let Some((until, end)) = self.until.zip(end)
            && end < until
        {
            coverage
                .incomplete
                .push(format!("the files end at {end}, before -until"));
        }
    }

    /// Returns each file once.
    fn list(&self) -> Result<BTreeSet<PathBuf>> {
        let mut files = BTreeSet::new();
        let mut visited = BTreeSet::new();
        let mut pending = self.paths.clone();

        while let Some(path) = pending.pop() {
            let failed = |error| read_error(&path, &error);
            let metadata = fs::metadata(&path).map_err(failed)?;
            if !metadata.is_dir() && !metadata.is_file() {
                // A pipe would be empty in the second pass.
                return Err(failed(io::Error::other(
                    "not a regular file or a directory",
                )));
            }
            if !visited.insert(fs::canonicalize(&path).map_err(failed)?) {
                continue;
            }

            if metadata.is_dir() {
                for entry in fs::read_dir(&path).map_err(failed)? {
                    pending.push(entry.map_err(failed)?.path());
                }
            } else {
                files.insert(path);
            }
        }

        Ok(files)
    }
}

fn read_error(path: &Path, error: &io::Error) -> Error {
    Error::new(sanitized(&format!(
        "failed to read {}: {error}",
        path.display()
    )))
}

fn extend(period: &mut Option<[AuditTime; 2]>, time: AuditTime) {
    let [first, last] = period.unwrap_or([time; 2]);
    *period = Some([first.min(time), last.max(time)]);
}

fn read(input: File, file: &mut FileCoverage, mut visit: impl FnMut(&Record)) -> io::Result<()> {
    let mut input: Box<dyn BufRead> = Box::new(BufReader::new(input));
    if input.fill_buf()?.starts_with(GZIP_MAGIC) {
        input = Box::new(BufReader::new(MultiGzDecoder::new(input)));
    }

    let mut line = Vec::new();
    loop {
        line.clear();
        let mut limited = input.by_ref().take(AUDIT_LINE_BYTES_MAX);
        if limited.read_until(b'\n', &mut line)? == 0 {
            return Ok(());
        }

        if limited.limit() == 0 && !line.ends_with(b"\n") {
            file.unparsed_lines += 1;
            input.skip_until(b'\n')?;
        } else if let Some(record) = Record::parse(&line) {
            file.records += 1;
            extend(&mut file.period, record.time);
            visit(&record);
        } else if is_server_log(&line) {
            file.log_lines += 1;
        } else if !line.trim_ascii().is_empty() {
            file.unparsed_lines += 1;
        }
    }
}

/// Returns whether a line is a server log message, as text or JSON, with no record mixed into it.
fn is_server_log(line: &[u8]) -> bool {
    #[derive(serde::Deserialize)]
    struct Message<'a> {
        timestamp: &'a str,
        level: &'a str,
    }

    let line = String::from_utf8_lossy(line);
    let mut words = line.split_whitespace();
    let (timestamp, level) = match serde_json::from_str::<Message<'_>>(&line) {
        Ok(message) => (Some(message.timestamp), Some(message.level)),
        Err(_) if line.contains("{\"") => return false,
        Err(_) => (words.next(), words.next()),
    };

    timestamp.and_then(UnixMillis::from_rfc3339).is_some()
        && matches!(level, Some("TRACE" | "DEBUG" | "INFO" | "WARN" | "ERROR"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_log_lines_differ_from_damaged_records() {
        for (line, expected) in [
            (
                "2026-03-01T12:00:00.668193Z  INFO tenure_server::run: started",
                true,
            ),
            (
                r#"{"timestamp":"2026-03-01T12:00:00Z","level":"WARN"}"#,
                true,
            ),
            (r#"2026-03-01T12:00:00Z  INFO started{"time":"2026"#, false),
            (r#"{"time":"2026-03-01T12:00:00Z","type":"request"}"#, false),
            ("some INFO", false),
        ] {
            assert_eq!(is_server_log(line.as_bytes()), expected, "{line}");
        }
    }
}
