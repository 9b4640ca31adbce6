//! Certificate revocation lists, uploaded or downloaded. As in Vault, a serial number on any CRL is
//! revoked for every issuer, and a CRL applies until it is replaced or deleted.
//!
//! The serial numbers are spread over buckets by their hash, so a login reads one small record per
//! CRL and certificate.

use aws_lc_rs::digest::{SHA256, digest};
use prost::Message;
use serde_json::{Map, json};
use tenure_core::{go_time, request_error::RequestError, types::UnixMillis};
use tenure_url::HttpUrl;
use zeroize::Zeroizing;

use super::{
    certificate::decimal,
    crl_parser::{PARSE_CRL, ParsedCrl},
    role::name,
};
use crate::{
    backend::Reply,
    external_call::Download,
    fields::{Field, FieldKind},
    limits::{
        CERT_CRL_BUCKET_SERIALS, CERT_CRL_DOWNLOAD_MS_MAX, CERT_CRL_FILE_BYTES_MAX,
        CERT_CRL_REFRESH_MS, CERT_CRL_SERIAL_BYTES_MAX,
    },
    records::Record,
    request::Request,
};

const CRL: Field = Field::new("crl", FieldKind::Text, "The PEM-encoded CRL.");
const URL: Field = Field::new(
    "url",
    FieldKind::Text,
    "HTTP or HTTPS URL from which to download the CRL, now and periodically. Set either crl or \
     url.",
);

pub(super) const FIELDS: &[Field] = &[CRL, URL];

/// A stored CRL, without its serial numbers.
#[derive(prost::Message)]
struct Crl {
    #[prost(uint32, tag = "1")]
    bucket_count: u32,
    /// The hash of all serial numbers, so that a refresh can skip unchanged buckets.
    #[prost(bytes = "vec", tag = "2")]
    serials_hash: Vec<u8>,
    /// Empty for an uploaded CRL.
    #[prost(string, tag = "3")]
    url: String,
    #[prost(uint64, tag = "4")]
    this_update_s: u64,
    #[prost(uint64, optional, tag = "5")]
    next_update_s: Option<u64>,
    #[prost(uint64, tag = "6")]
    stored_at_ms: u64,
    /// Why the last refresh failed. Empty if it succeeded.
    #[prost(string, tag = "7")]
    refresh_problem: String,
}

impl Record for Crl {
    const KIND: u8 = 2;
}

/// Some of a CRL's serial numbers. Its group is the CRL's name, and its name is its index.
#[derive(prost::Message)]
struct Bucket {
    #[prost(bytes = "vec", repeated, tag = "1")]
    serials: Vec<Vec<u8>>,
}

impl Record for Bucket {
    const KIND: u8 = 3;
}

impl Crl {
    fn is_due_for_refresh(&self, now: UnixMillis) -> bool {
        let is_outdated = self.next_update_s.is_some_and(|at| at <= now.as_seconds());
        let is_old = now.get() >= self.stored_at_ms.saturating_add(CERT_CRL_REFRESH_MS);
        !self.url.is_empty() && (is_outdated || is_old)
    }
}

fn bucket_index(serial: &[u8], bucket_count: u32) -> u32 {
    let hash = digest(&SHA256, serial);
    let start = hash.as_ref().first_chunk().copied().unwrap_or_default();
    u32::from_be_bytes(start) % bucket_count.max(1)
}

fn bucket(request: &Request<'_>, name: &str, index: u32) -> Result<Bucket, RequestError> {
    Ok(request.get((name, &index.to_string()))?.unwrap_or_default())
}

/// The CRLs of a mount.
pub(super) struct Crls(Vec<(String, Crl)>);

impl Crls {
    pub fn load(request: &Request<'_>) -> Result<Self, RequestError> {
        request.all_records().map(Self)
    }

    /// Returns whether a serial number is on any CRL.
    pub fn contains(&self, request: &Request<'_>, serial: &[u8]) -> Result<bool, RequestError> {
        for (name, crl) in &self.0 {
            let bucket = bucket(request, name, bucket_index(serial, crl.bucket_count))?;
            if bucket.serials.iter().any(|revoked| revoked == serial) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

pub(super) fn list(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    request.list::<Crl>()
}

fn find(request: &Request<'_>, name: &str) -> Result<Crl, RequestError> {
    (request.get(name)?).ok_or_else(|| RequestError::invalid("no such CRL"))
}

pub(super) fn read(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    let (crl, mut serials) = (find(request, &name)?, Map::new());
    for index in 0..crl.bucket_count {
        let bucket = bucket(request, &name, index)?;
        serials.extend(
            bucket
                .serials
                .iter()
                .map(|serial| (decimal(serial), json!({}))),
        );
    }
    let valid_until = match crl.next_update_s {
        Some(at) => go_time::format(UnixMillis::new(at * 1000), "2006-01-02T15:04:05Z07:00"),
        None => "0001-01-01T00:00:00Z".to_owned(),
    };
    let source = (!crl.url.is_empty()).then(|| json!({"url": crl.url, "valid_until": valid_until}));
    let mut reply = Reply::json(json!({"serials": serials, "cdp": source}).to_string());
    if !crl.refresh_problem.is_empty() {
        let problem = &crl.refresh_problem;
        (reply.warnings).push(format!("the last refresh of this CRL failed: {problem}"));
    }
    Ok(reply)
}

pub(super) fn delete(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let name = name(request);
    find(request, &name)?;
    request.delete::<Crl>(&name);
    request.delete_group::<Bucket>(&name);
    Ok(Reply::default())
}

pub(super) fn write(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let file = request.text(&CRL)?.unwrap_or_default();
    let url = request.text(&URL)?.unwrap_or_default();
    let (field, parsed) = match (file.is_empty(), url.is_empty()) {
        (false, true) => (CRL, parse(request, file.as_bytes())?),
        (true, false) => {
            HttpUrl::parse(&url).map_err(|problem| RequestError::argument(URL.name, problem))?;
            (URL, download(request, &url)?)
        }
        _ => {
            return Err(RequestError::invalid(
                "exactly one of crl and url must be provided",
            ));
        }
    };
    let parsed = parsed.map_err(|problem| RequestError::argument(field.name, problem))?;
    let name = name(request);
    let old = request.get::<Crl>(&name)?.unwrap_or_default();
    store(request, &name, Crl { url, ..old }, parsed)?;
    Ok(Reply::default())
}

/// Downloads one CRL that is due again. A page is one CRL, because it can fill a transaction.
pub(super) fn refresh(request: &mut Request<'_>) -> Result<Reply, RequestError> {
    let (after, now) = (request.page.after, request.context.now);
    let mut all = Crls::load(request)?.0.into_iter();
    let due = all.find(|(name, crl)| name.as_str() > after && crl.is_due_for_refresh(now));
    let Some((name, mut crl)) = due else {
        return Ok(Reply::default());
    };
    // An outdated copy, from a cache or an attacker, must not undo revocations.
    let parsed = download(request, &crl.url)?.and_then(|parsed| {
        match parsed.this_update < crl.this_update_s {
            true => Err("the downloaded CRL is older than the stored one".to_owned()),
            false => Ok(parsed),
        }
    });
    match parsed {
        Ok(parsed) => store(request, &name, crl, parsed)?,
        Err(problem) if problem == crl.refresh_problem => {}
        Err(problem) => {
            crl.refresh_problem = problem;
            request.put(&name, &crl)?;
        }
    }
    Ok(Reply {
        next_page: name,
        ..Reply::default()
    })
}

/// Downloads and parses a CRL. The inner error says why it is unusable.
fn download(request: &Request<'_>, url: &str) -> Result<Result<ParsedCrl, String>, RequestError> {
    let downloaded = request.download(Download {
        description: "a CRL",
        url: url.to_owned(),
        post: None,
        bytes_max: CERT_CRL_FILE_BYTES_MAX,
        retries: 1,
        time_limit_ms: CERT_CRL_DOWNLOAD_MS_MAX,
    });
    match downloaded? {
        Ok(file) => parse(request, file),
        Err(problem) => Ok(Err(format!("failed to download the CRL: {problem}"))),
    }
}

/// Parses a CRL. The inner error says why it is unusable.
fn parse(request: &Request<'_>, file: &[u8]) -> Result<Result<ParsedCrl, String>, RequestError> {
    let encoded = request.compute(PARSE_CRL, Zeroizing::new(file.to_vec()))?;
    Ok(match ParsedCrl::decode(encoded) {
        _ if encoded.len() > CERT_CRL_SERIAL_BYTES_MAX => Err(format!(
            "the CRL's serial numbers take more than {CERT_CRL_SERIAL_BYTES_MAX} bytes; use OCSP, \
             or remove expired certificates from the CRL"
        )),
        Ok(parsed) if !encoded.is_empty() => Ok(parsed),
        _ => Err("failed to parse CRL: it must be an X.509 CRL in PEM or DER form".to_owned()),
    })
}

/// Replaces the contents of `old`.
fn store(
    request: &mut Request<'_>,
    name: &str,
    old: Crl,
    parsed: ParsedCrl,
) -> Result<(), RequestError> {
    let all = Bucket {
        serials: parsed.serials,
    };
    let bucket_count = all.serials.len().div_ceil(CERT_CRL_BUCKET_SERIALS);
    let crl = Crl {
        bucket_count: u32::try_from(bucket_count).unwrap_or(u32::MAX),
        serials_hash: digest(&SHA256, &all.encode_to_vec()).as_ref().to_vec(),
        url: old.url,
        this_update_s: parsed.this_update,
        next_update_s: parsed.next_update,
        stored_at_ms: request.context.now.get(),
        refresh_problem: String::new(),
    };
    if (crl.bucket_count, &crl.serials_hash) != (old.bucket_count, &old.serials_hash) {
        let mut buckets: Vec<_> = (0..bucket_count).map(|_| Bucket::default()).collect();
        for serial in all.serials {
            let index = bucket_index(&serial, crl.bucket_count);
            buckets[index as usize].serials.push(serial);
        }
        for (index, bucket) in buckets.iter().enumerate() {
            request.put((name, &index.to_string()), bucket)?;
        }
        for index in crl.bucket_count..old.bucket_count {
            request.delete::<Bucket>((name, &index.to_string()));
        }
    }
    request.put(name, &crl)
}
