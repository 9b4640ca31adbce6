//! Round-trip and encoding stability tests for the audited headers table.

use super::*;

#[test]
fn audited_headers_encoding_is_stable() {
    let headers = [("x-a".to_owned(), true), ("x-b".to_owned(), false)].into();
    assert_round_trip::<AuditedHeaders>(&(), &headers);
    assert_eq!(hex::encode(key_of::<AuditedHeaders>(&())), "024a");
    let bytes = hex::encode(&*AuditedHeaders::encode(&headers));
    assert_eq!(bytes, "080112070a03782d61100112050a03782d62");
    assert!(AuditedHeaders::decode(b"\x08\x02").is_none());
}
