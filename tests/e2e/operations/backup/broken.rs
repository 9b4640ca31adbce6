//! A damaged snapshot changes nothing, and an interrupted restore leaves nothing behind.

use std::io::Read;
use std::sync::mpsc;
use std::time::Duration;

use tenure_client::{Client, Code};
use tenure_tests::server_cluster::{WAIT_TIMEOUT, wait_until};

use super::{put_cubbyhole, read_state, restore, save, snapshot_records};
use crate::{TestResult, run, stable_cluster, three_nodes};

#[test]
fn damaged_snapshot_changes_nothing() {
    run(async |scenario| {
        let mut cluster = stable_cluster(scenario).await?;
        let root = cluster.client()?;
        put_cubbyhole(&root, "x", "before").await?;
        let file = save(&root).await?;
        put_cubbyhole(&root, "x", "after").await?;
        let before = read_state(&root).await?;

        let flip_bits = |at: usize, bits: u8| {
            let mut bad = file.clone();
            bad[at] ^= bits;
            bad
        };
        let middle = file.len() / 2;
        let mut newer = file.clone();
        newer[11] += 1;
        let cases = [
            ("an empty file", Vec::new(), "DAMAGED_SNAPSHOT"),
            ("a file without its last byte", file[..file.len() - 1].to_vec(), "DAMAGED_SNAPSHOT"),
            ("half a file", file[..middle].to_vec(), "DAMAGED_SNAPSHOT"),
            ("a flipped bit", flip_bits(middle, 1), "DAMAGED_SNAPSHOT"),
            ("a file with trailing data", [file.as_slice(), b"x"].concat(), "DAMAGED_SNAPSHOT"),
            (
                "another product's archive",
                include_bytes!("../../../fuzz/corpus/archive/foreign").to_vec(),
                "NOT_A_SNAPSHOT",
            ),
            ("half an archive", b"\x1f\x8b\x08\x00".to_vec(), "DAMAGED_SNAPSHOT"),
            ("a newer format version", newer, "NEWER_SNAPSHOT"),
        ];
        let active = cluster.wait_active().await?;
        for (label, bad, reason) in cases {
            for target_node in [active, (active + 1) % 3] {
                for force in [false, true] {
                    let rejected = restore(&cluster.root_at(target_node)?, &bad, force).await;
                    let rejected = rejected.err().ok_or(format!("{label} was restored"))?;
                    ensure!(rejected.reason() == Some(reason), "{label}: {rejected}");
                }
            }
        }
        ensure!(read_state(&root).await? == before, "the state changed");
        restore(&root, &file, false).await?;
        ensure!(
            read_state(&root).await? == snapshot_records(&file)?,
            "the state differs from the snapshot"
        );
        Ok(())
    });
}

/// A reader that blocks at the end of its data until the test signals it.
struct StallingReader {
    data: std::io::Cursor<Vec<u8>>,
    resume: mpsc::Receiver<()>,
}

impl Read for StallingReader {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let length = self.data.read(buffer)?;
        if length == 0 {
            let _ = self.resume.recv_timeout(WAIT_TIMEOUT);
        }
        Ok(length)
    }
}

/// Starts a restore that stalls before the last byte of the file.
fn start_stalled_restore(
    client: Client,
    file: &[u8],
) -> (tokio::task::JoinHandle<TestResult>, mpsc::Sender<()>) {
    let (resume, wait) = mpsc::channel();
    let all_but_last_byte = file[..file.len() - 1].to_vec();
    let reader = std::sync::Mutex::new(Some(StallingReader {
        data: std::io::Cursor::new(all_but_last_byte),
        resume: wait,
    }));
    let open = move || {
        let mut reader = reader.lock().map_err(|_| std::io::Error::other("poisoned"))?;
        reader.take().ok_or_else(|| std::io::Error::other("opened twice"))
    };
    let client = client.with_retry_window(Duration::ZERO);
    let task = tokio::spawn(async move {
        client.restore_snapshot(false, open).await?;
        Ok(())
    });
    (task, resume)
}

/// A restore is interrupted by the client disconnecting, and then by the active node dying. Only
/// one restore runs at a time, and another can start right after an interruption.
#[test]
#[ignore = "system: elections"]
fn interrupted_restore_changes_nothing() {
    run(async |scenario| {
        let mut cluster = three_nodes(scenario).await?;
        let root = cluster.client()?;
        // Make the snapshot larger than one chunk.
        super::write_large_secrets(&root, 12).await?;
        let file = save(&root).await?;
        ensure!(file.len() > 2 << 20, "{} bytes", file.len());
        put_cubbyhole(&root, "x", "after").await?;
        let before = read_state(&root).await?;

        let active = cluster.wait_active().await?;
        for target_node in [active, (active + 1) % 3] {
            let (task, _resume) = start_stalled_restore(cluster.root_at(target_node)?, &file);
            wait_until("a second restore is rejected", WAIT_TIMEOUT, async || {
                let no_retry = root.with_retry_window(Duration::ZERO);
                let second = restore(&no_retry, b"", false).await;
                let error = second.err().ok_or("an empty snapshot was restored")?;
                let busy = error.reason() == Some("RESTORE_UNDER_WAY");
                ensure!(busy && error.code() == Code::Aborted, "{error}");
                Ok(())
            })
            .await?;
            task.abort();
            wait_until("a new restore can start", WAIT_TIMEOUT, async || {
                let next = restore(&root, b"", false).await;
                let error = next.err().ok_or("an empty snapshot was restored")?;
                ensure!(error.reason() == Some("DAMAGED_SNAPSHOT"), "{error}");
                Ok(())
            })
            .await?;
        }
        ensure!(read_state(&root).await? == before, "the state changed");

        let (task, resume) = start_stalled_restore(cluster.root_at(active)?, &file);
        wait_until("the restore is in progress", WAIT_TIMEOUT, async || {
            let error = restore(&root.with_retry_window(Duration::ZERO), b"", false).await;
            let error = error.err().ok_or("an empty snapshot was restored")?;
            ensure!(error.reason() == Some("RESTORE_UNDER_WAY"), "{error}");
            Ok(())
        })
        .await?;
        cluster.node_mut(active)?.kill();
        drop(resume);
        ensure!(task.await?.is_err(), "the interrupted restore succeeded");
        cluster.wait_active_except(&[active]).await?;
        ensure!(read_state(&root).await? == before, "the state changed");
        restore(&root, &file, false).await?;
        cluster.restart(active).await?;
        cluster.unseal(active).await?;
        cluster.wait_converged().await?;
        for index in 0..3 {
            let now = read_state(&cluster.root_at(index)?).await?;
            ensure!(now == snapshot_records(&file)?, "node {index}");
        }
        Ok(())
    });
}
