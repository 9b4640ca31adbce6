//! Allocates addresses for nodes. Each test process has its own loopback address (all of
//! 127.0.0.0/8 is local on Linux). Concurrent test runs therefore never collide, and an outgoing
//! connection cannot take the port of a restarting node.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::sync::Mutex;

static TAKEN: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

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
    for _ in 0..100 {
        let listener = TcpListener::bind((loopback(), 0)).expect("failed to bind a loopback port");
        let address = listener
            .local_addr()
            .expect("failed to read the listener's address");
        if TAKEN
            .lock()
            .expect("the port list's lock is poisoned")
            .insert(address.port())
        {
            return address;
        }
    }
    panic!("no free port on {}", loopback());
}
