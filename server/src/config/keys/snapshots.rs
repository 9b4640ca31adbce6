//! The keys of the `snapshot_auto` stanza. They follow Vault Enterprise's automated snapshots.

use tenure_edge::config::defaults::SECOND;
use tenure_edge::config::keys::UnsupportedKey::{Rejected, RejectedUnlessFalse};
use tenure_edge::config::keys::{
    KeyTable, PATH, SECRET, TEXT, URL, ValueType, default_false, key, no_default, required,
};

use crate::config::defaults::{
    SNAPSHOT_FILE_PREFIX, SNAPSHOT_INTERVAL_MAX, SNAPSHOT_RETAIN, SNAPSHOT_RETAIN_MAX,
};

/// `snapshot_auto "name"`.
pub const SNAPSHOT_AUTO: KeyTable = KeyTable {
    stanza: "snapshot_auto \"name\"",
    about: "A schedule on which the active node \
         [saves snapshots](../operations/backup-and-restore.md#schedule-snapshots) to a directory or \
         to S3. Configure the same schedules on all nodes. The `aws_` keys apply only to `aws-s3`.",
    keys: &[
        key(
            "interval",
            ValueType::Duration(SECOND, SNAPSHOT_INTERVAL_MAX),
            required,
            "Time between snapshots.",
        ),
        key(
            "retain",
            ValueType::Number(1, SNAPSHOT_RETAIN_MAX),
            || SNAPSHOT_RETAIN.to_string(),
            "Number of snapshots to keep. Older ones are deleted after a new one is verified.",
        ),
        key(
            "storage_type",
            ValueType::Text("`local` or `aws-s3`"),
            required,
            "Type of the destination.",
        ),
        key(
            "path_prefix",
            TEXT,
            no_default,
            "For `local`, the absolute path of a directory, which is required and is created if \
             missing. For `aws-s3`, the directory within the bucket.",
        ),
        key(
            "file_prefix",
            TEXT,
            || SNAPSHOT_FILE_PREFIX.into(),
            "Start of each file name.",
        ),
        key(
            "aws_s3_bucket",
            TEXT,
            no_default,
            "Name of an existing bucket. Required for `aws-s3`.",
        ),
        key(
            "aws_s3_region",
            TEXT,
            || "the region of the AWS environment, or else `us-east-1`".into(),
            "Region of the bucket.",
        ),
        key(
            "aws_s3_endpoint",
            URL,
            || "`AWS_ENDPOINT_URL_S3`, `AWS_ENDPOINT_URL`, or the region's endpoint".into(),
            "Endpoint of an S3-compatible service or a VPC endpoint.",
        ),
        key(
            "aws_s3_force_path_style",
            ValueType::Flag,
            default_false,
            "Put the bucket in the URL's path instead of its host name. This is always done if \
             the endpoint is an IP address or the bucket's name contains a dot.",
        ),
        key(
            "aws_s3_ca_file",
            PATH,
            || "the system trust store".into(),
            "CA certificates that verify the endpoint, in PEM format.",
        ),
        key(
            "aws_s3_server_side_encryption",
            ValueType::Flag,
            default_false,
            "Request server-side encryption with keys that S3 manages (AES256).",
        ),
        key(
            "aws_s3_enable_kms",
            ValueType::Flag,
            default_false,
            "Request server-side encryption with AWS KMS.",
        ),
        key(
            "aws_s3_kms_key",
            TEXT,
            || "the AWS managed key".into(),
            "ID or ARN of the KMS key. Requires `aws_s3_enable_kms`.",
        ),
        key(
            "aws_access_key_id",
            TEXT,
            || "the AWS credential chain".into(),
            "AWS access key ID.",
        ),
        key(
            "aws_secret_access_key",
            SECRET,
            no_default,
            "AWS secret access key. Required with `aws_access_key_id`.",
        ),
        key(
            "aws_session_token",
            SECRET,
            no_default,
            "Session token of temporary AWS credentials.",
        ),
    ],
    unsupported: &[
        (
            "local_max_space",
            Rejected("limit the space with retain; a snapshot never fills its volume"),
        ),
        (
            "aws_s3_disable_tls",
            RejectedUnlessFalse("set aws_s3_endpoint to an http:// URL"),
        ),
    ],
};
