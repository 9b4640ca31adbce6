//! A claim in a file: one line of JSON for each write, of which the last counts. The file never
//! shrinks, so a crash cannot leave it empty, and its length is its version.

use std::{
    fs::{File, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
};

use tenure_platform::blocking::spawn_blocking;

use super::{Claim, StoredClaim};

/// As the last line, allows one `operator init`.
pub(super) const ALLOW_MANUAL_INIT: &str = "allow-manual-init";
/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 16 << 20;

pub(super) async fn read(path: PathBuf) -> Result<StoredClaim, String> {
    let content = blocking(move || Ok(open_locked(&path)?.1)).await?;
    let text = String::from_utf8_lossy(&content);
    // An interrupted write leaves an invalid line. Content without any valid line is still not an
    // available claim.
    let mut lines = text.lines().rev();
    let last = lines.find_map(|line| serde_json::from_str::<Claim>(line).ok());
    Ok(StoredClaim {
        claim: (!text.trim().is_empty()).then(|| last.unwrap_or_default()),
        allows_manual_init: text.trim_end().lines().last() == Some(ALLOW_MANUAL_INIT),
        version: content.len().to_string(),
    })
}

pub(super) async fn append(path: PathBuf, version: String, claim: &Claim) -> Result<bool, String> {
    let line = serde_json::to_string(claim).map_err(|error| error.to_string())?;
    let claim = claim.clone();
    blocking(move || {
        let (mut file, content) = open_locked(&path)?;
        if content.len().to_string() != version {
            return Ok(false);
        }
        // After a crash at this point the claim is still outdated, so it is written again.
        erase_old_shares(&path, &content, &claim)?;
        let is_line_open = content.last().is_some_and(|byte| *byte != b'\n');
        let separator = if is_line_open { "\n" } else { "" };
        file.write_all(format!("{separator}{line}\n").as_bytes())?;
        file.sync_all()?;
        Ok(true)
    })
    .await
}

/// Overwrites the recovery shares of the claim's cluster that the claim no longer has. Those of an
/// earlier cluster stay, because its snapshots need them.
fn erase_old_shares(path: &Path, content: &[u8], claim: &Claim) -> io::Result<()> {
    const KEY: &[u8] = br#""share_base64":""#;

    let mut erased = Vec::new();
    let mut offset = 0;
    for line in content.split_inclusive(|byte| *byte == b'\n') {
        let old = serde_json::from_slice::<Claim>(line);
        let is_foreign = old.is_ok_and(|old| old.cluster_id != claim.cluster_id);
        let keys = line.windows(KEY.len()).zip(KEY.len()..);
        for (_, start) in keys.filter(|(text, _)| *text == KEY && !is_foreign) {
            let share = line[start..]
                .split(|byte| b"\"\n".contains(byte))
                .next()
                .unwrap_or_default();
            let mut kept = claim.recovery_keys.iter();
            if !kept.any(|kept| kept.share_base64.as_bytes() == share) {
                erased.push((offset + start, share.len()));
            }
        }
        offset += line.len();
    }

    if erased.is_empty() {
        return Ok(());
    }

    // A file that is open for appending ignores offsets.
    let file = OpenOptions::new().write(true).open(path)?;
    for (offset, length) in erased {
        file.write_all_at(&vec![b'-'; length], offset as u64)?;
    }
    file.sync_all()
}

/// Opens an existing file, locks it against other processes, and reads it.
fn open_locked(path: &Path) -> io::Result<(File, Vec<u8>)> {
    let file = OpenOptions::new().read(true).append(true).open(path)?;
    let metadata = file.metadata()?;
    // A device such as /dev/null would always look empty.
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is not a small regular file"));
    }
    file.lock()?;
    let mut content = Vec::new();
    (&file).read_to_end(&mut content)?;
    Ok((file, content))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let result = spawn_blocking(work).await;
    let result = result.map_err(|error| error.to_string())?;
    result.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            "it does not exist; for a new cluster, create an empty file".to_owned()
        }
        _ => error.to_string(),
    })
}
