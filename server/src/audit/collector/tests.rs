//! Socket devices against collectors that close, stall or restart.

use std::{
    fs,
    io::{BufRead, BufReader, Read},
    net::{Shutdown, TcpListener, TcpStream},
    os::unix::net::{UnixDatagram, UnixListener},
};

use tenure_edge::config::HostPort;

use super::*;
use crate::config::{CollectorAddress, Framing, IpFamily, SocketCollector};

fn socket_sink(address: CollectorAddress) -> CollectorSink {
    let config = SocketCollector {
        address,
        tls: None,
        syslog: None,
        framing: Framing::Newline,
        message_bytes_max: None,
        timeout: tenure_testing::time_limit(Duration::from_secs(2)),
    };

    CollectorSink::new(&CollectorConfig::Socket(config), "", Box::new(|| ()))
}

/// Returns a listener, a sink that has written one line to it, and the accepted connection.
fn connected() -> (TcpListener, CollectorSink, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let host = HostPort::new("127.0.0.1", listener.local_addr().unwrap().port()).unwrap();

    let mut sink = socket_sink(CollectorAddress::Tcp(host, IpFamily::Any));
    sink.write(b"first\n").unwrap();

    let stream = listener.accept().unwrap().0;
    (listener, sink, stream)
}

fn read_line(stream: impl Read) -> String {
    BufReader::new(stream).lines().next().unwrap().unwrap()
}

fn assert_reconnects(listener: &TcpListener, sink: &mut CollectorSink) {
    sink.write(b"next\n").unwrap();

    listener.set_nonblocking(true).unwrap();
    assert_eq!(read_line(listener.accept().unwrap().0), "next");
}

/// Returns a line that exceeds the kernel's socket buffers.
fn huge_line() -> Vec<u8> {
    let mut line = vec![b'x'; 32 << 20];
    line.push(b'\n');
    line
}

#[test]
fn orderly_close_loses_nothing() {
    let (listener, mut sink, stream) = connected();
    assert_eq!(read_line(stream), "first");

    assert_reconnects(&listener, &mut sink);
    assert!(!sink.take_loss());
}

#[test]
fn close_with_unread_records_is_a_loss() {
    let (listener, mut sink, stream) = connected();
    stream.peek(&mut [0]).unwrap();
    drop(stream);

    assert_reconnects(&listener, &mut sink);
    assert!(sink.take_loss());
    assert!(!sink.take_loss());
}

#[test]
#[ignore = "system: real time"]
fn stalled_write_times_out_and_is_not_continued() {
    let (listener, mut sink, _stream) = connected();

    let error = sink.write(&huge_line()).unwrap_err();
    assert!(format!("{error:?}").contains("timed out"), "{error:?}");

    assert_reconnects(&listener, &mut sink);
}

#[test]
fn close_in_the_middle_of_a_record_fails_the_write() {
    let (listener, mut sink, mut stream) = connected();
    let reader = thread::spawn(move || stream.read_exact(&mut [0; 100]).unwrap());

    assert!(sink.write(&huge_line()).is_err());
    reader.join().unwrap();

    assert_reconnects(&listener, &mut sink);
}

#[test]
fn unix_socket_may_appear_later() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let mut sink = socket_sink(CollectorAddress::Unix(path.clone()));
    assert!(sink.write(&[]).is_err());

    let listener = UnixListener::bind(path).unwrap();
    sink.write(b"first\n").unwrap();
    assert_eq!(read_line(listener.accept().unwrap().0), "first");
}

#[test]
fn each_record_is_one_datagram_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let mut sink = socket_sink(CollectorAddress::UnixDatagram(path.clone()));

    for _ in 0..2 {
        let daemon = UnixDatagram::bind(&path).unwrap();
        daemon.set_nonblocking(true).unwrap();
        sink.write(b"a\nb\n").unwrap();

        for expected in [b"a\n", b"b\n"] {
            let mut buffer = [0; 16];
            let length = daemon.recv(&mut buffer).unwrap();
            assert_eq!(&buffer[..length], expected);
        }
        fs::remove_file(&path).unwrap();
    }
}

#[test]
fn repeated_restarts_between_records_are_no_problem() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("socket");
    let mut sink = socket_sink(CollectorAddress::Unix(path.clone()));

    for _ in 0..4 {
        let listener = UnixListener::bind(&path).unwrap();
        sink.write(b"record\n").unwrap();
        let stream = listener.accept().unwrap().0;
        assert_eq!(read_line(&stream), "record");

        stream.shutdown(Shutdown::Both).unwrap();
        fs::remove_file(&path).unwrap();
        sink.check().unwrap();
    }

    assert!(!sink.take_loss());
}

#[test]
#[ignore = "system: real time"]
fn restarts_that_refuse_no_connection_are_no_problem() {
    let (listener, mut sink, stream) = connected();
    listener.set_nonblocking(true).unwrap();
    let deadline = Instant::now() + tenure_testing::HANG_LIMIT;
    let mut streams = vec![stream];

    for round in 1..=4 {
        for stream in &streams {
            let _ = stream.shutdown(Shutdown::Write);
        }
        sink.write(b"record\n").unwrap();

        // Each round adds a connection and its witness.
        while streams.len() <= 2 * round {
            assert!(Instant::now() < deadline);
            thread::sleep(Duration::from_millis(10));
            sink.check().unwrap();
            streams.extend(listener.incoming().map_while(Result::ok));
        }
    }

    assert!(!sink.take_loss());
}
