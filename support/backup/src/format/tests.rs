//! Tests of the backup file format: round trips, and rejection of invalid files.

use bytes::Bytes;
use proptest::prelude::*;
use tenure_proto::internal::{BackupHeader, BackupRecord};

use super::*;

fn record(n: u64) -> BackupRecord {
    BackupRecord {
        key: [b"\x02k".as_slice(), &n.to_be_bytes()].concat().into(),
        value: vec![n as u8; (n * 7 % 40) as usize].into(),
        create_revision: n / 2,
        mod_revision: n,
    }
}

fn header() -> BackupHeader {
    BackupHeader {
        cluster_id: Bytes::from_static(&[7; 16]),
        revision: 900,
        time_ms: 1_700_000_000_000,
        version: "0.1.0".to_owned(),
    }
}

/// Returns the frames of a file with `count` records, `per_frame` in each frame.
fn frames(count: u64, per_frame: usize) -> Vec<Bytes> {
    let records: Vec<_> = (1..=count).map(record).collect();
    let (mut encoder, first) = Encoder::begin(1, &header());
    let mut frames = vec![first];
    frames.extend(
        records
            .chunks(per_frame)
            .map(|batch| encoder.records(batch.to_vec())),
    );
    frames.push(encoder.end());
    frames
}

fn read(bytes: &[u8], chunk_size: usize) -> Result<(Vec<BackupRecord>, Summary), FormatError> {
    read_with(Decoder::default(), bytes, chunk_size)
}

fn read_with(
    mut decoder: Decoder,
    bytes: &[u8],
    chunk_size: usize,
) -> Result<(Vec<BackupRecord>, Summary), FormatError> {
    let mut records = Vec::new();
    for chunk in bytes.chunks(chunk_size) {
        decoder.push(chunk);
        while let Some(part) = decoder.next_frame()? {
            if let BackupFrame::Records(batch) = part {
                records.extend(batch);
            }
        }
    }
    Ok((records, decoder.finish()?))
}

/// Released versions wrote exactly these bytes.
#[test]
fn encoding_is_stable() {
    let (mut encoder, first) = Encoder::begin(1, &header());
    let records = encoder.records(vec![record(3)]);
    let file = [first, records, encoder.end()].concat();
    let hex: String = file.iter().map(|byte| format!("{byte:02x}")).collect();
    assert_eq!(hex, RELEASED_ENCODING_HEX);
}

const RELEASED_ENCODING_HEX: &str = "54454e555245424b000000010100000023e4ffdf290a10070707070707070707070707070707071084071880d095ffbc312205302e312e300200000029a21892940a270a0a026b0000000000000003121503030303030303030303030303030303030303030318012003030000002434a7572708011220ae325077fcce485fe4af4c2a1dac77bb4ec90aa0edd4ee1b5a8d8dcc7eafbf1a";

proptest! {
    #[test]
    fn round_trip_with_any_chunk_size(
        count in 0u64..60, per_frame in 1usize..9, chunk_size in 1usize..400,
    ) {
        let file = frames(count, per_frame).concat();
        let (records, summary) = read(&file, chunk_size).unwrap();
        prop_assert_eq!(records, (1..=count).map(record).collect::<Vec<_>>());
        prop_assert_eq!(summary.records, count);
        prop_assert_eq!(summary.bytes, file.len() as u64);
        prop_assert_eq!((summary.revision, summary.time_ms), (900, 1_700_000_000_000));
    }
}

#[test]
fn every_flipped_bit_is_detected() {
    let file = frames(9, 4).concat();
    for at in 0..file.len() {
        for bit in 0..8 {
            let mut bad = file.clone();
            bad[at] ^= 1 << bit;
            assert!(read(&bad, 50).is_err(), "byte {at}, bit {bit}");
        }
    }
}

#[test]
fn incomplete_files_are_rejected() {
    let frames = frames(9, 2);
    let file = frames.concat();
    for length in 0..file.len() {
        let error = read(&file[..length], 50).unwrap_err();
        assert_eq!(error, FormatError::Truncated, "{length} bytes");
    }
    assert!(read(&[file.as_slice(), b"x"].concat(), 50).is_err());
    assert!(read(&[file.as_slice(), &file].concat(), 50).is_err());
    // Each remaining frame is valid by itself.
    for omitted in 0..frames.len() {
        let mut altered = frames.clone();
        altered.remove(omitted);
        assert!(
            read(&altered.concat(), 50).is_err(),
            "without frame {omitted}"
        );
    }
    for duplicated in 0..frames.len() {
        let mut altered = frames.clone();
        altered.insert(duplicated, frames[duplicated].clone());
        assert!(
            read(&altered.concat(), 50).is_err(),
            "frame {duplicated} twice"
        );
    }
    let mut swapped = frames.clone();
    swapped.swap(1, 2);
    assert!(read(&swapped.concat(), 50).is_err());
}

#[test]
fn foreign_and_newer_files_get_distinct_errors() {
    let file = frames(1, 1).concat();
    for other in [
        b"\x1f\x8b\x08 a gzip".as_slice(),
        b"TENURE",
        b"{}",
        b"TENUREBX",
    ] {
        let error = read(other, 3).unwrap_err();
        let truncated = file.starts_with(other);
        let expected = if truncated {
            FormatError::Truncated
        } else {
            FormatError::NotASnapshot
        };
        assert_eq!(error, expected);
    }
    let mut newer = file.clone();
    let found = CLUSTER_VERSION + 1;
    newer[8..12].copy_from_slice(&found.to_be_bytes());
    assert_eq!(read(&newer, 9).unwrap_err(), FormatError::Newer { found });
    let mut version_zero = file;
    version_zero[11] = 0;
    assert_eq!(
        read(&version_zero, 9).unwrap_err(),
        FormatError::NotASnapshot
    );
}

#[test]
fn a_newer_file_can_be_verified_by_its_checksums_only() {
    let verify = |file: &[u8]| read_with(Decoder::accepting_newer(), file, 50);
    let frames = |version| {
        let (mut encoder, first) = Encoder::begin(version, &header());
        let unordered = encoder.records(vec![record(2), record(1)]);
        vec![first, unordered, encoder.unknown_frame(), encoder.end()]
    };
    assert!(verify(&frames(CLUSTER_VERSION).concat()).is_err());

    let frames = frames(CLUSTER_VERSION + 1);
    let file = frames.concat();
    let (records, summary) = verify(&file).unwrap();
    assert!(records.is_empty() && summary.is_newer());
    assert_eq!((summary.records, summary.revision), (2, 900));
    assert!(matches!(read(&file, 50), Err(FormatError::Newer { .. })));
    for at in 0..file.len() {
        assert!(verify(&file[..at]).is_err(), "{at} bytes");
        let mut flipped = file.clone();
        flipped[at] ^= 0x10;
        assert!(verify(&flipped).is_err(), "byte {at}");
    }
    for omitted in 0..frames.len() {
        let mut altered = frames.clone();
        altered.remove(omitted);
        assert!(verify(&altered.concat()).is_err(), "frame {omitted}");
    }
}

/// Valid frames whose records could not come from a real state.
#[test]
fn invalid_records_are_rejected() {
    let with_key = |key: &'static [u8]| BackupRecord {
        key: Bytes::from_static(key),
        ..record(5)
    };
    let with_revisions = |modified, created| BackupRecord {
        mod_revision: modified,
        create_revision: created,
        ..record(6)
    };
    for records in [
        vec![record(2), record(1)],
        vec![record(1), record(1)],
        // The key of a backed-up record must start with 0x02.
        vec![with_key(b"\x00applied")],
        vec![with_key(b"\x01n")],
        vec![with_key(b"\x03")],
        vec![with_key(b"")],
        // Modified after the backup's revision (900), and modified before it was created.
        vec![with_revisions(901, 1)],
        vec![with_revisions(5, 6)],
    ] {
        let (mut encoder, first) = Encoder::begin(1, &header());
        let frame = encoder.records(records);
        let error = read(&[first, frame, encoder.end()].concat(), 64);
        assert!(matches!(error, Err(FormatError::Malformed(_))));
    }
    // An oversized length is rejected before its payload arrives.
    let (_, first) = Encoder::begin(1, &header());
    let huge = [first.as_ref(), &[2, 0xff, 0xff, 0xff, 0xff, 0, 0, 0, 0]].concat();
    assert!(matches!(read(&huge, 99), Err(FormatError::Malformed(_))));
}
