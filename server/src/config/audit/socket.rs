//! The options of `socket` and `syslog` audit devices.

use std::{fmt, net::IpAddr, os::unix::net::SocketAddr, path::PathBuf, time::Duration};

use tenure_edge::config::{ConfigError, Environment, HostPort};

use super::options::OptionReader;
use crate::config::ClientTls;

/// The largest datagram that a device sends. It fits into a UDP packet.
pub(in crate::config) const DATAGRAM_BYTES_MAX: u64 = 65_000;
/// The default size limit of a syslog message, just below rsyslog's.
pub(in crate::config) const SYSLOG_MESSAGE_BYTES: u64 = 8_000;
/// RFC 5424's limit on an application name.
const TAG_BYTES_MAX: usize = 48;
/// The syslog facilities with the codes 0 to 11.
const FACILITIES: [&str; 12] = [
    "KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON", "AUTHPRIV",
    "FTP",
];
/// The code of the facility `LOCAL0`.
const LOCAL0: u8 = 16;

/// The collector of a `socket` or `syslog` device.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SocketCollector {
    /// `address` and `socket_type`.
    pub address: CollectorAddress,
    /// The TLS settings, if `tls` is true.
    pub tls: Option<ClientTls>,
    /// The message header of a `syslog` device.
    pub syslog: Option<SyslogHeader>,
    /// `framing`.
    pub framing: Framing,
    /// `max_message_size`.
    pub message_bytes_max: Option<usize>,
    /// `write_timeout`.
    pub timeout: Duration,
}

/// How messages are separated (RFC 6587).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Framing {
    /// A newline follows each message.
    Newline,
    /// Each message starts with its length.
    OctetCounted,
}

/// A collector's transport and address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CollectorAddress {
    /// A TCP port.
    Tcp(HostPort, IpFamily),
    /// A UDP port.
    Udp(HostPort, IpFamily),
    /// A Unix stream socket.
    Unix(PathBuf),
    /// A Unix datagram socket.
    UnixDatagram(PathBuf),
}

/// The addresses of a host that may be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IpFamily {
    /// All addresses.
    Any,
    /// Only IPv4.
    V4,
    /// Only IPv6.
    V6,
}

/// The constant fields of a syslog message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SyslogHeader {
    /// The facility's code.
    pub facility: u8,
    /// The application name.
    pub tag: String,
    /// This machine's name, if it is known.
    pub host_name: Option<String>,
}

impl IpFamily {
    /// Returns whether an address belongs to the family.
    pub fn includes(self, address: IpAddr) -> bool {
        match self {
            Self::Any => true,
            Self::V4 => address.is_ipv4(),
            Self::V6 => address.is_ipv6(),
        }
    }
}

impl fmt::Display for CollectorAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(host, _) | Self::Udp(host, _) => write!(f, "{host}"),
            Self::Unix(path) | Self::UnixDatagram(path) => write!(f, "{}", path.display()),
        }
    }
}

/// Reads the options that both types share.
pub(super) fn read(
    options: &mut OptionReader,
    syslog: Option<SyslogHeader>,
) -> Result<SocketCollector, ConfigError> {
    let address = read_address(options, syslog.is_some())?;

    let uses_tls = options.flag("tls")?;
    let tls = options.tls()?;
    if uses_tls && !matches!(address, CollectorAddress::Tcp(..)) {
        return options.reject("tls", "requires socket_type = \"tcp\"");
    }
    if !uses_tls && tls != ClientTls::default() {
        return options.reject("tls", "must be true if a tls_* option is set");
    }

    let is_datagram = matches!(
        address,
        CollectorAddress::Udp(..) | CollectorAddress::UnixDatagram(_)
    );
    let size = options.number("max_message_size")?;
    if is_datagram && size.is_some_and(|size| size > DATAGRAM_BYTES_MAX) {
        let problem = format!("must be at most {DATAGRAM_BYTES_MAX} for udp and unixgram");
        return options.reject("max_message_size", &problem);
    }

    let size = size
        .or(syslog.is_some().then_some(SYSLOG_MESSAGE_BYTES))
        .or(is_datagram.then_some(DATAGRAM_BYTES_MAX));

    let framing = match syslog {
        Some(_) => read_framing(options, uses_tls)?,
        None => Framing::Newline,
    };
    if is_datagram && framing == Framing::OctetCounted {
        return options.reject("framing", "octet-counted requires socket_type tcp or unix");
    }

    Ok(SocketCollector {
        address,
        tls: uses_tls.then_some(tls),
        syslog,
        framing,
        message_bytes_max: size.and_then(|size| usize::try_from(size).ok()),
        timeout: options.write_timeout()?,
    })
}

fn read_framing(options: &mut OptionReader, uses_tls: bool) -> Result<Framing, ConfigError> {
    match options.text("framing")?.as_deref() {
        // RFC 5425 requires it.
        None if uses_tls => Ok(Framing::OctetCounted),
        None | Some("newline") => Ok(Framing::Newline),
        Some("octet-counted") => Ok(Framing::OctetCounted),
        Some(_) => options.reject("framing", "must be newline or octet-counted"),
    }
}

fn read_address(
    options: &mut OptionReader,
    is_syslog: bool,
) -> Result<CollectorAddress, ConfigError> {
    let address = match options.text("address")? {
        Some(address) => address,
        None if is_syslog => "/dev/log".to_owned(),
        None => return options.reject("address", "is required"),
    };
    let is_path = address.starts_with('/');
    let default_type = if is_syslog && is_path {
        "unixgram"
    } else {
        "tcp"
    };
    let socket_type = options.text("socket_type")?;

    let host = || match HostPort::parse(&address, None) {
        // The parser also accepts URLs, whose scheme would have no effect.
        Ok(host) if !address.contains('/') => Ok(host),
        _ => options.reject(
            "address",
            "must be host:port, unless socket_type is unix or unixgram",
        ),
    };
    let path = || {
        if is_path && SocketAddr::from_pathname(&address).is_ok() {
            Ok(PathBuf::from(&address))
        } else {
            options.reject("address", "must be an absolute path of at most 107 bytes")
        }
    };

    Ok(match socket_type.as_deref().unwrap_or(default_type) {
        "tcp" => CollectorAddress::Tcp(host()?, IpFamily::Any),
        "tcp4" => CollectorAddress::Tcp(host()?, IpFamily::V4),
        "tcp6" => CollectorAddress::Tcp(host()?, IpFamily::V6),
        "udp" => CollectorAddress::Udp(host()?, IpFamily::Any),
        "udp4" => CollectorAddress::Udp(host()?, IpFamily::V4),
        "udp6" => CollectorAddress::Udp(host()?, IpFamily::V6),
        "unix" => CollectorAddress::Unix(path()?),
        "unixgram" => CollectorAddress::UnixDatagram(path()?),
        _ => {
            let problem = "must be tcp, tcp4, tcp6, udp, udp4, udp6, unix or unixgram";
            return options.reject("socket_type", problem);
        }
    })
}

/// Reads the options that only a `syslog` device has.
pub(super) fn read_syslog_header(
    options: &mut OptionReader,
    env: &Environment,
) -> Result<SyslogHeader, ConfigError> {
    let facility = options.text("facility")?;
    let Some(facility) = facility_code(facility.as_deref().unwrap_or("AUTH")) else {
        let problem = format!("must be {}, or LOCAL0 to LOCAL7", FACILITIES.join(", "));
        return options.reject("facility", &problem);
    };

    let tag = options.text("tag")?.unwrap_or_else(|| "tenure".to_owned());
    if !is_header_field(&tag) || tag.len() > TAG_BYTES_MAX {
        let problem = format!(
            "must be at most {TAG_BYTES_MAX} ASCII characters, without spaces, colons or brackets"
        );
        return options.reject("tag", &problem);
    }

    let host_name = env.host_name().filter(|name| is_header_field(name));
    Ok(SyslogHeader {
        facility,
        tag,
        host_name: host_name.map(str::to_owned),
    })
}

fn facility_code(name: &str) -> Option<u8> {
    let name = name.to_ascii_uppercase();
    if let Some(&[digit @ b'0'..=b'7']) = name.strip_prefix("LOCAL").map(str::as_bytes) {
        return Some(LOCAL0 + (digit - b'0'));
    }

    let code = FACILITIES.iter().position(|known| *known == name)?;
    u8::try_from(code).ok()
}

fn is_header_field(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_graphic() && !b":[]".contains(&byte);
    !text.is_empty() && text.bytes().all(is_allowed)
}
