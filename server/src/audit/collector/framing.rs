//! Turns audit records into socket or syslog messages.

use std::time::SystemTime;

use super::{records, truncate::truncate_record};
use crate::config::{CollectorAddress, SocketCollector, SyslogHeader};

/// The syslog severity "informational".
const SEVERITY: u8 = 6;

/// Returns one message for each line, within the device's size limit.
pub(super) fn frame_records(
    config: &SocketCollector,
    prefix: &str,
    lines: &[u8],
) -> Result<Vec<Vec<u8>>, String> {
    let syslog = config.syslog.as_ref();
    let header = syslog.map_or_else(String::new, |syslog| format_header(syslog, &config.address));
    let header = header + prefix;

    let message_bytes_max = config.message_bytes_max.unwrap_or(usize::MAX);
    let record_bytes_max = message_bytes_max.saturating_sub(header.len() + 1);

    let frame = |line: &[u8]| -> Result<Vec<u8>, String> {
        // A test record has no prefix.
        let record = line.strip_prefix(prefix.as_bytes()).unwrap_or(line);
        let record = truncate_record(record.trim_ascii_end(), record_bytes_max)
            .ok_or("failed to fit a record into max_message_size")?;

        let mut message = Vec::new();
        // RFC 5425 requires a length before each message, instead of a newline after it.
        let has_length = syslog.is_some() && config.tls.is_some();
        if has_length {
            message.extend_from_slice(format!("{} ", header.len() + record.len()).as_bytes());
        }

        message.extend_from_slice(header.as_bytes());
        message.extend_from_slice(&record);
        if !has_length {
            message.push(b'\n');
        }

        Ok(message)
    };

    records(lines).map(frame).collect()
}

/// Returns an RFC 5424 header for a network collector. A local daemon expects the traditional
/// format, and adds the time and the host name itself.
fn format_header(syslog: &SyslogHeader, address: &CollectorAddress) -> String {
    let priority = syslog.facility * 8 + SEVERITY;
    let tag = &syslog.tag;
    let pid = std::process::id();
    if matches!(
        address,
        CollectorAddress::Unix(_) | CollectorAddress::UnixDatagram(_)
    ) {
        return format!("<{priority}>{tag}[{pid}]: ");
    }

    // The RFC allows at most six fractional digits.
    let mut time = prost_types::Timestamp::from(SystemTime::now());
    time.nanos -= time.nanos % 1_000;

    let host = syslog.host_name.as_deref().unwrap_or("-");
    format!("<{priority}>1 {time} {host} {tag} {pid} - - ")
}
