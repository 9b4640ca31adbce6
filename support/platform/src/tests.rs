//! Outside a simulation, everything must be real, whether or not the feature is enabled.

use std::{thread, time::Duration};

use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::{
    blocking::{self, ReceiverGone},
    net::{TcpListener, TcpStream},
};

#[test]
fn random_bytes_differ() {
    let (mut first, mut second) = ([0; 16], [0; 16]);
    crate::fill_random(&mut first).unwrap();
    crate::fill_random(&mut second).unwrap();
    assert_ne!(first, second);
}

#[test]
fn a_limit_keeps_its_value() {
    const ROWS_MAX: usize = 256;
    assert_eq!(crate::limit!(ROWS_MAX), 256);
}

#[test]
fn a_worker_runs_every_job_on_its_own_thread() {
    let (jobs, mut queue) = blocking::job_queue();
    let (results, received) = std::sync::mpsc::channel();
    let worker = blocking::spawn_worker("worker", async move {
        while let Some(job) = queue.recv().await {
            blocking::simulated_fsync().await;
            let name = thread::current().name().map(str::to_owned);
            results.send((job, name)).unwrap();
        }
    });
    for job in 0..3 {
        jobs.send(job).unwrap();
        assert_eq!(received.recv(), Ok((job, Some("worker".to_owned()))));
    }
    drop(jobs);
    worker.unwrap().join().unwrap();
}

#[tokio::test]
async fn a_full_channel_blocks_its_sender_until_the_limit() {
    let (sender, mut receiver) = blocking::channel(1);
    let limit = Some(Duration::from_millis(10));
    let sent = blocking::spawn_blocking(move || [sender.send(1, None), sender.send(2, limit)]);
    assert_eq!(sent.await.unwrap(), [Ok(()), Err(ReceiverGone)]);
    assert_eq!(receiver.recv().await, Some(1));
    assert_eq!(receiver.recv().await, None);
}

#[tokio::test]
async fn a_cloned_listener_accepts_real_connections() {
    let listener = TcpListener::bind(([127, 0, 0, 1], 0).into()).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let mut client = TcpStream::connect(&address).await.unwrap();
    let (mut server, remote) = listener.try_clone().unwrap().accept().await.unwrap();
    assert_eq!(remote, client.os_socket().unwrap().local_addr().unwrap());
    client.write_all(b"x").await.unwrap();
    assert_eq!(server.peek(&mut [0]).await.unwrap(), 1);
    assert_eq!(server.read_u8().await.unwrap(), b'x');
}
