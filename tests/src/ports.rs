//! Allocates addresses for nodes. Each test process has its own loopback address (all of
//! 127.0.0.0/8 is local on Linux). Concurrent test runs therefore never collide, and an outgoing
//! connection cannot take the port of a restarting node.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};

/// The ports below Linux's ephemeral range. A listener that another test of this process binds to
/// port 0 cannot get one of them.
const PORTS: Range<u32> = 12_000..32_768;

/// The loopback address of this test process.
pub fn loopback() -> IpAddr {
    let pid = std::process::id();
    // PIDs are below 2^22, so the second byte is 64 to 127 and the address is never 127.0.0.1.
    IpAddr::V4(Ipv4Addr::new(
        127,
        64 | (pid >> 16) as u8 & 63,
        (pid >> 8) as u8,
        pid as u8,
    ))
}

/// Returns a free address that this process has not returned before.
pub fn free_address() -> SocketAddr {
    static TRIED: AtomicU32 = AtomicU32::new(0);
    let count = PORTS.end - PORTS.start;

    loop {
        let tried = TRIED.fetch_add(1, Ordering::Relaxed);
        assert!(tried < count, "no free port on {}", loopback());

        let address = SocketAddr::new(loopback(), (PORTS.start + tried) as u16);
        match TcpListener::bind(address) {
            Ok(_) => return address,
            Err(error) if error.kind() == ErrorKind::AddrInUse => {}
            Err(error) => panic!("failed to bind {address}: {error}"),
        }
    }
}
