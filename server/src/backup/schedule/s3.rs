//! Stores snapshots in an S3 bucket, one part at a time. An object appears only when its upload is
//! complete.

use std::sync::Arc;

use bytes::BytesMut;
use futures_util::StreamExt;
use tenure_outbound::{
    aws::{
        AwsEndpoint, AwsKeys,
        keys::{AwsService, CredentialChain},
        s3::{Bucket, Upload},
    },
    limits::S3_RESPONSE_BYTES_MAX,
};
use tenure_url::HttpUrl;
use tokio::runtime::Handle;

use super::destination::{Content, Destination, Verifier, VerifyError, blocking};
use crate::{
    config::{KeySource, S3Storage},
    state::Keys,
};

/// Returns the size of the part that follows `parts` others. S3 allows 10,000 parts, so these sizes
/// limit a snapshot to 351 GiB.
fn part_bytes(parts: usize) -> usize {
    match parts {
        ..5_000 => 8 << 20,
        _ => 64 << 20,
    }
}

/// A directory in a bucket.
pub(super) struct S3 {
    config: S3Storage,
    credential_chain: CredentialChain,
    /// The keys that decrypt a snapshot during verification.
    node_keys: Arc<Keys>,
}

/// Aborts an upload when it is dropped, because S3 keeps and bills the parts otherwise.
struct AbortGuard(Option<(Bucket, Upload)>);

impl Drop for AbortGuard {
    fn drop(&mut self) {
        if let (Some((bucket, upload)), Ok(runtime)) = (self.0.take(), Handle::try_current()) {
            runtime.spawn(async move {
                if let Err(error) = bucket.abort_upload(&upload).await {
                    tracing::warn!(error, "failed to discard an incomplete snapshot upload");
                }
            });
        }
    }
}

impl S3 {
    pub fn new(config: S3Storage, node_keys: Arc<Keys>) -> Self {
        Self {
            config,
            credential_chain: CredentialChain::default(),
            node_keys,
        }
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.config.key_prefix)
    }

    /// Returns the bucket with current credentials. Call it for each request, because temporary
    /// credentials can expire during a long transfer.
    async fn bucket(&self) -> Result<Bucket, String> {
        let keys = match &self.config.keys {
            Some((id, secret, token)) => AwsKeys {
                id: id.clone(),
                secret: secret.text()?,
                session_token: token.as_ref().map(KeySource::text).transpose()?,
            },
            None => {
                let region = self.config.region.as_deref();
                self.credential_chain.find_for_region(region).await?
            }
        };

        let region = self.config.region.clone();
        let url = self.config.endpoint.clone();
        let service = self
            .credential_chain
            .endpoint(AwsService::S3, region, url)
            .await;

        let ca_certs = match &self.config.ca_file {
            Some(path) => tokio::fs::read_to_string(path)
                .await
                .map_err(|error| format!("failed to read {}: {error}", path.display()))?,
            None => self.credential_chain.ca_certs().await?,
        };

        Ok(Bucket {
            endpoint: bucket_endpoint(&self.config, service),
            keys,
            ca_certs,
        })
    }

    /// Uploads all parts, and returns their total size.
    async fn upload_parts(&self, upload: &mut Upload, mut content: Content) -> Result<u64, String> {
        let mut buffer = BytesMut::new();
        let mut size = 0;
        while let Some(chunk) = content.next().await.transpose()? {
            size += chunk.len() as u64;
            buffer.extend_from_slice(&chunk);
            // Some S3-compatible services require parts of equal size.
            while buffer.len() > part_bytes(upload.parts()) {
                let part = buffer.split_to(part_bytes(upload.parts())).freeze();
                self.bucket().await?.upload_part(upload, part).await?;
            }
        }
        let last = buffer.freeze();
        self.bucket().await?.upload_part(upload, last).await?;
        Ok(size)
    }
}

#[tonic::async_trait]
impl Destination for S3 {
    fn locate(&self, name: &str) -> String {
        format!("s3://{}/{}", self.config.bucket, self.key(name))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, String> {
        let objects = self.bucket().await?.list(&self.key(prefix)).await?;
        let relative = |(key, size): (String, u64)| {
            Some((key.strip_prefix(&self.config.key_prefix)?.to_owned(), size))
        };
        Ok(objects.into_iter().filter_map(relative).collect())
    }

    async fn store(&self, name: &str, content: Content) -> Result<u64, String> {
        let mut headers = vec![("content-type", "application/octet-stream")];
        if let Some(algorithm) = self.config.encryption {
            headers.push(("x-amz-server-side-encryption", algorithm));
        }
        if let Some(key) = &self.config.kms_key {
            headers.push(("x-amz-server-side-encryption-aws-kms-key-id", key));
        }
        let bucket = self.bucket().await?;
        let mut upload = bucket.start_upload(&self.key(name), &headers).await?;
        let mut guard = AbortGuard(Some((bucket, upload.clone())));
        let size = self.upload_parts(&mut upload, content).await?;
        self.bucket().await?.complete_upload(&upload).await?;
        guard.0 = None;
        self.verify(name, size)
            .await
            .map(|()| size)
            .map_err(|error| error.to_string())
    }

    async fn verify(&self, name: &str, size: u64) -> Result<(), VerifyError> {
        let key = self.key(name);
        let mut verifier = Verifier::new(Arc::clone(&self.node_keys));
        for start in (0..size).step_by(S3_RESPONSE_BYTES_MAX) {
            let end = size.min(start.saturating_add(S3_RESPONSE_BYTES_MAX as u64));
            let chunk = self.bucket().await?.read(&key, start..end).await?;
            // A short response would shift the following chunks and look like corruption.
            if chunk.len() as u64 != end - start {
                return Err(format!("S3 GetObject did not return bytes {start} to {end}").into());
            }
            verifier = blocking(move || verifier.push(&chunk).map(|()| verifier)).await?;
        }
        verifier.finish(size)
    }

    async fn delete(&self, name: &str) -> Result<(), String> {
        self.bucket().await?.delete(&self.key(name)).await
    }
}

/// Returns the bucket's URL. Like the AWS SDKs, it puts the bucket in the host name if the result
/// can be resolved and matches a wildcard certificate.
fn bucket_endpoint(config: &S3Storage, mut endpoint: AwsEndpoint) -> AwsEndpoint {
    let bucket = &config.bucket;
    let is_label = bucket
        .chars()
        .all(|c| matches!(c, 'a'..='z' | '0'..='9' | '-'));
    endpoint.url = match HttpUrl::parse(&endpoint.url).and_then(HttpUrl::require_no_path) {
        Ok(url) if !config.force_path_style && url.ip().is_none() && is_label => {
            format!("{}://{bucket}.{}/", url.scheme(), url.authority())
        }
        _ => format!("{}/{bucket}/", endpoint.url.trim_end_matches('/')),
    };
    endpoint
}

#[cfg(test)]
mod tests {
    use tenure_core::types::Secret;

    use super::*;
    use crate::effects::mock_server::scripted_server;

    #[tokio::test]
    async fn parts_have_a_digest_and_only_transient_errors_in_a_200_are_retried() {
        let (url, received) = scripted_server(&[
            ("200 OK", "<Result><UploadId>1</UploadId></Result>"),
            ("400 Bad Request", "<Error><Code>BadDigest</Code></Error>"),
            ("200 OK\r\netag: first", ""),
            ("200 OK", " <Error><Code>InternalError</Code></Error>"),
            ("200 OK", "<Result/>"),
            ("200 OK", "<Error><Code>InvalidPart</Code></Error>"),
        ])
        .await;
        let bucket = Bucket {
            endpoint: AwsEndpoint::s3("eu-west-1", &format!("{url}/b/")),
            keys: AwsKeys {
                id: "A".to_owned(),
                secret: Secret::new("S".to_owned()),
                session_token: None,
            },
            ca_certs: String::new(),
        };

        let mut upload = bucket.start_upload("key", &[]).await.unwrap();
        bucket.upload_part(&mut upload, "abc".into()).await.unwrap();
        bucket.complete_upload(&upload).await.unwrap();
        let error = bucket.complete_upload(&upload).await.unwrap_err();
        assert!(error.contains("InvalidPart"), "{error}");

        let received = received.lock().await;
        assert_eq!(received.len(), 6);
        // The MD5 digest of "abc" is in RFC 1321.
        let header = "content-md5: kAFQmDzST7DWlj99KOF/cg==".to_lowercase();
        assert!(received[2].contains(&header), "{}", received[2]);
    }

    #[test]
    fn bucket_is_in_the_host_name_where_possible() {
        for (bucket, endpoint, force_path_style, expected) in [
            ("b", "", false, "https://b.s3.eu-west-1.amazonaws.com/"),
            ("a.b", "", false, "https://s3.eu-west-1.amazonaws.com/a.b/"),
            ("b", "http://minio:9000", false, "http://b.minio:9000/"),
            ("b", "http://minio:9000", true, "http://minio:9000/b/"),
            ("b", "https://10.0.0.1:9", false, "https://10.0.0.1:9/b/"),
            ("b", "https://gateway/s3", false, "https://gateway/s3/b/"),
            ("b", "https://[::1]:9", false, "https://[::1]:9/b/"),
        ] {
            let config = S3Storage {
                bucket: bucket.to_owned(),
                key_prefix: String::new(),
                region: None,
                endpoint: None,
                force_path_style,
                ca_file: None,
                encryption: None,
                kms_key: None,
                keys: None,
            };
            let service = AwsEndpoint::s3("eu-west-1", endpoint);
            assert_eq!(bucket_endpoint(&config, service).url, expected);
        }
    }
}
