//! Tests that archives round-trip, and that truncated, corrupt and foreign archives are rejected.

use super::*;

fn frames() -> Vec<Bytes> {
    let lengths = [40, BLOCK, 3 * BLOCK + 7, 0, 100_000, 32];
    let frames = lengths.iter().enumerate();
    frames
        .map(|(n, length)| {
            let bytes = (0..*length).map(|at| (at * 31 + n + at / 251) as u8);
            // The first byte must differ from the gzip magic number.
            std::iter::once(b'T').chain(bytes).collect()
        })
        .collect()
}

async fn packed(frames: Vec<io::Result<Bytes>>) -> (Vec<u8>, bool) {
    let mut chunks = pack(Box::pin(stream::iter(frames)), |error| error);
    let mut all = Vec::new();
    while let Some(chunk) = chunks.next().await {
        let Ok(chunk) = chunk else {
            assert!(
                chunks.next().await.is_none(),
                "the stream continued after an error"
            );
            return (all, false);
        };
        all.extend_from_slice(&chunk);
    }
    (all, true)
}

async fn complete_archive() -> (Vec<u8>, Vec<u8>) {
    let (archive, is_complete) = packed(frames().into_iter().map(Ok).collect()).await;
    assert!(is_complete);
    (archive, frames().concat())
}

fn unpacked(bytes: &[u8], chunk_size: usize) -> Result<Vec<u8>, FormatError> {
    let mut unpacker = Unpacker::default();
    let mut all = Vec::new();
    for slice in bytes.chunks(chunk_size) {
        unpacker.push(slice);
        while let Some(chunk) = unpacker.next_chunk()? {
            all.extend_from_slice(&chunk);
        }
    }
    unpacker.finish()?;
    Ok(all)
}

/// Builds a gzipped tar archive with these members.
fn archive(members: &[(&str, &[u8])]) -> Vec<u8> {
    let mut packer = Packer::default();
    for (name, data) in members {
        packer.write_member(name, data).unwrap();
    }
    packer.gzip.write_all(&[0; 20 * BLOCK]).unwrap();
    packer.gzip.finish().unwrap()
}

#[tokio::test]
async fn archives_and_raw_files_unpack_to_the_snapshot() {
    let (archive, file) = complete_archive().await;
    for chunk_size in [1, 2, 7, BLOCK, 5_000, archive.len()] {
        assert!(
            unpacked(&archive, chunk_size).unwrap() == file,
            "{chunk_size}"
        );
        assert!(unpacked(&file, chunk_size).unwrap() == file, "{chunk_size}");
    }
}

/// The system's `tar` can list the archive, and the checksum member comes last.
#[tokio::test]
async fn tar_can_list_the_archive() {
    let (archive, _) = complete_archive().await;
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), archive).unwrap();
    let listed = std::process::Command::new("tar")
        .arg("-tzf")
        .arg(file.path())
        .output()
        .unwrap();
    assert!(listed.status.success(), "{listed:?}");
    let names = String::from_utf8(listed.stdout).unwrap();
    let names: Vec<_> = names.lines().collect();
    assert_eq!(names.len(), frames().len());
    assert_eq!(names.first(), Some(&"state/000001"));
    assert_eq!(names.last(), Some(&LAST_MEMBER));
}

#[tokio::test]
async fn truncated_archive_is_rejected() {
    for count in 0..frames().len() {
        let mut sent: Vec<_> = frames().into_iter().take(count).map(Ok).collect();
        sent.push(Err(io::Error::other("interrupted")));
        let (archive, is_complete) = packed(sent).await;
        assert!(!is_complete && unpacked(&archive, 512).is_err());
        let last = LAST_MEMBER.as_bytes();
        assert!(!archive.windows(last.len()).any(|slice| slice == last));
    }
    let (nothing, is_complete) = packed(Vec::new()).await;
    assert!(nothing.is_empty() && !is_complete);
    let (archive, _) = complete_archive().await;
    for length in (0..archive.len()).step_by(97).chain([archive.len() - 1]) {
        let truncated = unpacked(&archive[..length], 4_096);
        assert_eq!(truncated.err(), Some(FormatError::Truncated), "{length}");
    }
    let longer = [archive.as_slice(), b"x"].concat();
    assert!(unpacked(&longer, 4_096).is_err());
}

#[tokio::test]
async fn corrupt_archive_is_rejected_or_has_same_content() {
    let (archive, file) = complete_archive().await;
    // Skip the two bytes of the gzip magic number.
    for at in (2..archive.len()).step_by(53) {
        let mut changed = archive.clone();
        changed[at] ^= 1 << (at % 8);
        // Some bytes, such as the gzip header's timestamp, do not affect the content.
        let same = unpacked(&changed, 4_096).is_ok_and(|found| found == file);
        assert!(same || unpacked(&changed, 4_096).is_err(), "{at}");
    }
}

#[test]
fn foreign_archives_are_rejected() {
    let vault_members = [
        ("meta.json", &b"{}"[..]),
        ("state.bin", b"x"),
        (LAST_MEMBER, b"x"),
    ];
    for foreign in [
        archive(&vault_members),
        archive(&[("../state/000001", b"x"), (LAST_MEMBER, b"x")]),
        archive(&[("/etc/passwd", b"x"), (LAST_MEMBER, b"x")]),
    ] {
        assert_eq!(
            unpacked(&foreign, 100).err(),
            Some(FormatError::NotASnapshot)
        );
    }
    let mut not_a_tar = GzEncoder::new(Vec::new(), Compression::fast());
    not_a_tar.write_all(&[b'x'; 3 * BLOCK]).unwrap();
    let not_a_tar = not_a_tar.finish().unwrap();
    assert_eq!(
        unpacked(&not_a_tar, 100).err(),
        Some(FormatError::NotASnapshot)
    );
    assert!(unpacked(&[0x1f, 0x8b, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10], 100).is_err());
    // An archive repacked by hand has `./` prefixes and more padding.
    let repacked = archive(&[("./state/1", b"Ta"), ("./SHA256SUMS.sealed", b"b")]);
    assert_eq!(unpacked(&repacked, 100).unwrap(), b"Tab");
}

#[test]
fn decompression_bomb_is_unpacked_in_bounded_chunks() {
    let mut packer = Packer {
        gzip: GzEncoder::new(Vec::new(), Compression::best()),
        ..Packer::default()
    };
    let size = 64 << 20;
    packer.write_member("state/1", &vec![0; size]).unwrap();
    packer.gzip.write_all(&[0; 2 * BLOCK]).unwrap();
    let bomb = packer.gzip.finish().unwrap();
    assert!(bomb.len() < size / 500);
    let mut unpacker = Unpacker::default();
    unpacker.push(&bomb);
    let mut total = 0;
    while let Some(chunk) = unpacker.next_chunk().unwrap() {
        assert!(chunk.len() <= SNAPSHOT_UNPACKED_BYTES);
        total += chunk.len();
    }
    assert_eq!(total, size);
}
