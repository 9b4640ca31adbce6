//! Tests of the `snapshot_auto` stanza.

use super::*;

const LOCAL: &str = "interval = \"1h\"\nstorage_type = \"local\"\npath_prefix = \"/backups\"";
const S3: &str = "interval = \"1h\"\nstorage_type = \"aws-s3\"\naws_s3_bucket = \"backups\"";

fn stanza(name: &str, base: &str, extra: &str) -> String {
    format!("snapshot_auto \"{name}\" {{\n{base}\n{extra}\n}}\n")
}

#[test]
fn schedules_are_parsed() {
    let s3 = "retain = 7\npath_prefix = \"/a/b/\"\naws_s3_endpoint = \"https://minio/\"\n\
              aws_s3_enable_kms = true\naws_access_key_id = \"A\"\naws_secret_access_key = \"canary\"";
    let (hourly, daily) = (stanza("hourly", LOCAL, ""), stanza("daily", S3, s3));
    let config = load(&format!("{FULL}{hourly}{daily}")).unwrap();
    assert!(!format!("{config:?}").contains("canary"));
    let [hourly, daily] = &config.snapshot_schedules[..] else {
        panic!("{config:?}");
    };
    assert_eq!(hourly.file_name_prefix, "tenure-snapshot-hourly");
    assert_eq!((hourly.retain, daily.retain), (1, 7));
    assert_eq!(hourly.storage, SnapshotStorage::Local("/backups".into()));
    let SnapshotStorage::S3(s3) = &daily.storage else {
        panic!("{daily:?}");
    };
    assert_eq!(s3.key_prefix, "a/b/");
    assert_eq!(s3.endpoint.as_deref(), Some("https://minio"));
    assert_eq!(s3.encryption, Some("aws:kms"));
}

#[test]
fn invalid_schedules_are_rejected() {
    let rejected = |stanzas: String, expected: &str| {
        let error = load(&format!("{FULL}{stanzas}")).unwrap_err().to_string();
        assert!(error.contains(expected), "{stanzas}: {error}");
    };
    for (base, extra, expected) in [
        ("", "storage_type = \"local\"", "interval: is required"),
        (LOCAL, "retain = 0", "retain"),
        (LOCAL, "storage_type = \"azure-blob\"", "storage_type: must"),
        (LOCAL, "path_prefix = \"backups\"", "absolute"),
        (LOCAL, "file_prefix = \"../x\"", "file_prefix: must"),
        (LOCAL, "aws_s3_bucket = \"b\"", "requires storage_type"),
        (S3, "path_prefix = \"a/../b\"", "path_prefix: must"),
        (S3, "aws_s3_endpoint = \"minio:9000\"", "must begin with"),
        (S3, "aws_s3_endpoint = \"https://minio/b\"", "only a scheme"),
        (S3, "aws_s3_kms_key = \"k\"", "requires aws_s3_enable_kms"),
        (S3, "aws_access_key_id = \"A\"", "together"),
    ] {
        rejected(stanza("a", base, extra), expected);
    }
    rejected(stanza("a/b", LOCAL, ""), "name: must");
    rejected(stanza("a", LOCAL, "") + &stanza("a", S3, ""), "same name");
    let first = stanza("b-c", LOCAL, "file_prefix = \"a\"");
    let second = stanza("c", LOCAL, "file_prefix = \"a-b\"");
    rejected(first + &second, "same file names");
}
