use std::io::{Cursor, ErrorKind};

use tokio::io::AsyncReadExt;

use crate::spiffe::authority::masked;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const DATA: u8 = 0;
const HEADERS: u8 = 1;

/// Returns the payload of a frame after the filter.
async fn filter(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).unwrap().to_be_bytes();
    let head = [PREFACE, &length[1..], &[kind, flags, 0, 0, 0, 1]].concat();
    let mut output = Vec::new();
    let mut reader = masked(Cursor::new([&head, payload].concat()));
    let end = reader.read_to_end(&mut output).await.unwrap_err();
    assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
    output.strip_prefix(head.as_slice()).unwrap().to_vec()
}

#[tokio::test]
async fn only_the_authority_changes() {
    let cases: [(u8, &[u8], &[u8]); 4] = [
        // Python and C++ spell out the name.
        (
            0x04,
            b"@\x05:path\x04/A/B@\n:authority\x05a%2Fb\x83\x86",
            b"@\x05:path\x04/A/B@\n:authority\x05xxxxx\x83\x86",
        ),
        // Java sends a priority, and the name's index.
        (
            0x24,
            b"\0\0\0\0\x0fA\x04/a/b\x83",
            b"\0\0\0\0\x0fA\x04xxxx\x83",
        ),
        // A table size update, a Huffman-coded value, and padding.
        (
            0x0c,
            b"\x01\x3f\xe1\x1f\x01\x82\x60\x7f\0",
            b"\x01\x3f\xe1\x1f\x01\x02xx\0",
        ),
        // An authority that is already in the table.
        (0x04, b"\xbe\x44\x04/A/B", b"\xbe\x44\x04/A/B"),
    ];
    for (flags, sent, expected) in cases {
        assert_eq!(filter(HEADERS, flags, sent).await, expected);
        assert_eq!(filter(DATA, flags, sent).await, sent);
    }
}

#[tokio::test]
async fn a_long_value_is_masked() {
    let field = |byte| [b"A\x7f\x49".as_slice(), &[byte; 200]].concat();
    assert_eq!(filter(HEADERS, 0, &field(b'/')).await, field(b'x'));
}

#[tokio::test]
async fn malformed_fields_are_left_to_the_server() {
    for sent in [
        b"".as_slice(),
        b"A",
        b"A\x09/a",
        b"@\x7f\xff\xff\xff\xff",
        b"\xff\xff",
    ] {
        for flags in [0, 0x28] {
            assert_eq!(filter(HEADERS, flags, sent).await, sent);
        }
    }
}

#[tokio::test]
async fn an_oversized_frame_is_not_buffered() {
    let mut reader = masked(Cursor::new([PREFACE, &[0xff; 9]].concat()));
    let error = reader.read_to_end(&mut Vec::new()).await.unwrap_err();
    assert!(error.to_string().contains("too large"));
}
