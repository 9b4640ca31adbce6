//! Status notifications for systemd units of `Type=notify` and `Type=notify-reload`. Without
//! `NOTIFY_SOCKET` in the environment, these functions do nothing.

use std::{
    ffi::OsStr,
    io,
    os::unix::{
        ffi::OsStrExt,
        net::{SocketAddr, UnixDatagram},
    },
    time::Duration,
};

use rustix::time::{ClockId, clock_gettime};

use crate::platform;

/// How long a notification may wait for a service manager whose queue is full.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// Reports that the listeners are open, or that a reload has finished.
pub fn notify_ready() {
    notify("READY=1");
}

/// Reports that a reload has started. Call [`notify_ready`] when it has finished.
pub fn notify_reloading() {
    let now = clock_gettime(ClockId::Monotonic);
    let micros = now.tv_sec * 1_000_000 + now.tv_nsec / 1_000;
    notify(&format!("RELOADING=1\nMONOTONIC_USEC={micros}"));
}

/// Reports that shutdown has started.
pub fn notify_stopping() {
    notify("STOPPING=1");
}

fn notify(message: &str) {
    if let Some(socket) = std::env::var_os("NOTIFY_SOCKET")
        && !socket.is_empty()
        && let Err(error) = send(&socket, message)
    {
        tracing::warn!(%error, ?socket, "failed to notify systemd at NOTIFY_SOCKET");
    }
}

/// Sends one datagram. A leading `@` in `socket` selects the abstract namespace.
fn send(socket: &OsStr, message: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => platform::abstract_socket(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    let sender = UnixDatagram::unbound()?;
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leading_at_sign_selects_an_abstract_socket() {
        let name = format!("tenure-notify-{}", std::process::id());
        let address = platform::abstract_socket(name.as_bytes()).unwrap();
        let receiver = UnixDatagram::bind_addr(&address).unwrap();
        send(format!("@{name}").as_ref(), "READY=1").unwrap();
        let mut buffer = [0; 16];
        let length = receiver.recv(&mut buffer).unwrap();
        assert_eq!(&buffer[..length], b"READY=1");
    }
}
