//! A minimal S3 client: multipart uploads, ranged reads, listing and deletion. Each request is
//! retried after a transient failure, so that one lost connection does not fail a long transfer.

use std::{ops::Range, time::Duration};

use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SigningSettings, UriPathNormalizationMode,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Response, header};
use md5::{Digest, Md5};
use tenure_aws_types::AwsValues;
use tokio::task::spawn_blocking;
use zeroize::Zeroizing;

use super::{
    AwsEndpoint, AwsKeys,
    query::{self, AwsError},
    sign_request,
};
use crate::{
    https::{Delivery, EgressPolicy, HttpClient, SendError, build_request},
    limits::{
        OUTBOUND_REQUEST_MS_MAX, RETRY_WINDOW_MS_MAX, S3_RESPONSE_BYTES_MAX, S3_RETRIES_MAX,
        S3_TRANSFER_MS_MAX,
    },
    retry::RetryPolicy,
};

/// The transient errors that S3 can report with status 200 or 400. `BadDigest` means that a part
/// was corrupted in transit.
const TRANSIENT_CODES: [&str; 4] = [
    "BadDigest",
    "InternalError",
    "ServiceUnavailable",
    "SlowDown",
];

/// A bucket, and the credentials to access it.
#[derive(Clone)]
pub struct Bucket {
    /// The bucket's URL, which ends with a slash, and its region.
    pub endpoint: AwsEndpoint,
    /// The credentials.
    pub keys: AwsKeys,
    /// PEM-encoded CA certificates. If empty, the system's trust store is used.
    pub ca_certs: String,
}

/// A multipart upload. Its object does not exist until the upload is completed.
#[derive(Clone)]
pub struct Upload {
    key: String,
    id: String,
    /// The ETag of each uploaded part.
    parts: Vec<String>,
}

impl Upload {
    /// Returns the number of parts uploaded so far.
    pub fn parts(&self) -> usize {
        self.parts.len()
    }
}

/// One request to a bucket.
#[derive(Default)]
struct Call<'a> {
    /// The name of the S3 operation, for errors.
    action: &'static str,
    method: &'static str,
    key: &'a str,
    query: &'a [(&'a str, &'a str)],
    headers: &'a [(&'a str, &'a str)],
    body: Bytes,
    /// Whether the request may take long because of the size of an object.
    is_transfer: bool,
}

/// Each method fails with a message that names the S3 operation and contains no secrets.
impl Bucket {
    /// Returns the key and size of each object whose key starts with `prefix`.
    pub async fn list(&self, prefix: &str) -> Result<Vec<(String, u64)>, String> {
        let mut objects = Vec::new();
        let mut token = None::<String>;
        loop {
            let mut query = vec![("list-type", "2"), ("prefix", prefix)];
            query.extend(token.as_deref().map(|token| ("continuation-token", token)));
            let call = Call {
                action: "ListObjectsV2",
                method: "GET",
                query: &query,
                ..Call::default()
            };
            let page = self.send(&call, parse_xml).await?;

            for (key, size) in page.all("Key").zip(page.all("Size")) {
                let size = size.parse();
                let size = size.map_err(|_| "S3 ListObjectsV2 returned an invalid size")?;
                objects.push((key.to_owned(), size));
            }

            match page.get("NextContinuationToken") {
                None | Some("") => return Ok(objects),
                Some(next) if Some(next) == token.as_deref() => {
                    return Err("S3 ListObjectsV2 returned the same page twice".to_owned());
                }
                Some(next) => token = Some(next.to_owned()),
            }
        }
    }

    /// Reads a non-empty range of an object, of at most [`S3_RESPONSE_BYTES_MAX`].
    pub async fn read(&self, key: &str, range: Range<u64>) -> Result<Bytes, String> {
        let range = format!("bytes={}-{}", range.start, range.end.saturating_sub(1));
        let call = Call {
            action: "GetObject",
            method: "GET",
            key,
            headers: &[("range", &range)],
            is_transfer: true,
            ..Call::default()
        };
        self.send(&call, |response| Ok(response.body().clone()))
            .await
    }

    /// Deletes an object. Succeeds even if it does not exist.
    pub async fn delete(&self, key: &str) -> Result<(), String> {
        let call = Call {
            action: "DeleteObject",
            method: "DELETE",
            key,
            ..Call::default()
        };
        self.send(&call, |_| Ok(())).await
    }

    /// Starts an upload. `headers` apply to the object, such as its server-side encryption.
    pub async fn start_upload(
        &self,
        key: &str,
        headers: &[(&str, &str)],
    ) -> Result<Upload, String> {
        let call = Call {
            action: "CreateMultipartUpload",
            method: "POST",
            key,
            query: &[("uploads", "")],
            headers,
            ..Call::default()
        };
        let response = self.send(&call, parse_xml).await?;
        let id = response
            .get("UploadId")
            .ok_or("S3 CreateMultipartUpload returned no upload ID")?;
        Ok(Upload {
            key: key.to_owned(),
            id: id.to_owned(),
            parts: Vec::new(),
        })
    }

    /// Uploads the next part. Every part but the last must have at least 5 MiB.
    pub async fn upload_part(&self, upload: &mut Upload, body: Bytes) -> Result<(), String> {
        let number = (upload.parts.len() + 1).to_string();

        // A bucket with Object Lock retention rejects a part that has no digest.
        let part = body.clone();
        let digest = spawn_blocking(move || STANDARD.encode(Md5::digest(&part))).await;
        let digest = digest.map_err(|_| "failed to compute the digest of a part")?;

        let call = Call {
            action: "UploadPart",
            method: "PUT",
            key: &upload.key,
            query: &[("partNumber", &number), ("uploadId", &upload.id)],
            headers: &[("content-md5", &digest)],
            body,
            is_transfer: true,
        };
        let etag = self.send(&call, |response| {
            Ok(response.headers().get(header::ETAG).cloned())
        });
        let etag = etag.await?;
        let etag = etag
            .as_ref()
            .and_then(|etag| etag.to_str().ok())
            .ok_or("S3 UploadPart returned no ETag")?;
        upload.parts.push(etag.to_owned());
        Ok(())
    }

    /// Creates the object from the uploaded parts. It may exist even if this fails.
    pub async fn complete_upload(&self, upload: &Upload) -> Result<(), String> {
        let mut xml = String::from("<CompleteMultipartUpload>");
        for (number, etag) in (1..).zip(&upload.parts) {
            let etag = etag.replace('&', "&amp;").replace('<', "&lt;");
            xml += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
        }
        xml += "</CompleteMultipartUpload>";
        let call = Call {
            action: "CompleteMultipartUpload",
            method: "POST",
            key: &upload.key,
            query: &[("uploadId", &upload.id)],
            headers: &[("content-type", "application/xml")],
            body: xml.into(),
            is_transfer: true,
        };
        self.send(&call, parse_xml).await.map(drop)
    }

    /// Discards an upload and its parts.
    pub async fn abort_upload(&self, upload: &Upload) -> Result<(), String> {
        let call = Call {
            action: "AbortMultipartUpload",
            method: "DELETE",
            key: &upload.key,
            query: &[("uploadId", &upload.id)],
            ..Call::default()
        };
        self.send(&call, |_| Ok(())).await
    }

    /// Sends a request with retries, and passes a successful response to `parse`.
    async fn send<T>(
        &self,
        call: &Call<'_>,
        parse: fn(&Response<Bytes>) -> Result<T, AwsError>,
    ) -> Result<T, String> {
        let parse = |response: &Response<Bytes>| {
            if !response.status().is_success() {
                // This returns an error for every status but 200.
                query::parse_response(response.status().as_u16(), response.body())?;
            }
            parse(response)
        };
        let attempt =
            || async { query::classify(self.send_once(call).await, parse, &TRANSIENT_CODES) };

        // The window outlasts a retry that times out.
        let window = call.time_limit() + Duration::from_millis(RETRY_WINDOW_MS_MAX);
        let policy = RetryPolicy::within(Delivery::Repeatable, S3_RETRIES_MAX, window);
        let result = policy.run(attempt).await;
        result.map_err(|error| format!("S3 {} failed: {}", call.action, error.into_message()))
    }

    async fn send_once(&self, call: &Call<'_>) -> Result<Response<Bytes>, SendError> {
        let endpoint = AwsEndpoint {
            url: format!("{}{}", self.endpoint.url, call.path_and_query()),
            region: self.endpoint.region.clone(),
        };
        let client = HttpClient::shared(&endpoint.url, &self.ca_certs, EgressPolicy::AllowHttp)?;

        let mut headers: Vec<_> = call
            .headers
            .iter()
            .map(|&(name, value)| (name.to_owned(), Zeroizing::new(value.to_owned())))
            .collect();
        let signed = sign_request(
            &self.keys,
            ("s3", &endpoint),
            (call.method, signing_settings()),
            &headers,
            &call.body,
        );
        headers.extend(signed?);

        let mut request = build_request(call.method, &endpoint.url, &headers, call.body.clone())?;
        // Some servers require a length even for an empty body.
        if matches!(call.method, "POST" | "PUT") {
            request
                .headers_mut()
                .insert(header::CONTENT_LENGTH, call.body.len().into());
        }

        let response = client.send(
            request,
            Delivery::Repeatable,
            S3_RESPONSE_BYTES_MAX,
            call.time_limit(),
        );
        Ok(response.await?.map(|body| body.to_bytes()))
    }
}

/// Parses an XML response. S3 reports an error with status 200 if it has already sent the headers.
fn parse_xml(response: &Response<Bytes>) -> Result<AwsValues, AwsError> {
    let values = query::parse_response(200, response.body().trim_ascii_start())?;

    match values.get("Code") {
        Some(code) => Err(AwsError::Rejected {
            status: 200,
            code: code.to_owned(),
            message: values.get("Message").unwrap_or("status 200").to_owned(),
        }),
        None => Ok(values),
    }
}

impl Call<'_> {
    /// Returns the request's URL, relative to the bucket.
    fn path_and_query(&self) -> String {
        let mut path = String::new();
        query::push_encoded(&mut path, self.key);
        let path = path.replace("%2F", "/");
        match self.query {
            [] => path,
            query => format!(
                "{path}?{}",
                query::encode_form(query.iter().copied()).as_str()
            ),
        }
    }

    /// Returns the time limit of one attempt.
    fn time_limit(&self) -> Duration {
        Duration::from_millis(if self.is_transfer {
            S3_TRANSFER_MS_MAX
        } else {
            OUTBOUND_REQUEST_MS_MAX
        })
    }
}

/// Unlike other services, S3 signs the path as it is sent, and requires the body's hash in a header.
fn signing_settings() -> SigningSettings {
    let mut settings = SigningSettings::default();
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings
}
