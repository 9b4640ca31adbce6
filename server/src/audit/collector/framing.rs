//! Turns audit records into socket or syslog messages.

use std::time::SystemTime;

use super::{records, truncate::fit_record};
use crate::config::{CollectorAddress, Framing, SocketCollector, SyslogHeader};

/// The syslog severity "informational".
const SEVERITY: u8 = 6;

/// Returns one message for each line, within the device's size limit.
pub(super) fn frame_records(config: &SocketCollector, prefix: &str, lines: &[u8]) -> Vec<Vec<u8>> {
    let syslog = config.syslog.as_ref();
    let header = syslog.map_or_else(String::new, |syslog| format_header(syslog, &config.address));
    let header = header + prefix;

    let message_bytes_max = config.message_bytes_max.unwrap_or(usize::MAX);
    let record_bytes_max = message_bytes_max.saturating_sub(header.len() + 1);

    records(lines)
        .map(|line| fit_record(line, prefix, record_bytes_max))
        .map(|record| frame(config.framing, header.as_bytes(), &record))
        .collect()
}

fn frame(framing: Framing, header: &[u8], record: &[u8]) -> Vec<u8> {
    match framing {
        Framing::Newline => [header, record, b"\n"].concat(),
        Framing::OctetCounted => {
            let length = format!("{} ", header.len() + record.len());
            [length.as_bytes(), header, record].concat()
        }
    }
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
